//! Appending to a log: the decisions about batches and markers, and what follows from them.

use thalweg_invariants::{Mutant, mutant};
use thalweg_record::{BatchHeader, ControlRecord};
use thalweg_types::{
    AbortedRange, AgreedTime, LeaderEpoch, Marker, Offset, Timestamp, TimestampType,
};

use super::{PartitionLog, active};
use crate::append::{self, AppendDecision, AppendError, Origin};
use crate::marker;
use crate::producers::{self, SequenceCheck};
use crate::segment::{self, Placement, RollReason};

/// If the producers' snapshot is at least this large, a segment does not roll by size until it is as large as that. It is the size of a
/// thousand producers.
const LARGE_SNAPSHOT_BYTES: u64 = 64_000;

impl PartitionLog {
    /// Decides whether and how this batch is appended. [`thalweg_record`] has already checked its bytes; these are the checks that need the
    /// log. Duplicates are detected before any check that depends on the config or the time, so a retry always gets the same answer as the
    /// first attempt.
    pub fn decide_append(
        &self,
        header: &BatchHeader,
        origin: Origin,
        now: Timestamp,
    ) -> Result<AppendDecision, AppendError> {
        match origin {
            Origin::Client { leader_epoch, min_timestamp } => {
                append::check_kind(header, false)?;
                self.decide_produced(header, leader_epoch, min_timestamp, now)
            }
            Origin::Transaction { leader_epoch, min_timestamp, protocol, is_verified } => {
                append::check_kind(header, true)?;
                let decision = self.decide_produced(header, leader_epoch, min_timestamp, now)?;
                if matches!(decision, AppendDecision::Append { .. })
                    && header.attributes.is_transactional()
                    && !self.producers.admit_transactional(header, protocol, is_verified)?
                {
                    let (producer_id, epoch) = (header.producer_id, header.producer_epoch);
                    return Err(AppendError::Unverified { producer_id, epoch });
                }
                Ok(decision)
            }
            Origin::Replica => self.decide_replicated(header, now),
        }
    }

    /// Whether the leader of `leader_epoch` appends a marker (X5). `header` is that of its
    /// [`control_batch`](thalweg_record::control_batch). No limit of the topic applies, because a transaction must be able to end.
    pub fn decide_marker(
        &self,
        marker: &Marker,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<AppendDecision, AppendError> {
        self.check_leader_epoch(leader_epoch)?;
        if let Some(offset) = marker::check(marker, &self.producers)? {
            let (base_offset, last_offset, timestamp) = (offset, offset, Timestamp::NONE);
            return Ok(AppendDecision::Duplicate { base_offset, last_offset, timestamp });
        }
        Ok(self.append_of(&self.at_log_end(header, leader_epoch)?, None, now))
    }

    fn decide_produced(
        &self,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
        min_timestamp: Timestamp,
        now: Timestamp,
    ) -> Result<AppendDecision, AppendError> {
        self.check_leader_epoch(leader_epoch)?;
        if let SequenceCheck::Duplicate(original) = self.producers.check(header)? {
            return Ok(AppendDecision::Duplicate {
                base_offset: original.base_offset,
                last_offset: original.last_offset,
                timestamp: original.max_timestamp,
            });
        }
        if self.offsets.log_end() == Offset::ZERO {
            producers::check_first_of_log(header)?;
        }
        append::check_size(header, &self.config)?;
        append::check_timestamps(header, min_timestamp, &self.config, now)?;
        let mut stamped = self.at_log_end(header, leader_epoch)?;
        let log_append_time =
            (self.config.timestamp_type == TimestampType::LogAppendTime).then_some(now);
        if let Some(now) = log_append_time {
            stamped.max_timestamp = now;
        }
        Ok(self.append_of(&stamped, log_append_time, now))
    }

    fn decide_replicated(
        &self,
        header: &BatchHeader,
        now: Timestamp,
    ) -> Result<AppendDecision, AppendError> {
        let (base_offset, log_end) = (header.base_offset, self.offsets.log_end());
        if base_offset != log_end {
            return Err(AppendError::NotAtLogEnd { base_offset, log_end });
        }
        // Uses the last record's epoch. An epoch in which this replica led but wrote nothing is not part of the log's history.
        let last = log_end.0.checked_sub(1).map(Offset);
        let latest = last.and_then(|last| self.epochs.epoch_at(last)).unwrap_or(LeaderEpoch::NONE);
        if header.leader_epoch < latest {
            return Err(AppendError::EpochWentBack { given: header.leader_epoch, latest });
        }
        Ok(self.append_of(&self.at_log_end(header, header.leader_epoch)?, None, now))
    }

    fn at_log_end(
        &self,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
    ) -> Result<BatchHeader, AppendError> {
        let log_end = self.offsets.log_end();
        // The offset after the last record must exist too: it becomes the log end.
        if log_end.checked_add(i64::from(header.last_offset_delta) + 1).is_none() {
            return Err(AppendError::OffsetsExhausted { log_end });
        }
        Ok(BatchHeader { base_offset: log_end, leader_epoch, ..*header })
    }

    fn append_of(
        &self,
        stamped: &BatchHeader,
        log_append_time: Option<Timestamp>,
        now: Timestamp,
    ) -> AppendDecision {
        let active = active(&self.segments);
        let jitter_ms = segment::jitter_ms(&self.config, self.jitter_seed, active.base_offset);
        let requested =
            (self.is_roll_requested && !active.is_empty()).then_some(RollReason::Requested);
        let reason = segment::roll_reason(active, stamped, &self.config, jitter_ms, now)
            .filter(|reason| *reason != RollReason::Bytes || !self.snapshot_outweighs(active));
        AppendDecision::Append {
            base_offset: stamped.base_offset,
            last_offset: stamped.last_offset(),
            leader_epoch: stamped.leader_epoch,
            log_append_time,
            roll: reason.or(requested),
        }
    }

    /// Each segment begins with a snapshot of all producers. With very many of them, small segments would cost far more than their records.
    fn snapshot_outweighs(&self, active: &segment::SegmentFacts) -> bool {
        let bytes = self.producers.snapshot_bytes_likely();
        bytes >= LARGE_SNAPSHOT_BYTES && active.size_bytes < bytes
    }

    /// Applies a batch that was accepted and stamped as decided, and returns its position in its segment. `roll` comes from the decision;
    /// if it is set, the batch starts a new segment at its base offset.
    pub fn apply_append(
        &mut self,
        stamped: &BatchHeader,
        roll: Option<RollReason>,
        now: Timestamp,
    ) -> Placement {
        self.apply_append_with(stamped, None, roll, now).0
    }

    /// [`apply_append`](Self::apply_append) with the record of a control batch. Also returns the transaction that it aborts, if that has
    /// batches in this log.
    pub fn apply_append_with(
        &mut self,
        stamped: &BatchHeader,
        control: Option<ControlRecord>,
        roll: Option<RollReason>,
        now: Timestamp,
    ) -> (Placement, Option<AbortedRange>) {
        if roll.is_some() {
            self.roll_at(stamped.base_offset, now);
        }
        if stamped.leader_epoch > LeaderEpoch::NONE {
            self.epochs.assign(stamped.leader_epoch, stamped.base_offset);
            self.leader_epoch = self.leader_epoch.max(stamped.leader_epoch);
        }
        let aborted = self.producers.apply_with(stamped, control, now);
        self.offsets.appended(stamped.next_offset());
        let active = self.segments.last_mut().expect("a log has an active segment");
        (active.push(stamped, &self.config, now), aborted)
    }

    /// Starts a leader epoch at the log end, and returns whether the epoch index changed. Repeating the current epoch is harmless. An older
    /// epoch is an error, because the caller has stale metadata.
    pub fn begin_leader_epoch(&mut self, epoch: LeaderEpoch) -> Result<bool, AppendError> {
        if epoch < self.leader_epoch {
            let current = self.leader_epoch;
            return Err(AppendError::FencedLeaderEpoch { given: epoch, current });
        }
        if mutant!(Mutant::M106) {
            self.producers
                .expire_requests(AgreedTime::assumed(Timestamp(i64::MAX)), crate::Grace::NONE);
        }
        self.leader_epoch = epoch;
        if epoch <= LeaderEpoch::NONE {
            return Ok(false);
        }
        Ok(self.epochs.assign(epoch, self.offsets.log_end()))
    }

    fn check_leader_epoch(&self, given: LeaderEpoch) -> Result<(), AppendError> {
        let current = self.leader_epoch;
        match given.cmp(&current) {
            std::cmp::Ordering::Less => Err(AppendError::FencedLeaderEpoch { given, current }),
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Greater => Err(AppendError::UnknownLeaderEpoch { given, current }),
        }
    }
}
