//! Bytes per second, with a memory of about one second.

use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct Rate {
    bytes_per_second: f64,
    at: Instant,
}

impl Default for Rate {
    fn default() -> Self {
        Self { bytes_per_second: 0.0, at: Instant::now() }
    }
}

impl Rate {
    /// Adds the bytes that have passed since the last call, and returns the rate.
    ///
    /// A steady flow gives its true rate, however often it is sampled. A burst counts as one second's bytes: after 1 MB within a
    /// millisecond the rate is 1 MB/s, and only a flow that lasts makes it higher.
    pub(crate) fn add(&mut self, bytes: usize) -> usize {
        let now = Instant::now();
        let seconds = (now - std::mem::replace(&mut self.at, now)).as_secs_f64();
        self.bytes_per_second = (self.bytes_per_second + bytes as f64) / (1.0 + seconds);
        self.bytes_per_second as usize
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_steady_flow_gives_its_rate_however_often_it_is_sampled() {
        for step_ms in [1, 100, 5_000] {
            let (mut rate, mut last) = (Rate::default(), 0);
            for _ in 0..30_000 / step_ms {
                tokio::time::advance(Duration::from_millis(step_ms)).await;
                last = rate.add(100 * step_ms as usize);
            }
            assert!((99_000..=100_000).contains(&last), "{step_ms}: {last}");
        }
    }
}
