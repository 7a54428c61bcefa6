//! What partitions and disks measure, and how full a move may make a disk (BAL1).
//!
//! Brokers that share a file system, as in Compose, have one disk between them. A move from one of them to another leaves it as full as it
//! was, but needs room for the copy meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{NodeId, TopicIdPartition};

use crate::image::Image;

/// A disk above `FILLING_PERCENT` is relieved down to `RELIEVED_PERCENT`. A move fills none above `TARGET_PERCENT`, so relief causes no more relief.
pub(super) const RELIEVED_PERCENT: u64 = 70;
pub(super) const TARGET_PERCENT: u64 = 75;
pub(super) const FILLING_PERCENT: u64 = 80;

/// The limit for a repair, and for a move within one file system. A move is cancelled if its target passes it.
pub(crate) const FULL_PERCENT: u64 = 90;

/// The measurements that a plan is made from. Where they are missing, it goes by counts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    pub partitions: BTreeMap<TopicIdPartition, PartitionUsage>,
    pub disks: BTreeMap<NodeId, Disk>,
    /// For a broker on a known file system, the lowest id of the brokers on it.
    pub file_systems: BTreeMap<NodeId, NodeId>,
    /// The size of each replica that is being added.
    pub copied_bytes: BTreeMap<(TopicIdPartition, NodeId), u64>,
    /// The moves that are stuck, and for how many milliseconds they have not advanced (BAL8).
    pub stuck: BTreeMap<TopicIdPartition, u64>,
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
    /// The broker's part of the file system's size. Its fair share of bytes follows it.
    pub total_bytes: u64,
    /// By the replicas of all brokers on the file system.
    pub used_bytes: u64,
    /// The part of `used_bytes` that belongs to other brokers.
    pub others_bytes: u64,
    /// The value of `used_bytes` at which the broker would refuse records.
    pub capacity_bytes: u64,
}

/// The disks, with the bytes that moves will bring. Bytes that will leave are not credited, because they may leave last.
#[derive(Debug, Clone)]
pub(crate) struct DiskRoom<'a> {
    usage: &'a Usage,
    /// By file system.
    booked_bytes: BTreeMap<NodeId, u64>,
}

impl Usage {
    pub fn of(&self, id: TopicIdPartition) -> PartitionUsage {
        self.partitions.get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn copied(&self, id: TopicIdPartition, broker: NodeId) -> u64 {
        self.copied_bytes.get(&(id, broker)).copied().unwrap_or(0)
    }

    /// The same for all brokers that share one.
    pub(crate) fn file_system(&self, broker: NodeId) -> NodeId {
        self.file_systems.get(&broker).copied().unwrap_or(broker)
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

impl<'a> DiskRoom<'a> {
    pub(crate) fn new(image: &Image, usage: &'a Usage) -> Self {
        let mut room = Self { usage, booked_bytes: BTreeMap::new() };
        for (id, state) in image.stored_partitions().filter(|_| !mutant!(Mutant::M101)) {
            // A copy that is stuck on a broker that is down must not keep the room from the repairs.
            let may_grow = |it: &&NodeId| image.is_up(**it) || !usage.stuck.contains_key(&id);
            for broker in state.adding.iter().filter(may_grow) {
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
        let booked = self.booked_bytes.get(&self.usage.file_system(broker));
        let bytes = bytes.saturating_add(booked.copied().unwrap_or(0));
        let disk = self.usage.disks.get(&broker);
        disk.is_none_or(|disk| disk.used_bytes.saturating_add(bytes) <= disk.bytes_at(percent))
    }

    pub(crate) fn book(&mut self, broker: NodeId, bytes: u64) {
        let booked = self.booked_bytes.entry(self.usage.file_system(broker)).or_default();
        *booked = booked.saturating_add(bytes);
    }

    /// Takes a booking back.
    pub(super) fn release(&mut self, broker: NodeId, bytes: u64) {
        let booked = self.booked_bytes.entry(self.usage.file_system(broker)).or_default();
        *booked = booked.saturating_sub(bytes);
    }
}
