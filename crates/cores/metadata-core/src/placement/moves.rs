//! Plans the replica moves that empty the brokers that are leaving.
//!
//! A plan is a list of [`Reassign`]s, which are decided like any others. It moves as little as it can: the new replica takes the old one's
//! position in the replica list, so preferred leadership moves only with the replica.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{NodeId, PartitionIndex, TopicName};

use super::mix;
use crate::decide::Reassign;
use crate::image::{Image, Partition, Topic};

/// Replicas per live broker, as far as the plan goes.
pub(super) struct Loads {
    /// Leaders, then replicas.
    by_broker: BTreeMap<NodeId, (u64, u64)>,
    racks: BTreeMap<NodeId, Option<String>>,
    seed: u64,
}

/// A partition that a plan leaves on a broker that is to hold nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Staying {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub reason: StayReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StayReason {
    #[error("it is already being reassigned; plan again when that has finished")]
    BeingMoved,
    #[error(
        "every other live broker already has a replica of it; add a broker or lower its \
         replication factor"
    )]
    NoOtherBroker,
}

impl Image {
    /// What an evacuation by `plan` leaves on the brokers of `leaving`, and why.
    pub fn staying_after(&self, leaving: &BTreeSet<NodeId>, plan: &[Reassign]) -> Vec<Staying> {
        let targets: BTreeMap<_, _> = plan
            .iter()
            .map(|step| ((step.topic.as_str(), step.partition), step.target.as_deref()))
            .collect();
        let mut staying = Vec::new();
        for topic in self.stored_topics() {
            for (partition, state) in &topic.partitions {
                let target = targets.get(&(topic.name.as_str(), *partition)).copied().flatten();
                let stays = |id: &&NodeId| leaving.contains(id) && !state.removing.contains(id);
                if !target.unwrap_or(&state.replicas).iter().any(|id| stays(&id)) {
                    continue;
                }
                let reason = if state.is_reassigning() {
                    StayReason::BeingMoved
                } else {
                    StayReason::NoOtherBroker
                };
                let topic = topic.name.clone();
                staying.push(Staying { topic, partition: *partition, reason });
            }
        }
        staying
    }

    /// Moves that leave no replica on the brokers of `leaving`. Partitions that are being reassigned, or for whose replica there is no other
    /// broker, are left out: plan again later.
    pub fn plan_evacuation(&self, leaving: &BTreeSet<NodeId>, seed: u64) -> Vec<Reassign> {
        let mut loads = Loads::new(self, leaving, seed);
        let mut plan = Vec::new();
        for (topic, index, partition) in self.settled_partitions() {
            let mut target = partition.replicas.clone();
            for leaves in partition.replicas.iter().filter(|id| leaving.contains(id)) {
                if let Some(successor) = loads.successor(*leaves, &target, index) {
                    loads.replace(&mut target, *leaves, successor);
                }
            }
            plan.extend(reassign(topic, index, partition, target));
        }
        plan
    }

    pub(super) fn settled_partitions(
        &self,
    ) -> impl Iterator<Item = (&Topic, PartitionIndex, &Partition)> {
        let all = self.stored_topics().flat_map(|topic| {
            topic.partitions.iter().map(|(index, partition)| (&**topic, *index, partition))
        });
        all.filter(|(_, _, partition)| !partition.is_reassigning())
    }
}

impl Loads {
    pub(super) fn new(image: &Image, leaving: &BTreeSet<NodeId>, seed: u64) -> Self {
        let live = || image.placeable_brokers().filter(|node| !leaving.contains(&node.id));
        let mut loads = Self {
            by_broker: live().map(|node| (node.id, (0, 0))).collect(),
            racks: image.nodes().map(|node| (node.id, node.rack.clone())).collect(),
            seed,
        };
        for partition in image.stored_topics().flat_map(|topic| topic.partitions.values()) {
            // Replicas that a reassignment is removing do not count.
            let staying = partition.replicas.iter().filter(|id| !partition.removing.contains(id));
            for (at, id) in staying.enumerate() {
                loads.add(*id, at == 0);
            }
        }
        loads
    }

    fn add(&mut self, id: NodeId, leads: bool) {
        if let Some((leaders, replicas)) = self.by_broker.get_mut(&id) {
            *leaders += u64::from(leads);
            *replicas += 1;
        }
    }

    /// Whether the broker may be given new replicas.
    pub(super) fn is_placeable(&self, id: NodeId) -> bool {
        self.by_broker.contains_key(&id)
    }

    /// Partitions that it is the preferred leader of.
    pub(super) fn leaders(&self, id: NodeId) -> u64 {
        self.by_broker.get(&id).map_or(0, |(leaders, _)| *leaders)
    }

    pub(super) fn count(&self, id: NodeId) -> u64 {
        self.by_broker.get(&id).map_or(0, |(_, replicas)| *replicas)
    }

    /// Replicas of the broker that has most, less those of the one that has least.
    pub(super) fn spread(&self) -> u64 {
        let counts = || self.by_broker.values().map(|(_, replicas)| *replicas);
        counts().max().unwrap_or(0) - counts().min().unwrap_or(0)
    }

    fn rack(&self, id: NodeId) -> Option<&str> {
        self.racks.get(&id)?.as_deref()
    }

    /// The broker that replaces `leaves`: the least loaded one, preferring racks that the other replicas are not in.
    fn successor(
        &self,
        leaves: NodeId,
        replicas: &[NodeId],
        index: PartitionIndex,
    ) -> Option<NodeId> {
        let leads = replicas.first() == Some(&leaves);
        self.best(leaves, replicas, index, leads)
    }

    /// The same, by replica count alone, because leaderships are balanced separately.
    pub(super) fn emptiest(
        &self,
        leaves: NodeId,
        replicas: &[NodeId],
        index: PartitionIndex,
    ) -> Option<NodeId> {
        self.best(leaves, replicas, index, false)
    }

    fn best(
        &self,
        leaves: NodeId,
        replicas: &[NodeId],
        index: PartitionIndex,
        leads: bool,
    ) -> Option<NodeId> {
        let candidates = self.by_broker.iter().filter(|(id, _)| !replicas.contains(id));
        let best = candidates.min_by_key(|(id, (leaders, count))| {
            let shares_rack = self.shares_rack(**id, replicas, leaves);
            let load = if leads { (*leaders, *count) } else { (*count, *leaders) };
            let partition = u64::from(index.0.unsigned_abs());
            (shares_rack, load, mix(self.seed, partition, **id))
        });
        best.map(|(id, _)| *id)
    }

    /// Whether `id` is in the rack of a replica other than `leaves`.
    fn shares_rack(&self, id: NodeId, replicas: &[NodeId], leaves: NodeId) -> bool {
        let rack = self.rack(id);
        let mut others = replicas.iter().filter(|other| **other != leaves);
        rack.is_some() && others.any(|other| self.rack(*other) == rack)
    }

    pub(super) fn keeps_racks_apart(
        &self,
        replicas: &[NodeId],
        leaves: NodeId,
        successor: NodeId,
    ) -> bool {
        self.shares_rack(leaves, replicas, leaves) || !self.shares_rack(successor, replicas, leaves)
    }

    pub(super) fn replace(&mut self, target: &mut [NodeId], leaves: NodeId, successor: NodeId) {
        let Some(at) = target.iter().position(|id| *id == leaves) else { return };
        target[at] = successor;
        if let Some((leaders, replicas)) = self.by_broker.get_mut(&leaves) {
            *leaders = leaders.saturating_sub(u64::from(at == 0));
            *replicas = replicas.saturating_sub(1);
        }
        self.add(successor, at == 0);
    }

    /// The replica at `at` becomes the preferred leader in place of the first.
    pub(super) fn prefer(&mut self, target: &mut [NodeId], at: usize) {
        let (Some(first), Some(next)) = (target.first().copied(), target.get(at).copied()) else {
            return;
        };
        target.swap(0, at);
        if let Some((leaders, _)) = self.by_broker.get_mut(&first) {
            *leaders = leaders.saturating_sub(1);
        }
        if let Some((leaders, _)) = self.by_broker.get_mut(&next) {
            *leaders += 1;
        }
    }
}

pub(super) fn reassign(
    topic: &Topic,
    partition: PartitionIndex,
    old: &Partition,
    target: Vec<NodeId>,
) -> Option<Reassign> {
    let topic = topic.name.to_string();
    (target != old.replicas).then_some(Reassign { topic, partition, target: Some(target) })
}
