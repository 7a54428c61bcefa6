//! The size of a load: its limits, its partitions, and the pace of their writes.

use std::time::Duration;

/// Records a second. The load checks the cluster and does not measure it. At this rate a batch stays below `max.message.bytes`.
const RATE_MAX: u32 = 20_000;

/// The ledgers grow with the number of writes, and so with the time.
const DURATION_MAX: Duration = Duration::from_secs(24 * 3600);

/// Bounds the disk space and the partitions that a load takes.
const RECORD_COUNT_MAX: u64 = 10_000_000;

/// The checker holds all records of one partition in memory.
const PARTITION_RECORD_COUNT_MAX: u64 = 100_000;

/// Each broker leads partitions of both protocols, and an added broker can be given some.
const PARTITIONS_PER_BROKER: usize = 4;

const INTERVAL_MIN: Duration = Duration::from_millis(200);

/// Of all partitions together. More partitions are written less often.
const WRITES_PER_SECOND_MAX: u32 = 60;

/// How long and how fast to write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    duration: Duration,
    rate: u32,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) duration: Duration,
    /// The partitions that the topic is created with. It is even, so an added partition is written by gRPC, which knows it at once.
    pub(super) initial_count: usize,
    /// With the added one.
    pub(super) partition_count: usize,
    /// Between two writes to one partition.
    pub(super) interval: Duration,
    rate: u32,
}

impl Load {
    /// `rate` is in records a second.
    ///
    /// # Errors
    /// With the limit that the load exceeds.
    pub fn new(duration: Duration, rate: u32) -> Result<Self, String> {
        let load = Self { duration, rate };
        if !(1..=RATE_MAX).contains(&rate) {
            Err(format!("a load writes from 1 to {RATE_MAX} records a second"))
        } else if !(Duration::from_secs(1)..=DURATION_MAX).contains(&duration) {
            Err("a load lasts from 1s to 1d".to_owned())
        } else if load.record_count() > RECORD_COUNT_MAX {
            let rate_max = RECORD_COUNT_MAX * 1000 / duration.as_millis() as u64;
            Err(format!(
                "a load writes at most {RECORD_COUNT_MAX} records, which is {rate_max} a second \
                 for this time"
            ))
        } else {
            Ok(load)
        }
    }

    fn record_count(self) -> u64 {
        self.duration.as_millis() as u64 * u64::from(self.rate) / 1000
    }
}

impl Plan {
    pub(super) fn new(load: Load, broker_count: usize, adds_partition: bool) -> Self {
        let for_memory = load.record_count().div_ceil(PARTITION_RECORD_COUNT_MAX) as usize;
        let initial_count =
            for_memory.next_multiple_of(2).max(PARTITIONS_PER_BROKER * broker_count);
        let partition_count = initial_count + usize::from(adds_partition);
        let interval = Duration::from_secs(partition_count as u64) / WRITES_PER_SECOND_MAX;
        let Load { duration, rate } = load;
        Self {
            duration,
            initial_count,
            partition_count,
            interval: interval.max(INTERVAL_MIN),
            rate,
        }
    }

    /// Spreads the partitions' writes over the interval.
    pub(super) fn first_delay(&self, index: usize) -> Duration {
        self.interval * index as u32 / self.partition_count as u32
    }

    /// How many records a partition gets at this turn, from 0. The first turn has at least one.
    pub(super) fn batch(&self, turn: u64) -> u64 {
        let due = |turns: u64| {
            let micros = self.interval.as_micros() as u64 * turns;
            (micros * u64::from(self.rate)).div_ceil(1_000_000 * self.partition_count as u64)
        };
        due(turn + 1) - due(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_plan_keeps_its_rate_and_the_limits_of_a_batch_and_a_partition() {
        for (seconds, rate, brokers) in [
            (300, 500, 3),
            (86_400, 1, 1),
            (86_400, 115, 3),
            (10, RATE_MAX, 1),
            (500, RATE_MAX, 50),
        ] {
            let load = Load::new(Duration::from_secs(seconds), rate).unwrap();
            let plan = Plan::new(load, brokers, brokers > 1);
            let turns = (plan.duration.as_micros() / plan.interval.as_micros()) as u64;
            let batches: Vec<_> = (0..turns).map(|turn| plan.batch(turn)).collect();
            let in_partition: u64 = batches.iter().sum();
            let share = (in_partition * plan.partition_count as u64) as f64
                / (seconds * u64::from(rate)) as f64;
            assert!((0.99..1.01).contains(&share), "{plan:?}: {share}");
            assert!(in_partition <= PARTITION_RECORD_COUNT_MAX, "{plan:?}");
            assert!(batches[0] > 0 && batches.iter().all(|count| *count <= 1000), "{plan:?}");
        }
    }
}
