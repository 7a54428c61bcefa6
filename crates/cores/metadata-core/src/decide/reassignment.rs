//! R15: moving a partition to other replicas.
//!
//! ```text
//!  start: replicas := target + what is removed ──► leader adds to the in-sync replicas (R5, R7) ──► complete: replicas := target
//!                                              └─► cancel: replicas := those of before
//! ```
//!
//! The controller never adds to the in-sync replicas. Whenever a replica leaves the assignment a new leader epoch begins: a replica deletes
//! its data only once it knows of that epoch.
//!
//! No step trades a good copy for a bad one. Say that a partition on the brokers 1, 2, 3 is to keep 1 and 2, while 2 is down. Completing now
//! would leave the records on one disk, so 3 stays until 2 has caught up. Likewise, a move is not cancelled while its new replica is all that
//! keeps the partition at its minimum.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{NodeId, PartitionIndex, TopicName};

use super::election::effective_min_isr;
use super::topics::check_replicas;
use super::{Decision, ItemResult, Policy};
use crate::config::TopicConfig;
use crate::error::Error;
use crate::image::{Image, Partition, Topic};
use crate::record::Record;

/// A request to start or cancel the reassignment of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassign {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The first is the preferred leader; `None` cancels.
    pub target: Option<Vec<NodeId>>,
}

/// A reassignment under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OngoingReassignment {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub replicas: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub removing: Vec<NodeId>,
}

impl Image {
    /// Starts, replaces or cancels reassignments for an operator. The answers are in the order of the request.
    pub fn decide_reassign(
        &self,
        requests: &[Reassign],
        policy: &Policy,
    ) -> Decision<Vec<ItemResult<()>>> {
        let mut counts = BTreeMap::new();
        for request in requests {
            *counts.entry((&request.topic, request.partition)).or_insert(0) += 1;
        }
        let mut records = Vec::new();
        let response = requests
            .iter()
            .map(|request| {
                if counts.get(&(&request.topic, request.partition)) != Some(&1) {
                    return Err(Error::DuplicateTopic(request.topic.clone()));
                }
                // BAL10: the operator has chosen a number of replicas.
                records.extend(self.reassign(request, request.target.is_some(), policy)?);
                Ok(())
            })
            .collect();
        Decision { records, response }
    }

    pub(super) fn reassign(
        &self,
        request: &Reassign,
        fixes_factor: bool,
        policy: &Policy,
    ) -> ItemResult<Option<Record>> {
        let Reassign { topic, partition, target } = request;
        let (topic, old) = self.topic_partition(topic, *partition)?;
        let config = TopicConfig::resolve(self, topic.id, None, &policy.settings);
        let minimum = config.min_in_sync_replicas;
        let is_live = |id| self.is_live(id);
        let next = match target {
            Some(target) => {
                check_replicas(self, *partition, target, None)?;
                old.reassigned_to(target, minimum, is_live)
            }
            None if !old.is_reassigning() => return Err(Error::NoReassignmentInProgress),
            None => old.with_replicas(old.originals(), Default::default(), minimum, is_live),
        };
        let refusal = |reason| Error::InvalidAssignment { partition: *partition, reason };
        let mut next = next.ok_or_else(|| refusal("no in-sync replica would remain".to_owned()))?;
        next.factor_range.take_if(|_| fixes_factor);
        if let Some(broker) = old.needed_copy_outside(target.as_deref().unwrap_or_default()) {
            return Err(refusal(format!(
                "without the new replica on broker {broker}, fewer than min.insync.replicas would \
                 have all records; name that broker in the assignment, or bring the others back \
                 first"
            )));
        }
        let (topic_id, partition) = (topic.id, *partition);
        let state = next.succeeding(old);
        Ok(state.map(|state| Record::PartitionChanged { topic_id, partition, state }))
    }

    /// A topic's partition by name. Replicas in the trash must leave a broker too, and go by their alias.
    pub(super) fn topic_partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> ItemResult<(&Topic, &Partition)> {
        let found = self
            .stored_topic_named(topic)
            .ok_or_else(|| Error::UnknownTopicName(topic.to_owned()))?;
        let state = found.partitions.get(&partition);
        let unknown = || Error::UnknownPartition { topic: found.name.clone(), partition };
        Ok((found, state.ok_or_else(unknown)?))
    }

    /// Reassignments under way, in the order of [`Self::stored_topics`].
    pub fn reassignments(&self) -> impl Iterator<Item = OngoingReassignment> {
        self.stored_topics().flat_map(|topic| {
            let moving = topic.partitions.iter().filter(|(_, state)| state.is_reassigning());
            moving.map(|(partition, state)| OngoingReassignment {
                topic: topic.name.clone(),
                partition: *partition,
                replicas: state.replicas.clone(),
                adding: state.adding.clone(),
                removing: state.removing.clone(),
            })
        })
    }
}

impl Partition {
    /// The state while reassigning to `target`, which replaces any earlier target. `None` if no remaining replica would be in sync.
    fn reassigned_to(
        &self,
        target: &[NodeId],
        minimum: Option<u32>,
        is_live: impl Fn(NodeId) -> bool,
    ) -> Option<Self> {
        let originals = self.originals();
        let adding: Vec<_> = target.iter().copied().filter(|id| !originals.contains(id)).collect();
        let removing: Vec<_> =
            originals.iter().copied().filter(|id| !target.contains(id)).collect();
        let replicas = target.iter().chain(&removing).copied().collect();
        let mut next = self.with_replicas(replicas, (adding, removing), minimum, &is_live)?;
        next.complete_reassignment(minimum, is_live);
        Some(next)
    }

    /// The state with `node` as the only replica, if it is the only one but for unfinished copies. Those may have records that its crash has
    /// taken, so their move is cancelled. Otherwise no replica could ever lead again.
    pub(super) fn held_only_by(&self, node: NodeId) -> Option<Self> {
        if self.originals() != [node] || self.complete_count(&self.adding) > 0 {
            return None;
        }
        self.with_replicas(vec![node], Default::default(), None, |_| false)
    }

    /// R15: an added replica that `target` would drop at once, although the minimum depends on it.
    fn needed_copy_outside(&self, target: &[NodeId]) -> Option<NodeId> {
        let (dropped, kept): (Vec<_>, Vec<_>) =
            self.replicas.iter().partition(|id| self.adding.contains(id) && !target.contains(id));
        let is_short = self.complete_count(&kept) < self.min_isr as usize && !mutant!(Mutant::M108);
        dropped.into_iter().find(|id| is_short && self.complete_count(&[*id]) > 0)
    }

    /// R15: reduces the replicas to the target, once all added replicas and enough of the target's are in sync. The target must also have as
    /// many good copies as the original replicas have, unless all of its own are good.
    pub(super) fn complete_reassignment(
        &mut self,
        minimum: Option<u32>,
        is_live: impl Fn(NodeId) -> bool,
    ) {
        let target = self.target();
        let in_sync = self.isr.iter().filter(|id| target.contains(id)).count();
        let enough = in_sync >= effective_min_isr(minimum, target.len()) as usize;
        let owed = self.complete_count(&self.originals()).min(target.len());
        let loses_copy = self.complete_count(&target) < owed && !mutant!(Mutant::M107);
        if !self.is_reassigning() || self.is_copying() || !enough || loses_copy {
            return;
        }
        let before = self.leader_epoch;
        let completed = self.with_replicas(target, Default::default(), minimum, is_live);
        if let Some(completed) = completed {
            *self = completed;
            if self.leader_epoch == before {
                self.begin_epoch();
            }
        }
    }

    /// The state with these replicas, of which a reassignment is adding and removing some. `None` if that would empty the ISR, or leave no
    /// replica that can ever lead without loss.
    fn with_replicas(
        &self,
        replicas: Vec<NodeId>,
        (adding, removing): (Vec<NodeId>, Vec<NodeId>),
        minimum: Option<u32>,
        is_live: impl Fn(NodeId) -> bool,
    ) -> Option<Self> {
        let leaves = self.replicas.iter().any(|id| !replicas.contains(id));
        let mut next = self.clone();
        let isr: Vec<_> = self.isr.iter().copied().filter(|id| replicas.contains(id)).collect();
        let nobody_leads = isr.is_empty() && !self.isr.is_empty();
        let mut eligible = self.elr.iter().filter(|id| replicas.contains(id));
        let nobody_is_complete = isr.is_empty() && eligible.next().is_none();
        if nobody_leads || (nobody_is_complete && !self.elr.is_empty()) {
            return None;
        }
        next.replicas = replicas;
        (next.adding, next.removing) = (adding, removing);
        let assigned = next.replicas.clone();
        next.unproven.retain(|id| assigned.contains(id));
        next.change_isr(&isr, |_| true);
        next.set_min_isr(next.effective_min_isr(minimum));
        next.elect(is_live);
        if leaves {
            next.begin_epoch();
        }
        Some(next)
    }
}
