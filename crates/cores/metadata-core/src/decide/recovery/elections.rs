//! Chooses the replica whose log each partition continues from after a recovery.
//!
//! The chosen replica becomes the only eligible one, so it leads as soon as its broker is unfenced (R9) and the others catch up with it.

use std::cmp::Reverse;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{
    LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionIndex, TopicIdPartition, TopicName,
};

use super::{EPOCHS_SKIPPED, Inventory, LogHolding, Stock};
use crate::image::{Image, Partition};
use crate::record::Record;

/// What becomes of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredPartition {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The broker that will lead, and the end of its log. `None`: no waiting broker has an intact log.
    pub leader: Option<(NodeId, Offset)>,
    /// Whether that log is known to have every record that was committed under the source's history.
    pub is_complete: bool,
    /// Logs of another history, with their ends. Their brokers move them aside and copy the leader's.
    pub moved_aside: Vec<(NodeId, Offset)>,
}

#[derive(Default)]
pub(super) struct Elections {
    pub(super) records: Vec<Record>,
    pub(super) count: usize,
    pub(super) doubtful: Vec<RecoveredPartition>,
}

#[derive(Clone, Copy)]
struct Holder<'a> {
    node: NodeId,
    stock: &'a Stock,
    log: LogHolding,
}

impl Image {
    /// Elects a replica for every partition. `self` already has the restored topics; `before` is the image from before the recovery.
    pub(super) fn elections(&self, before: &Self, inventory: &Inventory<'_>) -> Elections {
        let mut elections = Elections::default();
        for topic in self.stored_topics() {
            for (index, own) in &topic.partitions {
                let id = TopicIdPartition { topic_id: topic.id, partition: *index };
                let (state, outcome) = elect(id, (&topic.name, own), before, inventory);
                let (topic_id, partition) = (topic.id, *index);
                elections.records.push(Record::PartitionChanged { topic_id, partition, state });
                elections.count += 1;
                if !outcome.is_complete || !outcome.moved_aside.is_empty() {
                    elections.doubtful.push(outcome);
                }
            }
        }
        elections
    }
}

fn elect(
    id: TopicIdPartition,
    (topic, own): (&TopicName, &Partition),
    before: &Image,
    inventory: &Inventory<'_>,
) -> (Partition, RecoveredPartition) {
    let holders = inventory.stocks.iter().filter_map(|(node, stock)| {
        Some(Holder { node: *node, stock, log: *stock.logs.get(&id)? })
    });
    let (descending, others): (Vec<_>, Vec<_>) =
        holders.partition(|holder| inventory.descends(holder.stock));
    let was = inventory.source.partition_by_id(id).unwrap_or(own);
    // Leader epochs mean something within one history only, so only logs of one history are compared.
    let chosen = if descending.is_empty() {
        choose(&others, own, before)
    } else {
        choose(&descending, was, inventory.source)
    };
    let chosen = chosen.or_else(|| without_any_log(id, was, inventory));

    let known = || inventory.images().filter_map(|it| it.partition_by_id(id)).chain([own]);
    let skipped = |last: Option<i32>| last.unwrap_or(0).saturating_add(EPOCHS_SKIPPED);
    let mut state = was.clone().without_leader();
    state.partition_epoch = PartitionEpoch(skipped(known().map(|it| it.partition_epoch.0).max()));
    state.leader_epoch = if mutant!(Mutant::M49) {
        own.leader_epoch
    } else {
        LeaderEpoch(skipped(known().map(|it| it.leader_epoch.0).max()))
    };
    let is_complete = chosen.is_some_and(|(_, is_complete)| is_complete);
    match chosen {
        Some((holder, _)) => {
            if !state.replicas.contains(&holder.node) {
                state.replicas.push(holder.node);
            }
            state.elr = vec![holder.node];
            if !is_complete {
                state.unclean_epoch = Some(state.leader_epoch);
            }
        }
        // No waiting broker has an intact log, but a broker that is down may still return with one.
        None => {
            let complete = was.isr.iter().chain(&was.elr).copied();
            state.elr = complete.filter(|node| !inventory.stocks.contains_key(node)).collect();
        }
    }
    let leader = chosen.map(|(holder, _)| (holder.node, holder.log.durable_end));
    let aside = others.iter().map(|holder| (holder.node, holder.log.durable_end));
    let outcome = RecoveredPartition {
        topic: topic.clone(),
        partition: id.partition,
        leader,
        is_complete,
        moved_aside: aside.filter(|log| Some(*log) != leader && log.1 > Offset::ZERO).collect(),
    };
    (state, outcome)
}

/// The best of logs that were written under the history of `image`, and whether it is known to be complete.
fn choose<'a>(
    holders: &[Holder<'a>],
    state: &Partition,
    image: &Image,
) -> Option<(Holder<'a>, bool)> {
    let committed = holders.iter().map(|holder| holder.log.high_watermark).max()?;
    let is_complete = |holder: &&Holder<'_>| {
        (state.isr.contains(&holder.node) || state.elr.contains(&holder.node))
            && !image.has_gone_back(&holder.stock.registration, holder.node)
            && holder.log.durable_end >= committed
    };
    let preference = |node| Reverse(state.replicas.iter().position(|id| *id == node));
    let rank = |it: &&Holder<'_>| (it.log.last_epoch, it.log.durable_end, preference(it.node));
    // A log with a later epoch than a complete one may end in records that replaced committed ones. A longer one of that epoch cannot.
    let complete = holders.iter().filter(is_complete).max_by_key(rank);
    let is_safe = |it: &&Holder<'_>| complete.is_none_or(|c| it.log.last_epoch == c.log.last_epoch);
    Some((*holders.iter().filter(is_safe).max_by_key(rank)?, complete.is_some()))
}

/// If all replicas' brokers are waiting and none has a log, not even a damaged one, the partition starts empty.
fn without_any_log<'a>(
    id: TopicIdPartition,
    state: &Partition,
    inventory: &Inventory<'a>,
) -> Option<(Holder<'a>, bool)> {
    let stock_of = |node: &NodeId| inventory.stocks.get(node).copied();
    let stocks: Vec<_> = state.replicas.iter().map(stock_of).collect::<Option<_>>()?;
    if stocks.iter().any(|stock| stock.registration.suspect.contains(&id)) {
        return None;
    }
    let (durable_end, high_watermark) = (Offset::ZERO, Offset::ZERO);
    let log = LogHolding { last_epoch: LeaderEpoch::NONE, durable_end, high_watermark };
    Some((Holder { node: *state.replicas.first()?, stock: stocks.first()?, log }, false))
}

impl Partition {
    /// This state with no leader, an empty ISR and no eligible leader replicas.
    pub(super) fn without_leader(self) -> Self {
        Self { leader: None, isr: Vec::new(), elr: Vec::new(), ..self }
    }
}
