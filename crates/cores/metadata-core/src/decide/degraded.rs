//! R21: takes leadership and ISR membership from a degraded broker, except where healthy replicas cannot replace it.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::NodeId;

use crate::image::{Image, Partition};
use crate::record::{Degradation, Record};

impl Image {
    /// Whether the node is live and not degraded.
    pub fn is_healthy(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.is_live() && node.degraded.is_none())
    }

    /// Whether the broker is live and has a disk that works, however badly. To the balancer, every other broker is down.
    pub fn is_up(&self, id: NodeId) -> bool {
        let is_dead = |cause| cause == Some(Degradation::DiskDead) && !mutant!(Mutant::M109);
        self.node(id).is_some_and(|node| node.is_live() && !is_dead(node.degraded))
    }

    /// Whether a replica may not join the ISR, because its broker is degraded and healthy replicas meet the minimum without it. Its leader
    /// must not wait for it either.
    pub fn is_kept_out(&self, id: NodeId, partition: &Partition) -> bool {
        self.node(id).is_some_and(|node| node.degraded.is_some())
            && !partition.isr.contains(&id)
            && partition.meets_minimum_with(|id| self.is_healthy(id))
    }

    /// Moves a degraded broker's leaderships to healthy in-sync replicas, and removes it from each ISR where those meet the minimum.
    pub(crate) fn relieve(&self, broker: NodeId, is_well: impl Fn(NodeId) -> bool) -> Vec<Record> {
        self.changes(|_, _, partition| {
            if !partition.isr.contains(&broker) {
                return None;
            }
            let successor = partition.isr.iter().copied().find(|id| is_well(*id))?;
            let mut next = partition.clone();
            if next.leader == Some(broker) {
                next.leader = Some(successor);
            }
            if partition.meets_minimum_with(&is_well) {
                next.remove_from_isr(broker, true);
            }
            Some(next)
        })
    }
}

impl Partition {
    fn meets_minimum_with(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.isr.iter().filter(|id| counts(**id)).count() >= self.min_isr as usize
    }
}
