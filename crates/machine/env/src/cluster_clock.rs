//! A node's clock: the machine's, checked against the time that the controllers agree on (W1).
//!
//! Between two heartbeats, and while no controller answers, the cluster's time is carried on by the monotonic clock. So a jump of the
//! machine's wall clock has no effect, not even for a moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::RwLock;
use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{AgreedTime, ClusterTime, Moment, Timestamp};

use crate::clock::Clock;

/// Enough for the heartbeats that show whether all clocks have jumped.
const DOUBT_MS: u64 = 2_000;

/// An answer that took longer says too little about the time.
const ANSWER_MS_MAX: u64 = 10_000;

const NO_ORIGIN: i64 = i64::MIN;
const NEVER: u64 = u64::MAX;

#[derive(Debug)]
pub struct ClusterClock {
    machine: Arc<dyn Clock>,
    /// The process is the whole cluster, so there is no better time to stamp things with.
    is_alone: bool,
    known: RwLock<Known>,
    /// The cluster's time at moment 0. Every append reads it, so it is kept outside the lock.
    origin_ms: AtomicI64,
    /// The moment since which the machine's clock has been far from the cluster's time.
    wrong_since: AtomicU64,
}

#[derive(Debug, Clone, Copy)]
enum Known {
    Nothing,
    Time { time: ClusterTime, heard_at: Moment },
}

impl ClusterClock {
    pub fn new(machine: Arc<dyn Clock>) -> Self {
        Self {
            machine,
            is_alone: false,
            known: RwLock::new(Known::Nothing),
            origin_ms: AtomicI64::new(NO_ORIGIN),
            wrong_since: AtomicU64::new(NEVER),
        }
    }

    /// For a process that runs all services.
    pub fn alone(machine: Arc<dyn Clock>) -> Self {
        Self { is_alone: true, ..Self::new(machine) }
    }

    /// Takes over the answer to a call that was sent at `asked_at`.
    pub fn follow(&self, time: ClusterTime, asked_at: Moment) {
        let (mut known, heard_at) = (self.known.write(), self.moment());
        if heard_at.ms_since(asked_at) > ANSWER_MS_MAX || mutant!(Mutant::M103) {
            return;
        }
        *known = Known::Time { time, heard_at };
        let origin = (!self.is_alone).then_some(time);
        let origin_ms = origin.map_or(NO_ORIGIN, |it| it.now.0.saturating_sub_unsigned(heard_at.0));
        self.origin_ms.store(origin_ms, Ordering::Relaxed);
        drop(known);
        // A jump must be noticed on an idle node too, or its next client would wait for the doubt to end.
        self.wrong_for_ms();
    }

    /// `None` until a controller has told it.
    pub fn cluster_time(&self) -> Option<ClusterTime> {
        match *self.known.read() {
            Known::Time { time, heard_at } => Some(time.after(self.moment().ms_since(heard_at))),
            Known::Nothing => None,
        }
    }

    /// How far the machine's clock is ahead of the cluster's time. It is 0 while that is unknown.
    pub fn ahead_ms(&self) -> i64 {
        self.cluster_now().map_or(0, |now| self.machine.now().ms_since(now))
    }

    /// Whether the machine's clock is far from the cluster's time, and the others have not followed it.
    pub fn is_wrong(&self) -> bool {
        self.wrong_for_ms().is_some_and(|ms| ms >= DOUBT_MS)
    }

    fn cluster_now(&self) -> Option<Timestamp> {
        let origin_ms = self.origin_ms.load(Ordering::Relaxed);
        (origin_ms != NO_ORIGIN)
            .then(|| Timestamp(origin_ms.saturating_add_unsigned(self.moment().0)))
    }

    fn wrong_for_ms(&self) -> Option<u64> {
        if self.cluster_now().is_some_and(|now| now.is_far_from(self.machine.now())) {
            let now = self.moment();
            return Some(
                now.ms_since(Moment(self.wrong_since.fetch_min(now.0, Ordering::Relaxed))),
            );
        }
        // Reading first spares the threads a contended write.
        if self.wrong_since.load(Ordering::Relaxed) != NEVER {
            self.wrong_since.store(NEVER, Ordering::Relaxed);
        }
        None
    }

    fn bounds(&self, of: fn(ClusterTime) -> AgreedTime) -> AgreedTime {
        let known = *self.known.read();
        match known {
            Known::Nothing if mutant!(Mutant::M103) => AgreedTime::assumed(self.machine.now()),
            Known::Nothing => AgreedTime::UNKNOWN,
            Known::Time { time, heard_at } => {
                of(time.after(self.moment().ms_since(heard_at))).reaching(self.now())
            }
        }
    }
}

impl Clock for ClusterClock {
    /// The machine's clock is preferred, because a time server keeps it better than heartbeats can.
    fn now(&self) -> Timestamp {
        let own = self.machine.now();
        self.cluster_now().filter(|now| now.is_far_from(own)).unwrap_or(own)
    }

    fn monotonic_ns(&self) -> u64 {
        self.machine.monotonic_ns()
    }

    fn agreed(&self) -> AgreedTime {
        self.bounds(ClusterTime::agreed)
    }

    fn agreed_for_disks(&self) -> AgreedTime {
        self.bounds(ClusterTime::agreed_for_disks)
    }

    fn machine_now(&self) -> Timestamp {
        self.machine.now()
    }

    fn is_in_doubt(&self) -> bool {
        self.wrong_for_ms().is_some_and(|ms| ms < DOUBT_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimClock;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);
    const TOLD: ClusterTime =
        ClusterTime { now: NOW, reached: NOW, steady: NOW, jumped_ms: 0, is_disk_filling: false };

    #[test]
    fn a_jump_of_the_machine_changes_neither_stamps_nor_ages() {
        for jump_ms in [60_000, -60_000, 315_360_000_000, -315_360_000_000] {
            let machine = Arc::new(SimClock::new(NOW));
            let clock = ClusterClock::new(machine.clone());
            clock.follow(TOLD, clock.moment());
            machine.jump_to(NOW.saturating_add_ms(jump_ms));
            assert_eq!((clock.now(), clock.agreed()), (NOW, AgreedTime::assumed(NOW)));
            assert_eq!((clock.is_in_doubt(), clock.is_wrong()), (true, false));

            machine.advance_ms(5_000);
            assert_eq!((clock.agreed().ms_since(NOW), clock.ahead_ms()), (5_000, jump_ms));
            assert_eq!((clock.is_in_doubt(), clock.is_wrong()), (false, true));
            machine.jump_to(NOW.saturating_add_ms(5_000));
            assert_eq!((clock.is_in_doubt(), clock.is_wrong()), (false, false));
        }
    }

    #[test]
    fn the_time_is_unknown_until_a_controller_answers_promptly() {
        let machine = Arc::new(SimClock::new(NOW));
        let clock = ClusterClock::new(machine.clone());
        machine.advance_ms(50_000);
        clock.follow(TOLD, Moment(0));
        assert_eq!(clock.agreed(), AgreedTime::UNKNOWN);
    }

    #[test]
    fn a_node_that_is_alone_stamps_by_its_machine_at_once_but_ages_nothing_by_it() {
        let (machine, later) = (Arc::new(SimClock::new(NOW)), NOW.saturating_add_ms(1 << 30));
        let clock = ClusterClock::alone(machine.clone());
        clock.follow(TOLD, clock.moment());
        machine.jump_to(later);
        assert_eq!((clock.now(), clock.is_in_doubt()), (later, false));
        assert_eq!((clock.agreed().ms_since(NOW), clock.agreed().is_future(later)), (0, false));
    }
}
