//! Pauses that double, with jitter so that clients do not retry in step (KIP-580).

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

#[derive(Debug, Clone)]
pub(crate) struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    pub(crate) fn new(first: Duration, max: Duration) -> Self {
        // Without a floor, a retry loop would spin.
        let first = first.max(Duration::from_millis(1));
        Self { first, max: max.max(first), failures: 0 }
    }

    /// The next pause, within 20 % of twice the last.
    pub(crate) fn next_pause(&mut self) -> Duration {
        let pause = self.first.saturating_mul(1 << self.failures.min(20)).min(self.max);
        self.failures = self.failures.saturating_add(1);
        pause.mul_f64(0.8 + (random() % 400) as f64 / 1000.0)
    }

    pub(crate) async fn wait(&mut self) {
        tokio::time::sleep(self.next_pause()).await;
    }

    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }
}

/// A random number, not fit for secrets.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0_u8)
}
