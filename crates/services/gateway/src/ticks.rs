//! Lets the long timers of idle streams expire together.
//!
//! Each stream has a few timers, for its heartbeat, its commit and its wait for records. Waking a thread for one of them costs several times
//! as much as the work itself. Timers that expire together share the wake-up, and their heartbeats share a frame.

use std::time::Duration;

use tokio::time::Instant;

const TICK: Duration = Duration::from_millis(100);

/// Shorter waits stay exact, so no wait grows by more than a twentieth.
const STRETCHED_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticks {
    first: Instant,
}

impl Ticks {
    pub(crate) fn new() -> Self {
        Self { first: Instant::now() }
    }

    /// A wait that begins now, made longer so that it ends at a tick.
    pub(crate) fn stretch(self, wait: Duration) -> Duration {
        if wait < STRETCHED_MIN {
            return wait;
        }
        let end = self.first.elapsed() + wait;
        let missing = end.as_nanos().next_multiple_of(TICK.as_nanos()) - end.as_nanos();
        wait + Duration::from_nanos_u128(missing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn long_waits_end_together_and_short_ones_stay_exact() {
        let ticks = Ticks::new();
        let mut ends = Vec::new();
        for _ in 0..5 {
            tokio::time::advance(Duration::from_millis(25)).await;
            let end = ticks.first.elapsed() + ticks.stretch(Duration::from_secs(5));
            ends.push(end.as_millis());
            assert_eq!(ticks.stretch(Duration::from_secs(1)), Duration::from_secs(1));
        }
        assert_eq!(ends, [5_100, 5_100, 5_100, 5_100, 5_200]);
    }
}
