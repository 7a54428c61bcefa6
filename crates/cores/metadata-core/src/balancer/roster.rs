//! Which brokers have come, gone and returned, and when. The image knows no times. A broker with a dead disk counts as down.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{BrokerEpoch, Moment, NodeId};

use super::MINUTE_MS;
use crate::image::Image;
use crate::placement::Obstacle;

/// After a broker's return, the next one of a rolling restart may follow within this time.
const CALM_MS: u64 = 10 * MINUTE_MS;

#[derive(Debug, Clone, Default)]
pub(super) struct Roster {
    brokers: BTreeMap<NodeId, Standing>,
    stopping: BTreeSet<NodeId>,
    replica_counts: BTreeMap<NodeId, usize>,
    down_since: BTreeMap<NodeId, Moment>,
    changed_at: Moment,
    returned_at: Option<Moment>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Standing {
    epoch: BrokerEpoch,
    is_healthy: bool,
    is_cordoned: bool,
    is_leaving: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Change {
    pub(super) is_any: bool,
    /// Other brokers share the load than before.
    pub(super) has_new_shares: bool,
}

impl Roster {
    pub(super) fn observe(
        &mut self,
        image: &Image,
        stopping: BTreeSet<NodeId>,
        now: Moment,
    ) -> Change {
        // After an outage of all brokers, each gets the whole delay to return.
        if image.live_brokers().next().is_none() {
            self.down_since.clear();
        }
        let mut brokers = BTreeMap::new();
        for node in image.brokers() {
            let standing = Standing {
                epoch: node.broker_epoch,
                is_healthy: image.is_healthy(node.id),
                is_cordoned: image.is_cordoned(node.id),
                is_leaving: image.decommission(node.id).is_some(),
            };
            let known = self.brokers.get(&node.id);
            let was_away = known.is_some_and(|it| !it.is_healthy || it.epoch != standing.epoch);
            if was_away && standing.is_healthy && self.has_replicas(node.id) {
                self.returned_at = Some(now);
            }
            if image.is_up(node.id) {
                self.down_since.remove(&node.id);
            } else if known.is_none_or(|it| it.epoch != standing.epoch) {
                // A broker that has just registered is starting, and would have to start again if it were unregistered.
                self.down_since.insert(node.id, now);
            } else {
                self.down_since.entry(node.id).or_insert(now);
            }
            brokers.insert(node.id, standing);
        }
        let sharing = |brokers: &BTreeMap<NodeId, Standing>| -> Vec<_> {
            brokers.iter().filter(|(_, it)| !it.is_cordoned).map(|(id, _)| *id).collect()
        };
        let change = Change {
            is_any: brokers != self.brokers || stopping != self.stopping,
            has_new_shares: sharing(&brokers) != sharing(&self.brokers),
        };
        if change.is_any {
            (self.brokers, self.stopping, self.changed_at) = (brokers, stopping, now);
        }
        change
    }

    /// This also finds the brokers that were unregistered with replicas.
    pub(super) fn count_replicas(&mut self, image: &Image, now: Moment) {
        self.replica_counts = image.replica_counts();
        for id in self.replica_counts.keys().filter(|id| image.node(**id).is_none()) {
            self.down_since.entry(*id).or_insert(now);
        }
        self.down_since
            .retain(|id, _| image.node(*id).is_some() || self.replica_counts.contains_key(id));
    }

    pub(super) fn has_replicas(&self, id: NodeId) -> bool {
        self.replica_counts.contains_key(&id)
    }

    pub(super) fn stopping(&self) -> &BTreeSet<NodeId> {
        &self.stopping
    }

    pub(super) fn down_for(&self, ms: u64, now: Moment) -> impl Iterator<Item = NodeId> {
        self.down_since
            .iter()
            .filter(move |(_, since)| now.ms_since(**since) >= ms)
            .map(|(id, _)| *id)
    }

    /// The brokers whose replicas are to be replaced.
    ///
    /// If many vanish or lose their disks at once, they probably have one cause, and copying all their replicas would overload the rest. With
    /// racks, BAL2 prevents that. Brokers that shut down in order were removed on purpose.
    pub(super) fn lost(
        &self,
        image: &Image,
        delay_ms: u64,
        now: Moment,
    ) -> (BTreeSet<NodeId>, Option<Obstacle>) {
        let mut lost: BTreeSet<_> = self.down_for(delay_ms, now).collect();
        let vanished =
            image.brokers().filter(|it| !image.is_up(it.id) && it.shutting_down_at.is_none());
        let vanished = vanished.map(|node| node.id).filter(|id| image.decommission(*id).is_none());
        let vanished: Vec<_> = vanished.filter(|id| self.has_replicas(*id)).collect();
        let racks: BTreeSet<_> = image.brokers().filter_map(|node| node.rack.as_ref()).collect();
        let are_many = racks.len() < 2 && vanished.len() > (self.brokers.len() / 4).max(1);
        if !are_many || !vanished.iter().any(|id| lost.contains(id)) {
            return (lost, None);
        }
        lost.retain(|id| !vanished.contains(id));
        (lost, Some(Obstacle::many_down(vanished)))
    }

    /// Whether a broker with replicas is down, and not yet given up.
    pub(super) fn awaits_return(&self, delay_ms: u64, now: Moment) -> bool {
        self.down_since
            .iter()
            .any(|(id, since)| self.has_replicas(*id) && now.ms_since(*since) < delay_ms)
    }

    pub(super) fn is_settled(&self, settle_ms: u64, now: Moment) -> bool {
        self.stopping.is_empty() && now.ms_since(self.changed_at) >= settle_ms
    }

    pub(super) fn is_calm(&self, now: Moment) -> bool {
        self.returned_at.is_none_or(|at| now.ms_since(at) >= CALM_MS)
    }

    /// Whether a broker that may take replicas has fewer than half of its share. A restart is not the cause of that.
    pub(super) fn has_newcomer(&self, image: &Image) -> bool {
        let total: usize = self.replica_counts.values().sum();
        let takers = image.placeable_brokers().filter(|it| image.is_healthy(it.id));
        let mut counts = takers.map(|it| self.replica_counts.get(&it.id).unwrap_or(&0));
        counts.any(|count| 2 * count * self.brokers.len() < total)
    }
}
