//! Requests to rebalance and to decommission, and the facts of one step of the [`Balancer`](crate::Balancer).
//!
//! A step is worked out on an earlier image, because that takes time. Its parts are dropped here if what they rest on has changed since.

use std::collections::BTreeSet;

use thalweg_types::{BrokerEpoch, NodeId, PartitionEpoch, TopicIdPartition};

use super::{Decision, ItemResult, Policy, Reassign};
use crate::error::Error;
use crate::image::{CORDON_CONFIG, Decommission, Image, Rebalance, RebalanceLimits};
use crate::placement::{DiskRoom, FULL_PERCENT, Goal, ObstacleKind, Reason, Usage};
use crate::record::{ConfigResource, NodeRole, Record};

/// Partitions that change their leader at a time.
const ELECTIONS_MAX: usize = 500;

/// What the balancer does next.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BalanceStep {
    pub changes: Vec<ReplicaChange>,
    /// Whether leadership returns to the preferred leaders.
    pub elects: bool,
    /// The stored request as the step found it, and as it leaves it.
    pub rebalance: (Option<Rebalance>, Option<Rebalance>),
    /// Brokers without replicas that are decommissioned or lost.
    pub emptied: Vec<(NodeId, BrokerEpoch)>,
}

/// The start or the cancellation of a reassignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaChange {
    pub id: TopicIdPartition,
    pub partition_epoch: PartitionEpoch,
    /// `None` returns to the original replicas.
    pub target: Option<Vec<NodeId>>,
    pub reason: Reason,
    /// A cancellation has a target if it keeps some of the new replicas.
    pub is_cancellation: bool,
}

/// What came of a step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Balanced {
    pub started: Vec<(Reassign, Reason)>,
    pub cancelled: Vec<(Reassign, Reason)>,
    pub elected_count: usize,
    /// Decommissioned brokers that must be asked to stop.
    pub to_stop: Vec<NodeId>,
    pub unregistered: Vec<NodeId>,
}

impl Image {
    /// Stores a request to even out the brokers, in place of any earlier one. `None` ends the rebalance.
    pub fn decide_rebalance(&self, limits: Option<RebalanceLimits>) -> Decision<()> {
        let since = self.position().index;
        let rebalance = limits.map(|limits| Rebalance { since, is_automatic: false, limits });
        Decision { records: self.rebalance_set(rebalance).into_iter().collect(), response: () }
    }

    /// Refuses a decommission that would stop halfway. A partition without a leader is no reason, because the others should move meanwhile.
    pub fn check_decommission(
        &self,
        brokers: &BTreeSet<NodeId>,
        usage: &Usage,
    ) -> Result<(), Error> {
        self.check_brokers(brokers)?;
        let leaving = brokers.iter().copied().chain(self.leaving_brokers()).collect();
        let obstacles = self.plan(usage, &Goal { leaving, ..Goal::default() }).obstacles;
        match obstacles.into_iter().find(|it| it.kind != ObstacleKind::NoLeader) {
            Some(obstacle) => Err(Error::CannotDecommission(obstacle.message)),
            None => Ok(()),
        }
    }

    /// Whether a request to decommission it is done already. Only its cordon or its departure tells a former broker from a former
    /// gateway or coordinator.
    pub fn is_decommissioned(&self, id: NodeId) -> bool {
        self.is_removed(id)
            && (self.config(&ConfigResource::Broker(id), CORDON_CONFIG).is_some()
                || self.departed_brokers().any(|it| it.id == id))
    }

    /// Whether nothing is left of a former node.
    pub fn is_removed(&self, id: NodeId) -> bool {
        self.has_allocated(id) && self.node(id).is_none() && !self.has_replicas(id)
    }

    pub fn has_replicas(&self, id: NodeId) -> bool {
        self.stored_partitions().any(|(_, state)| state.replicas.contains(&id))
    }

    pub fn check_brokers(&self, brokers: &BTreeSet<NodeId>) -> Result<(), Error> {
        let is_broker = |id| self.node(id).is_some_and(|node| node.role == NodeRole::Broker);
        brokers.iter().find(|id| !is_broker(**id)).map_or(Ok(()), |id| Err(Error::UnknownNode(*id)))
    }

    /// BAL6: cordons and marks the brokers. The balancer does the rest.
    pub fn decide_decommission(
        &self,
        brokers: &BTreeSet<NodeId>,
        wanted: Decommission,
    ) -> Result<Decision<()>, Error> {
        self.check_brokers(brokers)?;
        let records = brokers.iter().flat_map(|&id| {
            let cordon = self.config_set(ConfigResource::Broker(id), CORDON_CONFIG, Some("*"));
            cordon.into_iter().chain(self.decommission_set(id, Some(wanted)))
        });
        Ok(Decision { records: records.collect(), response: () })
    }

    /// The answers of [`Self::decide_reassign`], with a refusal for each move that would overfill a disk.
    pub fn check_reassign(
        &self,
        requests: &[Reassign],
        usage: &Usage,
        policy: &Policy,
    ) -> Vec<ItemResult<()>> {
        let mut room = DiskRoom::new(self, usage);
        let results = self.decide_reassign(requests, policy).response.into_iter().zip(requests);
        let checked = results.map(|(result, Reassign { topic, partition, target })| {
            result?;
            let (topic, state) = self.topic_partition(topic, *partition)?;
            let id = TopicIdPartition { topic_id: topic.id, partition: *partition };
            let bytes = usage.of(id).size_bytes;
            for broker in target.iter().flatten().filter(|it| !state.replicas.contains(it)) {
                if !room.fits(*broker, bytes, FULL_PERCENT) {
                    let reason = format!(
                        "broker {broker} has no room: with {bytes} more bytes, its disk would be over \
                         {FULL_PERCENT} % full"
                    );
                    return Err(Error::InvalidAssignment { partition: *partition, reason });
                }
                room.book(*broker, bytes);
            }
            Ok(())
        });
        checked.collect()
    }

    pub fn decide_balance(&self, step: &BalanceStep, policy: &Policy) -> Decision<Balanced> {
        let mut decision = Decision { records: Vec::new(), response: Balanced::default() };
        let (found, mut rebalance) = step.rebalance;
        if self.rebalance() != found {
            return decision;
        }
        for change in &step.changes {
            if let Some(request) = self.still_wanted(change)
                && let Ok(record) = self.reassign(&request, false, policy)
            {
                decision.records.extend(record);
                let Balanced { started, cancelled, .. } = &mut decision.response;
                let done = if change.is_cancellation { cancelled } else { started };
                done.push((request, change.reason));
            }
        }
        if step.elects {
            let mut elections = self.preferred_elections(&decision.records);
            if elections.len() > ELECTIONS_MAX {
                elections.truncate(ELECTIONS_MAX);
                rebalance = rebalance.or(found);
            }
            decision.response.elected_count = elections.len();
            decision.records.extend(elections);
        }
        decision.records.extend(self.rebalance_set(rebalance));
        step.emptied.iter().for_each(|(id, epoch)| self.dismiss(*id, *epoch, &mut decision));
        decision
    }

    fn still_wanted(&self, change: &ReplicaChange) -> Option<Reassign> {
        let ReplicaChange { id, partition_epoch, target, .. } = change;
        let state =
            self.partition_by_id(*id).filter(|it| it.partition_epoch == *partition_epoch)?;
        let topic = self.stored_topic(id.topic_id)?.name.to_string();
        let mut added = target.iter().flatten().filter(|it| !state.replicas.contains(it));
        added.all(|it| self.is_open(*it, &Usage::default())).then(|| Reassign {
            topic,
            partition: id.partition,
            target: target.clone(),
        })
    }

    /// Leaves out partitions that `changed` has a fact about, and those with a replica that is out of sync or being copied.
    fn preferred_elections(&self, changed: &[Record]) -> Vec<Record> {
        let changed: BTreeSet<_> = changed.iter().map(Record::key).collect();
        let mut records = self.decide_elect_all_preferred().records;
        records.retain(|record| {
            matches!(record, Record::PartitionChanged { state, .. } if state.is_in_sync_but_for_moves() && !state.is_copying())
                && !changed.contains(&record.key())
        });
        records
    }

    /// Takes the next step with a broker that was found empty.
    fn dismiss(&self, id: NodeId, epoch: BrokerEpoch, decision: &mut Decision<Balanced>) {
        if self.check_session(id, epoch).is_err() || self.has_replicas(id) {
            return;
        }
        let is_down = self.node(id).is_some_and(|node| node.fenced);
        match self.decommission(id) {
            Some(Decommission::Empty) => decision.records.extend(self.decommission_set(id, None)),
            _ if is_down => {
                decision.records.extend(self.unregistration(id, false));
                decision.response.unregistered.push(id);
            }
            Some(Decommission::Remove) => decision.response.to_stop.push(id),
            None => {}
        }
    }
}
