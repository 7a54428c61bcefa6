//! The clocks of the simulated hosts, and their jumps (F31). They follow the runtime's clock, which stands still while anything runs.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::{Clock, ClusterClock, Random as _, SeededRandom};
use thalweg_types::{AgreedTime, Timestamp};
use tokio::time::Instant;

use crate::nemesis::Machine;
use crate::trace::Trace;

/// The true time when a run begins.
pub(crate) const WALL_MS: i64 = 1_700_000_000_000;

pub(crate) const TEN_YEARS_MS: i64 = 3_650 * 86_400_000;

/// The one host whose clock is wrong, and how far it is ahead. It outlasts a restart.
#[derive(Debug, Clone, Default)]
pub(crate) struct WrongClock(Arc<Mutex<Option<(String, i64)>>>);

#[derive(Debug)]
struct HostClock {
    host: String,
    started: Instant,
    /// From the beginning of the run.
    started_after: Duration,
    wrong: WrongClock,
}

/// Sets one clock after another, beside the other faults.
pub(crate) struct Jumps {
    random: SeededRandom,
    hosts: Vec<String>,
    next: Duration,
}

impl WrongClock {
    /// For a process that starts on `host` now.
    pub(crate) fn clock_of(&self, host: &str) -> Arc<ClusterClock> {
        let (host, started, wrong) = (host.to_owned(), Instant::now(), self.clone());
        let started_after = turmoil::sim_elapsed().unwrap_or_default();
        Arc::new(ClusterClock::new(Arc::new(HostClock { host, started, started_after, wrong })))
    }

    pub(crate) fn set(&self, wrong: Option<(String, i64)>) {
        *self.0.lock() = wrong;
    }
}

impl Clock for HostClock {
    fn now(&self) -> Timestamp {
        let ahead_ms =
            self.wrong.0.lock().as_ref().filter(|it| it.0 == self.host).map_or(0, |it| it.1);
        let passed = self.started_after + self.started.elapsed();
        Timestamp(WALL_MS + ahead_ms)
            .saturating_add_ms(i64::try_from(passed.as_millis()).unwrap_or(i64::MAX))
    }

    fn monotonic_ns(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn agreed(&self) -> AgreedTime {
        AgreedTime::assumed(self.now())
    }
}

impl Jumps {
    pub(crate) fn new(seed: u64, machines: &[Machine]) -> Self {
        let hosts = machines.iter().map(|it| it.name.clone()).collect();
        Self { random: SeededRandom::new(!seed), hosts, next: Duration::ZERO }
    }

    pub(crate) fn act(&mut self, now: Duration, wrong: &WrongClock, trace: &Trace) {
        if now < self.next {
            return;
        }
        self.next = now + Duration::from_millis(1_000 + self.random.below(8_000));
        let host = &self.hosts[self.random.below(self.hosts.len() as u64) as usize];
        // From ten years down to a minute.
        let ms = TEN_YEARS_MS >> self.random.below(23);
        let ahead_ms = if self.random.below(2) == 0 { ms } else { -ms };
        trace.note_at(now, format_args!("the clock of {host} is off by {ahead_ms} ms"));
        wrong.set(Some((host.clone(), ahead_ms)));
    }
}
