//! The state of each idempotent producer in this log, which is used to detect duplicate batches (KIP-98, R16).
//!
//! A producer numbers its records per partition. The log remembers, for each producer id, its epoch and the sequences and offsets of
//! its last [`BATCHES_KEPT`] batches, as many as a client may have in flight. A batch that continues the numbering is new; one that
//! repeats a remembered batch is answered with that batch's offsets and not appended; anything else is out of order.
//!
//! The remembered sequences are a function of the log up to its end (P3): they grow only through [`ProducerStates::apply`], which runs
//! alike on a leader, on a follower and in recovery. The time when a producer last wrote is not part of that function, and only bounds how
//! long state is kept. It is the local time of the append or replay, never a record's timestamp, so that old timestamps do not expire the
//! state early and future timestamps do not keep it indefinitely.
//!
//! Transactions are part of the same function (X7). A producer's first transactional batch opens one, and its next marker ends it.
//!
//! A batch with a request id has no producer. `producers/requests.rs` remembers those.

use std::collections::BTreeMap;
use std::collections::VecDeque;

use thalweg_invariants::{PRODUCER_STATE, check};
use thalweg_record::{BatchHeader, ControlRecord};
use thalweg_types::{
    AbortedRange, AgreedTime, CoordinatorEpoch, ErrorCode, Offset, ProducerEpoch, ProducerId,
    Sequence, Timestamp, TransactionProtocol, TransactionResult,
};

mod requests;
mod snapshot;
mod unstable;

pub use requests::{Grace, OVERDUE_UNCOUNTED_MAX, REQUEST_ID_BYTES, Request, Requests};
pub use snapshot::CorruptSnapshot;
use unstable::Unstable;

/// Batches remembered per producer. A client has at most this many in flight on one connection, so a correct client never retries an older
/// one.
pub const BATCHES_KEPT: usize = 5;

/// Producers remembered per log, besides those in a transaction. A job that takes a new id every second stays below it for the day
/// that ids are kept.
pub const PRODUCERS_MAX: usize = 100_000;

/// What one producer takes in memory, on average.
pub const PRODUCER_BYTES: u64 = 256;

/// The producers of one log. Ordered by id, so that everything derived from it is the same in every process.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ProducerStates {
    producers: BTreeMap<ProducerId, ProducerState>,
    unstable: Unstable,
    requests: Requests,
}

/// One producer's part of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerState {
    pub epoch: ProducerEpoch,
    /// The last batches of this epoch, oldest first; at most [`BATCHES_KEPT`]. None if the epoch has only markers.
    pub batches: VecDeque<ProducerBatch>,
    pub open: Option<OpenTransaction>,
    pub last_marker: Option<LastMarker>,
    /// Local time when its last batch or marker was appended or replayed.
    pub last_heard: Timestamp,
}

/// A transaction that has batches in this log, and no marker yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    pub first_offset: Offset,
    /// Local time when its first batch was appended or replayed.
    pub opened_at: Timestamp,
}

/// A producer's newest marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastMarker {
    pub offset: Offset,
    pub timestamp: Timestamp,
    /// The highest of all its markers. An operator's has none, and compaction erases it.
    pub coordinator_epoch: CoordinatorEpoch,
}

/// One remembered batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerBatch {
    pub base_sequence: Sequence,
    pub last_sequence: Sequence,
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The batch's largest timestamp: what a repetition is answered with on a LogAppendTime topic.
    pub max_timestamp: Timestamp,
}

/// Whether a batch is new or a duplicate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    /// Not from an idempotent producer, or the continuation of one's numbering.
    New,
    /// A repetition of this batch, which is in the log already.
    Duplicate(ProducerBatch),
}

/// The batch does not continue its producer's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    #[error(
        "producer {producer_id} is fenced: the batch's epoch {given} is older than the current \
         epoch {current}"
    )]
    Fenced { producer_id: ProducerId, given: ProducerEpoch, current: ProducerEpoch },
    #[error("out-of-order sequence from producer {producer_id}: expected {expected}, got {given}")]
    OutOfOrder { producer_id: ProducerId, given: Sequence, expected: Sequence },
    #[error(
        "producer id {producer_id}, epoch {epoch} and sequence {sequence} must not be negative"
    )]
    Malformed { producer_id: ProducerId, epoch: ProducerEpoch, sequence: Sequence },
    #[error(
        "the batch is not transactional, but producer {producer_id} has a transaction open since \
         offset {first_offset}"
    )]
    OutsideTransaction { producer_id: ProducerId, first_offset: Offset },
    #[error(
        "producer {producer_id}'s transaction of epoch {epoch} is still open, since offset \
         {first_offset}"
    )]
    EarlierTransaction { producer_id: ProducerId, epoch: ProducerEpoch, first_offset: Offset },
}

impl ProducerError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Fenced { .. } => ErrorCode::InvalidProducerEpoch,
            Self::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::Malformed { .. } => ErrorCode::InvalidRecord,
            Self::OutsideTransaction { .. } => ErrorCode::InvalidTxnState,
            Self::EarlierTransaction { .. } => ErrorCode::TransactionAbortable,
        }
    }
}

/// A log that was never written cannot have forgotten a producer. So a batch with another sequence than 0 has overtaken its producer's
/// first one, which would be refused for good once this one is stored (KAFKA-15591).
pub(crate) fn check_first_of_log(header: &BatchHeader) -> Result<(), ProducerError> {
    let (producer_id, given) = (header.producer_id, header.base_sequence);
    if producer_id != ProducerId::NONE && given != Sequence::ZERO && header.request_id().is_none() {
        return Err(ProducerError::OutOfOrder { producer_id, given, expected: Sequence::ZERO });
    }
    Ok(())
}

// ---- ProducerStates ----

impl ProducerStates {
    /// Whether a batch from a client continues, repeats or breaks its producer's numbering.
    ///
    /// A producer without remembered batches may start at any sequence: retention may have taken what it wrote, or its state may have
    /// expired. [`PartitionLog`](crate::PartitionLog) rules that out while nothing has been written.
    pub fn check(&self, header: &BatchHeader) -> Result<SequenceCheck, ProducerError> {
        let producer_id = header.producer_id;
        if producer_id == ProducerId::NONE {
            return Ok(SequenceCheck::New);
        }
        if let Some(id) = header.request_id() {
            let repeated = |original: &Request| {
                SequenceCheck::Duplicate(ProducerBatch {
                    base_sequence: Sequence::NONE,
                    last_sequence: Sequence::NONE,
                    base_offset: original.base_offset,
                    last_offset: original.last_offset(),
                    // Whoever repeats a request reads the original in order to compare it, and finds the time there.
                    max_timestamp: Timestamp::NONE,
                })
            };
            return Ok(self.requests.get(id).map_or(SequenceCheck::New, repeated));
        }
        let (epoch, given) = (header.producer_epoch, header.base_sequence);
        if producer_id.0 < 0 || epoch.0 < 0 || given.0 < 0 {
            return Err(ProducerError::Malformed { producer_id, epoch, sequence: given });
        }
        let Some(state) = self.producers.get(&producer_id) else { return Ok(SequenceCheck::New) };
        if epoch < state.epoch {
            return Err(ProducerError::Fenced { producer_id, given: epoch, current: state.epoch });
        }
        if epoch == state.epoch
            && let Some(original) = state.repeated_by(given, header.last_sequence())
        {
            return Ok(SequenceCheck::Duplicate(*original));
        }
        if let Some(OpenTransaction { first_offset, .. }) = state.open
            && !header.attributes.is_transactional()
        {
            return Err(ProducerError::OutsideTransaction { producer_id, first_offset });
        }
        let expected = match state.batches.back() {
            _ if epoch > state.epoch => Sequence::ZERO,
            Some(newest) => newest.last_sequence.next(),
            None => given,
        };
        if given != expected {
            return Err(ProducerError::OutOfOrder { producer_id, given, expected });
        }
        Ok(SequenceCheck::New)
    }

    /// Whether a new transactional batch may be appended without asking the coordinator (X2).
    ///
    /// Under protocol 2 a transaction has an epoch of its own, so its first batch has sequence 0. That does not depend on what this log
    /// remembers: neither retention nor expiry touches an open transaction.
    pub(crate) fn admit_transactional(
        &self,
        header: &BatchHeader,
        protocol: TransactionProtocol,
        is_verified: bool,
    ) -> Result<bool, ProducerError> {
        let (producer_id, given) = (header.producer_id, header.base_sequence);
        let state = self.producers.get(&producer_id);
        let has_batches = state.is_some_and(|state| !state.batches.is_empty());
        if protocol == TransactionProtocol::V2 && !has_batches && given != Sequence::ZERO {
            return Err(ProducerError::OutOfOrder { producer_id, given, expected: Sequence::ZERO });
        }
        match state.and_then(|state| Some((state.epoch, state.open?.first_offset))) {
            Some((epoch, _)) if epoch == header.producer_epoch => Ok(true),
            // The earlier transaction's marker is lost. This batch must not join those records and share an outcome with them.
            Some((epoch, first_offset)) if is_verified => {
                Err(ProducerError::EarlierTransaction { producer_id, epoch, first_offset })
            }
            _ => Ok(is_verified),
        }
    }

    /// Notes a batch that is now in the log. `now` is the local time. A control batch counts as a marker whose record is unknown.
    pub fn apply(&mut self, stamped: &BatchHeader, now: Timestamp) {
        self.apply_with(stamped, None, now);
    }

    /// [`apply`](Self::apply) with the record of a control batch. Returns the transaction that it aborts, if that has batches here.
    pub fn apply_with(
        &mut self,
        stamped: &BatchHeader,
        control: Option<ControlRecord>,
        now: Timestamp,
    ) -> Option<AbortedRange> {
        let (producer_id, offset) = (stamped.producer_id, stamped.base_offset);
        if producer_id == ProducerId::NONE {
            return None;
        }
        if let Some(id) = stamped.request_id() {
            self.requests.apply(id, stamped, now);
            return None;
        }
        if self.producers.len() >= PRODUCERS_MAX + self.unstable.open.len()
            && !self.producers.contains_key(&producer_id)
        {
            self.forget_oldest();
        }
        let state = self.producers.entry(producer_id).or_insert_with(|| ProducerState {
            epoch: stamped.producer_epoch,
            batches: VecDeque::with_capacity(1),
            open: None,
            last_marker: None,
            last_heard: now,
        });
        if state.epoch != stamped.producer_epoch {
            state.batches.clear();
            state.epoch = stamped.producer_epoch;
        }
        state.last_heard = state.last_heard.max(now);
        if !stamped.attributes.is_control() {
            state.push(stamped);
            if stamped.attributes.is_transactional() && state.open.is_none() {
                state.open = Some(OpenTransaction { first_offset: offset, opened_at: now });
                self.unstable.open.insert(offset, producer_id);
            }
            return None;
        }
        let given = control.map_or(CoordinatorEpoch::NONE, |control| control.coordinator_epoch);
        let (timestamp, coordinator_epoch) =
            (stamped.max_timestamp, state.coordinator_epoch().max(given));
        state.last_marker = Some(LastMarker { offset, timestamp, coordinator_epoch });
        let first_offset = state.open.take()?.first_offset;
        self.unstable.end(first_offset, offset);
        let range = AbortedRange { producer_id, first_offset, last_offset: offset };
        (control?.result == TransactionResult::Abort).then_some(range)
    }

    /// Evicts the tenth of the producers that wrote longest ago, so that this search is rare. All the others have written since, so a retry
    /// from an evicted producer is very unlikely.
    fn forget_oldest(&mut self) {
        let ended = self.producers.values().filter(|state| state.open.is_none());
        let mut offsets: Vec<_> = ended.map(ProducerState::last_offset).collect();
        let surplus = offsets.len().saturating_sub(PRODUCERS_MAX - PRODUCERS_MAX / 10);
        let first_kept = *offsets.select_nth_unstable(surplus).1;
        self.producers.retain(|_, state| state.open.is_some() || state.last_offset() >= first_kept);
    }

    /// Notes that the markers below `high_watermark` are committed.
    pub fn commit(&mut self, high_watermark: Offset) {
        self.unstable.commit(high_watermark);
    }

    /// These states treat the markers below this offset as committed. A snapshot can know more than a remembered high watermark.
    pub(crate) fn committed_to(&self) -> Offset {
        self.unstable.committed_to
    }

    /// For a replay from a snapshot that is older than the log's first batch, or than its `erased_to`. The markers of these transactions may
    /// be gone, and so is every batch below that point which needs one.
    pub fn forget_open_transactions(&mut self) {
        for producer_id in std::mem::take(&mut self.unstable.open).into_values() {
            self.producers.entry(producer_id).and_modify(|state| state.open = None);
        }
    }

    /// The states of the producers that wrote at or after `offset` or have a transaction open, and the request ids from there on. `None` if
    /// these are more than `count_max`.
    pub fn changed_since(&self, offset: Offset, count_max: usize) -> Option<Self> {
        let is_changed = |(_, state): &(&ProducerId, &ProducerState)| {
            state.last_offset() >= offset || state.open.is_some()
        };
        let later = self.requests.since(offset);
        let count_max = count_max.checked_sub(later.len())?;
        let mut requests = Requests::default();
        requests.extend(later);
        let changed = self.producers.iter().filter(is_changed).take(count_max.saturating_add(1));
        let producers: BTreeMap<_, _> = changed.map(|(id, state)| (*id, state.clone())).collect();
        let unstable = self.unstable.clone();
        (producers.len() <= count_max).then_some(Self { producers, unstable, requests })
    }

    /// Whether no batch or marker from `offset` on has left a trace here.
    pub fn is_unchanged_from(&self, offset: Offset) -> bool {
        self.requests.since(offset).len() == 0
            && self.producers.values().all(|state| state.last_offset() < offset)
    }

    /// Merges the result of [`changed_since`](Self::changed_since). `self` must be the same log's states at that call's offset.
    pub fn update(&mut self, changed: Self) {
        // A producer may have ended its transaction and expired since.
        self.forget_open_transactions();
        self.producers.extend(changed.producers);
        self.unstable = changed.unstable;
        self.requests.extend(changed.requests.iter());
    }

    /// Forgets the producers not heard of for `expiration_ms` and says how many they were. A producer stays while it has a transaction
    /// open, or a marker at or above `high_watermark`, whose truncation would open one again. Request ids expire too, after their longest grace.
    pub fn expire(&mut self, now: AgreedTime, expiration_ms: i64, high_watermark: Offset) -> usize {
        self.expire_requests(now, Grace::MAX);
        let before = self.producers.len();
        self.producers.retain(|_, state| {
            state.last_heard = now.cap(state.last_heard);
            if let Some(open) = &mut state.open {
                open.opened_at = now.cap(open.opened_at);
            }
            now.ms_since(state.last_heard) < expiration_ms
                || state.open.is_some()
                || state.last_marker.is_some_and(|marker| marker.offset >= high_watermark)
        });
        before - self.producers.len()
    }

    /// Forgets the overdue request ids that `grace` does not cover.
    pub fn expire_requests(&mut self, now: AgreedTime, grace: Grace) {
        self.requests.expire(now, grace);
    }

    /// Bounds the overdue ids of a replay, which calls this after each batch and has only its local time.
    pub fn trim_requests(&mut self, count_max: usize, now: Timestamp) {
        self.requests.trim(count_max, now);
    }

    pub fn requests(&self) -> &Requests {
        &self.requests
    }

    /// The open transactions, oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = (ProducerId, OpenTransaction)> {
        self.unstable.open.values().filter_map(|id| Some((*id, self.producers.get(id)?.open?)))
    }

    /// The start of the oldest open transaction.
    pub fn first_open(&self) -> Option<Offset> {
        self.unstable.first_open()
    }

    /// The start of the oldest transaction that is open or has an uncommitted marker.
    pub fn first_unstable(&self) -> Option<Offset> {
        self.unstable.first_offset()
    }

    /// State of one producer, if any of its batches or markers is remembered.
    pub fn get(&self, producer_id: ProducerId) -> Option<&ProducerState> {
        self.producers.get(&producer_id)
    }

    /// All producers, by id.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerState)> {
        self.producers.iter().map(|(id, state)| (*id, state))
    }

    /// The number of producers, without request ids.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether there is neither a producer nor a request id.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.requests.is_empty()
    }
}

// ---- ProducerState ----

impl ProducerState {
    /// The sequence this producer's next batch starts with.
    pub fn next_sequence(&self) -> Sequence {
        self.batches.back().map_or(Sequence::ZERO, |newest| newest.last_sequence.next())
    }

    /// The offset of its newest change: the last of its last batch, or its last marker's.
    pub fn last_offset(&self) -> Offset {
        let batch = self.batches.back().map(|newest| newest.last_offset);
        batch.max(self.last_marker.map(|marker| marker.offset)).unwrap_or(Offset::NONE)
    }

    /// [`Sequence::NONE`] if this epoch has no batch.
    pub fn last_sequence(&self) -> Sequence {
        self.batches.back().map_or(Sequence::NONE, |newest| newest.last_sequence)
    }

    /// The timestamp of its newest batch or marker.
    pub fn last_timestamp(&self) -> Timestamp {
        let batch = self.batches.back().map(|newest| (newest.last_offset, newest.max_timestamp));
        let marker = self.last_marker.map(|marker| (marker.offset, marker.timestamp));
        batch.max(marker).map_or(Timestamp::NONE, |(_, timestamp)| timestamp)
    }

    /// [`CoordinatorEpoch::NONE`] before its first marker.
    pub fn coordinator_epoch(&self) -> CoordinatorEpoch {
        self.last_marker.map_or(CoordinatorEpoch::NONE, |marker| marker.coordinator_epoch)
    }

    fn repeated_by(&self, base: Sequence, last: Sequence) -> Option<&ProducerBatch> {
        self.batches.iter().find(|known| known.base_sequence == base && known.last_sequence == last)
    }

    fn push(&mut self, stamped: &BatchHeader) {
        let batch = ProducerBatch {
            base_sequence: stamped.base_sequence,
            last_sequence: stamped.last_sequence(),
            base_offset: stamped.base_offset,
            last_offset: stamped.last_offset(),
            max_timestamp: stamped.max_timestamp,
        };
        check!(
            PRODUCER_STATE,
            self.batches.back().is_none_or(|newest| newest.last_offset < batch.base_offset),
            "batch {batch:?} after {:?}",
            self.batches.back()
        );
        if self.batches.len() == BATCHES_KEPT {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }
}

#[cfg(test)]
mod tests;
