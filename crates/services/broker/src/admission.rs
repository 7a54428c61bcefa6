//! Admission of appends: they wait for room in the journal and the tail, first come, first served.
//!
//! Storage never blocks an append and never exceeds its limits, so every append asks for room first. While there is room, that costs two
//! atomic loads. Otherwise appends queue in arrival order, which preserves the order of a connection's batches. The queue moves as the
//! segment writer frees room.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use thalweg_storage::LogDir;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout_at};

use crate::error::AppendError;
use crate::log_events::LogEvents;

#[derive(Debug)]
pub(crate) struct Admission {
    log_dir: Arc<LogDir>,
    /// Appends in the slow path. While there are any, new ones skip the fast path so that they cannot overtake.
    queued: AtomicUsize,
    turn: Mutex<()>,
    events: Arc<LogEvents>,
    patience: Duration,
}

/// Permission to append now. Drop it before the next `await`.
#[derive(Debug)]
pub(crate) struct Permit<'a> {
    _turn: Option<MutexGuard<'a, ()>>,
    _queued: Option<Queued<'a>>,
}

#[derive(Debug)]
struct Queued<'a>(&'a AtomicUsize);

impl Admission {
    /// `patience` bounds how long a producer waits for room before it is refused.
    pub(crate) fn new(log_dir: Arc<LogDir>, events: Arc<LogEvents>, patience: Duration) -> Self {
        Self { log_dir, queued: AtomicUsize::new(0), turn: Mutex::new(()), events, patience }
    }

    /// Returns at once, without yielding, if there is room and the queue is empty.
    ///
    /// # Errors
    ///
    /// [`AppendError::NoRoom`] if the wait timed out, or the failure of the log directory. Nothing was appended.
    pub(crate) async fn enter(&self) -> Result<Permit<'_>, AppendError> {
        // Checked before leadership: a node that has lost its disk may lose its lease too, and that error would hide the cause.
        if let Some(failure) = self.log_dir.failure() {
            return Err(thalweg_storage::AppendError::Offline(failure.clone()).into());
        }
        if self.queued.load(Ordering::Acquire) == 0 && self.log_dir.room() {
            return Ok(Permit { _turn: None, _queued: None });
        }
        self.queued.fetch_add(1, Ordering::AcqRel);
        let queued = Queued(&self.queued);
        let deadline = Instant::now() + self.patience;
        // Tokio's mutex is fair. `unconstrained` keeps a busy task from yielding before it has its place in the queue.
        let turn = timeout_at(deadline, tokio::task::unconstrained(self.turn.lock()))
            .await
            .map_err(|_| AppendError::NoRoom)?;
        loop {
            let room_available = self.events.room_available.notified();
            // Waiting does not help if the directory has failed or the disk is full. Let the append report that at once.
            let is_hopeless = self.events.log_dir_failed() || self.log_dir.disk_space().is_low;
            if is_hopeless || self.log_dir.room() {
                return Ok(Permit { _turn: Some(turn), _queued: Some(queued) });
            }
            timeout_at(deadline, room_available).await.map_err(|_| AppendError::NoRoom)?;
        }
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}
