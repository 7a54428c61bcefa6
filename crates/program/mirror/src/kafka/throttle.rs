//! Keeps all reading of the source's records below one rate, so that a first copy does not starve its clients.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

pub(super) struct Throttle {
    bytes_per_second: Option<u64>,
    /// When what was read so far is paid for. Idle time earns nothing, so there is no burst after it.
    free_at: Mutex<Instant>,
}

impl Throttle {
    pub(super) fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second, free_at: Mutex::new(Instant::now()) }
    }

    /// Waits for a read's turn. Returns when it began, and how much it may ask for, which is a quarter of a second's worth.
    pub(super) async fn admit(&self, bytes_max: u32) -> (Instant, u32) {
        let Some(rate) = self.bytes_per_second else { return (Instant::now(), bytes_max) };
        let free_at = *self.free_at.lock();
        sleep_until(free_at).await;
        (Instant::now(), u32::try_from(rate / 4).unwrap_or(u32::MAX).clamp(1, bytes_max))
    }

    pub(super) fn count(&self, began: Instant, bytes: usize) {
        let Some(rate) = self.bytes_per_second else { return };
        let mut free_at = self.free_at.lock();
        *free_at = began.max(*free_at) + Duration::from_secs_f64(bytes as f64 / rate as f64);
    }
}
