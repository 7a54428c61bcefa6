//! A rate that is kept whatever the server does: each batch is due at a moment that was fixed before the start.
//!
//! What a client that waits for answers sends less while the server stands still would hide the standing still. So a batch's time counts from the
//! moment it was due, also when the connection was still waiting for the answer to the one before.

use std::thread;
use std::time::{Duration, Instant};

/// When one connection's batches are due.
#[derive(Debug)]
pub(crate) struct Pace {
    next: Instant,
    interval: Duration,
}

impl Pace {
    /// For connection `index` of `connections`, which share `rate` bytes a second in batches of `batch_bytes` and take turns.
    pub(crate) fn new(rate: u64, batch_bytes: u64, index: u32, connections: u32) -> Self {
        let turn = Duration::from_secs_f64(batch_bytes as f64 / rate.max(1) as f64);
        Self { next: Instant::now() + turn * index, interval: turn * connections }
    }

    /// Waits until the next batch is due, and says since when it is.
    pub(crate) fn wait(&mut self) -> Instant {
        let due = self.next;
        self.next += self.interval;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_due_when_it_would_have_been_without_delays_before() {
        let begun = Instant::now();
        let mut pace = Pace::new(1_000_000, 1_000, 1, 2);
        let first = pace.wait();
        assert!(first >= begun + Duration::from_millis(1));
        thread::sleep(Duration::from_millis(5));
        assert_eq!(pace.wait(), first + Duration::from_millis(2));
        assert_eq!(pace.wait(), first + Duration::from_millis(4));
    }
}
