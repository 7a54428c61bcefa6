//! The cluster metadata that the rules need: topics, gateways and per-group settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::{GroupId, Holder, LeaderEpoch, TopicId, TopicIdPartition, TopicName};

/// Topics that are in the trash, with their aliases, and restored ones with their present names.
pub type Renamed = Arc<BTreeMap<TopicId, TopicName>>;

/// The topics at the time of a call. The shell implements this with its newest image.
pub trait Topics {
    fn topic(&self, name: &str) -> Option<TopicFacts>;
    fn name_of(&self, id: TopicId) -> Option<TopicName>;
    /// Visits every topic in name order, including internal ones.
    fn for_each_name(&self, visit: &mut dyn FnMut(&TopicName));
    /// Whether [`Self::for_each_name`] shows only what the caller may see. An expression is then matched only for a member that subscribes
    /// to it.
    fn is_filtered(&self) -> bool {
        false
    }
    /// The group's own settings. They may change between any two calls.
    fn own_times(&self, _group: &GroupId) -> OwnTimes {
        OwnTimes::default()
    }
    /// The same for a share group.
    fn share_times(&self, _group: &GroupId) -> OwnTimes {
        OwnTimes::default()
    }
    fn streams_config(&self, _group: &GroupId) -> crate::streams::Config {
        crate::streams::Config::default()
    }

    /// How long the topic keeps its records; `u64::MAX` if their age does not matter.
    fn retention_ms(&self, _topic: TopicId) -> u64 {
        0
    }

    /// Whether the cluster's feature level lets a share group store the names of its topics.
    fn stores_share_topics(&self) -> bool {
        false
    }
    /// Whether a group stores its first use of a topic. Without that, added partitions are like all others.
    fn stores_first_uses(&self) -> bool {
        false
    }
    /// Whether the group's Kafka clients get the offset 0 for an added partition without an offset.
    fn reads_added_partitions(&self, _group: &GroupId) -> bool {
        false
    }

    /// Whether Thalweg keeps records of its own in the offsets of a group with this name.
    fn is_bookkeeping(&self, _group: &GroupId) -> bool {
        false
    }

    /// The partition's present epoch, if that is known.
    fn leader_epoch(&self, _at: TopicIdPartition) -> Option<LeaderEpoch> {
        None
    }

    /// `None` if the cluster has no trash.
    fn renamed(&self) -> Option<&Renamed> {
        None
    }
    /// The topic whose alias in the trash this is or was.
    fn aliased(&self, _name: &TopicName) -> Option<TopicId> {
        None
    }

    /// Whether this gateway registration has ended. False for a registration that this node has not seen yet.
    fn has_ended(&self, _holder: Holder) -> bool {
        false
    }
}

/// One group's own settings. Unset values come from [`GroupConfig`](crate::GroupConfig).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OwnTimes {
    pub heartbeat_interval_ms: Option<u64>,
    pub session_timeout_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicFacts {
    pub id: TopicId,
    pub partitions: i32,
}

/// The hash of the subscribed topics that exist, or 0 if there are none. It differs from Kafka's hash, so a Kafka coordinator that
/// takes over the group raises its epoch once.
pub(crate) fn hash_of(subscribed: BTreeSet<&TopicName>, topics: &dyn Topics) -> i64 {
    let mut hash = Fnv::new();
    let mut is_any = false;
    for name in subscribed {
        let Some(facts) = topics.topic(name.as_str()) else { continue };
        is_any = true;
        hash.write(name.as_str().as_bytes());
        // A separator that no name contains, so different lists of names give different bytes.
        hash.write(&[0]);
        hash.write(facts.id.0.as_bytes());
        hash.write(&facts.partitions.to_be_bytes());
    }
    // 0 means no topics.
    if is_any { hash.finish().max(1) } else { 0 }
}

/// The FNV-1a hash: stored, so it must be the same in every version and on every machine.
pub(crate) struct Fnv(u64);

impl Fnv {
    pub(crate) fn new() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// The upper 63 bits: a positive number.
    pub(crate) fn finish(self) -> i64 {
        i64::try_from(self.0 >> 1).unwrap_or(i64::MAX)
    }
}
