//! One partition in memory. It also remembers every record that it ever had, and what became of it.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use thalweg_log_core::EpochIndex;
use thalweg_record::{BatchBuilder, BatchHeader, DecompressLimits, control_batch, records, stamp};
use thalweg_routes::{Fetched, Wanted};
use thalweg_rpc::Error;
use thalweg_types::{
    AbortedRange, CompressionType, CoordinatorEpoch, ErrorCode, IsolationLevel, LeaderEpoch,
    Marker, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TransactionProtocol,
    TransactionResult,
};

const PRODUCER: ProducerId = ProducerId(7);

/// The number of a step of the run. A step changes the logs at most once.
pub(super) type Step = u64;

#[derive(Default)]
pub(super) struct Log {
    /// Of all topics that had this name. A record's index is its *serial*, and it travels as its timestamp. Unlike offsets, serials only
    /// rise, so they tell exactly what a client has missed.
    pub(super) written: Vec<Written>,
    /// Counts the topics of this name.
    pub(super) life: u8,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) cleaned_to: i64,
    pub(super) erased_to: i64,
    pub(super) epoch: i32,
    pub(super) unclean_epoch: Option<i32>,
    pub(super) epochs: EpochIndex,
    pub(super) leaderless_until: Option<Step>,
    pub(super) erased_at: Step,
    pub(super) cut_at: Step,
    /// For each earlier life.
    pub(super) deleted_at: Vec<Step>,
    /// Each with whether a transaction was open before it.
    batches: Vec<(BatchHeader, Bytes, bool)>,
    open_from: Option<i64>,
    aborted: Vec<AbortedRange>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Written {
    pub(super) life: u8,
    pub(super) offset: i64,
    pub(super) key: u8,
    /// `None`: a tombstone.
    pub(super) value_bytes: Option<usize>,
    /// False in a transaction that is open or aborted.
    pub(super) is_committed: bool,
    pub(super) at: Step,
    pub(super) fate: Fate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Kept,
    /// Compaction has removed it, and no reader needs to know.
    Superseded,
    Trimmed(Step),
    Erased(Step),
    Replaced(Step),
}

impl Log {
    /// Leaves the empty log of the next topic of this name.
    pub(super) fn delete(&mut self, at: Step) {
        let Self { written, life, cut_at, mut deleted_at, .. } = std::mem::take(self);
        deleted_at.push(at);
        *self = Self { written, life: life + 1, cut_at, deleted_at, ..Self::default() };
    }

    pub(super) fn append(
        &mut self,
        records: &[(u8, Option<usize>)],
        compression: CompressionType,
        is_transactional: bool,
        at: Step,
    ) {
        let mut builder = BatchBuilder::new(compression);
        if is_transactional {
            builder = builder.producer(PRODUCER, ProducerEpoch(0), Sequence(0)).transactional();
        }
        for (offset, &(key, value_bytes)) in (self.end..).zip(records) {
            let (serial, value) = (self.written.len(), value_bytes.map(|bytes| vec![key; bytes]));
            builder.push(Timestamp(serial as i64), Some(&[key]), value.as_deref(), &[]).unwrap();
            let (life, is_committed, fate) = (self.life, !is_transactional, Fate::Kept);
            self.written.push(Written { life, offset, key, value_bytes, is_committed, at, fate });
        }
        let first = self.end;
        self.push(builder.finish().unwrap());
        self.open_from = self.open_from.or_else(|| is_transactional.then_some(first));
    }

    /// Returns whether one was open.
    pub(super) fn end_transaction(&mut self, result: TransactionResult) -> bool {
        let Some(first) = self.open_from else { return false };
        if result == TransactionResult::Commit {
            self.kept(first..self.end).for_each(|it| it.is_committed = true);
        } else {
            let (first_offset, last_offset) = (Offset(first), Offset(self.end));
            self.aborted.push(AbortedRange { producer_id: PRODUCER, first_offset, last_offset });
        }
        let marker = Marker {
            producer_id: PRODUCER,
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch: CoordinatorEpoch(0),
            result,
            protocol: TransactionProtocol::V1,
        };
        self.push(control_batch(&marker, Timestamp(0)));
        self.open_from = None;
        true
    }

    pub(super) fn elect(&mut self) {
        (self.epoch, self.leaderless_until) = (self.epoch + 1, None);
        self.epochs.assign(LeaderEpoch(self.epoch), Offset(self.end));
    }

    /// Loses about so many batches, as an unclean election does. It splits no transaction and no compacted range. Returns whether any is lost.
    pub(super) fn cut(&mut self, count: usize, at: Step) -> bool {
        let floor = self.start.max(self.cleaned_to);
        let from = self.batches.len().saturating_sub(count);
        let may_go = |it: &(BatchHeader, _, bool)| it.0.base_offset.0 >= floor && !it.2;
        let Some(skipped) = self.batches[from..].iter().position(may_go) else { return false };
        let end = self.batches.split_off(from + skipped)[0].0.base_offset.0;
        self.kept(end..self.end).for_each(|it| it.fate = Fate::Replaced(at));
        self.aborted.retain(|range| range.first_offset.0 < end);
        self.epochs.truncate_from_end(Offset(end));
        (self.end, self.open_from, self.cut_at) = (end, None, at);
        self.unclean_epoch = Some(self.epoch + 1);
        true
    }

    pub(super) fn trim(&mut self, start: i64, at: Step) {
        self.kept(0..start).for_each(|it| it.fate = Fate::Trimmed(at));
        self.batches.retain(|(header, ..)| header.next_offset().0 > start);
        self.epochs.truncate_from_start(Offset(start));
        self.start = start;
    }

    /// Keeps the last committed record of each key, and erases the tombstones that an earlier round has kept.
    pub(super) fn compact(&mut self, at: Step) {
        let (end, erasable_to) =
            (self.readable_end(IsolationLevel::ReadCommitted), self.cleaned_to);
        let committed = self.kept(0..end).filter(|it| it.is_committed);
        let last: BTreeMap<u8, i64> = committed.map(|it| (it.key, it.offset)).collect();
        let mut erased_to = None;
        for record in self.kept(0..end) {
            if last.get(&record.key) != Some(&record.offset) {
                record.fate = Fate::Superseded;
            } else if record.value_bytes.is_none() && record.offset < erasable_to {
                (record.fate, erased_to) = (Fate::Erased(at), Some(record.offset + 1));
            }
        }
        if let Some(offset) = erased_to {
            (self.erased_to, self.erased_at) = (offset, at);
        }
        let left: Vec<_> = self.kept(0..end).map(|it| Offset(it.offset)).collect();
        for (header, bytes, _) in &mut self.batches {
            if header.base_offset.0 < end && !header.attributes.is_control() && !header.is_empty() {
                let range = header.base_offset..header.next_offset();
                let left: Vec<_> = left.iter().copied().filter(|it| range.contains(it)).collect();
                *bytes = if left.is_empty() {
                    Bytes::copy_from_slice(&header.to_hole().to_bytes())
                } else {
                    let records = records(bytes, &DecompressLimits::default()).unwrap();
                    records.filtered(&left, None).unwrap().freeze()
                };
                *header = BatchHeader::parse(bytes).unwrap();
            }
        }
        self.cleaned_to = end;
    }

    /// Takes what it reads from `room_bytes`. With `is_first`, one batch may be larger.
    pub(super) fn read(
        &self,
        wanted: Wanted,
        isolation: IsolationLevel,
        room_bytes: &mut usize,
        mut is_first: bool,
    ) -> Result<Fetched, Error> {
        if !(self.start..=self.end).contains(&wanted.offset.0) {
            let message = format!("{} is not in {}..{}", wanted.offset, self.start, self.end);
            return Err(Error::new(ErrorCode::OffsetOutOfRange, message).not_applied());
        }
        let mut fetched = Fetched {
            high_watermark: Offset(self.end),
            last_stable_offset: Offset(self.readable_end(IsolationLevel::ReadCommitted)),
            log_start_offset: Offset(self.start),
            erased_to: Offset(self.erased_to),
            clean_to: Offset(self.cleaned_to),
            last_epoch: self.epochs.ending_at(Offset(self.end)).epoch,
            ..Fetched::NOTHING
        };
        let (mut left_bytes, mut end) = (wanted.max_bytes.min(*room_bytes), wanted.offset);
        let from = self.batches.partition_point(|(header, ..)| header.next_offset() <= end);
        for (header, bytes, _) in &self.batches[from..] {
            let fits = bytes.len() <= left_bytes || is_first;
            if !fits || header.base_offset >= fetched.readable_end(isolation) {
                break;
            }
            is_first &= !thalweg_record::surely_has_record_from(bytes, wanted.offset);
            left_bytes = left_bytes.saturating_sub(bytes.len());
            *room_bytes = room_bytes.saturating_sub(bytes.len());
            end = header.next_offset();
            fetched.batches.push(bytes.clone());
        }
        if isolation == IsolationLevel::ReadCommitted {
            let is_met =
                |it: &&AbortedRange| it.first_offset < end && it.last_offset >= wanted.offset;
            fetched.aborted.extend(self.aborted.iter().filter(is_met));
        }
        Ok(fetched)
    }

    pub(super) fn readable_end(&self, isolation: IsolationLevel) -> i64 {
        self.open_from.filter(|_| isolation == IsolationLevel::ReadCommitted).unwrap_or(self.end)
    }

    fn push(&mut self, mut batch: BytesMut) {
        stamp(&mut batch, Offset(self.end), LeaderEpoch(self.epoch));
        let header = BatchHeader::parse(&batch).unwrap();
        self.end = header.next_offset().0;
        self.batches.push((header, batch.freeze(), self.open_from.is_some()));
    }

    fn kept(&mut self, offsets: Range<i64>) -> impl Iterator<Item = &mut Written> {
        let life = self.life;
        let is_meant = move |it: &Written| it.life == life && offsets.contains(&it.offset);
        self.written.iter_mut().filter(move |it| it.fate == Fate::Kept && is_meant(it))
    }
}
