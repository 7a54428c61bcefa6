//! The flushing thread: one flush covers the journal and the segments of the logs that bypass it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_env::fs;
use thalweg_types::{Offset, TopicIdPartition};

use super::saturation::{Sample, Saturation};
use super::{Inner, TimedFlush};
use crate::error::{DirFailed, WriteError};
use crate::log::{Begun, BeingCut, Log, SegmentWrite, failed_sync};

/// How long appends that nobody waits for may stay unflushed when nothing else causes a flush.
pub(super) const LAZY_FLUSH: Duration = Duration::from_secs(1);

/// How long a thread rests after a full disk.
pub(super) const NO_SPACE_PAUSE: Duration = Duration::from_millis(200);

/// While only segments are flushed, the journal is flushed this often for the frames that say how far they reach.
const JOURNAL_INTERVAL_NS: u64 = 10_000_000;

/// A flush of fewer bytes may have nothing but marks.
const MARKS_BYTES_MAX: u64 = 1024;

/// Completed flushes that have not been reported to their logs yet: the offset covered, and the stream position that the flush reached.
type Unreported = BTreeMap<TopicIdPartition, (Offset, u64)>;

/// What the flusher remembers from one flush to the next.
#[derive(Debug, Default)]
pub(super) struct Flushing {
    unreported: Unreported,
    /// When, on the monotonic clock, the journal was last flushed.
    journal_flushed_ns: u64,
    saturation: Saturation,
}

impl Inner {
    pub(super) fn step_flush(&self, only_wanted: bool) -> Result<bool, WriteError> {
        let flushed = self.flush_group(only_wanted);
        if flushed.is_err() {
            self.shared.report_failure();
        }
        flushed
    }

    /// The segments' writes are begun first, so that the disk does them beside the journal's.
    fn flush_group(&self, only_wanted: bool) -> Result<bool, WriteError> {
        let shared = &self.shared;
        let mut flushing = self.flushing.lock();
        shared.check_health()?;
        let (begun_ns, was_writing) = (shared.clock.monotonic_ns(), self.writing.is_locked());
        let mut turn = shared.backlog_cache.turns.begin_flush();
        let deferring = self.take_deferring();
        let writes =
            self.begin_segment_flushes(&deferring, flushing.saturation.is_turn_of_journal())?;
        let segment_count = writes.len() as u64;
        let is_journal_due =
            segment_count > 0 && begun_ns >= flushing.journal_flushed_ns + JOURNAL_INTERVAL_NS;
        let Flushing { unreported, journal_flushed_ns, .. } = &mut *flushing;
        let journaled =
            self.flush_journal(only_wanted && !is_journal_due, unreported, journal_flushed_ns);
        sync_together(&writes)
            .map_err(|error| shared.fail("flush a segment", failed_sync(error)))?;
        let mut bytes = journaled.as_ref().ok().copied().flatten();
        for write in writes {
            // A sync that succeeds after a failed one proves nothing (D1).
            shared.check_health()?;
            *bytes.get_or_insert(0) += write.bytes;
            let id = write.log.id();
            let journaled = unreported.get(&id).copied();
            unreported.insert(id, write.synced(journaled)?);
        }
        turn.bytes = bytes;
        drop(turn);
        let now_ns = shared.clock.monotonic_ns();
        let took = Duration::from_nanos(now_ns.saturating_sub(begun_ns));
        // Marks are not synced, so their time says nothing about the disk.
        let is_journal_alone = segment_count == 0 && bytes >= Some(MARKS_BYTES_MAX);
        let journal_flush = is_journal_alone.then_some(took);
        self.watch_saturation(&mut flushing.saturation, now_ns, journal_flush, segment_count);
        if let Some(bytes) = bytes {
            shared.observer.flush_timed(TimedFlush {
                took,
                bytes,
                beside_segment_writes: was_writing || self.writing.is_locked(),
            });
        }
        self.report_flushed(&mut flushing.unreported)?;
        journaled?;
        // The frames of this flush have left the stage, which may have made room.
        shared.report_room();
        Ok(bytes.is_some())
    }

    fn watch_saturation(
        &self,
        saturation: &mut Saturation,
        at_ns: u64,
        journal_flush: Option<Duration>,
        segment_count: u64,
    ) {
        let shared = &self.shared;
        // The threshold for each segment is half as much again as for a flush that is large by itself, because the bytes that went
        // through the journal are written twice, and so count twice.
        let worthwhile = |bytes_min: u64| bytes_min.saturating_mul(3 * segment_count) / 2;
        saturation.observe(Sample {
            at_ns,
            appended_bytes: shared.tail_budget.appended_bytes(),
            journaled_bytes: shared.journal().position(),
            written_behind_bytes: shared.written_behind_bytes.load(Ordering::Relaxed),
            is_behind: shared.is_behind() && shared.bypass_bytes_min.is_some(),
            journal_flush_ns: journal_flush.map(|it| it.as_nanos() as u64),
            worthwhile_bytes: shared.bypass_bytes_min.filter(|_| segment_count > 0).map(worthwhile),
        });
        shared.append_rate.store(saturation.append_rate, Ordering::Relaxed);
        let is_saturated = saturation.is_saturated();
        if shared.is_saturated.swap(is_saturated, Ordering::Relaxed) != is_saturated {
            tracing::debug!(is_saturated, "busy partitions change their way to the disk");
        }
    }

    fn take_deferring(&self) -> Vec<Arc<Log>> {
        let ids = std::mem::take(&mut *self.shared.deferring.lock());
        ids.iter().filter_map(|id| self.logs.read().get(id).cloned()).collect()
    }

    fn begin_segment_flushes<'a>(
        &self,
        logs: &'a [Arc<Log>],
        is_turn_of_journal: bool,
    ) -> Result<Vec<SegmentWrite<'a>>, DirFailed> {
        let mut writes = Vec::with_capacity(logs.len());
        for log in logs {
            match log.begin_segment_flush(is_turn_of_journal)? {
                Begun::Writing(write) => writes.push(write),
                Begun::Journaled => {}
                Begun::Postponed => drop(self.shared.deferring.lock().insert(log.id())),
            }
        }
        Ok(writes)
    }

    /// Returns the bytes that it has flushed; `None` if there was nothing to do.
    fn flush_journal(
        &self,
        only_wanted: bool,
        unreported: &mut Unreported,
        flushed_ns: &mut u64,
    ) -> Result<Option<u64>, WriteError> {
        let shared = &self.shared;
        let Some(group) = shared.journal().begin_flush(only_wanted) else { return Ok(None) };
        let synced = shared.journal().sync(&group);
        shared.room.flushed(!synced.as_ref().is_err_and(fs::is_out_of_space));
        synced.map_err(|error| shared.classify("flush the journal", error))?;
        *flushed_ns = shared.clock.monotonic_ns();
        let covered = group.covered.into_iter();
        unreported.extend(covered.map(|(id, end)| (id, (end, group.position))));
        Ok(Some(group.bytes))
    }

    /// Reports the flushed offsets to the logs and the observer. A log that is being truncated gets its report from the next call.
    fn report_flushed(&self, unreported: &mut Unreported) -> Result<(), DirFailed> {
        for (id, (end_offset, position)) in std::mem::take(unreported) {
            // A writer may have failed while the flush ran: what it would cover is not certain any more.
            self.shared.check_health()?;
            let Some(log) = self.logs.read().get(&id).cloned() else { continue };
            match log.flushed_unless_cut(end_offset, position) {
                Ok(Some(durable_end)) => self.shared.observer.flushed(&log, durable_end),
                Ok(None) => {}
                Err(BeingCut) => drop(unreported.insert(id, (end_offset, position))),
            }
        }
        Ok(())
    }

    pub(super) fn flush_forever(&self) {
        let shared = &self.shared;
        while !shared.is_stopping() {
            shared.flush_wanted.store(false, Ordering::Release);
            let mut flushed = Ok(false);
            shared.observer.around_flush(&mut || flushed = self.step_flush(true));
            let pause = match &flushed {
                Ok(true) => continue,
                Ok(false) => LAZY_FLUSH,
                Err(WriteError::NoSpace) => NO_SPACE_PAUSE,
                Err(WriteError::Failed(_)) => return,
            };
            let mut guard = shared.signal.lock();
            if shared.flush_wanted.load(Ordering::Acquire) || shared.is_stopping() {
                continue;
            }
            let waited = shared.flusher.wait_for(&mut guard, pause);
            drop(guard);
            if waited.timed_out() {
                shared.observer.around_flush(&mut || flushed = self.step_flush(false));
                if matches!(flushed, Err(WriteError::Failed(_))) {
                    return;
                }
            }
        }
    }
}

/// The disk has been given all these writes. If they have ended before the first sync, the file system commits once for all of them, and
/// the other syncs find little to do.
fn sync_together(writes: &[SegmentWrite<'_>]) -> io::Result<()> {
    if writes.len() > 1 {
        writes.iter().try_for_each(|write| write.file.await_writeback())?;
    }
    writes.iter().rev().try_for_each(|write| write.file.sync_data())
}
