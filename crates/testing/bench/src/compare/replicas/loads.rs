//! The loads for a cluster, in the order they run.

use std::fmt;

use thalweg_types::CompressionType;

use crate::compare::cases::size;
use crate::system::BROKER_COUNT;
use crate::{Place, Produce, Protocol};

/// A paced connection has one batch in flight, so it takes several to keep the schedule.
const PACED_CONNECTIONS: u32 = 8;

/// Every broker leads one partition and follows two, so Java compiles both paths in each.
pub(super) const WARM_UP: Load = Load {
    partitions: BROKER_COUNT as i32,
    batch_bytes: 16 << 10,
    rate: None,
    connections_min: PACED_CONNECTIONS,
};

#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    pub(super) partitions: i32,
    pub(super) batch_bytes: u32,
    /// Bytes per second over all connections; `None` is full speed.
    pub(super) rate: Option<u64>,
    /// Rounded up so that each leader gets the same number.
    pub(super) connections_min: u32,
}

/// Paced loads come first, so that their latency is not disturbed by the loads at full speed.
pub(super) fn all() -> Vec<Load> {
    let paced =
        [(16 << 10, Some(2_000_000)), (16 << 10, Some(10_000_000)), (64 << 10, Some(10_000_000))];
    let full_speed = [(16 << 10, None), (64 << 10, None)];
    let mut all = Vec::new();
    for (group, connections_min) in [(&paced[..], PACED_CONNECTIONS), (&full_speed[..], 1)] {
        for partitions in [1, 100] {
            for &(batch_bytes, rate) in group {
                all.push(Load { partitions, batch_bytes, rate, connections_min });
            }
        }
    }
    all
}

impl Load {
    /// Loads with the same number of partitions share a topic.
    pub(super) fn topic(&self) -> String {
        format!("load-{}", self.partitions)
    }

    /// At full speed, half of a single node's bytes: three replicas share one disk.
    pub(super) fn bytes(&self, single_node_bytes: u64, paced_seconds: u64) -> u64 {
        self.rate.map_or(single_node_bytes / 2, |rate| rate * paced_seconds)
    }

    /// The producer's arguments. The addresses come from its routes.
    pub(super) fn producing(&self, connections: u32, bytes: u64) -> Produce {
        Produce {
            place: Place {
                protocol: Protocol::Kafka,
                address: None,
                tls: None,
                topic: self.topic(),
                partition: 0,
                partitions: self.partitions,
                connections,
                server_pid: None,
            },
            file: None,
            bytes,
            record_bytes: 1024,
            batch_bytes: self.batch_bytes,
            in_flight: 5,
            rate: self.rate,
            compression: CompressionType::None,
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.partitions == 1 { "" } else { "s" };
        write!(f, "{} partition{plural}, {}, ", self.partitions, size(self.batch_bytes))?;
        match self.rate {
            Some(rate) => write!(f, "{} MB/s", rate / 1_000_000),
            None => write!(f, "full speed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paced_loads_come_first_and_begin_with_one_partition() {
        let expected = [
            "1 partition, 16 KiB, 2 MB/s",
            "1 partition, 16 KiB, 10 MB/s",
            "1 partition, 64 KiB, 10 MB/s",
            "100 partitions, 16 KiB, 2 MB/s",
            "100 partitions, 16 KiB, 10 MB/s",
            "100 partitions, 64 KiB, 10 MB/s",
            "1 partition, 16 KiB, full speed",
            "1 partition, 64 KiB, full speed",
            "100 partitions, 16 KiB, full speed",
            "100 partitions, 64 KiB, full speed",
        ];
        assert_eq!(all().iter().map(Load::to_string).collect::<Vec<_>>(), expected);
    }
}
