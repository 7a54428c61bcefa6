//! F31: wall clocks that jump, and the cluster's time that corrects them.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use thalweg_env::{Clock, ClusterClock};
use thalweg_types::{AgreedTime, Moment, Timestamp};

use crate::network::{MS, Time};

/// The true time when a run begins.
const WALL_START_MS: i64 = 1_700_000_000_000;

pub(crate) const DAY_MS: i64 = 86_400_000;

const JUMPS_MS: [i64; 5] = [60_000, 3_600_000, 8 * DAY_MS, 365 * DAY_MS, 3_650 * DAY_MS];

/// What a clock shows that is `skew_ms` ahead.
pub(crate) fn wall(now: Time, skew_ms: i64) -> Timestamp {
    Timestamp(WALL_START_MS + (now / MS).cast_signed() + skew_ms)
}

/// From a minute to ten years, forward or back.
pub(crate) fn jump_ms(drawn: u64) -> i64 {
    JUMPS_MS[drawn as usize % JUMPS_MS.len()] * if drawn.is_multiple_of(2) { 1 } else { -1 }
}

/// The product's clock of one process.
pub(crate) struct NodeClock {
    machine: Arc<Machine>,
    clock: ClusterClock,
}

#[derive(Debug, Default)]
struct Machine {
    wall_ms: AtomicI64,
    moment: AtomicU64,
}

impl NodeClock {
    pub(crate) fn new() -> Self {
        let machine = Arc::new(Machine::default());
        Self { clock: ClusterClock::new(machine.clone()), machine }
    }

    /// When the machine's clocks show these times.
    pub(crate) fn at(&self, wall: Timestamp, moment: Moment) -> &ClusterClock {
        self.machine.wall_ms.store(wall.0, Ordering::Relaxed);
        self.machine.moment.store(moment.0, Ordering::Relaxed);
        &self.clock
    }
}

impl Clock for Machine {
    fn now(&self) -> Timestamp {
        Timestamp(self.wall_ms.load(Ordering::Relaxed))
    }

    fn monotonic_ns(&self) -> u64 {
        self.moment.load(Ordering::Relaxed) * 1_000_000
    }

    fn agreed(&self) -> AgreedTime {
        AgreedTime::assumed(self.now())
    }
}
