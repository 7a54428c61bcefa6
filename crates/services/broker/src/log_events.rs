//! Events from storage to the broker: a log was flushed, there is room again, the disk is full, the directory has failed.
//!
//! Called on storage's own threads, once per partition and group commit. Each call only moves positions and wakes tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use thalweg_storage::{DirFailed, Log, LogObserver, TimedFlush};
use thalweg_types::Offset;
use tokio::sync::{Notify, watch};

use crate::error::AckError;
use crate::health::{DiskWait, DiskWatch};
use crate::hosting::Hosted;
use crate::trace::SlowTrace;

/// Handed to [`thalweg_storage::LogDir::open`] before there is a broker, and to the broker afterwards.
#[derive(Debug, Default)]
pub struct LogEvents {
    pub(crate) hosted: Arc<Hosted>,
    pub(crate) room_available: Notify,
    pub(crate) trace: Arc<SlowTrace>,
    pub(crate) disk: DiskWatch,
    /// As of the last run of retention (W3).
    pub(crate) is_disk_filling: AtomicBool,
    disk_low: watch::Sender<bool>,
    failed: AtomicBool,
}

impl LogEvents {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Watches whether the free disk space is below the reserve.
    pub(crate) fn disk_low(&self) -> watch::Receiver<bool> {
        self.disk_low.subscribe()
    }

    /// Begins an operation that waits for the disk. If it lasts too long, the disk hangs (R21).
    pub fn wait_for_disk(&self) -> DiskWait<'_> {
        self.disk.begin()
    }

    /// Whether a write or flush has failed. After that, nothing is acknowledged until the process restarts (D1).
    pub fn log_dir_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }
}

impl LogObserver for LogEvents {
    fn flushed(&self, log: &Arc<Log>, _durable_end: Offset) {
        if let Some(partition) = self.hosted.get(log.id()) {
            partition.flushed();
        }
    }

    /// The flushing thread itself sends the acknowledgements and reports that the flush allows.
    fn around_flush(&self, flush: &mut dyn FnMut()) {
        let _waiting = self.wait_for_disk();
        thalweg_inline::scope(flush);
    }

    /// Batches that arrive together share a flush.
    fn wake_for_append(&self, flusher: Waker) {
        thalweg_inline::wake_at_end(flusher);
    }

    fn flush_timed(&self, flush: TimedFlush) {
        self.trace.flushed(flush);
        self.disk.flushed(flush);
    }

    fn erase_limit(&self, log: &Log) -> Offset {
        self.hosted.get(log.id()).map_or(Offset::ZERO, |partition| partition.erase_limit())
    }

    fn disk_space_changed(&self, is_low: bool) {
        self.disk_low.send_replace(is_low);
        // Wake the appends that wait for room, so that they are refused now.
        self.room_available.notify_one();
    }

    fn room_available(&self) {
        self.room_available.notify_one();
    }

    fn failed(&self, error: &DirFailed) {
        tracing::error!(
            %error,
            "log directory failed; the broker acknowledges no writes until it is restarted"
        );
        self.failed.store(true, Ordering::Release);
        for partition in self.hosted.all() {
            partition.fail_waiters(AckError::LogDirFailed);
            partition.handle_log_dir_failed();
        }
        self.room_available.notify_one();
    }
}
