//! The cluster's time, as the active controller finds it from the clocks of all nodes (W1, W3).
//!
//! If most of some clocks are right, the true time lies between the time that a majority of them has reached and the time that a majority
//! has not passed. The cluster's time runs on by the monotonic clock, and moves only as far as it must to stay between these bounds.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{ClusterTime, Moment, NodeId, Timestamp};

/// A node that has been silent for longer has no say.
const READING_MS_MAX: u64 = 10_000;

/// How often a controller stores the time.
pub const TIME_STORED_EVERY_MS: u64 = 5 * 60_000;

/// A cluster that finds more time gone at its start cannot tell a long stop from a wrong clock.
const STOP_MS_MAX: u64 = 3 * TIME_STORED_EVERY_MS;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClockOwner {
    Controller(u64),
    Node(NodeId),
}

/// What one controller knows of the clocks.
#[derive(Debug, Clone)]
pub struct Clocks {
    own_id: u64,
    /// What each clock showed, and when.
    readings: BTreeMap<ClockOwner, (Timestamp, Moment)>,
    time: Option<(ClusterTime, Moment)>,
    /// [`ClusterTime::steady`] before this controller's start.
    stored: Option<Timestamp>,
}

/// How long deletions by age wait after the clocks have jumped together.
#[derive(Debug, Clone, Copy)]
pub struct JumpGrace {
    pub ms: u64,
    pub is_disk_filling: bool,
}

impl Clocks {
    pub fn new(own_id: u64, stored: Option<Timestamp>) -> Self {
        Self { own_id, readings: BTreeMap::new(), time: None, stored }
    }

    pub fn note(&mut self, owner: ClockOwner, shown: Timestamp, now: Moment) {
        self.readings.insert(owner, (shown, now));
    }

    /// Takes over the active controller's time, so that a failover changes nothing.
    pub fn follow(&mut self, time: ClusterTime, now: Moment) {
        self.time = Some((time, now));
    }

    /// As the active controller, whose clock shows `own`. `None` until a majority of the voters has been heard once.
    pub fn agree(
        &mut self,
        voters: &[u64],
        own: Timestamp,
        grace: JumpGrace,
        now: Moment,
    ) -> Option<ClusterTime> {
        self.note(ClockOwner::Controller(self.own_id), own, now);
        self.readings.retain(|_, (_, at)| now.ms_since(*at) <= READING_MS_MAX);
        let before = self.time(now);
        let Some((reached, lowest, highest)) = self.bounds(voters, now) else { return before };
        let expected = before.map(|it| it.steady).or(self.stored).unwrap_or(own);
        let found = expected.clamp(lowest, highest);
        // Each further jump begins the grace period again.
        let jumped_ms = before.filter(|it| !it.now.is_far_from(found)).map_or(0, |it| it.jumped_ms);
        let is_beyond_a_stop = expected.0.abs_diff(found.0) > STOP_MS_MAX;
        let has_jumped = match before {
            // A restart during the grace period has left the steady time behind by its length.
            Some(before) if before.jump_ms().unsigned_abs() > 2 * STOP_MS_MAX => is_beyond_a_stop,
            Some(_) => expected.is_far_from(found),
            None => self.stored.is_some() && is_beyond_a_stop,
        };
        let steady = if has_jumped && jumped_ms < grace.ms { expected } else { found };
        let is_disk_filling = grace.is_disk_filling;
        let mut time = ClusterTime { now: found, reached, steady, jumped_ms, is_disk_filling };
        if mutant!(Mutant::M104) {
            time = ClusterTime { now: own, reached: own, steady: own, ..time };
        }
        self.follow(time, now);
        Some(time)
    }

    pub fn time(&self, now: Moment) -> Option<ClusterTime> {
        self.time.map(|(time, at)| time.after(now.ms_since(at)))
    }

    /// What each clock that was heard lately shows by now.
    pub fn shown(&self, now: Moment) -> impl Iterator<Item = (ClockOwner, Timestamp)> {
        self.readings.iter().filter_map(move |(owner, (shown, at))| {
            let age_ms = Some(now.ms_since(*at)).filter(|ms| *ms <= READING_MS_MAX)?;
            Some((*owner, shown.saturating_add_ms(age_ms.cast_signed())))
        })
    }

    /// The time that counts for ages, and the bounds of the cluster's time.
    fn bounds(&self, voters: &[u64], now: Moment) -> Option<(Timestamp, Timestamp, Timestamp)> {
        let is_voter = |owner| matches!(owner, ClockOwner::Controller(id) if voters.contains(&id));
        let of_voters = self.shown(now).filter(|(owner, _)| is_voter(*owner));
        let (reached, highest) = majority_bounds(of_voters, voters.len())?;
        if voters.len() > 1 && !reached.is_far_from(highest) {
            return Some((reached, reached, highest));
        }
        // One controller cannot check itself, and of two that disagree either may be right. So all nodes are asked.
        let (lowest, highest) = majority_bounds(self.shown(now), self.shown(now).count())?;
        Some((reached.min(lowest), lowest, highest))
    }
}

/// The time that a majority of `count` clocks has reached, and the time that a majority has not passed. `None` if too few were heard.
fn majority_bounds(
    heard: impl Iterator<Item = (ClockOwner, Timestamp)>,
    count: usize,
) -> Option<(Timestamp, Timestamp)> {
    let mut times: Vec<_> = heard.map(|(_, shown)| shown).collect();
    times.sort_unstable();
    let highest = *times.get(count / 2)?;
    Some((times[times.len() - 1 - count / 2], highest))
}

#[cfg(test)]
mod tests;
