//! A log dir: one directory on one disk, its journal, its logs and its threads.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use thalweg_env::fs::{self, DirLock, Fs};
use thalweg_env::{Clock, Random};
use thalweg_panics::Critical;
use thalweg_types::{BrokerEpoch, Offset, TopicIdPartition, TopicPartition};

use crate::backlog_cache::CacheFigures;
use crate::checkpoint::LogCheckpoint;
use crate::damage::Damage;
use crate::error::{DirFailed, OpenError, StorageError, WriteError};
use crate::layout::{self, StorageMeta};
use crate::log::Log;

mod background;
mod checkpoints;
mod create;
mod erasure;
mod flush;
mod notes;
mod pace;
mod presence;
mod reclaim;
mod recovery;
mod retire;
mod saturation;
mod shared;
mod space;
mod strays;
mod unflushed;
mod work;

pub(crate) use background::Throttle;
pub use create::NewLog;
pub use erasure::Erasure;
pub use notes::Note;
pub(crate) use shared::Shared;
pub use space::{DiskSpace, Reserve};

/// How to open a log dir.
#[derive(Debug, Clone)]
pub struct LogDirOptions {
    /// Created, with the directories above it, if missing.
    pub path: PathBuf,
    pub fs: Arc<dyn Fs>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub observer: Arc<dyn LogObserver>,
    /// Size of one journal file; bounds the largest batch. Default 32 MiB.
    pub journal_file_bytes: u64,
    /// Bound of all journal files together. Default 512 MiB.
    pub journal_bytes_max: u64,
    /// Memory for the newest batches of all logs. Default 256 MiB.
    pub tail_bytes_max: u64,
    /// The part of the backlog cache that is only for reads. Default 512 MiB.
    pub read_cache_bytes_max: u64,
    /// Memory for the offset indexes that readers have loaded. Default 64 MiB.
    pub index_bytes_max: usize,
    /// The rest of the backlog cache, for what was written or read. Default: none.
    pub backlog_cache_bytes_max: u64,
    /// The bytes for each flush from which a busy log bypasses the journal; `None` for never. Default 128 KiB.
    pub bypass_bytes_min: Option<u64>,
    /// Segment files open at a time, besides those that readers keep from deletion. One that is written past the page cache takes two
    /// descriptors. Default 256: at worst half of the 1024 that a process may usually have.
    pub segment_files_max: usize,
    /// What is left free of the file system. Default: automatic, with two segments of a GiB and the journal as the least.
    pub reserve: Reserve,
    /// Size of the [`Ballast`](fs::Ballast) that lets the dir open and delete on a full disk. Default: none.
    pub ballast_bytes: u64,
    /// Whether the dir flushes, writes behind, compacts and scrubs on its own threads. If not, the owner calls the step methods when the
    /// observer asks for them. That is for tests, and for simulations of whole services, which run on a single thread.
    pub threads: bool,
}

/// Receives a log dir's progress reports. It is called without any log's lock held, and must not create or delete logs.
pub trait LogObserver: std::fmt::Debug + Send + Sync + 'static {
    /// A flush made everything of this log below `durable_end` durable. Called once per log and flush, from the thread that flushed:
    /// keep it short. On a `replicated` topic, a write to the journal counts as a flush, here and in the next two methods.
    fn flushed(&self, log: &Arc<Log>, durable_end: Offset);

    /// Must call `flush`, which makes one flush and reports it. The flushing thread holds no lock here, so the observer may act on the
    /// reports before the next flush begins.
    fn around_flush(&self, flush: &mut dyn FnMut()) {
        flush();
    }

    /// An append needs a flush. Must wake `flusher`, but may wait until the appends that this thread has at hand are made. Locks of logs
    /// are held here.
    fn wake_for_append(&self, flusher: Waker) {
        flusher.wake();
    }

    /// A flush has ended. Called before its reports.
    fn flush_timed(&self, _flush: TimedFlush) {}

    /// The dir failed. Called once; nothing is flushed any more.
    fn failed(&self, error: &DirFailed);

    /// The disk has less left than the reserve, or more again. Called at each change.
    fn disk_space_changed(&self, _is_low: bool) {}

    /// There is room again after [`LogDir::room`] said no or an append was throttled.
    fn room_available(&self) {}

    /// The offset from which other replicas still need this log's tombstones (K4).
    fn erase_limit(&self, _log: &Log) -> Offset {
        Offset(i64::MAX)
    }

    /// A dir without threads needs a call of [`LogDir::step_flush`]. Locks of logs may be held here, so only wake the task that calls it.
    fn flush_wanted(&self) {}

    /// Likewise for [`LogDir::step_write_behind`].
    fn write_behind_wanted(&self) {}
}

/// One flush of the journal, or of the segments that bypass it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedFlush {
    pub took: Duration,
    pub bytes: u64,
    /// The segment writer was at work at the start or the end.
    pub beside_segment_writes: bool,
}

/// An observer that ignores everything, for tools and tests that poll.
#[derive(Debug, Default, Clone, Copy)]
pub struct NoObserver;

impl LogObserver for NoObserver {
    fn flushed(&self, _log: &Arc<Log>, _durable_end: Offset) {}
    fn failed(&self, _error: &DirFailed) {}
}

/// A partition whose files are damaged below what was durable. Its folder is left as it is, but for a mark that keeps later starts from
/// serving it, and what the journal had of it; it has no [`Log`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suspect {
    pub name: TopicPartition,
    pub folder: PathBuf,
    /// Unknown when the damage is in `partition.metadata`.
    pub id: Option<TopicIdPartition>,
    pub reason: String,
}

/// An open log dir. Dropping it stops its threads without writing anything more, as if the process had died; call
/// [`LogDir::shutdown`] for a clean end.
#[derive(Debug)]
pub struct LogDir {
    pub(crate) inner: Arc<Inner>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) shared: Arc<Shared>,
    /// Ordered, so that one seed is one run.
    pub(crate) logs: RwLock<BTreeMap<TopicIdPartition, Arc<Log>>>,
    /// Serialises creation and deletion of folders.
    folders: Mutex<()>,
    suspects: Vec<Suspect>,
    /// The last checkpoint's entries for the suspects. Later checkpoints repeat them until the suspects are set aside.
    suspect_checkpoints: Mutex<BTreeMap<TopicIdPartition, LogCheckpoint>>,
    was_clean: bool,
    /// The session in the clean-shutdown mark that the last owner left.
    clean_session: Option<BrokerEpoch>,
    /// The present owner's.
    session: Mutex<Option<BrokerEpoch>>,
    meta: Mutex<StorageMeta>,
    /// Held during a flush, so that groups are reported in order.
    flushing: Mutex<flush::Flushing>,
    /// Held while writing behind.
    writing: Mutex<work::Writing>,
    /// Folders of deleted partitions, to be removed.
    trash: Mutex<Vec<PathBuf>>,
    /// Deleted files whose blocks are freed in steps, oldest first.
    reclaimable: Mutex<VecDeque<reclaim::Deleted>>,
    /// Held by the cleaner thread that writes `cleaner-offset-checkpoint`.
    pub(crate) clean_ends_file: Mutex<()>,
    lock: Box<dyn DirLock>,
}

impl LogDirOptions {
    /// Kafka-sized defaults.
    pub fn new(
        path: PathBuf,
        fs: Arc<dyn Fs>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        observer: Arc<dyn LogObserver>,
    ) -> Self {
        Self {
            path,
            fs,
            clock,
            random,
            observer,
            journal_file_bytes: 32 << 20,
            journal_bytes_max: 512 << 20,
            tail_bytes_max: 256 << 20,
            read_cache_bytes_max: 512 << 20,
            index_bytes_max: 64 << 20,
            backlog_cache_bytes_max: 0,
            bypass_bytes_min: Some(128 << 10),
            segment_files_max: 256,
            reserve: Reserve::Automatic { bytes_min: (2 << 30) + (512 << 20) },
            ballast_bytes: 0,
            threads: true,
        }
    }
}

// ---- Opening and closing ----

impl LogDir {
    /// Opens a log dir and all its logs: reads the checkpoint, replays what the journal has beyond it. Everything found is durable on
    /// return. The time it takes is bounded by the size of the journal in use, not by the logs.
    pub fn open(options: LogDirOptions) -> Result<Self, OpenError> {
        let inner = Arc::new(recovery::open(options)?);
        let dir = Self { inner, threads: Mutex::new(Vec::new()) };
        dir.start_threads()?;
        Ok(dir)
    }

    fn start_threads(&self) -> Result<(), OpenError> {
        let started = self
            .start_thread("log-flush", Inner::flush_forever)
            .and_then(|()| self.start_thread("log-journal", Inner::write_unflushed_forever))
            .and_then(|()| self.start_thread("log-write", Inner::write_behind_forever))
            .and_then(|()| self.start_thread("log-reclaim", Inner::reclaim_forever))
            .and_then(|()| self.start_thread("log-scrub", Inner::scrub_forever));
        started.map_err(|source| OpenError::Io {
            path: self.inner.shared.path.clone(),
            operation: "start a thread",
            source,
        })
    }

    /// Does nothing if the dir has a thread of this name, runs without threads, or is closing.
    pub(crate) fn start_thread(
        &self,
        name: &str,
        run: impl FnOnce(&Inner) + Send + 'static,
    ) -> std::io::Result<()> {
        let (mut threads, inner) = (self.threads.lock(), Arc::clone(&self.inner));
        let exists = threads.iter().any(|thread| thread.thread().name() == Some(name));
        if !exists && inner.shared.has_threads && !inner.shared.is_stopping() {
            let thread = std::thread::Builder::new().name(name.to_owned());
            threads.push(thread.spawn(move || {
                let _critical = Critical::enter("a thread of the log directory");
                run(&inner);
            })?);
        }
        Ok(())
    }

    /// Flushes, writes all segments and the checkpoint, and leaves the mark of a clean stop. Nothing may be appended any more.
    pub fn shutdown(&self) -> Result<(), StorageError> {
        self.stop_threads();
        let inner = &self.inner;
        inner.shared.check_health()?;
        while inner.step_flush(false)? {}
        inner.write_all_behind()?;
        let text = layout::clean_mark(inner.meta.lock().dir_id, *inner.session.lock());
        let path = inner.shared.path.join(layout::CLEAN_SHUTDOWN);
        fs::replace_whole(&*inner.shared.fs, &path, text.as_bytes())
            .map_err(|error| inner.shared.fail("write the clean-shutdown marker", error))?;
        Ok(())
    }

    /// Stops all work on the files. Without [`shutdown`](Self::shutdown), they stay as a crash would leave them.
    pub fn stop_threads(&self) {
        self.inner.shared.stop();
        for thread in self.threads.lock().drain(..) {
            if thread.join().is_err() {
                tracing::error!("log directory thread panicked");
            }
        }
    }
}

impl Drop for LogDir {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

// ---- The dir and its logs ----

impl LogDir {
    pub fn path(&self) -> &Path {
        &self.inner.shared.path
    }

    pub fn fs(&self) -> &dyn Fs {
        &*self.inner.shared.fs
    }

    /// Whose dir is at `path`, without opening it or changing anything: `None` where there is no dir, or a new one. Waits for the disk.
    pub fn meta_at(fs: &dyn Fs, path: &Path) -> Result<Option<StorageMeta>, OpenError> {
        recovery::read_meta(fs, path)
    }

    /// Whose dir this is. A new dir has an id from its first opening on; cluster and node follow by [`LogDir::write_meta`].
    pub fn meta(&self) -> StorageMeta {
        *self.inner.meta.lock()
    }

    /// Replaces `storage.meta`; durable on return. The dir id should be the one [`LogDir::meta`] gave.
    pub fn write_meta(&self, meta: StorageMeta) -> Result<(), StorageError> {
        let shared = &self.inner.shared;
        let mut current = self.inner.meta.lock();
        let path = shared.path.join(layout::STORAGE_META);
        fs::replace_whole(&*shared.fs, &path, meta.to_text().as_bytes())
            .map_err(|source| StorageError::Io { path, operation: "write storage.meta", source })?;
        *current = meta;
        Ok(())
    }

    /// Whether the last user of this dir stopped cleanly.
    pub fn was_clean(&self) -> bool {
        self.inner.was_clean
    }

    /// The session of the last owner, if it stopped cleanly. This proves that nothing of that session was lost.
    pub fn clean_session(&self) -> Option<BrokerEpoch> {
        self.inner.clean_session
    }

    /// Sets the broker's current session, which a clean stop writes into its mark.
    pub fn begin_session(&self, session: BrokerEpoch) {
        *self.inner.session.lock() = Some(session);
    }

    /// Partitions that were found damaged and are not served.
    pub fn suspects(&self) -> &[Suspect] {
        &self.inner.suspects
    }

    /// All logs, by topic id and partition.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.inner.logs.read().values().cloned().collect()
    }

    pub fn log(&self, id: &TopicIdPartition) -> Option<Arc<Log>> {
        self.inner.logs.read().get(id).cloned()
    }

    /// Whether appends find room now. When not, [`LogObserver::room_available`] will be called.
    pub fn room(&self) -> bool {
        self.inner.shared.room()
    }

    /// The room on the disk as last measured, at most a second ago or so.
    pub fn disk_space(&self) -> DiskSpace {
        self.inner.shared.room.space()
    }

    /// Places in segments that readers or the scrubber found damaged, and that are still there.
    pub fn damages(&self) -> Vec<Damage> {
        self.inner.shared.open_files.damages.all()
    }

    /// The failure that ended this dir's service, if it has.
    pub fn failure(&self) -> Option<&DirFailed> {
        self.inner.shared.failed.get()
    }

    /// Bytes of recent batches in memory.
    pub fn tail_bytes(&self) -> u64 {
        self.inner.shared.tail_budget.bytes()
    }

    /// Bytes in memory of the offset indexes that readers have loaded.
    pub fn index_bytes(&self) -> u64 {
        self.inner.shared.open_files.indexes.bytes() as u64
    }

    pub fn backlog_cache(&self) -> CacheFigures {
        self.inner.shared.backlog_cache.figures()
    }

    /// Segment files open now, besides those kept for readers of deleted segments.
    pub fn open_segment_files(&self) -> usize {
        self.inner.shared.open_files.count()
    }

    /// Flushes what has gathered, once, and reports it; says whether there was anything. What the flushing thread does.
    pub fn step_flush(&self) -> Result<bool, WriteError> {
        self.inner.shared.flush_wanted.store(false, Ordering::Release);
        self.inner.step_flush(false)
    }

    /// Writes segments, checkpoint and journal space once, as far as there is need; says whether anything was done. What the writing
    /// thread does.
    pub fn step_write_behind(&self) -> Result<bool, StorageError> {
        self.inner.shared.write_wanted.store(false, Ordering::Release);
        self.inner.step_write_behind()
    }

    /// Brings all segments up to date, whether there is need or not.
    pub fn write_all_behind(&self) -> Result<(), StorageError> {
        self.inner.write_all_behind()
    }
}

#[cfg(test)]
pub(crate) mod tests;
