//! The state machine of one partition's log, which makes every decision about the log and applies every change to it.
//!
//! The life of a batch: [`decide_append`](PartitionLog::decide_append) says whether and where it goes; the shell stamps it, writes it
//! and calls [`apply_append`](PartitionLog::apply_append); a flush ends in [`flushed`](PartitionLog::flushed); replication, or the
//! flush alone where there is one replica, ends in [`advance_high_watermark`](PartitionLog::advance_high_watermark). Between a decision
//! and its application nothing else may change the log; the shell holds its lock over both.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{AgreedTime, ErrorCode, LeaderEpoch, Offset, Timestamp};

use crate::compaction;
use crate::config::LogConfig;
use crate::epochs::{EpochEnd, EpochIndex};
use crate::offsets::LogOffsets;
use crate::producers::{Grace, ProducerStates};
use crate::retention;
use crate::segment::{self, SegmentFacts};
use crate::truncation::{self, TruncateError, TruncationPlan};

mod appending;

/// The state of one log, and its rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionLog {
    config: LogConfig,
    offsets: LogOffsets,
    epochs: EpochIndex,
    producers: ProducerStates,
    /// Oldest first, the active one last; never empty.
    segments: Vec<SegmentFacts>,
    /// The newest leader epoch that this log has seen. The epoch index may lack it, because an epoch without records may leave no entry,
    /// and truncation removes entries.
    leader_epoch: LeaderEpoch,
    /// Makes this log's roll jitter differ from that of other logs.
    jitter_seed: u64,
    compaction: compaction::State,
    /// The next append begins a new segment.
    is_roll_requested: bool,
}

/// What recovery found on disk.
#[derive(Debug, Clone)]
pub struct RecoveredLog {
    /// As remembered; brought into the range of the segments.
    pub log_start: Offset,
    /// As remembered; brought into the range of the log.
    pub high_watermark: Offset,
    /// In the order of their base offsets, without overlap. None for a log that is only a folder.
    pub segments: Vec<SegmentFacts>,
    /// Entries that lie outside the log's range are dropped.
    pub epochs: EpochIndex,
    /// State at the end of the last segment.
    pub producers: ProducerStates,
}

/// A requested log start is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot move the log start offset to {to}: the high watermark is {high_watermark}")]
pub struct LogStartError {
    pub to: Offset,
    pub high_watermark: Offset,
}

impl LogStartError {
    pub fn code(&self) -> ErrorCode {
        ErrorCode::OffsetOutOfRange
    }
}

// ---- Construction ----

impl PartitionLog {
    /// A new log without records.
    pub fn new(config: LogConfig, jitter_seed: u64, now: Timestamp) -> Self {
        Self {
            offsets: LogOffsets::empty_at(Offset::ZERO, config.durability),
            config,
            epochs: EpochIndex::default(),
            producers: ProducerStates::default(),
            segments: vec![SegmentFacts::empty_at(Offset::ZERO, now)],
            leader_epoch: LeaderEpoch::NONE,
            jitter_seed,
            compaction: compaction::State::default(),
            is_roll_requested: false,
        }
    }

    /// A log as its segments show it. Batches that the journal has beyond them are then decided on and applied like a replica's.
    pub fn recover(
        found: RecoveredLog,
        config: LogConfig,
        jitter_seed: u64,
        now: Timestamp,
    ) -> Self {
        let mut segments = found.segments;
        if segments.is_empty() {
            segments.push(SegmentFacts::empty_at(found.log_start, now));
        }
        let (first, log_end) = (segments[0].base_offset, active(&segments).next_offset);
        let log_start = found.log_start.clamp(first, log_end);
        let mut epochs = found.epochs;
        epochs.truncate_from_start(log_start);
        // An epoch may begin at the log end: its leader has not written yet.
        epochs.truncate_from_end(Offset(log_end.0.saturating_add(1)));
        let high_watermark = found.high_watermark.max(found.producers.committed_to());
        let mut offsets =
            LogOffsets::recovered(log_start, high_watermark, log_end, config.durability);
        let mut producers = found.producers;
        if mutant!(Mutant::M39) {
            producers.forget_open_transactions();
        }
        producers.commit(offsets.high_watermark());
        offsets.hold_back(producers.first_unstable());
        Self {
            offsets,
            leader_epoch: epochs.latest().map_or(LeaderEpoch::NONE, |newest| newest.epoch),
            config,
            epochs,
            producers,
            segments,
            jitter_seed,
            compaction: compaction::State::default(),
            is_roll_requested: false,
        }
    }

    // ---- Progress ----

    /// See [`LogOffsets::await_write`].
    pub fn await_write(&mut self, from: Offset) {
        self.offsets.await_write(from);
    }

    /// The operating system has everything below `end`.
    pub fn written(&mut self, end: Offset) {
        self.offsets.written(end);
    }

    /// A successful flush covers everything below `recovery_point`.
    pub fn flushed(&mut self, recovery_point: Offset) {
        self.offsets.flushed(recovery_point);
    }

    /// As the leader: everything below `to` is durable on every in-sync replica, this one included (R3).
    pub fn advance_high_watermark(&mut self, to: Offset) {
        self.producers.commit(to);
        self.offsets.commit(to, self.producers.first_unstable());
    }

    /// As a follower: the leader says that everything below `to` is committed.
    pub fn follow_high_watermark(&mut self, to: Offset) {
        self.producers.commit(to);
        self.offsets.follow(to, self.producers.first_unstable());
    }

    // ---- Giving up old records ----

    /// Where DeleteRecords moves the log start when a client asks for `to`; -1 asks for everything. It never passes the last stable
    /// offset, so a replica that begins at the log start receives all of every undecided transaction.
    pub fn decide_log_start(&self, to: Offset) -> Result<Offset, LogStartError> {
        let high_watermark = self.offsets.high_watermark();
        match to {
            Offset::NONE => Ok(self.offsets.last_stable()),
            _ if to < Offset::ZERO || to > high_watermark => {
                Err(LogStartError { to, high_watermark })
            }
            _ => Ok(to.clamp(self.offsets.log_start(), self.offsets.last_stable())),
        }
    }

    /// Records below `to` are no longer readable. The segments they were in go with the next retention. A follower may pass the start of a
    /// transaction whose marker it lacks: its leader has that marker.
    pub fn move_log_start(&mut self, to: Offset) {
        self.offsets.move_log_start(to);
        self.epochs.truncate_from_start(self.offsets.log_start());
    }

    /// What retention does now on the leader.
    pub fn plan_retention(&self, now: AgreedTime) -> retention::Plan {
        self.plan_retention_keeping(now, Offset::MAX)
    }

    /// The same, but no record at or after `kept_from` is deleted for its age.
    pub fn plan_retention_keeping(&self, now: AgreedTime, kept_from: Offset) -> retention::Plan {
        self.plan_retention_by(&self.config, now, kept_from)
    }

    /// Any other replica deletes only what lies below the log start, which it takes from its leader (W5).
    pub fn plan_follower_retention(&self, now: AgreedTime) -> retention::Plan {
        let config = LogConfig { retention_ms: None, retention_bytes: None, ..self.config.clone() };
        self.plan_retention_by(&config, now, Offset::MAX)
    }

    fn plan_retention_by(
        &self,
        config: &LogConfig,
        now: AgreedTime,
        kept_from: Offset,
    ) -> retention::Plan {
        let mut plan = retention::plan(&self.segments, &self.offsets, config, now, kept_from);
        plan.roll_active |= self.is_active_past_its_age(now);
        plan
    }

    /// Uses local time only, because there is no new batch to take a timestamp from. A restart resets the segment's age.
    pub(crate) fn is_active_past_its_age(&self, now: AgreedTime) -> bool {
        let active = active(&self.segments);
        let jitter_ms = segment::jitter_ms(&self.config, self.jitter_seed, active.base_offset);
        let age_max_ms = self.config.segment_age_ms_max().saturating_sub(jitter_ms);
        // The beginning of the next segment then dates this one (W4).
        let is_misdated = now.is_future(active.created_at.max(active.appended_at));
        !active.is_empty() && (is_misdated || now.ms_since(active.created_at) > age_max_ms)
    }

    /// An empty active segment that is from the future begins now instead, so that it can date those before it (W4).
    pub fn redate_empty_segment(&mut self, now: AgreedTime) {
        if let Some(empty) = self.segments.last_mut().filter(|active| active.is_empty()) {
            (empty.created_at, empty.appended_at) =
                (now.cap(empty.created_at), now.cap(empty.appended_at));
        }
    }

    /// Dates the active segment back to `appended_at`, after a batch was copied that its leader had appended by then. `before` is the
    /// active segment before that batch. Otherwise every move of a replica would begin the retention of its records again.
    pub fn date_copy(&mut self, before: &SegmentFacts, appended_at: Timestamp) {
        let active = self.segments.last_mut().expect("a log has an active segment");
        let is_continued = before.base_offset == active.base_offset && !before.is_empty();
        let newest = if is_continued { appended_at.max(before.appended_at) } else { appended_at };
        active.appended_at = active.appended_at.min(newest);
    }

    /// Forgets the planned segments and moves the log start past them. Their files may go once the new log start cannot be lost.
    pub fn apply_retention(&mut self, plan: &retention::Plan, now: Timestamp) {
        if plan.roll_active {
            self.roll_active(now);
        }
        self.segments.drain(..plan.delete.len());
        let first = self.segments.first().expect("retention leaves the active segment");
        self.move_log_start(self.offsets.log_start().max(first.base_offset));
    }

    /// Begins a new segment at the log end. Nothing changes while the active one is empty. Returns whether it did.
    pub fn roll_active(&mut self, now: Timestamp) -> bool {
        let roll = !active(&self.segments).is_empty();
        if roll {
            self.roll_at(self.offsets.log_end(), now);
        }
        roll
    }

    /// Makes the next append begin a new segment, unless the active one is empty.
    pub fn request_roll(&mut self) {
        self.is_roll_requested = !active(&self.segments).is_empty();
    }

    fn roll_at(&mut self, base_offset: Offset, now: Timestamp) {
        self.is_roll_requested = false;
        if active(&self.segments).is_empty() {
            self.segments.pop();
        }
        self.segments.push(SegmentFacts::empty_at(base_offset, now));
    }

    /// Forgets producers not heard of for `producer.id.expiration.ms` and says how many they were.
    pub fn expire_producers(&mut self, now: AgreedTime) -> usize {
        self.expire_producers_after(self.config.producer_id_expiration_ms, now)
    }

    /// The same for another time than the configured one, when memory is short.
    pub fn expire_producers_after(&mut self, silence_ms: i64, now: AgreedTime) -> usize {
        self.producers.expire(now, silence_ms, self.offsets.high_watermark())
    }

    /// Forgets the overdue request ids that `grace` does not cover. That takes no time for those that stay.
    pub fn expire_requests(&mut self, now: AgreedTime, grace: Grace) {
        self.producers.expire_requests(now, grace);
    }

    // ---- Compaction ----

    pub fn compaction(&self) -> compaction::State {
        self.compaction
    }

    /// Takes over a state that is durable. Only committed records are cleaned, so this also corrects a high watermark that a crash has
    /// set back: a reader must not see a hole without the record that caused it.
    pub fn set_compaction(&mut self, state: compaction::State) {
        self.compaction = state;
        self.follow_high_watermark(state.marks.cleaned.end_offset);
    }

    /// Replaces ended segments by `new` ones, which cover the same offsets.
    pub fn replace_segments(&mut self, new: &[SegmentFacts]) {
        let (Some(first), Some(last)) = (new.first(), new.last()) else { return };
        let index_of = |offset| self.segments.binary_search_by_key(&offset, |it| it.base_offset);
        let start = index_of(first.base_offset).expect("a replacement begins with a segment");
        let end = index_of(last.next_offset).expect("a replacement ends before a segment");
        self.segments.splice(start..end, new.iter().copied());
    }

    // ---- Cutting back ----

    /// What cutting the log at `to` takes; `None` when it ends there already. `snapshots` are the offsets of the producer snapshots at
    /// hand; `unclean` says that the partition's registration carries an unclean election's mark that covers this log (R2).
    pub fn plan_truncation(
        &self,
        to: Offset,
        snapshots: &[Offset],
        unclean: bool,
    ) -> Result<Option<TruncationPlan>, TruncateError> {
        let plan = truncation::plan(&self.segments, &self.offsets, to, snapshots, unclean)?;
        let marks = self.compaction.marks;
        if plan.is_some() && !marks.allow_truncation(to) {
            return Err(TruncateError::Compacted { at: to, cleaned_to: marks.cleaned.end_offset });
        }
        Ok(plan)
    }

    /// The plan was executed: `cut` are the facts of the segment that was cut and `producers` the states at its end. The log now ends
    /// there, which is the cut itself or the start of the batch that the cut fell into.
    pub fn truncate(
        &mut self,
        plan: &TruncationPlan,
        cut: SegmentFacts,
        producers: ProducerStates,
    ) {
        self.segments.truncate(self.segments.len() - plan.delete.len());
        if let Some(last) = self.segments.last_mut() {
            *last = cut;
        }
        self.offsets.truncated(cut.next_offset, plan.unclean);
        self.epochs.truncate_from_end(cut.next_offset);
        self.producers = producers;
        self.follow_high_watermark(
            self.offsets.high_watermark().max(self.producers.committed_to()),
        );
        self.offsets.hold_back(self.producers.first_unstable());
    }

    /// Drops every record, committed or not, so that the log is empty and begins at `at`, which may be any offset. This is for a follower
    /// whose log has nothing in common with what the leader still has. The leader epoch is kept.
    pub fn restart(&mut self, at: Offset, now: Timestamp) {
        self.offsets = LogOffsets::empty_at(at, self.config.durability);
        self.epochs = EpochIndex::default();
        self.compaction = self.compaction.restarted();
        self.producers = ProducerStates::default();
        self.segments = vec![SegmentFacts::empty_at(at, now)];
    }

    /// Like [`Self::restart`], for a log that continues a remote log. `producers` are the states at `at`, without open transactions.
    pub fn restart_with(&mut self, at: Offset, producers: ProducerStates, now: Timestamp) {
        self.restart(at, now);
        self.producers = producers;
        self.follow_high_watermark(at);
    }

    // ---- Configuration and views ----

    /// Takes over a changed configuration; it applies from the next decision.
    pub fn configure(&mut self, config: LogConfig) {
        self.offsets.set_durability(config.durability);
        self.config = config;
    }

    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    pub fn offsets(&self) -> LogOffsets {
        self.offsets
    }

    pub fn epochs(&self) -> &EpochIndex {
        &self.epochs
    }

    /// The newest leader epoch that this log has seen; [`LeaderEpoch::NONE`] before the first.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// See [`EpochIndex::end_offset_for`].
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.epochs.end_offset_for(epoch, self.offsets.log_end())
    }

    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// All segments, oldest first, the active one last.
    pub fn segments(&self) -> &[SegmentFacts] {
        &self.segments
    }

    pub fn active_segment(&self) -> &SegmentFacts {
        active(&self.segments)
    }

    /// The segment that holds the record at `offset`.
    pub fn segment_holding(&self, offset: Offset) -> Option<&SegmentFacts> {
        self.segments.get(segment::holding(&self.segments, offset)?)
    }

    /// Bytes of all batches in all segments.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size_bytes).sum()
    }

    /// The largest timestamp in the log and the last offset of the first batch that holds it.
    pub fn max_timestamp(&self) -> Option<(Timestamp, Offset)> {
        let newest = self.segments.iter().filter_map(|segment| segment.max_timestamp);
        newest.reduce(|best, other| if other.0 > best.0 { other } else { best })
    }
}

fn active(segments: &[SegmentFacts]) -> &SegmentFacts {
    segments.last().expect("a log has an active segment")
}

#[cfg(test)]
mod tests;
