//! How many records a paced stream's client may hold: as many as it has finished in the last second, and at least one.
//!
//! A fast client soon has enough to hide the round trip. A slow one holds a single record, so little waits behind it when its partitions
//! move or another worker is idle.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

const HORIZON: Duration = Duration::from_secs(1);

/// Records finished within this time share one entry, which bounds the number of entries.
const TICK: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// How many records were finished when, the oldest first.
    finished: VecDeque<(Instant, usize)>,
}

impl Pace {
    pub(crate) fn finish(&mut self, count: usize) {
        match self.finished.back_mut() {
            Some((at, sum)) if at.elapsed() < TICK => *sum += count,
            _ => self.finished.push_back((Instant::now(), count)),
        }
        while self.finished.pop_front_if(|(at, _)| at.elapsed() >= HORIZON).is_some() {}
    }

    pub(crate) fn held_max(&self) -> usize {
        let now = Instant::now();
        let recent = self.finished.iter().filter(|(at, _)| now < *at + HORIZON);
        recent.map(|(_, count)| count).sum::<usize>().max(1)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_may_hold_a_second_of_its_work() {
        let mut pace = Pace::default();
        for (work_ms, expected) in [(100, 10), (5_000, 1), (20, 50)] {
            for _ in 0..100 {
                advance(Duration::from_millis(work_ms)).await;
                pace.finish(1);
            }
            assert_eq!(pace.held_max(), expected);
        }
        advance(HORIZON).await;
        assert_eq!(pace.held_max(), 1, "the next work may be slow");
    }
}
