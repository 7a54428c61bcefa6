//! A limit of bytes per second that all partitions share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// A waiting transfer notices a new rate within this time.
const SLEEP_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Pace {
    bytes_per_second: AtomicU64,
    /// When the last transfer began, and its bytes. The lock is the queue of the next ones.
    last: Mutex<Option<(Instant, usize)>>,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self { bytes_per_second: u64::MAX.into(), last: Mutex::default() }
    }

    pub(crate) fn set(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Waits until the previous transfer has used up its time at the current rate.
    pub(crate) async fn admit(&self, bytes: usize) {
        let mut last = self.last.lock().await;
        while let Some((began, bytes)) = *last {
            let rate = self.bytes_per_second.load(Ordering::Relaxed);
            let due = Duration::from_micros((bytes as u64).saturating_mul(1_000_000) / rate);
            match due.saturating_sub(began.elapsed()) {
                Duration::ZERO => break,
                left => sleep(left.min(SLEEP_MAX)).await,
            }
        }
        *last = Some((Instant::now(), bytes));
    }
}
