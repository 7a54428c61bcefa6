//! What the logs of a dir share: its health, its memory, its journal, and the signals to its threads.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Wake;

use parking_lot::{Condvar, Mutex};
use thalweg_env::fs::{Ballast, Fs, check_present, is_out_of_space};
use thalweg_env::{Clock, Random};
use thalweg_types::TopicIdPartition;

use super::LogObserver;
use super::background::Background;
use super::erasure::SweepCounts;
use super::pace::{Hurry, Pace, Pacer, Waiting};
use super::space::{DiskSpace, FreeSpace};
use super::unflushed::WriteWanted;
use crate::backlog_cache::BacklogCache;
use crate::clean::CleanerConfig;
use crate::error::{AppendError, DirFailed, WriteError};
use crate::journal::{Journal, Written};
use crate::log::Unpacking;
use crate::open_files::OpenFiles;
use crate::scrub::Scrubber;
use crate::segment::Segment;
use crate::tail::TailBudget;

/// What the logs of a dir share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) path: PathBuf,
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) room: FreeSpace,
    pub(crate) ballast: Arc<Ballast>,
    pub(crate) open_files: Arc<OpenFiles>,
    pub(crate) backlog_cache: Arc<BacklogCache>,
    pub(crate) unpacking: Unpacking,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) background: Background,
    pub(crate) cleaner: Mutex<CleanerConfig>,
    pub(crate) scrubber: Scrubber,
    pub(crate) observer: Arc<dyn LogObserver>,
    pub(super) journal: OnceLock<Journal>,
    pub(crate) tail_budget: TailBudget,
    pub(crate) tail_bytes_max: u64,
    pub(crate) bypass_bytes_min: Option<u64>,
    /// The logs with batches for the next flush that are not in the journal.
    pub(super) deferring: Mutex<BTreeSet<TopicIdPartition>>,
    /// The logs that would bypass the journal if their segments were up to date.
    pub(super) catching_up: Mutex<BTreeSet<TopicIdPartition>>,
    /// The bytes of all batches that were ever deferred, and their number when the segment writer last came for them.
    pub(super) deferred_bytes: AtomicU64,
    pub(super) deferred_bytes_passed: AtomicU64,
    /// What the segment writer has written so far, to segments and to journal files.
    pub(crate) written_behind_bytes: AtomicU64,
    /// How much the segment writer leaves unwritten on purpose, so that it has more for each of very many logs.
    pub(super) gathered_bytes: AtomicU64,
    /// Bytes a second, lately.
    pub(super) append_rate: AtomicU64,
    /// The disk cannot write everything twice (`saturation.rs`).
    pub(crate) is_saturated: AtomicBool,
    pub(super) evict_below: AtomicU64,
    pub(super) failed: OnceLock<DirFailed>,
    pub(super) failure_reported: AtomicBool,
    pub(super) room_wanted: AtomicBool,
    /// Segments that retention gave up; their files go when a checkpoint that does not need them is durable.
    pub(super) doomed: Mutex<Vec<(TopicIdPartition, Arc<Segment>)>>,
    /// A log has a higher high watermark to store than the checkpoint has.
    pub(super) high_watermark_moved: AtomicBool,
    /// A log has erased records since the last sweep of the journal began.
    pub(super) has_erased: AtomicBool,
    pub(super) sweeps: SweepCounts,
    pub(super) flush_wanted: AtomicBool,
    pub(super) write_wanted: AtomicBool,
    /// The threads that wait for the segment writer to release something.
    pub(super) waiting: Waiting,
    pub(super) stop: AtomicBool,
    /// Whether flushing and writing behind are threads of the dir, or steps that others call.
    pub(super) has_threads: bool,
    /// Threads that share work on very many logs; one where a test does the steps itself.
    pub(super) workers: usize,
    pub(super) signal: Mutex<()>,
    pub(super) flusher: Condvar,
    pub(super) writer: Condvar,
    pub(super) unflushed: Arc<WriteWanted>,
}

/// Wakes the flusher.
impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_flusher();
    }
}

impl Shared {
    pub(crate) fn journal(&self) -> &Journal {
        self.journal.get().expect("set before the dir is given to anybody")
    }

    /// Ends this dir's service; the first reason stays.
    pub(crate) fn fail(&self, operation: &'static str, error: io::Error) -> DirFailed {
        // A write may stumble over a removed dir before anybody has looked for it.
        let error = match error.kind() {
            io::ErrorKind::NotFound => check_present(&*self.fs, &self.path).err().unwrap_or(error),
            _ => error,
        };
        let failed = DirFailed { path: self.path.clone(), operation, source: Arc::new(error) };
        if self.failed.set(failed.clone()).is_ok() {
            tracing::error!(
                error = %failed,
                "log directory failed; writes to it are no longer acknowledged"
            );
            // Locks may be held here: the observer hears of it from the flushing thread.
            self.flush_wanted.store(true, Ordering::Release);
            self.notify_flusher();
        }
        self.failed.get().cloned().unwrap_or(failed)
    }

    /// A write that found no space changed nothing that counts. Any other failure, a failed sync above all, ends the dir's service.
    pub(crate) fn classify(&self, operation: &'static str, error: io::Error) -> WriteError {
        if is_out_of_space(&error) {
            return WriteError::NoSpace;
        }
        self.fail(operation, error).into()
    }

    pub(super) fn report_failure(&self) {
        if let Some(failed) = self.failed.get()
            && !self.failure_reported.swap(true, Ordering::AcqRel)
        {
            self.observer.failed(failed);
        }
    }

    pub(crate) fn check_health(&self) -> Result<(), DirFailed> {
        self.failed.get().map_or(Ok(()), |failed| Err(failed.clone()))
    }

    /// Wakes the threads that must act on a newly written frame.
    pub(crate) fn appended(self: &Arc<Self>, written: &Written) {
        if written.flush_wanted {
            self.observer.wake_for_append(Arc::clone(self).into());
        }
        self.watch_memory(written.switched);
    }

    /// Wakes the threads that must act on a batch that bypasses the journal.
    pub(crate) fn deferred(self: &Arc<Self>, id: TopicIdPartition, bytes: usize) {
        self.deferred_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.deferring.lock().insert(id);
        self.observer.wake_for_append(Arc::clone(self).into());
        self.watch_memory(self.has_deferred_much());
    }

    /// Asks the segment writer for this log soon.
    pub(crate) fn catch_up(&self, id: TopicIdPartition) {
        self.catching_up.lock().insert(id);
        self.wake_writer();
    }

    /// Whether as much has bypassed the journal as would have ended one of its files. A pass bounds memory and recovery then too.
    pub(super) fn has_deferred_much(&self) -> bool {
        let passed = self.deferred_bytes_passed.load(Ordering::Relaxed);
        let bytes = self.deferred_bytes.load(Ordering::Relaxed).saturating_sub(passed);
        bytes >= self.pass_bytes()
    }

    /// About how much is appended from one pass of the segment writer to the next.
    pub(crate) fn pass_bytes(&self) -> u64 {
        self.journal().file_bytes().min(self.tail_bytes_max / 4)
    }

    /// The bytes appended to all logs so far, through the journal or past it. It orders the batches of all tails by age.
    pub(crate) fn arrival(&self) -> u64 {
        self.arrival_at(self.journal().position())
    }

    /// The arrival of a frame that was just written at this stream position.
    pub(crate) fn arrival_at(&self, position: u64) -> u64 {
        position + self.deferred_bytes.load(Ordering::Relaxed)
    }

    fn watch_memory(&self, is_pass_due: bool) {
        let over = self.tail_budget.bytes() > self.tail_bytes_max;
        if over {
            self.move_eviction();
        }
        if over || is_pass_due || self.tail_budget.unwritten_bytes() > self.tail_bytes_max / 2 {
            self.wake_writer();
        }
    }

    /// Asks for a checkpoint soon. The caller holds the state of the log whose high watermark has moved.
    pub(crate) fn note_high_watermark(&self) {
        // Every commit comes here. Reading first spares the threads a contended write.
        if !self.high_watermark_moved.load(Ordering::Acquire) {
            self.high_watermark_moved.store(true, Ordering::Release);
        }
    }

    /// A log has given up records. The journal may still have copies, which a sweep overwrites.
    pub(crate) fn note_erasure(&self) {
        self.has_erased.store(true, Ordering::Release);
    }

    pub(crate) fn wake_flusher(&self) {
        if !self.flush_wanted.swap(true, Ordering::AcqRel) {
            self.notify_flusher();
        }
    }

    pub(super) fn wake_writer(&self) {
        if !self.write_wanted.swap(true, Ordering::AcqRel) {
            if !self.has_threads {
                return self.observer.write_behind_wanted();
            }
            let _guard = self.signal.lock();
            self.writer.notify_one();
        }
    }

    fn notify_flusher(&self) {
        if !self.has_threads {
            return self.observer.flush_wanted();
        }
        let _guard = self.signal.lock();
        self.flusher.notify_one();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    pub(super) fn stop(&self) {
        self.stop.store(true, Ordering::Release);
        self.background.wake();
        self.unflushed.set();
        let _guard = self.signal.lock();
        self.flusher.notify_all();
        self.writer.notify_all();
    }

    /// Whether segments must be written now, not only what fills ended journal files.
    pub(super) fn is_short(&self) -> bool {
        self.tail_budget.unwritten_bytes() > self.tail_bytes_max / 2 || !self.journal().has_room()
    }

    /// Whether the segment writer is behind although it hardly rests. A smaller backlog is normal on a busy machine, because it is paced.
    pub(super) fn is_behind(&self) -> bool {
        self.overdue_bytes() > 3 * self.pass_bytes() || self.is_short()
    }

    fn overdue_bytes(&self) -> u64 {
        let gathered_bytes = self.gathered_bytes.load(Ordering::Relaxed);
        self.tail_budget.unwritten_bytes().saturating_sub(gathered_bytes)
    }

    /// A pacer for writing segments, or for preparing journal files.
    pub(crate) fn pacer(&self) -> Pacer<'_> {
        Pacer::new(self)
    }

    pub(super) fn pace(&self) -> Pace {
        if !self.has_threads || self.is_stopping() || self.waiting.is_any() || self.is_short() {
            return Pace::FULL;
        }
        let gathered_bytes = self.gathered_bytes.load(Ordering::Relaxed);
        // A pass over very many logs takes long, and frees the journal only at its end.
        if gathered_bytes > 0 && self.journal().is_half_full() {
            return Pace::FULL;
        }
        let append_rate = self.append_rate.load(Ordering::Relaxed);
        Pace::of(self.overdue_bytes(), self.tail_bytes_max / 2 - gathered_bytes, append_rate)
    }

    /// Until this is dropped, segments are written as fast as the disk can: the caller waits for them, or for what their writer holds.
    pub(crate) fn hurry(&self) -> Hurry<'_> {
        self.waiting.hurry()
    }

    pub(crate) fn tail_has_space(&self, bytes: usize) -> bool {
        self.tail_budget.unwritten_bytes() + bytes as u64 <= self.tail_bytes_max
    }

    pub(super) fn has_room(&self) -> bool {
        self.tail_budget.unwritten_bytes() <= self.tail_bytes_max / 4 * 3
            && self.journal().has_room()
    }

    pub(super) fn room(&self) -> bool {
        let has_room = self.has_room();
        if !has_room {
            self.room_wanted.store(true, Ordering::Release);
            self.wake_writer();
            // The writer may have made room just before it could see that somebody waits.
            return self.has_room();
        }
        has_room
    }

    pub(crate) fn throttled(&self) -> AppendError {
        self.room_wanted.store(true, Ordering::Release);
        self.wake_writer();
        AppendError::Throttled
    }

    /// Refuses what would be written below the reserve.
    pub(crate) fn check_space(&self, is_internal: bool) -> Result<(), AppendError> {
        if self.room.admits(is_internal) {
            return Ok(());
        }
        Err(self.no_space())
    }

    pub(crate) fn no_space(&self) -> AppendError {
        let DiskSpace { available_bytes, reserve_bytes, .. } = self.room.space();
        AppendError::NoSpace { available_bytes, reserve_bytes }
    }

    /// Looks how much of the disk is left, and tells when that makes a difference.
    pub(crate) fn measure_space(&self) {
        self.room.measure(&*self.fs, &self.path);
        let Some(is_low) = self.room.take_change() else { return };
        let DiskSpace { available_bytes, reserve_bytes, .. } = self.room.space();
        let path = self.path.display();
        if is_low {
            tracing::warn!(
                %path, available_bytes, reserve_bytes,
                "the disk is full: records and new topics are rejected until space is freed; reads \
                 and deletions still work"
            );
        } else {
            tracing::info!(
                %path, available_bytes, reserve_bytes,
                "disk space is available again; accepting writes"
            );
        }
        self.observer.disk_space_changed(is_low);
    }

    pub(crate) fn report_room(&self) {
        if self.room_wanted.load(Ordering::Acquire)
            && self.has_room()
            && self.room_wanted.swap(false, Ordering::AcqRel)
        {
            self.observer.room_available();
        }
    }

    /// The arrival below which written batches leave the tails.
    pub(crate) fn evict_below(&self) -> u64 {
        self.evict_below.load(Ordering::Relaxed)
    }

    /// This much of the newest batches stays in the tails, which is enough for readers that keep up.
    pub(super) fn recent_bytes(&self) -> u64 {
        self.tail_bytes_max / 16
    }

    pub(super) fn move_eviction(&self) {
        let below = self.arrival().saturating_sub(self.recent_bytes());
        self.evict_below.fetch_max(below, Ordering::Relaxed);
    }

    pub(crate) fn doom(&self, id: TopicIdPartition, segments: impl Iterator<Item = Arc<Segment>>) {
        self.doomed.lock().extend(segments.map(|segment| (id, segment)));
        self.note_erasure();
        self.wake_writer();
    }
}
