//! The stored requests to rebalance and to decommission, which a new active controller carries on (BAL6).
//!
//! They are configs outside the catalogue. So clients can neither see nor set them, and earlier releases keep them and do nothing.
//!
//! | resource | name | value |
//! |---|---|---|
//! | the cluster | `thalweg.rebalance` | `since=812,automatic=0,moves=5,at_once=2,throttle=1000`; the last three are optional |
//! | a broker | `thalweg.decommission` | `empty` or `remove` |

use std::collections::BTreeMap;

use thalweg_types::{LogIndex, NodeId, TopicIdPartition};

use super::{Image, Partition};
use crate::record::{ConfigResource, Record};

pub(crate) const REBALANCE_CONFIG: &str = "thalweg.rebalance";
pub(crate) const DECOMMISSION_CONFIG: &str = "thalweg.decommission";

/// A rebalance that has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rebalance {
    /// Tells one request from the next.
    pub since: LogIndex,
    pub is_automatic: bool,
    pub limits: RebalanceLimits,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RebalanceLimits {
    /// How many more partitions may change.
    pub moves: Option<u64>,
    pub at_once: Option<u64>,
    /// Bytes per second that each broker may send to new replicas (BAL5).
    pub throttle: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decommission {
    /// The broker goes on running without replicas.
    Empty,
    /// It is then stopped and unregistered.
    Remove,
}

impl Image {
    pub fn rebalance(&self) -> Option<Rebalance> {
        let text = self.config(&ConfigResource::Cluster, REBALANCE_CONFIG)?;
        let number = |name: &str| {
            text.split(',').find_map(|it| it.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
        };
        let (moves, at_once, throttle) = (number("moves"), number("at_once"), number("throttle"));
        Some(Rebalance {
            since: LogIndex(number("since")?),
            is_automatic: number("automatic") == Some(1),
            limits: RebalanceLimits { moves, at_once, throttle },
        })
    }

    /// A request counts only with its cordon, which an earlier release may have lifted alone.
    pub fn decommission(&self, id: NodeId) -> Option<Decommission> {
        let value = self.config(&ConfigResource::Broker(id), DECOMMISSION_CONFIG)?;
        let wanted = if value == "remove" { Decommission::Remove } else { Decommission::Empty };
        self.is_cordoned(id).then_some(wanted)
    }

    /// The brokers that are being decommissioned.
    pub fn leaving_brokers(&self) -> impl Iterator<Item = NodeId> {
        self.brokers().map(|node| node.id).filter(|id| self.decommission(*id).is_some())
    }

    /// The partitions of [`Self::stored_topics`].
    pub fn stored_partitions(&self) -> impl Iterator<Item = (TopicIdPartition, &Partition)> {
        self.stored_topics().flat_map(|topic| {
            let id = |&partition| TopicIdPartition { topic_id: topic.id, partition };
            topic.partitions.iter().map(move |(index, state)| (id(index), state))
        })
    }

    /// Of the brokers that have any replica, registered or not.
    pub(crate) fn replica_counts(&self) -> BTreeMap<NodeId, usize> {
        let mut counts = BTreeMap::new();
        for (_, state) in self.stored_partitions() {
            state.replicas.iter().for_each(|id| *counts.entry(*id).or_default() += 1);
        }
        counts
    }

    /// The fact that stores or removes the request, unless that changes nothing.
    pub(crate) fn rebalance_set(&self, rebalance: Option<Rebalance>) -> Option<Record> {
        let text = rebalance.map(|Rebalance { since, is_automatic, limits }| {
            let numbers = [
                ("since", Some(since.0)),
                ("automatic", Some(is_automatic.into())),
                ("moves", limits.moves),
                ("at_once", limits.at_once),
                ("throttle", limits.throttle),
            ];
            let pairs =
                numbers.into_iter().filter_map(|(name, it)| Some(format!("{name}={}", it?)));
            pairs.collect::<Vec<_>>().join(",")
        });
        self.config_set(ConfigResource::Cluster, REBALANCE_CONFIG, text.as_deref())
    }

    pub(crate) fn decommission_set(
        &self,
        id: NodeId,
        wanted: Option<Decommission>,
    ) -> Option<Record> {
        let value = wanted.map(|it| if it == Decommission::Remove { "remove" } else { "empty" });
        self.config_set(ConfigResource::Broker(id), DECOMMISSION_CONFIG, value)
    }

    pub(crate) fn config_set(
        &self,
        resource: ConfigResource,
        name: &str,
        value: Option<&str>,
    ) -> Option<Record> {
        let name = name.to_owned();
        (self.config(&resource, &name) != value).then(|| match value {
            Some(value) => Record::ConfigSet { resource, name, value: value.to_owned() },
            None => Record::ConfigRemoved { resource, name },
        })
    }
}
