//! Background work: how its threads sleep, and how it gives way to producers (K8).
//!
//! The segment writer (`pace.rs`) speeds up as appends pile up. Compaction, repairs and the scrubber do the opposite. They run at full
//! speed only while nothing is appended.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::Shared;
use crate::error::RewriteError;

/// The dir counts as busy for this long after an append.
const BUSY_NS: u64 = 100_000_000;

/// While the dir is busy, work rests this many times as long as it ran.
const REST_FACTOR: u32 = 3;

/// The rest after each piece while segments are urgent. Work never stops entirely, or a permanent load would fill the disk.
const REST_MAX: Duration = Duration::from_millis(50);

/// Wakes the background threads after a request, a change of config, or a stop.
#[derive(Debug, Default)]
pub(crate) struct Background {
    wake_count: Mutex<u64>,
    woken: Condvar,
}

/// Slows down one job. It reports each piece that it reads or writes.
#[derive(derive_more::Debug)]
#[debug("Throttle")]
pub(crate) struct Throttle {
    shared: Arc<Shared>,
    rate: Box<dyn Fn() -> Option<u64> + Send>,
    pub(crate) piece_bytes: usize,
    resumed_ns: u64,
    journal_position: u64,
    busy_until_ns: u64,
}

impl Background {
    pub(crate) fn wake(&self) {
        *self.wake_count.lock() += 1;
        self.woken.notify_all();
    }

    pub(crate) fn wake_count(&self) -> u64 {
        *self.wake_count.lock()
    }

    /// Ends early at a wake-up since `wake_count` was taken.
    pub(crate) fn sleep(&self, wake_count: u64, duration: Duration) {
        self.woken.wait_while_for(&mut self.wake_count.lock(), |now| *now == wake_count, duration);
    }
}

impl Throttle {
    /// `rate` gives the current limit in bytes per second, or `None` to interrupt the job.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        rate: impl Fn() -> Option<u64> + Send + 'static,
    ) -> Self {
        let piece_bytes = shared.cleaner.lock().piece_bytes;
        Self {
            shared: Arc::clone(shared),
            rate: Box::new(rate),
            piece_bytes,
            resumed_ns: shared.clock.monotonic_ns(),
            journal_position: shared.journal().position(),
            busy_until_ns: 0,
        }
    }

    /// Without a rate limit. It still gives way to producers.
    pub(crate) fn unlimited(shared: &Arc<Shared>) -> Self {
        Self::new(shared, || Some(u64::MAX))
    }

    /// Rests after a piece of this size. Fails if the job must end.
    pub(crate) fn rest(&mut self, bytes: usize) -> Result<(), RewriteError> {
        let worked = self.elapsed();
        let with_rest = worked + self.rest_for_producers(worked);
        loop {
            let wake_count = self.shared.background.wake_count();
            self.shared.check_health()?;
            let rate = (self.rate)().filter(|_| !self.shared.is_stopping());
            let rate = rate.ok_or(RewriteError::Interrupted)?.max(1);
            let at_rate = Duration::from_secs_f64(bytes as f64 / rate as f64);
            let left = with_rest.max(at_rate).saturating_sub(self.elapsed());
            if left.is_zero() || !self.shared.has_threads {
                self.resumed_ns = self.shared.clock.monotonic_ns();
                return Ok(());
            }
            self.shared.background.sleep(wake_count, left.min(REST_MAX));
        }
    }

    fn rest_for_producers(&mut self, worked: Duration) -> Duration {
        let shared = &self.shared;
        let (now_ns, position) = (shared.clock.monotonic_ns(), shared.journal().position());
        if std::mem::replace(&mut self.journal_position, position) != position {
            self.busy_until_ns = now_ns + BUSY_NS;
        }
        let is_busy = self.is_busy();
        let is_behind = shared.tail_budget.unwritten_bytes() > shared.tail_bytes_max / 4;
        if shared.waiting.is_any() || shared.is_short() || (is_busy && is_behind) {
            REST_MAX
        } else if is_busy {
            (worked * REST_FACTOR).min(REST_MAX)
        } else {
            Duration::ZERO
        }
    }

    /// Whether producers have written lately.
    pub(crate) fn is_busy(&self) -> bool {
        self.shared.clock.monotonic_ns() < self.busy_until_ns
    }

    fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.shared.clock.monotonic_ns().saturating_sub(self.resumed_ns))
    }
}
