//! Turns the brokers' reports into a [`Usage`]. A rate belongs to its partition, so it survives changes of leaders and replicas.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Moment, NodeId, TopicIdPartition};

use super::MINUTE_MS;
use super::stuck::Advances;
use crate::image::{Image, Partition};
use crate::placement::{Disk, PartitionUsage, Usage};

/// Rates are averages over about this time, so that a short burst moves nothing.
const AVERAGE_MS: u64 = 60 * MINUTE_MS;

/// Rates may start moves once nine tenths of the traffic were watched for this long.
const STEADY_MS: u64 = 10 * MINUTE_MS;

/// One late report does not make a broker silent.
const SILENT_MS: u64 = 15_000;

/// What one broker says of its log directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageReport {
    pub has_failed: bool,
    pub space: Option<DiskSpace>,
    pub replicas: BTreeMap<TopicIdPartition, ReplicaReport>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
    pub reserve_bytes: u64,
    /// The same for all brokers that share the file system.
    pub file_system: Option<u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    pub size_bytes: u64,
    /// The part of its size that is in the bucket too.
    pub uploaded_bytes: u64,
    /// From and to clients, since the replica was opened.
    pub bytes_in: u64,
    pub bytes_out: u64,
}

type Reports = BTreeMap<NodeId, StorageReport>;

#[derive(Debug, Clone, Default)]
pub(super) struct Meter {
    usage: Usage,
    /// Each broker's latest, however old.
    reports: Reports,
    /// When each broker answered last, if that was lately.
    answered_at: BTreeMap<NodeId, Moment>,
    rates: BTreeMap<TopicIdPartition, Rates>,
    advances: Advances,
    measured_at: Option<Moment>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Rates {
    write: f64,
    read: f64,
    watched_ms: u64,
}

impl Meter {
    pub(super) fn record(&mut self, image: &Image, reports: Reports, now: Moment) {
        let passed_ms = self.measured_at.replace(now).map_or(0, |at| now.ms_since(at).max(1));
        let rates = image.stored_partitions().map(|(id, state)| {
            let known = self.rates.get(&id).copied().unwrap_or_default();
            (id, self.traffic(id, state, &reports).map_or(known, |it| known.after(it, passed_ms)))
        });
        self.rates = rates.collect();
        self.answered_at.retain(|_, at| now.ms_since(*at) < SILENT_MS);
        self.answered_at.extend(reports.keys().map(|id| (*id, now)));
        // If none answers, the way to the brokers is closed, and that says nothing about them.
        let is_heard = !reports.is_empty();
        let is_silent = |id: &NodeId| is_heard && !self.answered_at.contains_key(id);
        let silent = image.live_brokers().map(|node| node.id).filter(is_silent).collect();
        self.reports.extend(reports);
        self.reports.retain(|id, _| image.node(*id).is_some());
        let failed =
            self.reports.iter().filter(|(_, it)| it.has_failed).map(|(id, _)| *id).collect();
        self.usage =
            Usage { silent, failed, has_steady_rates: self.is_steady(), ..self.sizes(image) };
        if is_heard {
            self.usage.stuck = self.advances.record(image, &self.usage, now);
        }
    }

    /// The bytes written and read since the last reports. `None` if no replica's broker has two reports to compare.
    fn traffic(
        &self,
        id: TopicIdPartition,
        state: &Partition,
        reports: &Reports,
    ) -> Option<(u64, u64)> {
        // A counter starts again when its replica is opened again.
        let since = |before: u64, now: u64| now.checked_sub(before).unwrap_or(now);
        let each = state.replicas.iter().filter_map(|broker| {
            let now = reports.get(broker)?.replicas.get(&id)?;
            let before = self.reports.get(broker)?.replicas.get(&id).copied().unwrap_or_default();
            Some((since(before.bytes_in, now.bytes_in), since(before.bytes_out, now.bytes_out)))
        });
        each.reduce(|a, b| (a.0 + b.0, a.1 + b.1))
    }

    fn sizes(&self, image: &Image) -> Usage {
        let (mut usage, mut used) = (Usage::default(), BTreeMap::<NodeId, u64>::new());
        for (id, state) in image.stored_partitions() {
            let mut largest = None;
            for broker in &state.replicas {
                let Some(replica) = self.reports.get(broker).and_then(|it| it.replicas.get(&id))
                else {
                    continue;
                };
                *used.entry(*broker).or_default() += replica.size_bytes;
                if state.adding.contains(broker) {
                    usage.copied_bytes.insert((id, *broker), replica.size_bytes);
                } else {
                    // The report of a replica that is out of sync may be very old.
                    let is_in_sync = state.isr.contains(broker);
                    largest =
                        largest.max(Some((is_in_sync, replica.size_bytes, replica.uploaded_bytes)));
                }
            }
            if let Some(((_, size_bytes, uploaded_bytes), rates)) = largest.zip(self.rates.get(&id))
            {
                let copy_bytes = size_bytes.saturating_sub(uploaded_bytes);
                let (write_rate, read_rate) =
                    (rates.write.round() as u64, rates.read.round() as u64);
                usage
                    .partitions
                    .insert(id, PartitionUsage { size_bytes, copy_bytes, write_rate, read_rate });
            }
        }
        self.add_disks(&mut usage, &used);
        let watched_ms = self.rates.values().map(|it| it.watched_ms).max().unwrap_or(0);
        Usage { watched_ms, ..usage }
    }

    /// `used` has the bytes of each broker's replicas.
    fn add_disks(&self, usage: &mut Usage, used: &BTreeMap<NodeId, u64>) {
        let spaces = self.reports.iter().filter_map(|(id, report)| Some((*id, report.space?)));
        let own_bytes = |id: &NodeId| used.get(id).copied().unwrap_or(0);
        for (id, space) in spaces.clone() {
            // Folders with quotas are on one file system, but report sizes of their own.
            let is_shared = |other: &DiskSpace| {
                (other.file_system, other.total_bytes) == (space.file_system, space.total_bytes)
                    && space.file_system.is_some()
                    && !mutant!(Mutant::M112)
            };
            let sharers = spaces.clone().filter(|(other, it)| *other == id || is_shared(it));
            let sharers: Vec<_> = sharers.map(|(other, _)| other).collect();
            let used_bytes: u64 = sharers.iter().map(own_bytes).sum();
            let disk = Disk {
                total_bytes: space.total_bytes / sharers.len() as u64,
                used_bytes,
                others_bytes: used_bytes - own_bytes(&id),
                capacity_bytes: used_bytes
                    .saturating_add(space.usable_bytes)
                    .saturating_sub(space.reserve_bytes),
            };
            usage.disks.insert(id, disk);
            usage.file_systems.insert(id, sharers[0]);
        }
    }

    fn is_steady(&self) -> bool {
        let watched_for = |ms| -> f64 {
            self.rates.values().filter(|it| it.watched_ms >= ms).map(|it| it.write + it.read).sum()
        };
        watched_for(STEADY_MS) >= 0.9 * watched_for(0)
    }

    pub(super) fn usage(&self) -> &Usage {
        &self.usage
    }

    pub(super) fn measured_at(&self) -> Option<Moment> {
        self.measured_at
    }
}

impl Rates {
    /// The plain mean during the first hour, and a fading one afterwards.
    fn after(self, (written, read): (u64, u64), passed_ms: u64) -> Self {
        let watched_ms = (self.watched_ms + passed_ms).min(AVERAGE_MS).max(passed_ms);
        let kept_ms = (watched_ms - passed_ms) as f64;
        let mean =
            |rate: f64, bytes: u64| (rate * kept_ms + bytes as f64 * 1_000.0) / watched_ms as f64;
        Self { write: mean(self.write, written), read: mean(self.read, read), watched_ms }
    }
}
