//! A topic's lag, the time until it has caught up, and when it was last current.

use std::collections::{BTreeMap, VecDeque};

use thalweg_types::{Offset, PartitionIndex, Timestamp};

use crate::Bounds;

/// A minute, at one look every five seconds.
const SAMPLES_MAX: usize = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub lag: u64,
    /// `None` if the lag does not shrink.
    pub time_left_ms: Option<u64>,
}

#[derive(Debug, Clone)]
pub struct Pace {
    current_at: Timestamp,
    /// The ends that the origin had at an earlier look, and that the copy has not reached yet.
    pending: Option<(Timestamp, BTreeMap<PartitionIndex, Offset>)>,
    samples: VecDeque<(Timestamp, u64)>,
}

impl Pace {
    pub fn new(current_at: Timestamp) -> Self {
        Self { current_at, pending: None, samples: VecDeque::new() }
    }

    /// The copy has everything that was written before this time.
    pub fn current_at(&self) -> Timestamp {
        self.current_at
    }

    /// Takes the origin's and the copy's bounds of every partition that has not halted. They were read after `at`.
    pub fn observe(
        &mut self,
        at: Timestamp,
        logs: &BTreeMap<PartitionIndex, (Bounds, Bounds)>,
    ) -> Progress {
        let lag_of = |(origin, copy): &(Bounds, Bounds)| {
            origin.end.records_since(copy.end.max(origin.start))
        };
        let lag =
            logs.values().map(|it| lag_of(it).max(0).unsigned_abs()).fold(0, u64::saturating_add);
        let is_reached = |ends: &BTreeMap<_, Offset>| {
            logs.iter().all(|(index, (_, copy))| ends.get(index).is_none_or(|end| copy.end >= *end))
        };
        let reached = self.pending.take_if(|(_, ends)| is_reached(ends)).map(|(at, _)| at);
        let ends = logs.iter().map(|(index, (origin, _))| (*index, origin.end)).collect();
        let current_at = if is_reached(&ends) { Some(at) } else { reached };
        self.current_at = self.current_at.max(current_at.unwrap_or_default());
        if current_at != Some(at) {
            self.pending.get_or_insert((at, ends));
        }

        // Under a steady load, a copy that keeps up is always a little behind.
        let keeps_up = lag == 0
            || reached.is_some_and(|it| self.samples.back().is_some_and(|last| last.0 == it));
        let estimate = self.samples.front().and_then(|&(then, old)| {
            let gained = old.checked_sub(lag).filter(|gained| *gained > 0)?;
            let elapsed_ms = u128::try_from(at.ms_since(then)).ok()?;
            u64::try_from(u128::from(lag) * elapsed_ms / u128::from(gained)).ok()
        });
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back((at, lag));
        Progress { lag, time_left_ms: if keeps_up { Some(0) } else { estimate } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_log::bounds;

    fn observe(pace: &mut Pace, at: i64, origin: i64, copy: i64) -> (u64, Option<u64>, i64) {
        let logs = [(PartitionIndex(0), (bounds(0, origin), bounds(0, copy)))].into();
        let Progress { lag, time_left_ms } = pace.observe(Timestamp(at), &logs);
        (lag, time_left_ms, pace.current_at().0)
    }

    #[test]
    fn the_time_left_follows_from_how_fast_the_lag_shrinks() {
        let mut pace = Pace::new(Timestamp(1));
        assert_eq!(observe(&mut pace, 1_000, 1_000, 100), (900, None, 1));
        assert_eq!(observe(&mut pace, 2_000, 1_100, 500), (600, Some(2_000), 1));
        assert_eq!(observe(&mut pace, 3_000, 2_000, 1_000), (1_000, None, 1_000));
    }

    #[test]
    fn a_copy_that_reaches_each_end_by_the_next_look_has_caught_up() {
        let mut pace = Pace::new(Timestamp(1));
        observe(&mut pace, 1_000, 100, 90);
        assert_eq!(observe(&mut pace, 2_000, 200, 185), (15, Some(0), 1_000));
        assert_eq!(observe(&mut pace, 3_000, 200, 200), (0, Some(0), 3_000));
    }
}
