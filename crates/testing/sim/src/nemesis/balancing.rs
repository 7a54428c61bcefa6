//! The real balancer among the faults, and an operator who keeps giving it work.
//!
//! Its steps reach the controller over the faulty network, so they come late, twice or never. It knows nothing of the nemesis' limits.

use thalweg_metadata_core::{Balancer, Balancing, ObstacleKind, ReplicaReport, StorageReport};
use thalweg_types::{Moment, NodeId};

use crate::env::{Event, ms};
use crate::message::Admin;
use crate::network::{MS, SECOND};
use crate::sim::Sim;

/// A broker that restarts slowly is taken for lost.
const SETTINGS: Balancing = Balancing {
    leaders: None,
    replicas: None,
    moves_max: None,
    interval_ms: 300,
    repair_delay_ms: 5_000,
};

/// Makes the logs large enough for their sizes to count.
const RECORD_BYTES: u64 = 10_000;

impl Sim {
    pub(crate) fn balance(&mut self) {
        self.env.after(400 * MS, Event::Balance);
        let known = self.nemesis.balancer.take();
        let Some(active) = self.quorum.newest_active() else { return };
        let (image, now) = (self.quorum.image.clone(), Moment(ms(self.env.now)));
        let known = known.filter(|(controller, _)| *controller == active);
        let mut balancer = known.map_or_else(|| Balancer::new(SETTINGS, now), |(_, it)| it);
        balancer.observe(&image, Default::default(), now);
        let reports =
            image.live_brokers().filter_map(|it| Some((it.id, self.storage_report(it.id)?)));
        balancer.measure(&image, reports.collect(), now);
        let step = balancer.step(&image, now);
        if !step.changes.is_empty() {
            self.nemesis.balancer_moves += step.changes.len() as u64;
            self.nemesis.careful_until = self.env.now + SECOND;
        }
        // The manual leaves it to the operator to say that many brokers are gone for good.
        for obstacle in balancer.obstacles().iter().filter(|it| it.kind == ObstacleKind::ManyDown) {
            if let Some(gone) =
                obstacle.brokers.iter().find(|id| self.host_with_disk(**id).is_none())
            {
                self.administer(Admin::Decommission(*gone));
            }
        }
        self.nemesis.balancer = Some((active, balancer));
        self.administer(Admin::Balance(Box::new(step)));
        self.give_work();
    }

    fn storage_report(&self, node: NodeId) -> Option<StorageReport> {
        let broker = Some(&self.brokers[self.host_with_disk(node)?]).filter(|it| it.is_up)?;
        let replicas = broker.parts.iter().map(|(id, part)| {
            let size_bytes = part.log.end().0.unsigned_abs() * RECORD_BYTES;
            (*id, ReplicaReport { size_bytes, ..ReplicaReport::default() })
        });
        Some(StorageReport { replicas: replicas.collect(), ..StorageReport::default() })
    }

    /// Now and then has a broker emptied, and later takes it back.
    fn give_work(&mut self) {
        let (image, rng) = (&self.quorum.image, &mut self.nemesis.later_rng);
        let brokers: Vec<_> = image.brokers().map(|node| node.id).collect();
        let wish = match brokers.iter().find(|id| image.is_cordoned(**id) && image.is_live(**id)) {
            Some(id) => (self.is_healed || rng.chance(50)).then_some(Admin::Uncordon(*id)),
            None if self.is_healed || !rng.chance(80) => None,
            None if rng.chance(500) => Some(Admin::Rebalance),
            None => rng.pick(&brokers).map(Admin::Decommission),
        };
        if let Some(wish) = wish {
            self.administer(wish);
        }
    }
}
