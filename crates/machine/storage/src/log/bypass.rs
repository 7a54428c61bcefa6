//! Writing once: a log that carries much of its dir's bytes, in large flushes, is flushed in its segment and bypasses the journal (ADR 28).
//! On a saturated disk, so is every busy log.
//!
//! An append then only *defers* its batch, which stays in the tail. The flushing thread writes it to the segment's file and syncs that.
//! Indexes and checkpoint are left to the segment writer, and recovery reads whole batches beyond the checkpoint in any case.
//!
//! ```text
//!   tail   ... written | stored: in the file, synced | journaled | deferred |
//!                                                    ^ stored_to ^ deferred_from
//! ```
//!
//! One rule keeps the journal true: **before a frame of a log is journaled, its deferred batches are**. That is also the way out whenever
//! the segment cannot be written at once. After each sync a small frame says how far the segment reaches, so that recovery can tell damage
//! from the torn end of a write (D3).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use thalweg_env::fs::{File, is_out_of_space};
use thalweg_record::BatchHeader;
use thalweg_types::{Durability, Offset};

use super::pieces::write_at_once;
use super::write_behind::bytes_of;
use super::{Files, Log, State};
use crate::error::{AppendError, DirFailed};
use crate::journal::EntryKind;
use crate::tail::TailBatch;

/// A log begins to bypass the journal with this part of its dir's bytes. Each such log costs a sync in every flush, so they must be few.
const SHARE_DIVISOR: u64 = 16;

/// On a saturated disk, a smaller part is enough.
const SATURATED_SHARE_DIVISOR: u64 = 64;

/// Journaled batches that a flush writes to the segment on its way. More are left to the segment writer, because producers would wait.
const BACKLOG_BYTES_MAX: u64 = 4 << 20;

/// A log's way to the disk.
#[derive(Debug, Default)]
pub(super) struct Bypass {
    pub(super) is_on: bool,
    /// Its flushes are small, so it bypasses the journal only while the disk is saturated.
    needs_saturation: bool,
    /// The batches from here on are neither in the journal nor known to be in the segment.
    deferred_from: Option<Offset>,
    /// The batches below are synced in the segment's file.
    pub(super) stored_to: Offset,
    /// Since the segment writer last came by.
    pub(super) flush_count: u64,
}

/// What a flush has done with a log's deferred batches so far.
#[derive(Debug)]
pub(crate) enum Begun<'a> {
    /// They are on their way to the segment.
    Writing(SegmentWrite<'a>),
    /// The journal's flush covers them.
    Journaled,
    /// The log is being truncated, or the journal is full: the next flush must try again.
    Postponed,
}

/// Batches that were written to a segment and wait for its sync.
#[derive(Debug)]
pub(crate) struct SegmentWrite<'a> {
    pub(crate) log: &'a Log,
    /// No truncation or deletion comes in between.
    _files: MutexGuard<'a, Files>,
    pub(crate) file: Arc<dyn File>,
    end: Offset,
    pub(crate) bytes: u64,
}

impl State {
    /// Whether the segment writer must come before a flush can use the segment: a new one has begun, or too much is only in the journal.
    pub(super) fn lags_segment(&self, files: &Files) -> bool {
        let is_journaled =
            |it: &&TailBatch| self.bypass.deferred_from.is_none_or(|from| it.base_offset < from);
        let backlog = self.tail.unwritten_from(self.bypass.stored_to).take_while(is_journaled);
        let mut sums = backlog.scan(0, |sum, it| {
            *sum += it.bytes.len() as u64;
            Some(*sum)
        });
        self.core.active_segment().base_offset != files.checkpoint.active.base_offset
            || sums.any(|sum| sum > BACKLOG_BYTES_MAX)
    }
}

// ---- Appending ----

impl Log {
    /// Defers a batch if the log bypasses the journal, and returns its place in the order of arrival.
    pub(super) fn defer(
        &self,
        state: &mut State,
        header: &BatchHeader,
        rolls: bool,
    ) -> Option<u64> {
        // Only the journal keeps a `replicated` batch when the process dies, and only it can say that a segment begins.
        state.bypass.is_on &= state.core.config().durability == Durability::Fsync;
        state.bypass.is_on &=
            !state.bypass.needs_saturation || self.shared.is_saturated.load(Ordering::Relaxed);
        if !state.bypass.is_on
            || rolls
            || header.size_bytes() > self.shared.journal().batch_bytes_max()
        {
            return None;
        }
        state.bypass.deferred_from.get_or_insert(header.base_offset);
        let position = self.shared.journal().position();
        self.oldest_uncovered.fetch_min(position, Ordering::AcqRel);
        let arrival = self.shared.arrival_at(position);
        self.shared.deferred(self.id, header.size_bytes());
        Some(arrival)
    }

    /// Journals the deferred batches. After an error, those that found no room stay deferred.
    pub(super) fn journal_deferred(&self, state: &mut State) -> Result<(), AppendError> {
        let Some(from) = state.bypass.deferred_from else { return Ok(()) };
        let batches: Vec<_> = state.tail.unwritten_from(from).map(|it| it.bytes.clone()).collect();
        for batch in &batches {
            let header = BatchHeader::parse(batch).expect("it was parsed when it was appended");
            self.write_frame(
                state,
                EntryKind::of_batch(&header, batch, false),
                header.next_offset(),
                true,
            )?;
            state.bypass.deferred_from = Some(header.next_offset());
        }
        if batches.is_empty() {
            // The segment writer was faster. Its sync is reported with this frame's flush.
            let end = state.core.offsets().log_end();
            self.write_frame(state, EntryKind::SegmentFlush { end }, end, true)?;
        }
        state.bypass.deferred_from = None;
        Ok(())
    }
}

// ---- Flushing ----

impl Log {
    /// Writes the deferred batches to their segment, or else journals them. Waits for nobody who may be waiting for the disk, because other
    /// logs wait for this flush. With `is_turn_of_journal`, a small flush takes the journal because that is quicker.
    pub(crate) fn begin_segment_flush(
        &self,
        is_turn_of_journal: bool,
    ) -> Result<Begun<'_>, DirFailed> {
        if let Some(files) = self.files.try_lock()
            && !(is_turn_of_journal && self.state.lock().bypass.needs_saturation)
            && let Some(write) = self.write_deferred(files)?
        {
            return Ok(Begun::Writing(write));
        }
        let mut cuts = self.cuts.lock();
        if cuts.refuse_flush().is_err() {
            return Ok(Begun::Postponed);
        }
        let mut state = self.state.lock();
        if self.is_deleted() {
            return Ok(Begun::Journaled);
        }
        match self.journal_deferred(&mut state) {
            Ok(()) => Ok(Begun::Journaled),
            Err(AppendError::Failed(failed)) => Err(failed),
            Err(_) => Ok(Begun::Postponed),
        }
    }

    /// `None` if the segment cannot take them now.
    fn write_deferred<'a>(
        &'a self,
        files: MutexGuard<'a, Files>,
    ) -> Result<Option<SegmentWrite<'a>>, DirFailed> {
        let state = self.state.lock();
        if state.bypass.deferred_from.is_none() || !files.may_bypass {
            return Ok(None);
        }
        if state.lags_segment(&files) {
            self.shared.catch_up(self.id);
            return Ok(None);
        }
        let segment = state.segments.get(&files.checkpoint.active.base_offset).cloned();
        let batches: Vec<_> = state.tail.unwritten_from(state.bypass.stored_to).cloned().collect();
        let is_cached = self.is_cached(&state);
        drop(state);
        let (Some(segment), Some(last)) = (segment, batches.last()) else { return Ok(None) };
        // The journal's files are open already.
        let Ok(file) = segment.log_file() else { return Ok(None) };
        match write_at_once(&*file, &batches, is_cached) {
            Ok(()) => {
                let (end, bytes) = (last.next_offset, bytes_of(&batches));
                Ok(Some(SegmentWrite { log: self, _files: files, file, end, bytes }))
            }
            // The journal's blocks are allocated, and it refuses an append that it cannot take.
            Err(error) if is_out_of_space(&error) => {
                self.state.lock().bypass.is_on = false;
                Ok(None)
            }
            Err(error) => Err(self.shared.fail("write segments", error)),
        }
    }
}

impl SegmentWrite<'_> {
    /// The file was synced. Returns the offset and the stream position for [`Log::flushed`], or those of the journal's flush if that
    /// reached further.
    pub(crate) fn synced(
        self,
        journaled: Option<(Offset, u64)>,
    ) -> Result<(Offset, u64), DirFailed> {
        let Self { log, end, .. } = self;
        let mut state = log.state.lock();
        let is_all = end == state.core.offsets().log_end();
        let bypass = &mut state.bypass;
        bypass.stored_to = end;
        bypass.deferred_from = bypass.deferred_from.filter(|_| !is_all).map(|from| from.max(end));
        // If later batches were journaled meanwhile, they imply this frame. If the journal is full, the next checkpoint records it.
        if (is_all || bypass.deferred_from == Some(end))
            && let Err(AppendError::Failed(failed)) =
                log.write_frame(&mut state, EntryKind::SegmentFlush { end }, end, false)
        {
            return Err(failed);
        }
        let further = journaled.filter(|it| it.0 > end && it.1 >= state.truncated_at);
        Ok(further.unwrap_or((end, state.journal_end)))
    }
}

// ---- Choosing ----

impl Log {
    /// Says that `bytes` are about to be appended at once, and that more will follow, as in the copy of a move. If they are worth a flush
    /// of their own, they bypass the journal from the start.
    pub fn expect_bulk(&self, bytes: usize) {
        if self.shared.bypass_bytes_min.is_some_and(|bytes_min| bytes as u64 >= bytes_min) {
            let bypass = &mut self.state.lock().bypass;
            (bypass.is_on, bypass.needs_saturation) = (true, false);
        }
    }

    /// Decides whether the next batches bypass the journal, based on those that the segment writer is about to write. A log keeps bypassing
    /// the journal down to half of what it takes to begin, so that it does not change back and forth.
    pub(super) fn choose_way(&self) {
        let Some(bytes_min) = self.shared.bypass_bytes_min else { return };
        let State { tail, bypass, .. } = &mut *self.state.lock();
        let flush_count = std::mem::take(&mut bypass.flush_count).max(1);
        let Some(first) = tail.unwritten().next() else { return };
        let dir_bytes = self.shared.arrival().saturating_sub(first.arrival);
        // A short stretch can neither begin nor end it.
        let pass_bytes = self.shared.pass_bytes();
        if dir_bytes >= pass_bytes / 2 {
            let bytes: u64 = tail.unwritten().map(|it| it.bytes.len() as u64).sum();
            let has_share = |bytes, divisor| bytes * divisor >= dir_bytes.max(pass_bytes);
            let kept = if bypass.is_on { 2 * bytes } else { bytes };
            let large = if bypass.needs_saturation { bytes } else { kept };
            let is_large = has_share(large, SHARE_DIVISOR) && large / flush_count >= bytes_min;
            let is_saturated = self.shared.is_saturated.load(Ordering::Relaxed);
            bypass.is_on = is_large || (is_saturated && has_share(kept, SATURATED_SHARE_DIVISOR));
            bypass.needs_saturation = !is_large;
        }
    }

    /// Whether the segment's file has batches that its indexes and the checkpoint lack.
    pub(crate) fn has_bypassed(&self) -> bool {
        let state = self.state.lock();
        state.tail.unwritten().next().is_some_and(|it| it.base_offset < state.bypass.stored_to)
    }
}
