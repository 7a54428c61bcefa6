//! One partition of either cluster. What its readers see is worked out here from the batches alone, and not by the code under test.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use thalweg_log_core::{LogConfig, PartitionLog};
use thalweg_mirror_core::Bounds;
use thalweg_record::{BatchHeader, ControlRecord, DecompressLimits, control_batch, records, stamp};
use thalweg_types::{
    CoordinatorEpoch, LeaderEpoch, Marker, Offset, ProducerEpoch, ProducerId, Timestamp,
    TransactionProtocol, TransactionResult,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Option<Vec<u8>>,
    time: Timestamp,
}

pub(crate) type Records = BTreeMap<Offset, Record>;

struct Batch {
    header: BatchHeader,
    bytes: Bytes,
    control: Option<ControlRecord>,
    records: Records,
}

pub(crate) struct Log {
    pub(crate) core: PartitionLog,
    /// Also those below the log start.
    batches: Vec<Batch>,
    /// When a fetch last got a value of each key.
    served_at: BTreeMap<Vec<u8>, Timestamp>,
}

impl Batch {
    fn new(bytes: Bytes) -> Self {
        let header = BatchHeader::parse(&bytes).unwrap();
        let (mut control, mut all) = (None, Records::new());
        if header.attributes.is_control() && !header.is_empty() {
            control = ControlRecord::parse(&header, &bytes).unwrap();
        } else if !header.is_empty() {
            for record in &records(&bytes, &DecompressLimits::default()).unwrap() {
                let record = record.unwrap();
                let (key, value) = (record.key.unwrap().to_vec(), record.value.map(<[u8]>::to_vec));
                all.insert(record.offset, Record { key, value, time: record.timestamp });
            }
        }
        Self { header, bytes, control, records: all }
    }

    fn emptied(&self) -> Self {
        Self::new(self.header.emptied().to_bytes().to_vec().into())
    }
}

impl Log {
    pub(crate) fn new() -> Self {
        let core = PartitionLog::new(LogConfig::default(), 0, Timestamp(0));
        Self { core, batches: Vec::new(), served_at: BTreeMap::new() }
    }

    pub(crate) fn bounds(&self) -> Bounds {
        let offsets = self.core.offsets();
        Bounds { start: offsets.log_start(), stable: offsets.last_stable(), end: offsets.log_end() }
    }

    /// Returns the batch's offset.
    pub(crate) fn append(&mut self, mut bytes: BytesMut) -> Offset {
        let base = self.bounds().end;
        stamp(&mut bytes, base, LeaderEpoch(0));
        self.push(bytes.freeze());
        base
    }

    /// Takes a batch that has its offset.
    pub(crate) fn push(&mut self, bytes: Bytes) {
        let batch = Batch::new(bytes);
        assert_eq!(batch.header.base_offset, self.bounds().end);
        self.core.apply_append_with(&batch.header, batch.control, None, Timestamp(0));
        self.core.flushed(batch.header.next_offset());
        self.core.advance_high_watermark(batch.header.next_offset());
        self.batches.push(batch);
    }

    pub(crate) fn mark(
        &mut self,
        producer_id: ProducerId,
        result: TransactionResult,
        now: Timestamp,
    ) {
        let marker = Marker {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch: CoordinatorEpoch(0),
            result,
            protocol: TransactionProtocol::V1,
        };
        self.append(control_batch(&marker, now));
    }

    pub(crate) fn open_producers(&self) -> Vec<ProducerId> {
        self.core.producers().open_transactions().map(|(id, _)| id).collect()
    }

    /// At most `count` batches, from the one with `from` on.
    pub(crate) fn read(&self, from: Offset, count: usize) -> Bytes {
        let first = self.batches.partition_point(|it| it.header.next_offset() <= from);
        Vec::from_iter(self.batches[first..].iter().take(count).map(|it| &it.bytes[..]))
            .concat()
            .into()
    }

    /// The same for a fetch, which [`Self::compact`] must know of.
    pub(crate) fn serve(&mut self, from: Offset, count: usize, now: Timestamp) -> Bytes {
        let batches = self.batches.iter().filter(|it| it.header.next_offset() > from).take(count);
        let values = batches.flat_map(|it| it.records.values()).filter(|it| it.value.is_some());
        self.served_at.extend(values.map(|it| (it.key.clone(), now)));
        self.read(from, count)
    }

    /// The same for a reader of committed records, with the offset to go on from.
    pub(crate) fn read_committed(&self, from: Offset, count: usize) -> (Bytes, Offset) {
        let (mut bytes, mut next) = (Vec::new(), from);
        for (batch, is_visible) in self.decided(from).into_iter().take(count) {
            next = batch.header.next_offset();
            bytes.extend(is_visible.then_some(&batch.bytes[..]));
        }
        (bytes.concat().into(), next)
    }

    pub(crate) fn committed(&self, from: Offset) -> Records {
        let visible = self.decided(from).into_iter().filter(|(_, is_visible)| *is_visible);
        visible.flat_map(|(batch, _)| batch.records.clone()).filter(|(at, _)| *at >= from).collect()
    }

    pub(crate) fn uncommitted(&self, from: Offset) -> Records {
        let all = self.batches.iter().flat_map(|batch| batch.records.clone());
        all.filter(|(at, _)| *at >= from).collect()
    }

    /// What a reader of a compacted topic ends up with.
    pub(crate) fn last_values(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let last = BTreeMap::from_iter(
            self.committed(Offset::ZERO).into_values().map(|it| (it.key, it.value)),
        );
        last.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    /// The batches from `from` up to the last stable offset, and whether each has committed records.
    fn decided(&self, from: Offset) -> Vec<(&Batch, bool)> {
        let (mut results, mut all, stable) = (BTreeMap::new(), Vec::new(), self.bounds().stable);
        for batch in self.batches.iter().rev().take_while(|it| it.header.next_offset() > from) {
            let producer = batch.header.producer_id;
            results.extend(batch.control.map(|it| (producer, it.result)));
            let is_aborted = batch.header.attributes.is_transactional()
                && results.get(&producer) == Some(&TransactionResult::Abort);
            if batch.header.base_offset < stable {
                all.push((batch, !is_aborted && !batch.records.is_empty()));
            }
        }
        all.reverse();
        all
    }

    /// As after an unclean election. The transactions that are open then are aborted.
    pub(crate) fn lose_last(&mut self, count: usize, now: Timestamp) {
        let (start, old) = (self.bounds().start, std::mem::replace(self, Self::new()));
        let deleted = old.batches.partition_point(|it| it.header.base_offset < start);
        let kept = old.batches.len().saturating_sub(count).max(deleted);
        old.batches.into_iter().take(kept).for_each(|batch| self.push(batch.bytes));
        self.open_producers()
            .into_iter()
            .for_each(|id| self.mark(id, TransactionResult::Abort, now));
        self.core.move_log_start(start);
    }

    /// Cleans like Kafka. Tombstones and needless markers from before `horizon` go. With `empties_markers`, the needless markers since
    /// then lose their records.
    ///
    /// One call stands for two of Kafka's rounds: the first removes a key's values, and only then does its tombstone's time begin to
    /// run. So a tombstone stays if a value of its key was still served after `horizon`.
    pub(crate) fn compact(&mut self, horizon: Timestamp, empties_markers: bool) {
        let committed = self.committed(Offset::ZERO);
        let last = BTreeMap::from_iter(committed.iter().map(|(at, it)| (&it.key, (*at, it))));
        let is_needed =
            |it: &Record| it.time >= horizon || self.served_at.get(&it.key) >= Some(&horizon);
        let live = last.into_values().filter(|(_, it)| it.value.is_some() || is_needed(it));
        let live = BTreeSet::from_iter(live.map(|(at, _)| at));
        let Bounds { stable, end, .. } = self.bounds();
        let mut with_records = BTreeSet::new();
        for batch in std::mem::take(&mut self.batches) {
            let (header, offsets) = (
                batch.header,
                Vec::from_iter(batch.records.keys().copied().filter(|it| live.contains(it))),
            );
            let cleaned = if header.next_offset() > stable || header.next_offset() == end {
                Some(batch)
            } else if header.attributes.is_control() {
                match with_records.remove(&header.producer_id) {
                    true => Some(batch),
                    false if !header.is_empty() && header.max_timestamp < horizon => None,
                    false => Some(if empties_markers { batch.emptied() } else { batch }),
                }
            } else if offsets.is_empty() {
                empties_markers.then(|| batch.emptied())
            } else {
                with_records.insert(header.producer_id);
                let all = records(&batch.bytes, &DecompressLimits::default()).unwrap();
                Some(Batch::new(all.filtered(&offsets, None).unwrap().freeze()))
            };
            self.batches.extend(cleaned);
        }
    }
}
