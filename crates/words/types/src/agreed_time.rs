//! The time by which things are deleted or expired. No single clock decides it (W1).

use std::collections::BTreeMap;

use crate::time::Timestamp;

/// Two clocks agree if they differ by no more than this. A larger step of one clock is a jump.
pub const CLOCK_SKEW_MS_MAX: u64 = 30_000;

/// The controller notices a jump within this time.
const JUMP_NOTICED_MS: u64 = 2_000;

/// The bounds of the present time, as far as a majority of the controllers bears them out.
///
/// Every rule that deletes by age takes this type, and not a [`Timestamp`] from the nearest clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgreedTime {
    earliest: Timestamp,
    latest: Timestamp,
    /// During a grace period: where the clocks landed, and how far they have come. What they have stamped since ages by them (W3).
    since_jump: Option<(Timestamp, Timestamp)>,
}

/// What the active controller tells the other nodes about the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterTime {
    /// The time to stamp things with.
    pub now: Timestamp,
    /// A majority of the controllers' clocks has reached this. It is not after `now`.
    pub reached: Timestamp,
    /// What `now` would be without the last jump. It equals `now` once that jump's grace period is over (W3).
    pub steady: Timestamp,
    /// The time since that jump.
    pub jumped_ms: u64,
    /// A broker cannot afford to wait for the grace period.
    pub is_disk_filling: bool,
}

/// Dates each stored time from the future by when it was first met (W4).
///
/// The stored times stay as they are, because it may be the clocks that are behind. The owner passes all of them in rounds, and a time
/// that a whole round has not met is forgotten. So this holds no more than the owner has stored.
#[derive(Debug, Clone, Default)]
pub struct FutureTimes {
    met: BTreeMap<Timestamp, Timestamp>,
    /// The times of the last round that this one has not met yet.
    awaited: BTreeMap<Timestamp, Timestamp>,
}

impl AgreedTime {
    /// Of a node that has not heard from the controllers: nothing has an age, and nothing is from the future.
    pub const UNKNOWN: Self =
        Self { earliest: Timestamp(i64::MIN), latest: Timestamp(i64::MAX), since_jump: None };

    /// Takes one clock's word for it. This is for tests, and for programs that belong to no cluster.
    pub const fn assumed(now: Timestamp) -> Self {
        Self { earliest: now, latest: now, since_jump: None }
    }

    /// Widens the bounds, so that `time` is not from the future.
    #[must_use]
    pub fn reaching(self, time: Timestamp) -> Self {
        Self { latest: self.latest.max(time), ..self }
    }

    /// The least that has passed since `time`. It is never negative.
    pub fn ms_since(self, time: Timestamp) -> i64 {
        self.present_for(time).ms_since(time).max(0)
    }

    pub fn has_reached(self, time: Timestamp) -> bool {
        time <= self.present_for(time)
    }

    fn present_for(self, time: Timestamp) -> Timestamp {
        self.since_jump
            .filter(|(landed, _)| time >= *landed)
            .map_or(self.earliest, |(_, reached)| reached)
    }

    /// A period that is counted from here does not end early.
    pub fn latest(self) -> Timestamp {
        self.latest
    }

    /// Whether no right clock can have shown `time` yet.
    pub fn is_future(self, time: Timestamp) -> bool {
        time.ms_since(self.latest) > CLOCK_SKEW_MS_MAX.cast_signed()
    }

    /// `time`, or the present if `time` is from the future.
    pub fn cap(self, time: Timestamp) -> Timestamp {
        if self.is_future(time) { self.latest } else { time }
    }
}

impl ClusterTime {
    /// What it has become after `ms` on a monotonic clock.
    #[must_use]
    pub fn after(self, ms: u64) -> Self {
        let later = |time: Timestamp| Timestamp(time.0.saturating_add_unsigned(ms));
        Self {
            now: later(self.now),
            reached: later(self.reached),
            steady: later(self.steady),
            jumped_ms: self.jumped_ms.saturating_add(ms),
            ..self
        }
    }

    /// How far the clocks have jumped together. It is 0 outside a grace period.
    pub fn jump_ms(self) -> i64 {
        self.now.ms_since(self.steady)
    }

    pub fn agreed(self) -> AgreedTime {
        let landed = Timestamp(
            self.now.0.saturating_sub_unsigned(self.jumped_ms.saturating_add(JUMP_NOTICED_MS)),
        );
        AgreedTime {
            earliest: self.reached.min(self.steady),
            latest: self.now.max(self.steady),
            // Soon after a small jump, a client whose clock is right gives such stamps too.
            since_jump: (self.jump_ms() > 0).then(|| {
                (
                    landed.max(self.steady.saturating_add_ms(CLOCK_SKEW_MS_MAX.cast_signed())),
                    self.reached,
                )
            }),
        }
    }

    /// For the retention of logs on the brokers' disks, which does not wait after a jump if a disk is filling.
    pub fn agreed_for_disks(self) -> AgreedTime {
        let agreed = self.agreed();
        if self.is_disk_filling { AgreedTime { earliest: self.reached, ..agreed } } else { agreed }
    }
}

impl FutureTimes {
    /// `time`, or if that is from the future, when it was first passed to this method.
    pub fn cap(&mut self, time: Timestamp, now: AgreedTime) -> Timestamp {
        if !now.has_reached(time)
            && let Some(met_at) = self.awaited.remove(&time)
        {
            self.met.insert(time, met_at);
        }
        if !now.is_future(time) {
            return time;
        }
        let met_at = self.met.entry(time).or_insert(time);
        *met_at = now.cap(*met_at);
        *met_at
    }

    /// Says that every time that is still stored has been passed to [`cap`](Self::cap) since the last call.
    pub fn end_round(&mut self) {
        self.awaited = std::mem::take(&mut self.met);
    }

    pub fn is_empty(&self) -> bool {
        self.met.is_empty() && self.awaited.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    fn day(number: i64) -> Timestamp {
        Timestamp(number * DAY_MS)
    }

    #[test]
    fn nothing_ages_and_nothing_is_capped_while_the_time_is_unknown() {
        for time in [Timestamp::NONE, day(20_000), Timestamp(i64::MAX)] {
            let now = AgreedTime::UNKNOWN;
            assert_eq!(
                (now.ms_since(time), now.has_reached(time), now.cap(time)),
                (0, false, time)
            );
        }
    }

    #[test]
    fn a_time_from_the_future_ages_from_when_it_is_first_met() {
        let mut times = FutureTimes::default();
        assert_eq!(times.cap(day(400), AgreedTime::assumed(day(10))), day(10));
        assert_eq!(times.cap(day(400), AgreedTime::assumed(day(18))), day(10));
        assert_eq!(times.cap(day(401), AgreedTime::assumed(day(18))), day(18));
    }

    #[test]
    fn during_a_grace_period_things_age_by_the_time_that_has_really_passed() {
        let (now, steady) = (day(400), day(10));
        let jumped =
            ClusterTime { now, reached: now, steady, jumped_ms: 0, is_disk_filling: false };
        let ages = [day(9), day(10), day(399), day(400)]
            .map(|it| jumped.after(5_000).agreed().ms_since(it));
        assert_eq!(ages, [DAY_MS + 5_000, 5_000, 0, 5_000]);
    }

    #[test]
    fn clocks_that_were_behind_leave_no_trace() {
        let mut times = FutureTimes::default();
        assert_eq!(times.cap(day(400), AgreedTime::assumed(day(10))), day(10));
        times.end_round();
        assert_eq!(times.cap(day(400), AgreedTime::assumed(day(401))), day(400));
        times.end_round();
        assert!(times.is_empty());
    }

    #[test]
    fn only_the_times_that_are_still_stored_are_remembered() {
        let mut times = FutureTimes::default();
        for today in 10..100 {
            let now = AgreedTime::assumed(day(today));
            assert_eq!(times.cap(day(400), now), day(10));
            assert_eq!(times.cap(day(400 + today), now), day(today));
            times.end_round();
            assert_eq!(times.met.len() + times.awaited.len(), 2);
        }
    }

    #[test]
    fn a_round_without_an_agreed_time_forgets_nothing_that_it_meets() {
        let mut times = FutureTimes::default();
        for now in [AgreedTime::assumed(day(10)), AgreedTime::UNKNOWN] {
            times.cap(day(400), now);
            times.end_round();
        }
        assert_eq!(times.cap(day(400), AgreedTime::assumed(day(18))), day(10));
    }
}
