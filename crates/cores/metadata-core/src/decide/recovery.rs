//! C7: recovers the metadata from the broker with the latest copy, after the controllers were restored to an older state.
//!
//! ```text
//!  every broker waits and reports its disk ─► the latest copy of the metadata is the source ─► the image is changed to match it
//!     ─► each partition goes to its best log, in an epoch that nobody has used ─► the brokers are registered, and go on
//! ```
//!
//! The source is the latest metadata that any broker acted on. The lost controllers may have committed a little more, and clients may have
//! seen it, so epochs and producer ids skip ahead.

mod elections;
mod restoring;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{LeaderEpoch, NodeId, Offset, ProducerId, TopicIdPartition, TopicName};

pub use self::elections::RecoveredPartition;
use super::{Decision, Policy, RegisterNode};
use crate::error::Error;
use crate::image::Image;
use crate::lineage::{Descent, Lineage, Seen};
use crate::record::{NodeRole, Record};

/// Exceeds the number of leader, partition or coordinator epochs that a partition can use up without any broker seeing them.
pub(super) const EPOCHS_SKIPPED: i32 = 1_000;

/// More producer ids than are given out between a backup and its restore.
const PRODUCER_IDS_SKIPPED: i64 = 1 << 32;

/// The metadata and logs on the disk of a broker that is waiting for a recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stock {
    /// The broker's pending registration request.
    pub registration: RegisterNode,
    /// Its copy of the metadata; the default if it has none.
    pub image: Image,
    /// Its logs, except damaged ones.
    pub logs: BTreeMap<TopicIdPartition, LogHolding>,
}

/// How far a log reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogHolding {
    /// Of its last batch.
    pub last_epoch: LeaderEpoch,
    pub durable_end: Offset,
    pub high_watermark: Offset,
}

/// The options that an operator gives for a recovery.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recover {
    /// If false, the recovery is only planned.
    pub execute: bool,
    /// Brokers that are not waited for.
    pub without: BTreeSet<NodeId>,
    /// Logs that were written under another history may be moved aside.
    pub accept_data_loss: bool,
}

/// What a recovery does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// The broker whose copy of the metadata is taken.
    pub source: NodeId,
    pub brokers: Vec<NodeId>,
    /// Topics that the controllers did not know, or had in the trash.
    pub topics_restored: Vec<TopicName>,
    /// Topics that the source does not know, or has in the trash. No log is deleted with them.
    pub topics_removed: Vec<TopicName>,
    /// The number of configs, feature versions, users, ACLs and quotas that are set or removed.
    pub settings_changed: usize,
    pub partition_count: usize,
    /// The partitions that may lack records, or of which a log is moved aside.
    pub doubtful: Vec<RecoveredPartition>,
    /// Coordinators and gateways that were given the id of a broker. They end, and get another id when they start again.
    pub displaced: Vec<NodeId>,
}

/// The source image and the disk contents of the waiting brokers, by node id.
struct Inventory<'a> {
    source: &'a Image,
    stocks: BTreeMap<NodeId, &'a Stock>,
}

impl Stock {
    pub fn seen(&self) -> Seen {
        self.image.seen()
    }
}

impl Image {
    /// Whether the broker has seen metadata that this image lacks.
    pub fn is_behind(&self, stock: &Stock) -> bool {
        self.descent(stock.registration.node_id, stock.seen()) == Descent::Ahead
    }

    /// Plans a recovery; the response is `None` if no broker has later metadata. The records from the first broker registration on must be
    /// committed atomically. Earlier ones need not be: no broker is admitted yet, so the decision can be repeated.
    pub fn decide_recover(
        &self,
        request: &Recover,
        stocks: &[&Stock],
        policy: &Policy,
    ) -> Result<Decision<Option<Recovery>>, Error> {
        let Some((source, latest)) = self.latest_of(stocks) else {
            return Ok(Decision { records: Vec::new(), response: None });
        };
        let inventory = self.inventory(&latest.image, stocks)?;
        self.check_everyone_waits(&inventory, &request.without)?;

        let mut records = self.settings_as_in(inventory.source);
        let topics = self.topics_as_in(&inventory);
        records.extend(topics.records);
        records.extend(self.with(&records).configs_as_in(inventory.source));
        let is_setting = |record: &&Record| {
            record.config_resource().is_some()
                || matches!(record, Record::FeatureSet { .. } | Record::Security(_))
        };
        let settings_changed = records.iter().filter(is_setting).count();
        let elections = self.with(&records).elections(self, &inventory);
        let moves_records = elections.doubtful.iter().any(|it| !it.moved_aside.is_empty());
        if request.execute && moves_records && !request.accept_data_loss {
            return Err(Error::RecoveryMovesRecords);
        }
        records.extend(elections.records);
        records.extend(self.with(&records).partitions_following_configs(policy));
        records.push(self.producer_ids_skipped(&inventory)?);
        let displaced = self.displaced_by(&inventory);
        records.extend(displaced.iter().map(|id| Record::NodeUnregistered { node_id: *id }));
        records.extend(self.with(&records).coordinators_anew(&inventory));
        records.extend(self.brokers_as_in(&inventory));
        records.push(Record::LineageSet(self.lineage_after(&inventory)));
        if !request.execute {
            records.clear();
        }
        let recovery = Recovery {
            source,
            brokers: inventory.stocks.keys().copied().collect(),
            topics_restored: topics.restored,
            topics_removed: topics.removed,
            settings_changed,
            partition_count: elections.count,
            doubtful: elections.doubtful,
            displaced,
        };
        Ok(Decision { records, response: Some(recovery) })
    }

    /// Picks the latest copy. Log indexes compare only within one history, so copies rank first by their number of recoveries, then
    /// by how many of the other copies they descend from.
    fn latest_of<'a>(&self, stocks: &[&'a Stock]) -> Option<(NodeId, &'a Stock)> {
        let ahead = stocks.iter().copied().filter(|stock| self.is_behind(stock));
        let latest = ahead.max_by_key(|stock| {
            let passed = stocks.iter().filter(|other| stock.image.has_passed(other.seen()));
            (stock.seen().recoveries, passed.count(), stock.seen().index)
        })?;
        Some((latest.registration.node_id?, latest))
    }

    fn inventory<'a>(
        &self,
        source: &'a Image,
        stocks: &[&'a Stock],
    ) -> Result<Inventory<'a>, Error> {
        let mut by_node = BTreeMap::new();
        for stock in stocks {
            // A new disk has nothing to compare, and registers afterwards.
            let Some(node_id) = stock.registration.node_id else { continue };
            let owner = source.node(node_id).filter(|node| node.role == NodeRole::Broker);
            if owner.is_some_and(|owner| owner.dir_id != stock.registration.dir_id)
                || by_node.insert(node_id, *stock).is_some()
            {
                return Err(Error::NodeIdShared(node_id));
            }
        }
        Ok(Inventory { source, stocks: by_node })
    }

    /// Refuses if a broker is not waiting: one that is down may have a partition's only log, and one that runs may still write to its logs.
    fn check_everyone_waits(
        &self,
        inventory: &Inventory<'_>,
        without: &BTreeSet<NodeId>,
    ) -> Result<(), Error> {
        let is_away = |id: &NodeId| !inventory.stocks.contains_key(id);
        let topics = inventory.source.stored_topics().chain(self.stored_topics());
        let partitions = topics.flat_map(|topic| topic.partitions.values());
        let assigned = partitions.flat_map(|state| state.replicas.iter().copied());
        let needed = assigned.filter(|id| !without.contains(id));
        let running = self.live_brokers().map(|node| node.id);
        let missing: BTreeSet<_> = needed.chain(running).filter(is_away).collect();
        if missing.is_empty() {
            Ok(())
        } else {
            Err(Error::BrokersNotWaiting(missing.into_iter().collect()))
        }
    }

    fn producer_ids_skipped(&self, inventory: &Inventory<'_>) -> Result<Record, Error> {
        let given = inventory.images().chain([self]).map(|image| image.next_producer_id().0);
        let next = given.max().unwrap_or(0).checked_add(PRODUCER_IDS_SKIPPED);
        let next_producer_id = ProducerId(next.ok_or(Error::ProducerIdsExhausted)?);
        Ok(Record::ProducerIdsAllocated { next_producer_id })
    }

    /// The lineage after the recovery. It keeps the controllers' tenures, counts the recovery, and lists the disks that were compared.
    fn lineage_after(&self, inventory: &Inventory<'_>) -> Lineage {
        let compared = inventory.stocks.iter().filter(|(_, stock)| inventory.descends(stock));
        let before = self.lineage().recoveries.max(inventory.source.lineage().recoveries);
        Lineage {
            tenures: self.lineage().tenures.clone(),
            recoveries: before.saturating_add(1),
            compared: compared.map(|(node, stock)| (*node, stock.seen())).collect(),
        }
    }
}

impl Inventory<'_> {
    fn images(&self) -> impl Iterator<Item = &Image> {
        self.stocks.values().map(|stock| &stock.image)
    }

    /// Whether the disk's logs were written under the source's history, so that their leader epochs can be compared.
    fn descends(&self, stock: &Stock) -> bool {
        self.source.descent(stock.registration.node_id, stock.seen()) == Descent::Known
    }
}
