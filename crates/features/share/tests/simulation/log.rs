//! A partition's log: real batches, and what the producer knows about their records.

use bytes::{Bytes, BytesMut};
use thalweg_dice::Dice;
use thalweg_record::{BatchBuilder, RecordHeader, control_batch, stamp};
use thalweg_share_core::{DELIVER_AT_HEADER, Hidden, Read};
use thalweg_types::{
    AbortedRange, CompressionType, CoordinatorEpoch, IsolationLevel, LeaderEpoch, Marker, Offset,
    ProducerEpoch, ProducerId, Sequence, Timestamp, TransactionProtocol, TransactionResult,
};

const PRODUCER: ProducerId = ProducerId(7);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    /// Also its value. After a truncation, an offset alone does not say which record is meant.
    pub(crate) id: usize,
    pub(crate) partition: usize,
    pub(crate) offset: i64,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) time: Timestamp,
    pub(crate) key: Option<u8>,
    pub(crate) due: Option<Timestamp>,
    /// Its transaction is aborted, or will be.
    pub(crate) is_aborted: bool,
}

#[derive(Clone)]
struct Batch {
    end: i64,
    bytes: Bytes,
    /// No transaction is open after it.
    is_stable: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Log {
    partition: usize,
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// With those that retention has deleted.
    pub(crate) records: Vec<Written>,
    batches: Vec<Batch>,
    epoch_starts: Vec<(LeaderEpoch, i64)>,
    aborted: Vec<AbortedRange>,
    /// The first offset of the open transaction, and how it will end.
    open: Option<(i64, TransactionResult)>,
}

/// Makes up the records of all partitions.
pub(crate) struct Producer {
    /// By id.
    pub(crate) written: Vec<Written>,
    pub(crate) keys: u64,
}

impl Log {
    pub(crate) fn new(partition: usize, start: i64) -> Self {
        Self { partition, start, end: start, ..Self::default() }
    }

    pub(crate) fn at(&self, offset: i64) -> Option<&Written> {
        self.records.get(self.records.binary_search_by_key(&offset, |it| it.offset).ok()?)
    }

    pub(crate) fn readable_end(&self, isolation: IsolationLevel) -> i64 {
        let open = self.open.filter(|_| isolation == IsolationLevel::ReadCommitted);
        open.map_or(self.end, |(first, _)| first)
    }

    pub(crate) fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.epoch_starts.push((epoch, self.end));
    }

    /// Like a real log, it knows nothing of an epoch after its own.
    pub(crate) fn epoch_end(&self, epoch: LeaderEpoch) -> Option<i64> {
        let end = self.epoch_starts.iter().find(|it| it.0 > epoch).map_or(self.end, |it| it.1);
        (epoch <= self.epoch()).then_some(end)
    }

    pub(crate) fn read(&self, from: i64, count_max: usize, isolation: IsolationLevel) -> Read {
        let end = self.readable_end(isolation);
        let batches = self.batches[self.batches.partition_point(|it| it.end <= from)..].iter();
        let batches = batches.take_while(|it| it.end <= end).take(count_max);
        Read {
            from: Offset(from),
            batches: batches.map(|it| it.bytes.clone()).collect(),
            hidden: match isolation {
                IsolationLevel::ReadCommitted => Hidden::new(self.aborted.clone()),
                IsolationLevel::ReadUncommitted => Hidden::default(),
            },
        }
    }

    /// Appends one batch, and perhaps begins or ends a transaction.
    pub(crate) fn produce(&mut self, producer: &mut Producer, dice: &mut Dice, now: Timestamp) {
        if self.open.is_none() && dice.percent(20) {
            let result = dice.pick(&[TransactionResult::Abort, TransactionResult::Commit]);
            self.open = Some((self.end, result));
        } else if self.open.is_none() && dice.percent(12) {
            // As compaction leaves them. The long ones spread a share-partition over several blocks.
            self.end += dice.pick(&[1, 3, 1_020]);
        }
        let transaction = self.open.filter(|(first, _)| *first == self.end || dice.percent(50));
        let mut batch = BatchBuilder::new(CompressionType::None);
        if transaction.is_some() {
            batch = batch.producer(PRODUCER, ProducerEpoch(0), Sequence(0)).transactional();
        }
        // A large batch is filtered when a fetch acquires little of it.
        let padding = if dice.percent(10) { 700 } else { 0 };
        for _ in 0..dice.within(1..6) {
            let record = Written {
                id: producer.written.len(),
                partition: self.partition,
                offset: self.end,
                epoch: self.epoch(),
                time: now,
                key: dice.percent(90).then(|| dice.within(0..producer.keys) as u8),
                due: dice.percent(12).then(|| Timestamp(now.0 + dice.within(0..15_000) as i64)),
                is_aborted: transaction.is_some_and(|it| it.1 == TransactionResult::Abort),
            };
            record.push_to(&mut batch, padding);
            self.records.push(record);
            producer.written.push(record);
            self.end += 1;
        }
        self.append(self.end - i64::from(batch.record_count()), batch.finish().expect("not empty"));
        if dice.percent(50) {
            self.end_transaction(now);
        }
    }

    pub(crate) fn end_transaction(&mut self, now: Timestamp) {
        let Some((first, result)) = self.open.take() else { return };
        let marker = Marker {
            producer_id: PRODUCER,
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch: CoordinatorEpoch(0),
            result,
            protocol: TransactionProtocol::V1,
        };
        if result == TransactionResult::Abort {
            let (first_offset, last_offset) = (Offset(first), Offset(self.end));
            self.aborted.push(AbortedRange { producer_id: PRODUCER, first_offset, last_offset });
        }
        self.end += 1;
        self.append(self.end - 1, control_batch(&marker, now));
    }

    /// Drops about this many batches from the end, and no part of a transaction alone. Returns whether it could.
    pub(crate) fn truncate(&mut self, count: usize) -> bool {
        let kept = &self.batches[..self.batches.len().saturating_sub(count)];
        let Some(last) = kept.iter().rposition(|it| it.is_stable && it.end >= self.start) else {
            return false;
        };
        let end = kept[last].end;
        self.batches.truncate(last + 1);
        self.records.retain(|it| it.offset < end);
        self.epoch_starts.retain(|it| it.1 < end);
        self.aborted.retain(|it| it.last_offset.0 < end);
        (self.end, self.open) = (end, None);
        true
    }

    fn epoch(&self) -> LeaderEpoch {
        self.epoch_starts.last().expect("it has a leader").0
    }

    fn append(&mut self, base: i64, mut bytes: BytesMut) {
        stamp(&mut bytes, Offset(base), self.epoch());
        let is_stable = self.open.is_none();
        self.batches.push(Batch { end: self.end, bytes: bytes.freeze(), is_stable });
    }
}

impl Producer {
    /// The record with this value.
    pub(crate) fn find(&self, value: Option<&[u8]>) -> Option<Written> {
        self.written.get(usize::from_be_bytes(*value?.first_chunk()?)).copied()
    }
}

impl Written {
    fn push_to(&self, batch: &mut BatchBuilder, padding: usize) {
        let due = self.due.map(|due| due.0.to_string());
        let header = due.as_ref().map(|due| RecordHeader {
            key: DELIVER_AT_HEADER.as_bytes(),
            value: Some(due.as_bytes()),
        });
        let value = [&self.id.to_be_bytes()[..], &vec![0; padding]].concat();
        let key = self.key.as_ref().map(std::slice::from_ref);
        batch.push(self.time, key, Some(&value), header.as_slice()).expect("it is small");
    }
}
