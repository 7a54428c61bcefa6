//! The segment writer's thread: passes that bring segments and checkpoint up to date, and free the journal.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use thalweg_env::fs;
use thalweg_types::TopicIdPartition;

use super::Inner;
use super::erasure::Sweep;
use super::flush::{LAZY_FLUSH, NO_SPACE_PAUSE};
use super::pace::Pacer;
use super::presence::Presence;
use crate::checkpoint::Growing;
use crate::error::{StorageError, WriteError};
use crate::journal::PREWRITE_BYTES;
use crate::log::{Log, UnderWay, Unsynced};
use crate::parallel::{in_parallel, in_shares};
use crate::segment::Segment;

/// A pass that writes less for each log than this costs more for opening and syncing files than for what it writes.
const WORTHWHILE_BYTES: u64 = 256 << 10;

/// With fewer logs, a pass is cheap whatever it writes. More are written in groups of this size.
pub(super) const FEW_LOGS: usize = 64;

/// So many unwritten bytes are worth a further thread.
const WORKER_BYTES: u64 = 32 << 20;

/// What the segment writer remembers from one pass to the next.
#[derive(Debug, Default)]
pub(super) struct Writing {
    presence: Presence,
    /// When, on the monotonic clock, the last attempt to write the checkpoint began.
    pub(super) checkpointed_at_ns: u64,
    /// `None` if the next checkpoint must replace the file. That is also how an entry leaves it.
    pub(super) checkpoint: Option<Growing>,
    sweep: Option<Sweep>,
}

impl Writing {
    /// Of a dir that was opened at this time of the monotonic clock.
    pub(super) fn new(now_ns: u64) -> Self {
        Self { sweep: Some(Sweep::begin(now_ns)), ..Self::default() }
    }
}

impl Inner {
    pub(super) fn step_write_behind(&self) -> Result<bool, StorageError> {
        let mut writing = self.writing.lock();
        self.shared.check_health()?;
        self.check_presence(&mut writing.presence)?;
        let _hurry = self.hurry_for(writing.sweep);
        // First, because it makes space for the rest.
        let mut done = self.empty_trash();
        self.shared.measure_space();
        let journal = self.shared.journal();
        let target = if self.shared.is_short() { u64::MAX } else { self.target(writing.sweep) };
        let passed = self.write_behind_noting_space(target, &mut writing);
        if passed.is_ok() && !self.shared.room.is_low() {
            self.shared.ballast.replenish();
            done |= journal.prepare_ahead(self.next_piece(self.shared.pacer())).unwrap_or_else(
                |error| {
                    // Not needed for anything acknowledged; appends create files or are throttled.
                    tracing::warn!(%error, "cannot preallocate a journal file");
                    false
                },
            );
        }
        // Also after a pass that found no space: these need little or none.
        done |= self.step_high_watermarks(&mut writing)?;
        done |= self.step_sweep(&mut writing.sweep)?;
        done |= passed?;
        self.evict();
        if done && !self.shared.deferring.lock().is_empty() {
            // They may have found the journal full.
            self.shared.wake_flusher();
        }
        self.shared.report_room();
        Ok(done)
    }

    /// The journal position below which frames are due now. Very many logs with little in each are left to gather more, unless a sweep waits
    /// for them. Nor do they gather while the journal is written through the page cache, where one more file costs more.
    fn target(&self, sweep: Option<Sweep>) -> u64 {
        let (shared, journal) = (&self.shared, self.shared.journal());
        let (target, logs) = (journal.write_behind_target(), self.logs.read());
        let due = logs.values().map(|log| log.oldest_uncovered()).filter(|oldest| *oldest < target);
        let (count, oldest) =
            due.fold((0, target), |(count, least), oldest| (count + 1, least.min(oldest)));
        let gathers =
            count >= FEW_LOGS && !journal.is_cached() && !sweep.is_some_and(|it| it.is_waiting);
        let wanted = (count as u64 * WORTHWHILE_BYTES)
            .min(shared.tail_bytes_max.min(journal.bytes_max()) / 8 * 3);
        shared.gathered_bytes.store(if gathers { wanted } else { 0 }, Ordering::Relaxed);
        // The writer comes by when a file has ended, so the nearest end counts.
        if gathers && target - oldest + journal.file_bytes() / 2 < wanted { 0 } else { target }
    }

    /// A pass that finds no space makes the dir refuse records; one that succeeds ends that.
    fn write_behind_noting_space(
        &self,
        target: u64,
        writing: &mut Writing,
    ) -> Result<bool, StorageError> {
        let written = self.write_behind_below(target, &self.take_bypassing(), writing);
        match &written {
            Ok(_) => self.shared.room.wrote(true),
            Err(StorageError::NoSpace) => self.shared.room.wrote(false),
            Err(_) => {}
        }
        self.shared.measure_space();
        written
    }

    /// The logs that are due because they bypass the journal, or want to.
    fn take_bypassing(&self) -> Vec<TopicIdPartition> {
        let shared = &self.shared;
        let mut due = Vec::from_iter(std::mem::take(&mut *shared.catching_up.lock()));
        if shared.has_deferred_much() {
            let bytes = shared.deferred_bytes.load(Ordering::Relaxed);
            shared.deferred_bytes_passed.store(bytes, Ordering::Relaxed);
            let logs: Vec<_> = self.logs.read().values().cloned().collect();
            due.extend(logs.iter().filter(|log| log.has_bypassed()).map(|log| log.id()));
        }
        due
    }

    pub(super) fn write_all_behind(&self) -> Result<(), StorageError> {
        let _hurry = self.shared.hurry();
        let mut writing = self.writing.lock();
        self.write_behind_noting_space(u64::MAX, &mut writing)?;
        self.store_high_watermarks(&mut writing)?;
        self.shared.report_room();
        Ok(())
    }

    /// Brings the segments and the checkpoint of these logs up to date, at the usual pace.
    pub(crate) fn checkpoint_logs(&self, ids: &[TopicIdPartition]) -> Result<(), StorageError> {
        let mut writing = self.writing.lock();
        self.shared.check_health()?;
        self.write_behind_below(0, ids, &mut writing).map(drop)
    }

    /// One pass: segments of the `wanted` logs and of every log with frames below `target`, the checkpoint, then journal space and files that are not needed
    /// any more.
    fn write_behind_below(
        &self,
        target: u64,
        wanted: &[TopicIdPartition],
        writing: &mut Writing,
    ) -> Result<bool, StorageError> {
        let journal = self.shared.journal();
        // Frames that others write meanwhile are above this.
        let free_limit = journal.write_behind_target();
        let doomed = std::mem::take(&mut *self.shared.doomed.lock());
        let logs: Vec<Arc<Log>> = self.logs.read().values().cloned().collect();
        let has_doomed = !doomed.is_empty();
        let named: HashSet<_> = doomed.iter().map(|(id, _)| id).chain(wanted).copied().collect();
        let is_due = |log: &&Arc<Log>| log.oldest_uncovered() < target || named.contains(&log.id());
        let due: Vec<Arc<Log>> = logs.iter().filter(is_due).cloned().collect();
        let outcomes =
            self.write_segments(&due).map_err(|error| self.shared.fail("write segments", error))?;
        let mut written = HashMap::new();
        for (log, outcome) in due.into_iter().zip(outcomes) {
            match outcome {
                Ok(()) => drop(written.insert(log.id(), log)),
                Err(error) => return self.give_up_pass(error.into(), doomed),
            }
        }
        if !written.is_empty() || has_doomed {
            let checkpoints = match self.write_checkpoint(writing) {
                Ok(checkpoints) => checkpoints,
                Err(error) => {
                    let error = self.shared.classify("write the checkpoint", error);
                    return self.give_up_pass(error.into(), doomed);
                }
            };
            for checkpoint in &checkpoints {
                if let Some(log) = written.get(&checkpoint.id) {
                    log.covered(checkpoint)
                        .map_err(|error| self.shared.fail("remove a snapshot", error))?;
                }
            }
            self.remove_doomed(doomed)?;
        }
        // A file that still waits for its flush is not freed; on `replicated` topics nobody else hurries.
        if journal.has_unflushed_below(free_limit) {
            self.step_flush(false)?;
        }
        let oldest_needed = logs.iter().map(|log| log.oldest_uncovered_settled()).min();
        let oldest_needed = oldest_needed.unwrap_or(u64::MAX).min(free_limit);
        journal
            .free_below(oldest_needed, self.next_piece(self.shared.pacer()))
            .map_err(|error| self.shared.classify("free journal files", error))?;
        Ok(!written.is_empty() || has_doomed)
    }

    /// Brings the segments of these logs up to date, each with its own outcome, in their order.
    fn write_segments(&self, logs: &[Arc<Log>]) -> io::Result<Vec<Result<(), WriteError>>> {
        if logs.len() < FEW_LOGS {
            // These shares are large, so one or two threads keep most disks busy. But a thread
            // copies less than a fast disk takes, so a large backlog gets one for each core, up to
            // four.
            let backlog = self.shared.tail_budget.unwritten_bytes() / WORKER_BYTES;
            let spare = self.workers() / 4;
            let workers = logs.len().div_ceil(FEW_LOGS / 2).max(spare.min(backlog as usize));
            let share = logs.len().div_ceil(workers.clamp(1, self.workers()));
            return in_shares(logs, share.max(1), |log| log.write_behind());
        }
        let mut outcomes = Vec::with_capacity(logs.len());
        for group in logs.chunks(FEW_LOGS) {
            outcomes.extend(self.write_group(group)?);
            self.shared.move_eviction();
            group.iter().for_each(|log| log.evict(self.shared.evict_below()));
            self.shared.report_room();
        }
        Ok(outcomes)
    }

    /// Writes all and then syncs them, newest first. The file system commits once, and the other syncs find little to do.
    fn write_group(&self, logs: &[Arc<Log>]) -> io::Result<Vec<Result<(), WriteError>>> {
        let under_way = UnderWay::default();
        let written = in_parallel(logs, self.workers(), |log| log.write_unsynced(&under_way))?;
        under_way.finish()?;
        let unsynced: Vec<_> = written.iter().rev().flatten().flatten().collect();
        let synced = in_parallel(&unsynced, self.workers(), |it| it.sync())?;
        synced.into_iter().collect::<io::Result<()>>()?;
        // A sync that succeeds after a failed one proves nothing (D1).
        if let Err(failed) = self.shared.check_health() {
            return Ok(logs.iter().map(|_| Err(failed.clone().into())).collect());
        }
        let conclude = |(log, written): (&Arc<Log>, Result<Option<Unsynced>, _>)| {
            written?.map_or(Ok(()), |synced| log.conclude_synced(synced))
        };
        Ok(logs.iter().zip(written).map(conclude).collect())
    }

    fn workers(&self) -> usize {
        if self.shared.pace().is_gentle() { 1 } else { self.shared.workers }
    }

    /// Without space for segments or the checkpoint, deleted segments may still go where the journal alone remembers their deletion.
    /// Nothing else of the pass is lost: the next one does it again.
    fn give_up_pass(
        &self,
        error: StorageError,
        doomed: Vec<(TopicIdPartition, Arc<Segment>)>,
    ) -> Result<bool, StorageError> {
        if !matches!(error, StorageError::NoSpace) || doomed.is_empty() {
            self.shared.doomed.lock().extend(doomed);
            return Err(error);
        }
        if let Err(unflushed) = self.step_flush(false) {
            self.shared.doomed.lock().extend(doomed);
            return Err(unflushed.into());
        }
        let is_forgotten = |id: &TopicIdPartition, segment: &Arc<Segment>| {
            self.logs.read().get(id).is_some_and(|log| log.is_forgotten(segment))
        };
        let (gone, kept): (Vec<_>, Vec<_>) =
            doomed.into_iter().partition(|(id, segment)| is_forgotten(id, segment));
        self.shared.doomed.lock().extend(kept);
        self.remove_doomed(gone)?;
        Err(error)
    }

    /// For the zeros that fill journal files.
    pub(super) fn next_piece(&self, mut pacer: Pacer<'_>) -> impl FnMut() -> usize {
        move || {
            let bytes = pacer.next_piece().min(PREWRITE_BYTES);
            self.shared.written_behind_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            bytes
        }
    }

    fn remove_doomed(
        &self,
        doomed: Vec<(TopicIdPartition, Arc<Segment>)>,
    ) -> Result<(), StorageError> {
        // Drop each segment in turn, so that deleting thousands keeps open only the files that readers hold.
        for (id, segment) in doomed {
            let log = self.logs.read().get(&id).cloned();
            let removed = log.map_or(Ok(()), |log| log.remove_doomed(&segment));
            match removed {
                Ok(()) => {
                    self.shared.open_files.damages.forget(&segment.path("log"));
                    self.reclaim_segment(segment);
                }
                Err(error) if fs::is_out_of_space(&error) => {
                    self.shared.doomed.lock().push((id, segment));
                }
                Err(error) => return Err(self.shared.fail("delete a segment", error).into()),
            }
        }
        Ok(())
    }

    /// Removes the folders of deleted partitions. If that needs space that is missing, the next step tries again; after other errors, the
    /// next start.
    pub(super) fn empty_trash(&self) -> bool {
        let (trash, mut done) = (std::mem::take(&mut *self.trash.lock()), false);
        for folder in trash {
            match self.shared.ballast.spend_on(|| fs::remove_dir_all(&*self.shared.fs, &folder)) {
                Ok(()) => done = true,
                Err(error) if fs::is_out_of_space(&error) => self.trash.lock().push(folder),
                Err(error) => tracing::error!(
                    path = %folder.display(), %error,
                    "cannot remove the files of a deleted log"
                ),
            }
        }
        done
    }

    /// Releases the written batches that readers who keep up have passed, and what exceeds the backlog cache.
    fn evict(&self) {
        let shared = &self.shared;
        if shared.tail_budget.bytes() > shared.recent_bytes() {
            shared.move_eviction();
            self.logs.read().values().for_each(|log| log.evict(shared.evict_below()));
        }
        shared.backlog_cache.trim();
        thalweg_env::fs::free_idle_buffers();
    }

    pub(super) fn write_behind_forever(&self) {
        let shared = &self.shared;
        while !shared.is_stopping() {
            thalweg_panics::planted("the segment writer");
            shared.write_wanted.store(false, Ordering::Release);
            let pause = match self.step_write_behind() {
                Ok(true) => continue,
                Ok(false) => LAZY_FLUSH,
                Err(StorageError::Failed(_)) => return,
                // Said when it began.
                Err(StorageError::NoSpace) => NO_SPACE_PAUSE,
                Err(error) => {
                    tracing::warn!(%error, "cannot write segments; will retry");
                    NO_SPACE_PAUSE
                }
            };
            let mut guard = shared.signal.lock();
            if !shared.write_wanted.load(Ordering::Acquire) && !shared.is_stopping() {
                shared.writer.wait_for(&mut guard, pause);
            }
        }
    }
}
