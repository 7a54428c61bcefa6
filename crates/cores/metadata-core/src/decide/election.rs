//! Changes to a partition's leader, ISR and eligible leader replicas (ELR): rules R9, R10 and R13 of replication.
//!
//! Each change produces a whole new state that keeps the invariants between its fields. The leader epoch rises when the leader changes, and
//! the partition epoch rises with every change.

use std::collections::BTreeSet;

use thalweg_invariants::{ISR_SANITY, Mutant, check, mutant};
use thalweg_types::{
    Durability, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId, TopicIdPartition,
};

use crate::config::default_min_in_sync;
use crate::image::{Image, Partition, Topic};
use crate::record::{LeaderRecovery, Record};

const PLENTY: &str = "2^31 changes of one partition take longer than hardware lasts";

impl Image {
    /// The partition changes that take `node` out of every ISR, while its logs stay complete.
    pub(super) fn partitions_without(&self, node: NodeId) -> Vec<Record> {
        self.changes(|_, _, partition| {
            if !partition.replicas.contains(&node) {
                return None;
            }
            let mut next = partition.clone();
            next.remove_from_isr(node, true);
            next.elect(|id| id != node && self.is_live(id));
            Some(next)
        })
    }

    /// The partition changes for those `replicas` of `node` whose logs may be incomplete.
    pub(super) fn partitions_abandoned_by(
        &self,
        node: NodeId,
        replicas: &BTreeSet<TopicIdPartition>,
        begins_epoch: bool,
    ) -> Vec<Record> {
        self.changes(|topic_id, partition, state| {
            let is_named = replicas.contains(&TopicIdPartition { topic_id, partition });
            if !is_named || !state.replicas.contains(&node) || mutant!(Mutant::M30) {
                return None;
            }
            let mut next = state.clone();
            next.remove_from_isr(node, false);
            next.elect(|id| self.is_live(id));
            if begins_epoch {
                next.begin_epoch();
            }
            Some(next)
        })
    }

    /// The partition changes for when `node` is live again: leaderless partitions with a replica on it hold an election.
    pub(super) fn partitions_with(&self, node: NodeId) -> Vec<Record> {
        self.changes(|_, _, partition| {
            if partition.leader.is_some() || !partition.replicas.contains(&node) {
                return None;
            }
            let mut next = partition.clone();
            next.elect(|id| id == node || self.is_live(id));
            Some(next)
        })
    }

    /// Applies `change` to every partition; one fact for each that it makes different.
    pub(super) fn changes(
        &self,
        change: impl Fn(TopicId, PartitionIndex, &Partition) -> Option<Partition>,
    ) -> Vec<Record> {
        self.stored_topics()
            .flat_map(|topic| topic.changes(|index, partition| change(topic.id, index, partition)))
            .collect()
    }
}

impl Topic {
    /// Applies `change` to every partition of the topic; one fact for each that it makes different.
    pub(super) fn changes(
        &self,
        change: impl Fn(PartitionIndex, &Partition) -> Option<Partition>,
    ) -> Vec<Record> {
        let changed = self.partitions.iter().filter_map(|(index, old)| {
            let state = change(*index, old)?.succeeding(old)?;
            Some(Record::PartitionChanged { topic_id: self.id, partition: *index, state })
        });
        changed.collect()
    }
}

/// `None`: nothing is configured.
pub(super) fn effective_min_isr(configured: Option<u32>, replica_count: usize) -> u32 {
    let minimum = configured.unwrap_or_else(|| default_min_in_sync(replica_count));
    minimum.min(u32::try_from(replica_count).unwrap_or(u32::MAX)).max(1)
}

impl Partition {
    /// A new partition: its live replicas are in sync, the first of them leads. At least one must be live.
    pub(crate) fn new(
        replicas: Vec<NodeId>,
        is_live: impl Fn(NodeId) -> bool,
        min_in_sync_replicas: Option<u32>,
        durability: Durability,
    ) -> Self {
        let isr: Vec<_> = replicas.iter().copied().filter(|id| is_live(*id)).collect();
        Self {
            min_isr: effective_min_isr(min_in_sync_replicas, replicas.len()),
            leader: isr.first().copied(),
            isr,
            replicas,
            adding: Vec::new(),
            removing: Vec::new(),
            elr: Vec::new(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            durability,
            recovery: LeaderRecovery::Recovered,
            unclean_epoch: None,
            unproven: Vec::new(),
            added_at: None,
            factor_range: None,
        }
    }

    /// R10: a replica that leaves the ISR stays eligible while the ISR is too small for the high watermark to advance.
    pub(super) fn remove_from_isr(&mut self, node: NodeId, stays_eligible: bool) {
        let isr: Vec<_> = self.isr.iter().copied().filter(|id| *id != node).collect();
        self.change_isr(&isr, |id| id != node || stays_eligible);
    }

    /// R10: sets the ISR. A replica that was in sync or eligible before still counts as complete, unless `eligible` rejects it.
    pub(super) fn change_isr(&mut self, isr: &[NodeId], eligible: impl Fn(NodeId) -> bool) {
        let before = std::mem::take(&mut self.isr);
        let known = |id: &NodeId| before.contains(id) || self.elr.contains(id);
        let in_order = |keep: &dyn Fn(&NodeId) -> bool| {
            self.replicas.iter().copied().filter(|id| keep(id)).collect::<Vec<_>>()
        };
        let now = in_order(&|id| isr.contains(id));
        let elr = in_order(&|id| known(id) && !isr.contains(id) && eligible(*id));
        (self.isr, self.elr) = (now, elr);
        self.forget_eligible_when_enough();
    }

    /// R9: an in-sync replica, else (only when none is left) an eligible one, else nobody. Earlier replicas are preferred.
    pub(super) fn elect(&mut self, is_live: impl Fn(NodeId) -> bool) {
        if self.leader.is_some_and(|leader| self.isr.contains(&leader) && is_live(leader)) {
            return;
        }
        let first = |set: &[NodeId]| {
            self.replicas.iter().copied().find(|id| set.contains(id) && is_live(*id))
        };
        self.leader = first(&self.isr);
        if self.isr.is_empty() {
            self.leader = first(&self.elr);
            if let Some(leader) = self.leader {
                self.elr.retain(|id| *id != leader);
                self.isr = vec![leader];
                self.forget_eligible_when_enough();
            }
        }
    }

    fn forget_eligible_when_enough(&mut self) {
        if self.isr.len() >= self.min_isr as usize {
            self.elr.clear();
        }
    }

    /// Sets a new minimum. R10: the ELR is cleared in the same fact. Otherwise a leader could advance its high watermark under a lower
    /// minimum, past replicas that still count as complete. If the ISR is empty the ELR stays: the high watermark cannot move, and only the
    /// eligible replicas can ever lead again.
    pub(super) fn set_min_isr(&mut self, min_isr: u32) {
        let before = std::mem::replace(&mut self.min_isr, min_isr);
        if mutant!(Mutant::M11) {
            return;
        }
        if min_isr != before && !self.isr.is_empty() {
            self.elr.clear();
        }
        self.forget_eligible_when_enough();
    }

    /// Raises the leader epoch. A change of the assignment needs this even if the leader stays.
    pub(super) fn begin_epoch(&mut self) {
        self.leader_epoch = self.leader_epoch.next().expect(PLENTY);
    }

    /// This state with the epochs that make it the successor of `old`, or `None` when it is the same.
    pub(super) fn succeeding(self, old: &Self) -> Option<Self> {
        if self == *old { None } else { Some(self.always_succeeding(old)) }
    }

    /// This state with the epochs that make it the successor of `old`, even when nothing else differs.
    pub(super) fn always_succeeding(mut self, old: &Self) -> Self {
        self.partition_epoch = old.partition_epoch.next().expect(PLENTY);
        let has_new_leader = self.leader != old.leader && !mutant!(Mutant::M23);
        if has_new_leader && self.leader_epoch == old.leader_epoch {
            self.begin_epoch();
        }
        self.check();
        self
    }

    fn check(&self) {
        let in_sync = |id: &NodeId| self.isr.contains(id);
        check!(ISR_SANITY, self.leader.iter().all(in_sync), "leader of {self:?}");
        check!(ISR_SANITY, !self.elr.iter().any(in_sync), "eligible replicas of {self:?}");
        let assigned = |id: &NodeId| self.replicas.contains(id);
        check!(ISR_SANITY, self.isr.iter().chain(&self.elr).all(assigned), "replicas of {self:?}");
        let enough = self.isr.len() >= self.min_isr as usize;
        let is_exclusive = !enough || self.elr.is_empty() || mutant!(Mutant::M11);
        check!(ISR_SANITY, is_exclusive, "eligible replicas of {self:?}");
    }
}
