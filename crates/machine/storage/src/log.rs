//! One partition's log: appends, reads, positions.
//!
//! Three places hold a log's batches, each covering for the next one's slowness: the journal has everything at once, the tail has the
//! newest in memory, the segments have everything but the newest, later. An append decides under the log's lock, writes one journal
//! frame unless the log bypasses the journal, and keeps the bytes; it never waits for the disk.
//!
//! Lock order: `files` (held while segments are written, cut or deleted) before `state` (held for microseconds) before the journal's
//! own. A reader takes `state` only to learn where to read.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use thalweg_log_core::{
    AppendDecision, EpochEnd, LogConfig, LogOffsets, MirroredBatch, Origin, PartitionLog,
    RollReason,
};
use thalweg_record::{
    BatchHeader, Batches, ControlRecord, Produced, stamp, stamp_create_time, stamp_log_append_time,
    verify_crc,
};
use thalweg_types::{Durability, LeaderEpoch, Offset, Timestamp, TopicIdPartition, TopicPartition};

use crate::checkpoint::LogCheckpoint;
use crate::clean::Cleaning;
use crate::dir::Shared;
use crate::error::{AppendError, WriteError};
use crate::journal::{Entry, EntryKind, JournalError, Written};
use crate::replay::Note;
use crate::segment::Segment;
use crate::tail::{self, Tail, TailBatch};

mod aborted;
mod bypass;
mod maintain;
mod marks;
mod pieces;
mod read;
mod repair;
mod rewrite;
mod sources;
mod time;
mod transactions;
mod truncate;
mod write_behind;

use bypass::Bypass;
use truncate::Cuts;

pub(crate) use aborted::Aborted;
pub(crate) use bypass::{Begun, SegmentWrite};
pub use maintain::Retained;
pub use repair::Repair;
pub(crate) use rewrite::{Claim, Rewrite};
pub use time::TimedOffset;
pub(crate) use time::Unpacking;
pub(crate) use truncate::BeingCut;
pub(crate) use write_behind::{UnderWay, Unsynced, checkpoint_of, failed_sync, read_snapshot};

/// One partition's log. Every method is safe to call from any thread; those that may wait for a disk say so.
#[derive(Debug)]
pub struct Log {
    id: TopicIdPartition,
    name: TopicPartition,
    folder: PathBuf,
    pub(crate) shared: Arc<Shared>,
    state: Mutex<State>,
    files: Mutex<Files>,
    /// Stream position of the oldest journal frame that the folder and the checkpoint do not cover; `u64::MAX` when they cover all.
    oldest_uncovered: AtomicU64,
    /// A copy of the compaction state's, which changes under the `state` lock.
    erased_to: AtomicI64,
    /// Taken before `state` by threads that must not wait for a truncation. A truncation takes it only while it holds no other lock.
    cuts: Mutex<Cuts>,
    deleted: AtomicBool,
    /// A [`Claim`] exists.
    is_claimed: AtomicBool,
    /// No other lock is taken while this one is held.
    pub(crate) cleaning: Mutex<Cleaning>,
}

#[derive(Debug)]
struct State {
    core: PartitionLog,
    tail: Tail,
    bypass: Bypass,
    /// By base offset; those whose files exist.
    segments: BTreeMap<Offset, Arc<Segment>>,
    /// Producer states where segments begin whose files do not exist yet: a later cut in such a segment starts from them.
    begun_with: Vec<(Offset, Vec<u8>)>,
    /// Stream position after this log's newest frame.
    journal_end: u64,
    /// The newest log start that the journal has noted.
    noted_log_start: Option<Offset>,
    /// The stream position after the newest truncation. A flush that reaches no further covers nothing of the current log.
    truncated_at: u64,
    /// Base offset of a segment that became the active one with batches, but without an index of aborts.
    unindexed: Option<Offset>,
    /// It leads, or a consumer has read here in this leader epoch and segment. Only then are written batches worth the page cache.
    has_consumers: bool,
}

/// What only the holder of the `files` lock changes: what is on disk, beside the segments themselves.
#[derive(Debug)]
struct Files {
    checkpoint: LogCheckpoint,
    /// Whether the checkpoint is true in all parts and may be written to the dir's file.
    is_checkpointed: bool,
    /// Offsets of the producer snapshots in the folder.
    snapshots: Vec<Offset>,
    /// The newest that is known to be whole and durable: written, or read back, in this process life.
    sound_snapshot: Option<Offset>,
    /// Base offset of the active segment by the last checkpoint that is durable: that one and later ones are looked for at a start.
    durable_active_base: Offset,
    /// A log start that no crash can take back.
    durable_log_start: Offset,
    /// The bytes written to the log since the newest snapshot file.
    bytes_since_snapshot: u64,
    /// Where the batches after the sound snapshot begin in their segment, if that is known.
    snapshot_position: Option<u64>,
    /// Segments that retention gave up and whose files may still be there.
    doomed: Vec<Weak<Segment>>,
    /// How often `checkpoint` has changed.
    passes: u64,
    /// `passes` and the high watermark that the dir's checkpoint was last given.
    added_checkpoint: Option<(u64, Offset)>,
    /// The dir's durable checkpoint is newer than any truncation. Until then a start cuts the segments again, and needs the journal.
    may_bypass: bool,
}

/// What became of an accepted batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offsets of the batch's first and last record; of the original, if this is a duplicate.
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The time given to every record of the batch, on a LogAppendTime topic.
    pub log_append_time: Option<Timestamp>,
    pub log_start_offset: Offset,
    /// The log had this batch already; the answer waits for the same things as the first one did (R4).
    pub duplicate: bool,
    /// See [`AppendDecision::awaited_end`].
    pub awaited_end: Offset,
}

/// The parts from which a log is opened or created.
#[derive(Debug)]
pub(crate) struct LogParts {
    pub(crate) id: TopicIdPartition,
    pub(crate) name: TopicPartition,
    pub(crate) folder: PathBuf,
    pub(crate) core: PartitionLog,
    pub(crate) segments: BTreeMap<Offset, Arc<Segment>>,
    pub(crate) checkpoint: LogCheckpoint,
    /// Whether `checkpoint` was found, or is of a new log; else it was made up from a scan and must be replaced soon.
    pub(crate) is_checkpointed: bool,
    /// Its truncation is newer than the dir's checkpoint.
    pub(crate) is_cut_again: bool,
    pub(crate) snapshots: Vec<Offset>,
    pub(crate) sound_snapshot: Option<Offset>,
}

impl State {
    /// The producer states for a segment that begins at the log end, if there are any.
    fn beginning(&self) -> Option<(Offset, Vec<u8>)> {
        let (states, log_end) = (self.core.producers(), self.core.offsets().log_end());
        (!states.is_empty()).then(|| (log_end, states.snapshot(log_end)))
    }

    /// Applies a batch to the core and adds it to the tail. See [`Shared::arrival`].
    fn apply(
        &mut self,
        (batch, header, control): (Bytes, &BatchHeader, Option<ControlRecord>),
        roll: Option<RollReason>,
        arrival: u64,
        shared: &Shared,
        now: Timestamp,
    ) {
        if roll.is_some() {
            self.begun_with.extend(self.beginning());
        }
        let (placement, aborted) = self.core.apply_append_with(header, control, roll, now);
        let note = Note::of(header, aborted, self.core.producers());
        self.tail
            .push(TailBatch::new(batch, header, placement, arrival, note), &shared.tail_budget);
    }
}

/// The base offset of `active`, if it has batches and their aborts are unknown.
fn unindexed(active: Option<&Arc<Segment>>) -> Option<Offset> {
    let is_indexed = |it: &Segment| it.written_bytes() == 0 || it.knows_aborts() || it.is_sealed();
    active.filter(|active| !is_indexed(active)).map(|active| active.base_offset)
}

/// A producer's header, with the largest timestamp that its records really have.
fn header_to_store(produced: &Produced) -> BatchHeader {
    BatchHeader { max_timestamp: produced.records.max_timestamp, ..produced.header }
}

impl Log {
    pub(crate) fn new(shared: Arc<Shared>, parts: LogParts) -> Self {
        Self {
            id: parts.id,
            name: parts.name,
            folder: parts.folder,
            shared,
            state: Mutex::new(State {
                core: parts.core,
                tail: Tail::default(),
                bypass: Bypass::default(),
                unindexed: unindexed(parts.segments.values().next_back()),
                segments: parts.segments,
                begun_with: Vec::new(),
                journal_end: parts.checkpoint.covered_position,
                noted_log_start: None,
                truncated_at: 0,
                has_consumers: false,
            }),
            files: Mutex::new(Files {
                durable_active_base: if parts.is_checkpointed {
                    parts.checkpoint.active.base_offset
                } else {
                    Offset::ZERO
                },
                durable_log_start: parts.checkpoint.log_start,
                checkpoint: parts.checkpoint,
                is_checkpointed: parts.is_checkpointed,
                snapshots: parts.snapshots,
                sound_snapshot: parts.sound_snapshot,
                bytes_since_snapshot: 0,
                snapshot_position: None,
                doomed: Vec::new(),
                passes: 0,
                added_checkpoint: None,
                may_bypass: !parts.is_cut_again,
            }),
            // Without a checkpoint, due at once.
            oldest_uncovered: AtomicU64::new(if parts.is_checkpointed { u64::MAX } else { 0 }),
            erased_to: AtomicI64::new(0),
            cuts: Mutex::default(),
            deleted: AtomicBool::new(false),
            is_claimed: AtomicBool::new(false),
            cleaning: Mutex::default(),
        }
    }
}

// ---- Appending ----

impl Log {
    /// Appends one batch from a producer as the leader of `epoch`. `produced` is what
    /// [`thalweg_record::check_produced`] said of it.
    ///
    /// The batch is stamped in place and kept without a copy, so it should be most of the buffer it lies in. It is written to the
    /// journal, and readable at once up to the log end. It is durable when
    /// [`LogObserver::flushed`](crate::LogObserver::flushed) reports an end past `last_offset`. On a `replicated` topic that takes
    /// no flush (see [`LogOffsets::durable_end`]). Never waits for the disk. Every error but [`AppendError::Failed`] is definite:
    /// nothing was appended.
    pub fn append_as_leader(
        &self,
        batch: BytesMut,
        produced: &Produced,
        epoch: LeaderEpoch,
    ) -> Result<Appended, AppendError> {
        let origin =
            Origin::Client { leader_epoch: epoch, min_timestamp: produced.records.min_timestamp };
        self.append_produced(batch, produced, origin)
    }

    fn append_produced(
        &self,
        mut batch: BytesMut,
        produced: &Produced,
        origin: Origin,
    ) -> Result<Appended, AppendError> {
        self.shared.check_health().map_err(AppendError::Offline)?;
        self.check_usable()?;
        let now = self.shared.clock.now();
        let mut state = self.state.lock();
        state.has_consumers = true;
        let header = header_to_store(produced);
        state.prepare_for(&header);
        let decision = state.core.decide_append(&header, origin, now)?;
        let log_start_offset = state.core.offsets().log_start();
        let awaited_end = decision.awaited_end(&header);
        let (base_offset, last_offset, leader_epoch, log_append_time, roll) = match decision {
            AppendDecision::Append {
                base_offset,
                last_offset,
                leader_epoch,
                log_append_time,
                roll,
            } => (base_offset, last_offset, leader_epoch, log_append_time, roll),
            AppendDecision::Duplicate { base_offset, last_offset, timestamp } => {
                let stamped = state.core.config().timestamp_type
                    == thalweg_types::TimestampType::LogAppendTime;
                return Ok(Appended {
                    base_offset,
                    last_offset,
                    log_append_time: stamped.then_some(timestamp),
                    log_start_offset,
                    duplicate: true,
                    awaited_end,
                });
            }
        };
        stamp(&mut batch, base_offset, leader_epoch);
        match log_append_time {
            Some(now) => stamp_log_append_time(&mut batch, now),
            None => stamp_create_time(&mut batch, header.max_timestamp),
        }
        let stamped = BatchHeader::parse(&batch).expect("a stamped batch is as whole as before");
        self.append_decided(&mut state, batch, &stamped, roll, now)?;
        Ok(Appended {
            base_offset,
            last_offset,
            log_append_time,
            log_start_offset,
            duplicate: false,
            awaited_end,
        })
    }

    /// Appends batches of the leader's log, with the offsets and epochs they have there, and returns the new log end. Each is checked
    /// against its checksum (D2) and must begin at the log end, in no older epoch than the one before. They are copied, once, so that what
    /// they came in need not be kept. Durable and readable as after [`Log::append_as_leader`].
    ///
    /// At the first batch that is not accepted this ends: those before it are appended, as the log end shows. Every error but
    /// [`AppendError::Failed`] is definite for the others.
    pub fn append_as_follower(&self, batches: &[u8]) -> Result<Offset, AppendError> {
        self.append_dated(batches, None)
    }

    /// [`Log::append_as_follower`] for batches that the leader had appended by `appended_at`. Their retention counts from then.
    pub fn append_dated(
        &self,
        batches: &[u8],
        appended_at: Option<Timestamp>,
    ) -> Result<Offset, AppendError> {
        self.check_usable()?;
        let now = self.shared.clock.now();
        let mut state = self.state.lock();
        let stretch = |it: &State| {
            (it.core.epochs().entries().last().copied(), it.core.active_segment().base_offset)
        };
        let before = stretch(&state);
        for batch in Batches::new(batches) {
            let (header, batch) = batch?;
            verify_crc(batch, &header)?;
            let dating = appended_at.map(|time| (*state.core.active_segment(), time));
            self.append_placed(&mut state, BytesMut::from(batch), &header, now)?;
            if let Some((active, time)) = dating {
                state.core.date_copy(&active, time);
            }
        }
        state.has_consumers &= stretch(&state) == before;
        Ok(state.core.offsets().log_end())
    }

    /// Appends a batch of a mirror's source as the leader of `epoch`. It must begin at the log end. Otherwise as
    /// [`Log::append_as_leader`].
    pub fn append_mirrored(
        &self,
        MirroredBatch { mut bytes, header }: MirroredBatch,
        epoch: LeaderEpoch,
    ) -> Result<(), AppendError> {
        self.shared.check_health().map_err(AppendError::Offline)?;
        self.check_usable()?;
        let now = self.shared.clock.now();
        stamp(&mut bytes, header.base_offset, epoch);
        let mut state = self.state.lock();
        state.has_consumers = true;
        self.append_placed(&mut state, bytes, &BatchHeader { leader_epoch: epoch, ..header }, now)
    }

    /// Appends a batch that has its offsets and its leader epoch already.
    fn append_placed(
        &self,
        state: &mut State,
        batch: BytesMut,
        header: &BatchHeader,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        state.prepare_for(header);
        let AppendDecision::Append { roll, .. } =
            state.core.decide_append(header, Origin::Replica, now)?
        else {
            unreachable!("the log's rules know duplicates from clients only");
        };
        self.append_decided(state, batch, header, roll, now)
    }

    /// Updates the journal, the core and the tail in this order, so that a failed write leaves the log unchanged.
    fn append_decided(
        &self,
        state: &mut State,
        batch: BytesMut,
        stamped: &BatchHeader,
        roll: Option<RollReason>,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let control = ControlRecord::parse(stamped, &batch)?;
        self.shared.check_space(self.name.topic.is_internal() || control.is_some())?;
        if !self.shared.tail_has_space(batch.len()) {
            return Err(self.shared.throttled());
        }
        let awaited = state.core.config().durability == Durability::Fsync;
        let deferred = self.defer(state, stamped, roll.is_some());
        let arrival = match deferred {
            Some(arrival) => arrival,
            None => {
                let kind = EntryKind::of_batch(stamped, &batch, roll.is_some());
                let written = self.write_journal(state, kind, stamped.next_offset(), awaited)?;
                self.shared.arrival_at(written.position)
            }
        };
        let kept = (tail::into_kept(batch), stamped, control);
        state.apply(kept, roll, arrival, &self.shared, now);
        state.tail.evict_below(self.shared.evict_below(), &self.shared.tail_budget);
        if !awaited {
            state.core.await_write(stamped.base_offset);
            if self.shared.write_unflushed_soon()? {
                state.core.written(stamped.next_offset());
            }
        }
        Ok(())
    }

    /// Has what was appended flushed now. Under `fsync` that happens anyway.
    pub fn flush_soon(&self) {
        if self.config().durability == Durability::Replicated {
            self.shared.journal().want_flush();
            self.shared.wake_flusher();
        }
    }

    /// Writes one frame about this log, after its deferred batches. `end_offset` is the log end that a flush of it covers.
    fn write_journal(
        &self,
        state: &mut State,
        kind: EntryKind<'_>,
        end_offset: Offset,
        awaited: bool,
    ) -> Result<Written, AppendError> {
        self.journal_deferred(state)?;
        self.write_frame(state, kind, end_offset, awaited)
    }

    fn write_frame(
        &self,
        state: &mut State,
        kind: EntryKind<'_>,
        end_offset: Offset,
        awaited: bool,
    ) -> Result<Written, AppendError> {
        let entry = Entry { id: self.id, kind };
        match self.shared.journal().append(&entry, end_offset, awaited) {
            Ok(written) => {
                state.journal_end = written.end_position;
                self.oldest_uncovered.fetch_min(written.position, Ordering::AcqRel);
                self.shared.appended(&written);
                Ok(written)
            }
            Err(JournalError::NoRoom) => Err(self.shared.throttled()),
            Err(JournalError::TooLarge) => {
                let size_bytes = match kind {
                    EntryKind::Batch { batch, .. } => batch.len(),
                    _ => 0,
                };
                Err(AppendError::TooLarge { size_bytes })
            }
        }
    }

    /// A batch from the journal, found by recovery: as appended before, frame and all.
    pub(crate) fn reappend(
        &self,
        batch: Bytes,
        header: &BatchHeader,
        rolled: bool,
        position: u64,
        end_position: u64,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let mut state = self.state.lock();
        state.core.decide_append(header, Origin::Replica, now)?;
        let control = ControlRecord::parse(header, &batch)?;
        // The reason is not remembered, nor does anything depend on it.
        let roll = (rolled || state.needs_new_segment(header)).then_some(RollReason::Bytes);
        state.apply((batch, header, control), roll, position, &self.shared, now);
        state.journal_end = end_position;
        self.oldest_uncovered.fetch_min(position, Ordering::AcqRel);
        Ok(())
    }

    /// Notes in recovery that a journal entry was taken over.
    pub(crate) fn note_replayed(&self, position: u64, end_position: u64) {
        self.state.lock().journal_end = end_position;
        self.oldest_uncovered.fetch_min(position, Ordering::AcqRel);
    }

    pub(crate) fn replay_epoch(&self, epoch: LeaderEpoch) {
        self.state.lock().core.begin_leader_epoch(epoch).expect("newer than the log's");
    }

    /// A log start from the journal. Records were committed up to there when it was set.
    pub(crate) fn replay_log_start(&self, to: Offset) {
        let mut state = self.state.lock();
        state.core.follow_high_watermark(to);
        let to = to.min(state.core.offsets().high_watermark());
        state.core.move_log_start(to);
    }

    /// Recovery ends: the journal is synced, so all that was replayed is durable.
    pub(crate) fn recovered(&self) -> std::io::Result<()> {
        let mut files = self.files.lock();
        let log_end = {
            let mut state = self.state.lock();
            let log_end = state.core.offsets().log_end();
            state.core.flushed(log_end);
            // It may lie among the batches that only the journal had.
            state.core.follow_high_watermark(files.checkpoint.high_watermark.min(log_end));
            // The journal may have added batches that a leader had cleaned.
            let compaction = state.core.compaction();
            state.core.set_compaction(compaction);
            log_end
        };
        self.remove_snapshots_after(log_end, &mut files)
    }

    /// What the checkpoint said when the log was opened.
    pub(crate) fn stored_high_watermark(&self) -> Offset {
        self.files.lock().checkpoint.high_watermark
    }

    /// What the checkpoint covered when the log was opened.
    pub(crate) fn covered_position(&self) -> u64 {
        self.files.lock().checkpoint.covered_position
    }

    /// This replica begins to lead: its epoch starts at the log end. Journaled. Refuses an epoch older than the log's.
    pub fn begin_leader_epoch(&self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        self.check_usable()?;
        self.rebase_marks(epoch).map_err(|error| match error {
            WriteError::NoSpace => self.shared.no_space(),
            WriteError::Failed(failed) => failed.into(),
        })?;
        let mut state = self.state.lock();
        if epoch > state.core.leader_epoch() {
            let start_offset = state.core.offsets().log_end();
            let kind = EntryKind::EpochStart { epoch, start_offset };
            self.write_journal(&mut state, kind, start_offset, false)?;
        }
        state.core.begin_leader_epoch(epoch)?;
        Ok(())
    }

    fn check_usable(&self) -> Result<(), AppendError> {
        if self.deleted.load(Ordering::Acquire) {
            return Err(AppendError::Deleted);
        }
        self.shared.check_health()?;
        Ok(())
    }
}

// ---- Positions ----

impl Log {
    pub fn id(&self) -> TopicIdPartition {
        self.id
    }

    pub fn topic_partition(&self) -> &TopicPartition {
        &self.name
    }

    /// A consistent copy of the log's positions.
    pub fn offsets(&self) -> LogOffsets {
        self.state.lock().core.offsets()
    }

    /// As the leader: everything below `to` is durable on every in-sync replica. `to` must not be above the durable end.
    pub fn advance_high_watermark(&self, to: Offset) {
        self.progress(&mut self.state.lock(), |core| core.advance_high_watermark(to));
    }

    /// As a follower: the leader says that everything below `to` is committed.
    pub fn follow_high_watermark(&self, to: Offset) {
        self.progress(&mut self.state.lock(), |core| core.follow_high_watermark(to));
    }

    /// Moves the high watermark or the recovery point. A checkpoint is due if more records are now both committed and flushed.
    fn progress(&self, state: &mut State, change: impl FnOnce(&mut PartitionLog)) {
        let storable = |offsets: LogOffsets| offsets.high_watermark().min(offsets.recovery_point());
        let before = storable(state.core.offsets());
        change(&mut state.core);
        if storable(state.core.offsets()) > before {
            self.shared.note_high_watermark();
        }
    }

    /// The newest leader epoch that the log has seen; [`LeaderEpoch::NONE`] before the first.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.state.lock().core.leader_epoch()
    }

    /// The answer to Kafka's OffsetForLeaderEpoch.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.state.lock().core.end_offset_for_epoch(epoch)
    }

    /// The epoch that wrote the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.state.lock().core.epochs().epoch_at(offset)
    }

    /// Bytes of all batches.
    pub fn size_bytes(&self) -> u64 {
        self.state.lock().core.size_bytes()
    }

    pub fn config(&self) -> LogConfig {
        self.state.lock().core.config().clone()
    }

    /// Takes over a changed topic configuration. After a start, logs have the default one until this is called.
    pub fn configure(&self, config: LogConfig) {
        self.state.lock().core.configure(config);
    }

    /// A look at the log's rules and state, for checks and tools. Holds the log's lock meanwhile.
    pub fn inspect<T>(&self, look: impl FnOnce(&PartitionLog) -> T) -> T {
        look(&self.state.lock().core)
    }

    /// A flush of the stream up to `position` ended that covered this log's frames up to `end_offset`. Says how far the log is durable
    /// now; `None` if that changed nothing anybody waits for.
    pub(crate) fn flushed(&self, end_offset: Offset, position: u64) -> Option<Offset> {
        // Nothing is acknowledged after a failure (D1). Another thread's write can fail at any moment, so this is no broken invariant.
        self.shared.check_health().ok()?;
        let mut state = self.state.lock();
        if position < state.truncated_at {
            return None;
        }
        let before = state.core.offsets().recovery_point();
        self.progress(&mut state, |core| core.flushed(end_offset));
        let offsets = state.core.offsets();
        let has_advanced = offsets.recovery_point() > before;
        state.bypass.flush_count += u64::from(has_advanced);
        has_advanced.then_some(offsets.durable_end())
    }

    /// [`Log::flushed`] for the dir's flusher, for which other logs wait. Refused during a truncation, which holds the log's state while it
    /// waits for the disk; the flusher is woken when that is over.
    pub(crate) fn flushed_unless_cut(
        &self,
        end_offset: Offset,
        position: u64,
    ) -> Result<Option<Offset>, BeingCut> {
        let mut cuts = self.cuts.lock();
        cuts.refuse_flush()?;
        Ok(self.flushed(end_offset, position))
    }

    /// Like [`Log::flushed`], for a write without a flush. A log that is being truncated is left to the next flush.
    pub(crate) fn written(&self, end_offset: Offset, position: u64) -> Option<Offset> {
        self.shared.check_health().ok()?;
        let cuts = self.cuts.lock();
        let mut state = (!cuts.is_any()).then(|| self.state.lock())?;
        (position >= state.truncated_at).then(|| {
            state.core.written(end_offset);
            state.core.offsets().durable_end()
        })
    }

    pub(crate) fn oldest_uncovered(&self) -> u64 {
        self.oldest_uncovered.load(Ordering::Acquire)
    }

    pub(crate) fn evict(&self, below: u64) {
        self.state.lock().tail.evict_below(below, &self.shared.tail_budget);
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::Acquire)
    }
}
