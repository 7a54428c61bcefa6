//! What partitions and disks measure, and how full a move may make a disk (BAL1).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{NodeId, TopicIdPartition};

use crate::image::Image;

/// A disk above `FILLING_PERCENT` is relieved down to `RELIEVED_PERCENT`. A move fills none above `TARGET_PERCENT`, so relief causes no more relief.
pub(super) const RELIEVED_PERCENT: u64 = 70;
pub(super) const TARGET_PERCENT: u64 = 75;
pub(super) const FILLING_PERCENT: u64 = 80;

/// The limit for a repair. A move is cancelled if its target passes it.
pub(crate) const FULL_PERCENT: u64 = 90;

/// The measurements that a plan is made from. Where they are missing, it goes by counts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    pub partitions: BTreeMap<TopicIdPartition, PartitionUsage>,
    pub disks: BTreeMap<NodeId, Disk>,
    /// The size of each replica that is being added.
    pub copied_bytes: BTreeMap<(TopicIdPartition, NodeId), u64>,
    /// Live brokers that gave no report.
    pub silent: BTreeSet<NodeId>,
    /// Brokers whose log directory has failed.
    pub failed: BTreeSet<NodeId>,
    /// The longest time over which a rate was measured.
    pub watched_ms: u64,
    /// The rates were watched for long enough to start moves.
    pub has_steady_rates: bool,
}

/// Rates are bytes per second, from and to clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionUsage {
    /// Of the largest replica.
    pub size_bytes: u64,
    /// What a new replica must copy. For a tiered topic that is less.
    pub copy_bytes: u64,
    pub write_rate: u64,
    pub read_rate: u64,
}

/// Other programs' files make a disk smaller, not fuller. Otherwise a trial cluster on a well-filled laptop would never move a replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Disk {
    /// Of the file system. A broker's fair share of bytes follows it.
    pub total_bytes: u64,
    /// By the broker's replicas.
    pub used_bytes: u64,
    /// The value of `used_bytes` at which the broker would refuse records.
    pub capacity_bytes: u64,
}

/// The disks, with the bytes that moves will bring. Bytes that will leave are not credited, because they may leave last.
#[derive(Debug, Clone)]
pub(crate) struct Room(BTreeMap<NodeId, Disk>);

impl Usage {
    pub fn of(&self, id: TopicIdPartition) -> PartitionUsage {
        self.partitions.get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn copied(&self, id: TopicIdPartition, broker: NodeId) -> u64 {
        self.copied_bytes.get(&(id, broker)).copied().unwrap_or(0)
    }

    /// The brokers whose disks are too full to be given more.
    pub fn crowded(&self) -> impl Iterator<Item = NodeId> {
        self.disks.iter().filter(|(_, disk)| disk.is_above(TARGET_PERCENT)).map(|(id, _)| *id)
    }
}

impl Disk {
    pub(super) fn bytes_at(&self, percent: u64) -> u64 {
        self.capacity_bytes / 100 * percent
    }

    pub(crate) fn is_above(&self, percent: u64) -> bool {
        self.used_bytes > self.bytes_at(percent)
    }
}

impl Room {
    pub(crate) fn new(image: &Image, usage: &Usage) -> Self {
        let mut room = Self(usage.disks.clone());
        for (id, state) in image.stored_partitions().filter(|_| !mutant!(Mutant::M101)) {
            for broker in &state.adding {
                room.book(
                    *broker,
                    usage.of(id).size_bytes.saturating_sub(usage.copied(id, *broker)),
                );
            }
        }
        room
    }

    /// A disk of unknown size is taken to have room.
    pub(crate) fn fits(&self, broker: NodeId, bytes: u64, percent: u64) -> bool {
        let disk = self.0.get(&broker);
        disk.is_none_or(|disk| disk.used_bytes.saturating_add(bytes) <= disk.bytes_at(percent))
    }

    pub(crate) fn book(&mut self, broker: NodeId, bytes: u64) {
        if let Some(disk) = self.0.get_mut(&broker) {
            disk.used_bytes = disk.used_bytes.saturating_add(bytes);
        }
    }

    /// Takes a booking back.
    pub(super) fn release(&mut self, broker: NodeId, bytes: u64) {
        if let Some(disk) = self.0.get_mut(&broker) {
            disk.used_bytes = disk.used_bytes.saturating_sub(bytes);
        }
    }
}
