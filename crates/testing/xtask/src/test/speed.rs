//! How fast this machine is at the moment, measured by a fixed piece of work.
//!
//! Machines differ twofold, and a shared one does so from one minute to the next. So a program's CPU time is divided by what the piece of
//! work took while the program ran. The result is its cost, in seconds of the reference machine.
//!
//! A faster machine is charged its own time. New processors do the piece of work twice as fast, but not tests that start processes.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// What the piece of work takes on the reference machine, a core of an AMD EPYC Milan whose neighbour is busy.
const REFERENCE: Duration = Duration::from_micros(2_200);

/// The samples take less than half a percent of a core.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(600);

/// The samples of one program's run.
#[derive(Debug, Default)]
pub(super) struct Speed {
    count: u32,
    cpu: Duration,
    last: Option<Instant>,
}

impl Speed {
    /// Does the piece of work, if that is due.
    pub(super) fn sample(&mut self) {
        if self.last.is_some_and(|last| last.elapsed() < SAMPLE_INTERVAL) {
            return;
        }
        let before = thread_cpu();
        work();
        self.add(thread_cpu().saturating_sub(before));
        self.last = Some(Instant::now());
    }

    fn add(&mut self, cpu: Duration) {
        self.count += 1;
        self.cpu += cpu;
    }

    /// What `cpu` of this machine would have been on the reference machine.
    pub(super) fn cost(&self, cpu: Duration) -> Duration {
        if self.cpu.is_zero() {
            return cpu;
        }
        cpu.mul_f64((REFERENCE * self.count).div_duration_f64(self.cpu).min(1.0))
    }
}

/// Like the tests, it runs unoptimised code, allocates, and calls the kernel.
fn work() {
    let mut names = BTreeMap::new();
    for number in 0..1_000_u32 {
        names.insert(format!("name-{}", number.wrapping_mul(2_654_435_761)), number);
        if number % 10 == 0 {
            black_box(std::fs::read("/proc/self/comm").ok());
        }
    }
    black_box(names);
}

fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_machine_is_charged_less_than_its_time_and_none_more() {
        let mut speed = Speed::default();
        speed.add(REFERENCE / 2);
        assert_eq!(speed.cost(Duration::from_secs(60)), Duration::from_secs(60));
        speed.add(REFERENCE * 7 / 2);
        assert_eq!(speed.cost(Duration::from_secs(60)), Duration::from_secs(30));
    }
}
