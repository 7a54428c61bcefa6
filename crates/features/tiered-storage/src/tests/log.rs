//! A log of random batches: few keys, tombstones, compression, times that go back and forth, and transactions that overlap.

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use rand::RngExt as _;
use rand::rngs::StdRng;
use thalweg_record::{
    BatchBuilder, BatchHeader, Batches, DecompressLimits, control_batch, records, stamp,
};
use thalweg_types::{
    AbortedRange, CompressionType, CoordinatorEpoch, LeaderEpoch, Marker, Offset, ProducerEpoch,
    ProducerId, Sequence, Timestamp, TransactionProtocol, TransactionResult,
};

use crate::{Source, SourceRead};

const KEY_COUNT: u8 = 100;

#[derive(Debug, Clone)]
pub(super) struct Log {
    pub(super) epoch: LeaderEpoch,
    pub(super) end: Offset,
    pub(super) batches: Vec<Bytes>,
    aborted: Vec<AbortedRange>,
    /// The first offset of each open transaction.
    open: BTreeMap<ProducerId, Offset>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    pub(super) key: u8,
    pub(super) value: Option<Vec<u8>>,
}

impl Default for Log {
    fn default() -> Self {
        let (batches, aborted, open) = Default::default();
        Self { epoch: LeaderEpoch(0), end: Offset::ZERO, batches, aborted, open }
    }
}

impl Log {
    /// A copy from the batch that holds `from`. Whole copies would make a year of uploads take hours.
    pub(super) fn tail(&self, from: Offset) -> Self {
        let is_before = |batch: &Bytes| BatchHeader::parse(batch).unwrap().next_offset() <= from;
        let batches = self.batches[self.batches.partition_point(is_before)..].to_vec();
        Self { batches, aborted: self.aborted.clone(), open: self.open.clone(), ..*self }
    }

    pub(super) fn last_stable(&self) -> Offset {
        self.open.values().copied().min().unwrap_or(self.end)
    }

    pub(super) fn append(&mut self, random: &mut StdRng) {
        let producer = ProducerId(random.random_range(0..5));
        if self.open.contains_key(&producer) && random.random() {
            return self.end_transaction(producer, random);
        }
        let codec = if random.random() { CompressionType::Lz4 } else { CompressionType::None };
        let mut batch = BatchBuilder::new(codec);
        if producer.0 < 2 {
            batch = batch.producer(producer, ProducerEpoch(0), Sequence(0)).transactional();
            self.open.entry(producer).or_insert(self.end);
        }
        for _ in 0..random.random_range(1..5) {
            let value = random.random_bool(0.8).then(|| random.random::<u64>().to_be_bytes());
            let (key, time) =
                (random.random_range(0..KEY_COUNT), self.end.0 + random.random_range(0..100));
            batch
                .push(Timestamp(time), Some(&[key]), value.as_ref().map(|it| &it[..]), &[])
                .unwrap();
        }
        self.push(batch.finish().unwrap());
    }

    pub(super) fn write(&mut self, key: u8, value: Option<&[u8]>) {
        let mut batch = BatchBuilder::new(CompressionType::None);
        batch.push(Timestamp(self.end.0), Some(&[key]), value, &[]).unwrap();
        self.push(batch.finish().unwrap());
    }

    pub(super) fn end_transactions(&mut self, random: &mut StdRng) {
        while let Some(&producer) = self.open.keys().next() {
            self.end_transaction(producer, random);
        }
    }

    /// The committed records in `offsets`.
    pub(super) fn read(&self, offsets: std::ops::Range<Offset>) -> Vec<Read> {
        let all = committed(&self.batches, &self.aborted, offsets.start).into_iter();
        all.filter(|read| read.offset < offsets.end).collect()
    }

    fn end_transaction(&mut self, producer_id: ProducerId, random: &mut StdRng) {
        let first_offset = self.open.remove(&producer_id).unwrap();
        let result =
            if random.random() { TransactionResult::Commit } else { TransactionResult::Abort };
        if result == TransactionResult::Abort {
            self.aborted.push(AbortedRange { producer_id, first_offset, last_offset: self.end });
        }
        let marker = Marker {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch: CoordinatorEpoch(0),
            result,
            protocol: TransactionProtocol::V1,
        };
        self.push(control_batch(&marker, Timestamp(self.end.0)));
    }

    fn push(&mut self, mut batch: BytesMut) {
        stamp(&mut batch, self.end, self.epoch);
        self.end = BatchHeader::parse(&batch).unwrap().next_offset();
        self.batches.push(batch.freeze());
    }
}

#[async_trait]
impl Source for Log {
    async fn read(&self, from: Offset, end: Offset, _: usize) -> Result<SourceRead, String> {
        let is_wanted = |batch: &&Bytes| {
            let header = BatchHeader::parse(batch).unwrap();
            header.next_offset() > from && header.base_offset < end
        };
        let batches = self.batches.iter().filter(is_wanted).take(7).cloned().collect();
        Ok(SourceRead { batches, aborted: self.aborted.clone(), appended_at: Timestamp(end.0) })
    }
}

/// The records from `from` on, without markers and aborted ones.
pub(super) fn committed(batches: &[Bytes], aborted: &[AbortedRange], from: Offset) -> Vec<Read> {
    let mut all = Vec::new();
    for (header, batch) in batches.iter().flat_map(|bytes| Batches::new(bytes)).map(Result::unwrap)
    {
        let holds = |it: &AbortedRange| {
            it.producer_id == header.producer_id
                && (it.first_offset..it.last_offset).contains(&header.base_offset)
        };
        if header.attributes.is_control() || aborted.iter().any(holds) {
            continue;
        }
        for record in &records(batch, &DecompressLimits::default()).unwrap() {
            let record = record.unwrap();
            let (key, value) = (record.key.unwrap()[0], record.value.map(<[u8]>::to_vec));
            all.push(Read { offset: record.offset, timestamp: record.timestamp, key, value });
        }
    }
    all.retain(|read| read.offset >= from);
    all
}
