//! The operations that a follower needs: truncating the log (R2), restarting it at another offset, and following the leader's log start.
//!
//! A truncation is one critical section: everything up to the log end is brought to segments first, then, under the log's lock, the cut is
//! decided and carried out (`cut.rs`). So the journal has nothing below the cut that the folder lacks, and no append or read meets
//! half a cut. Slices that readers hold stay what they are; places on disk that they hold turn empty where they were cut. Flushes, which other
//! logs wait for, pass this one by meanwhile.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use thalweg_env::fs::{is_out_of_space, remove_file_if_there};
use thalweg_invariants::{TRUNCATION, check};
use thalweg_log_core::{PartitionLog, ProducerStates, SegmentFacts, TruncationPlan};
use thalweg_types::Offset;

use super::maintain::append_error;
use super::write_behind::{checkpoint_of, read_snapshot};
use super::{Bypass, Files, Log, State, unindexed};
use crate::checkpoint::ProducersAt;
use crate::cut;
use crate::error::{ReadError, StorageError};
use crate::journal::EntryKind;
use crate::layout;
use crate::replay::Replay;
use crate::segment::{AbortIndex, Miss, Patience, Segment};

impl Log {
    /// Takes back everything from `to` on, and the batch that `to` lies in: records, indexes, epochs, producer states, durable end.
    /// Durable on return, with all that is left. Returns the new log end; a log that ends at or before `to` is left as it is. `unclean`
    /// says that an unclean election allows to lose what was committed (R2).
    ///
    /// Fails without having changed anything with [`StorageError::Truncate`] where the guard forbids it, [`StorageError::Read`] when the
    /// place of the cut is damaged, [`StorageError::Throttled`] while the journal is full or others append, and
    /// [`StorageError::NoSpace`]. Waits for the disk, and holds up appends and reads of this log meanwhile.
    pub fn truncate(&self, to: Offset, unclean: bool) -> Result<Offset, StorageError> {
        let _cutting = self.begin_cut();
        let _hurry = self.shared.hurry();
        let mut files = self.usable_files()?;
        let planned = {
            let state = self.state.lock();
            let plan = state.core.plan_truncation(to, &files.snapshots, unclean)?;
            plan.ok_or_else(|| state.core.offsets().log_end())
        };
        if let Err(log_end) = planned {
            return Ok(log_end);
        }
        self.write_behind_holding(&mut files)?;
        let mut state = self.state.lock();
        if state.tail.unwritten().next().is_some() {
            return Err(StorageError::Throttled);
        }
        let Some(place) = find_cut(&state, &files, to, unclean)? else {
            return Ok(state.core.offsets().log_end());
        };
        let log_start = state.core.offsets().log_start();
        if place.offset <= log_start {
            // Nothing that can be read is left, but a batch below the log start may still be retried (P1).
            let mut producers = match place.offset == log_start {
                true => self.producers_at(&state, &files, &place)?.0,
                // The log start lies in a batch, where there are no producer states.
                false => ProducerStates::default(),
            };
            producers.forget_open_transactions();
            self.begin_anew(&mut files, &mut state, log_start, producers)?;
            return Ok(log_start);
        }
        let core = self.core_after(&state, &mut files, &place, unclean)?;
        self.cut(&mut files, &mut state, core)?;
        Ok(place.offset)
    }

    /// Drops every record: the log is empty and begins at `at`, durably on return. For a follower whose log ends before the leader's
    /// begins; also for one whose first batch from the leader begins below its own empty log, because the leader's log start lies in that
    /// batch: begin where the batch begins, append it, and move the log start. What was committed is not asked about. Errors and
    /// waiting as for [`Log::truncate`].
    pub fn restart(&self, at: Offset) -> Result<(), StorageError> {
        self.restart_with(at, ProducerStates::default())
    }

    /// Like [`Log::restart`], at the end of a remote log. The log remembers `producers` as if it had their batches (P3).
    pub fn restart_with(&self, at: Offset, producers: ProducerStates) -> Result<(), StorageError> {
        check!(TRUNCATION, at >= Offset::ZERO, "a log beginning at {at}");
        let _cutting = self.begin_cut();
        let _hurry = self.shared.hurry();
        let mut files = self.usable_files()?;
        // First, so that no crash leaves the old clean end with the new log.
        self.store_compaction(&mut files, |state| state.restarted())?;
        self.begin_anew(&mut files, &mut self.state.lock(), at, producers)
    }

    /// The leader's log begins at `to`: so does this one, as far as it reaches. Everything below is committed, or the leader could not
    /// have given it up. Journaled; the segments below go with the next retention. Returns the log start. Fails with
    /// [`StorageError::Throttled`] while the journal is full.
    pub fn move_log_start(&self, to: Offset) -> Result<Offset, StorageError> {
        self.usable()?;
        let mut state = self.state.lock();
        let offsets = state.core.offsets();
        let to = to.min(offsets.log_end());
        if to <= offsets.log_start() {
            return Ok(offsets.log_start());
        }
        self.write_journal(&mut state, EntryKind::LogStart { to }, offsets.log_end(), false)
            .map_err(append_error)?;
        state.noted_log_start = Some(to);
        state.core.follow_high_watermark(to);
        state.core.move_log_start(to);
        Ok(to)
    }
}

// ---- Letting flushes pass ----

/// Truncations of one log that are under way, or about to be.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    running: usize,
    /// A flush that covers this log ended meanwhile.
    flush_refused: bool,
}

/// A truncation is under way.
#[derive(Debug)]
pub(crate) struct BeingCut;

pub(crate) struct Cutting<'a>(&'a Log);

impl Cuts {
    pub(super) fn is_any(&self) -> bool {
        self.running > 0
    }

    pub(super) fn refuse_flush(&mut self) -> Result<(), BeingCut> {
        self.flush_refused = self.running > 0;
        if self.flush_refused { Err(BeingCut) } else { Ok(()) }
    }
}

impl Log {
    /// The caller must hold no lock of this log, neither now nor when it drops the guard.
    pub(crate) fn begin_cut(&self) -> Cutting<'_> {
        self.cuts.lock().running += 1;
        Cutting(self)
    }
}

impl Drop for Cutting<'_> {
    fn drop(&mut self) {
        let mut cuts = self.0.cuts.lock();
        cuts.running -= 1;
        if cuts.running == 0 && std::mem::take(&mut cuts.flush_refused) {
            self.0.shared.wake_flusher();
        }
    }
}

// ---- Finding the cut ----

/// Where the log will end.
struct CutPlace {
    offset: Offset,
    /// In the file of the segment that the cut falls into.
    position: u64,
    plan: TruncationPlan,
}

/// The batch that `to` lies in or at; `None` when there is none.
fn find_cut(
    state: &State,
    files: &Files,
    to: Offset,
    unclean: bool,
) -> Result<Option<CutPlace>, StorageError> {
    let core = &state.core;
    let Some(plan) = core.plan_truncation(to, &files.snapshots, unclean)? else { return Ok(None) };
    let (segment, facts) = cut_segment(state, plan.cut.segment_base_offset);
    let located = segment.locate(to, Patience::Wait).map_err(Miss::into_error)?;
    let (position, offset) = located.map_or_else(
        || (segment.written_bytes(), facts.next_offset),
        |found| (found.position, found.header.base_offset),
    );
    if offset == to || offset <= core.offsets().log_start() {
        return Ok(Some(CutPlace { offset, position, plan }));
    }
    // Check the guard against the offset at which the log will really be cut.
    let plan = core.plan_truncation(offset, &files.snapshots, unclean)?;
    Ok(plan.map(|plan| CutPlace { offset, position, plan }))
}

/// The segment that a cut falls into, and its facts.
fn cut_segment(state: &State, base_offset: Offset) -> (&Segment, &SegmentFacts) {
    let facts = state.core.segments().iter().find(|facts| facts.base_offset == base_offset);
    let facts = facts.expect("the plan is about this log's segments");
    let segment = state.segments.get(&base_offset);
    (segment.expect("everything up to the log end is written behind"), facts)
}

impl Log {
    /// The log's rules and state as they will be.
    fn core_after(
        &self,
        state: &State,
        files: &mut Files,
        place: &CutPlace,
        unclean: bool,
    ) -> Result<PartitionLog, StorageError> {
        let (segment, known) = cut_segment(state, place.plan.cut.segment_base_offset);
        let facts = segment.facts_at(known, place.position, place.offset)?;
        let (producers, snapshot) = self.producers_at(state, files, place)?;
        let mut core = state.core.clone();
        core.truncate(&TruncationPlan { unclean, ..place.plan.clone() }, facts, producers);
        // All of it is in segments, synced.
        core.flushed(place.offset);
        if !core.producers().is_empty() && snapshot != Some(place.offset) {
            let states = core.producers().snapshot(place.offset);
            self.write_snapshot(place.offset, &states).map_err(|error| self.classify(error))?;
        }
        Ok(core)
    }

    /// Producer states at the cut, and the snapshot they come from if one was read.
    fn producers_at(
        &self,
        state: &State,
        files: &Files,
        place: &CutPlace,
    ) -> Result<(ProducerStates, Option<Offset>), ReadError> {
        let now = state.core.producers();
        // A producer expires only when its markers are committed, so only an unclean cut can reopen the transaction of one that has.
        let may_reopen = place.offset < state.core.offsets().high_watermark()
            && state
                .segments
                .range(place.plan.cut.segment_base_offset..)
                .any(|it| it.1.is_sealed());
        if !may_reopen && now.is_unchanged_from(place.offset) {
            return Ok((now.clone(), None));
        }
        let floor = replay_floor(state, files);
        let (replay, snapshot) =
            self.rebuild_producers(&files.snapshots, &state.segments, floor, place.offset)?;
        Ok((replay.states, snapshot))
    }

    /// Producer states at the offset `at`, from the newest usable snapshot and the batches after it.
    pub(super) fn rebuild_producers(
        &self,
        snapshots: &[Offset],
        segments: &BTreeMap<Offset, Arc<Segment>>,
        floor: Offset,
        at: Offset,
    ) -> Result<(Replay, Option<Offset>), ReadError> {
        let mut usable: Vec<_> =
            snapshots.iter().copied().filter(|snapshot| *snapshot <= at).collect();
        usable.sort_unstable();
        let read = usable.into_iter().rev().find_map(|offset| {
            Some((read_snapshot(&*self.shared.fs, &self.folder, offset)?, offset))
        });
        let snapshot = read.as_ref().map(|(_, offset)| *offset);
        let (states, from) = read.unwrap_or_default();
        let mut replay = Replay::new(states, from, floor, self.shared.clock.now());
        let first = segments.range(..=from).next_back().map_or(from, |(base, _)| *base);
        for segment in segments.range(first..).map(|(_, segment)| segment) {
            if segment.base_offset >= at {
                break;
            }
            if let Some(begin) = segment.locate(from, Patience::Wait).map_err(Miss::into_error)? {
                replay.walk(segment, begin.position, from..at, |_, _| false)?;
            }
        }
        Ok((replay, snapshot))
    }
}

/// See [`Replay`].
pub(super) fn replay_floor(state: &State, files: &Files) -> Offset {
    let first = state.core.segments()[0].base_offset;
    files.durable_log_start.max(first).max(state.core.compaction().settled_to())
}

// ---- Cutting ----

impl Log {
    /// Leaves an empty log at `at` that remembers `producers`.
    fn begin_anew(
        &self,
        files: &mut Files,
        state: &mut State,
        at: Offset,
        producers: ProducerStates,
    ) -> Result<(), StorageError> {
        let mut core = state.core.clone();
        core.restart_with(at, producers, self.shared.clock.now());
        if !core.producers().is_empty() {
            // Durable before the cut is decided: afterwards no batch is left to rebuild the states from.
            self.write_snapshot(at, &core.producers().snapshot(at))
                .and_then(|()| self.shared.fs.sync_dir(&self.folder))
                .map_err(|error| self.classify(error))?;
        }
        self.cut(files, state, core)
    }

    /// Makes the log what `core` says, on disk and then in memory.
    fn cut(
        &self,
        files: &mut Files,
        state: &mut State,
        core: PartitionLog,
    ) -> Result<(), StorageError> {
        let (log_end, before) = (core.offsets().log_end(), state.core.offsets().log_end());
        // From here on the group that is gathering covers the new end.
        let written = self
            .write_journal(state, EntryKind::Truncation { to: log_end }, log_end, false)
            .map_err(append_error)?;
        let producers = if core.producers().is_empty() {
            ProducersAt::Empty
        } else {
            ProducersAt::snapshot_of(log_end)
        };
        let snapshot = (producers != ProducersAt::Empty).then_some(log_end);
        let checkpoint = checkpoint_of(self.id, &core, written.end_position, producers);
        let place = self.place();
        // A follower's retention frees nothing until it follows its leader again (W5).
        if let Err(error) = self.shared.ballast.spend_on(|| cut::decide(place, &checkpoint)) {
            return Err(self.not_decided(state, before, error));
        }
        let active_base = checkpoint.active.base_offset;
        let mut gone = state.segments.split_off(&active_base);
        if core.offsets().log_start() == log_end {
            gone.append(&mut state.segments);
            let doomed = std::mem::take(&mut files.doomed);
            doomed.iter().filter_map(Weak::upgrade).for_each(|segment| segment.cut_off());
            state.tail.clear(&self.shared.tail_budget);
        }
        let aborts = gone.get(&active_base).and_then(|segment| segment.take_aborts());
        for segment in gone.values() {
            segment.cut_off();
            self.shared.open_files.damages.forget(&segment.path("log"));
        }
        let segment = cut::carry_out(place, &checkpoint)
            .map_err(|error| self.shared.fail("truncate a log", error))?;
        if let Some(segment) = segment {
            continue_aborts(&segment, aborts, &core);
            state.segments.insert(active_base, segment);
        }
        state.unindexed = unindexed(state.segments.get(&active_base));
        self.note_epochs(&checkpoint)?;
        state.tail.truncate(log_end, &self.shared.tail_budget);
        self.shared.note_erasure();
        state.core = core;
        state.begun_with.clear();
        state.bypass = Bypass::default();
        state.truncated_at = written.end_position;
        files.snapshots.retain(|snapshot| cut::keeps_snapshot(&checkpoint, *snapshot));
        (files.sound_snapshot, files.snapshot_position) = (None, None);
        if let Some(at) = snapshot {
            files.snapshots.retain(|snapshot| *snapshot != at);
            files.snapshots.push(at);
            files.sound_snapshot = Some(at);
        }
        files.durable_active_base = active_base;
        files.durable_log_start = checkpoint.log_start;
        files.checkpoint = checkpoint;
        files.is_checkpointed = true;
        files.passes += 1;
        files.may_bypass = false;
        self.oldest_uncovered.store(u64::MAX, std::sync::atomic::Ordering::Release);
        Ok(())
    }

    pub(super) fn place(&self) -> cut::CutSite<'_> {
        cut::CutSite {
            fs: &self.shared.fs,
            open_files: &self.shared.open_files,
            folder: &self.folder,
        }
    }

    /// Handles a failure to commit a truncation. On a full disk it was not committed; otherwise the outcome is unknown. The log stays
    /// unchanged, and the gathering group covers its end again.
    fn not_decided(
        &self,
        state: &mut State,
        log_end: Offset,
        error: std::io::Error,
    ) -> StorageError {
        if !is_out_of_space(&error) {
            return self.shared.fail("record a truncation", error).into();
        }
        let kind = EntryKind::Truncation { to: log_end };
        match self.write_journal(state, kind, log_end, true) {
            Ok(_) => StorageError::NoSpace,
            Err(error) => append_error(error),
        }
    }

    /// Updates Kafka's epoch file, which must not list truncated epochs. On a full disk the file is removed instead.
    fn note_epochs(
        &self,
        checkpoint: &crate::checkpoint::LogCheckpoint,
    ) -> Result<(), StorageError> {
        let fs = &*self.shared.fs;
        let written = match self.write_epochs(checkpoint) {
            Err(error) if is_out_of_space(&error) => {
                remove_file_if_there(fs, &self.folder.join(layout::EPOCH_CHECKPOINT))
            }
            written => written,
        };
        written
            .and_then(|()| fs.sync_dir(&self.folder))
            .map_err(|error| self.shared.fail("write the leader epochs", error).into())
    }
}

/// Gives a segment that was cut the part of its index of aborts that is left.
fn continue_aborts(segment: &Segment, index: Option<AbortIndex>, core: &PartitionLog) {
    let Some(index) = index.filter(|_| segment.written_bytes() > 0) else { return };
    let end = core.offsets().log_end();
    if segment.cut_aborts(index, end, core.producers().first_open().unwrap_or(end)).is_err() {
        segment.lose_aborts();
    }
}
