//! Committed offsets: for each group and partition, the next offset to read and its metadata.
//!
//! Offsets are kept apart from groups, because consumers that assign their own partitions commit without joining. Such a *simple* group
//! consists only of its offsets. An offset stays until it is overwritten, expires or is deleted, or until its topic is deleted. A fetch of
//! a missing offset returns -1, except in an added partition.

mod added;
mod authors;
mod commit;
mod delete;
mod expiry;
mod fetch;
mod guards;
mod pending;
mod purge;
mod renames;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::BTreeMap;
use std::ops::Bound;

use thalweg_types::{FutureTimes, GroupId, PartitionIndex, TopicId, TopicName};

use crate::record::{CommittedOffset, OffsetKey, Record};
use crate::request::TopicRef;
use crate::topics::Topics;

use added::FirstUses;
use authors::Authors;
pub(crate) use expiry::Expiry;
use expiry::IdleGroups;
pub use guards::Guard;
use guards::Guards;
use pending::PendingOffsets;
use renames::Renames;

/// All offsets of one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    groups: BTreeMap<GroupId, GroupOffsets>,
    topics: BTreeMap<TopicName, TopicUse>,
    /// Deleted topics that may still have offsets, each with the last group that was purged of them.
    to_purge: BTreeMap<TopicName, Option<GroupId>>,
    pub(crate) first_uses: FirstUses,
    pending: PendingOffsets,
    guards: Guards,
    authors: Authors,
    renames: Renames,
    future_times: FutureTimes,
    idle: IdleGroups,
}

type GroupOffsets = BTreeMap<TopicName, BTreeMap<PartitionIndex, CommittedOffset>>;

/// A topic that has committed offsets.
#[derive(Debug, Default)]
struct TopicUse {
    offsets: usize,
    /// Its id when it was last seen in the metadata.
    seen: Option<TopicId>,
}

impl Offsets {
    pub(crate) fn apply(&mut self, key: OffsetKey, value: Option<CommittedOffset>) {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }

    fn insert(&mut self, key: OffsetKey, value: CommittedOffset) {
        if let Some(offsets) = self.groups.get_mut(&key.group)
            && let Some(partitions) = offsets.get_mut(&key.topic)
        {
            if partitions.insert(key.partition, value).is_none()
                && let Some(used) = self.topics.get_mut(&key.topic)
            {
                used.offsets += 1;
            }
            return;
        }
        // All entries of a topic share one copy of its name.
        let topic = match self.topics.get_key_value(&key.topic) {
            Some((known, _)) => known.clone(),
            None => key.topic,
        };
        self.topics.entry(topic.clone()).or_default().offsets += 1;
        let offsets = self.groups.entry(key.group).or_default();
        offsets.entry(topic).or_default().insert(key.partition, value);
    }

    fn remove(&mut self, key: &OffsetKey) {
        let Some(offsets) = self.groups.get_mut(&key.group) else { return };
        let Some(partitions) = offsets.get_mut(&key.topic) else { return };
        if partitions.remove(&key.partition).is_none() {
            return;
        }
        if partitions.is_empty() {
            offsets.remove(&key.topic);
            if offsets.is_empty() {
                self.groups.remove(&key.group);
            }
        }
        if let Some(used) = self.topics.get_mut(&key.topic) {
            used.offsets -= 1;
            if used.offsets == 0 {
                self.topics.remove(&key.topic);
            }
        }
    }

    /// Removes the entry and returns its tombstone.
    fn tombstone(&mut self, key: OffsetKey) -> Record {
        self.remove(&key);
        Record::Offset(key, None)
    }

    pub(crate) fn count(&self) -> usize {
        self.topics.values().map(|used| used.offsets).sum()
    }

    pub(crate) fn pending_count(&self) -> usize {
        self.pending.count()
    }

    /// Whether the group has committed or pending offsets.
    pub(crate) fn has(&self, group: &GroupId) -> bool {
        self.groups.contains_key(group) || self.has_pending(group)
    }

    pub(crate) fn has_pending(&self, group: &GroupId) -> bool {
        self.pending.has(group)
    }

    pub(crate) fn group_ids(&self) -> impl Iterator<Item = &GroupId> {
        let only_pending = self.pending.group_ids().filter(|id| !self.groups.contains_key(*id));
        self.groups.keys().chain(only_pending)
    }

    /// The first group after `cursor` that has committed offsets.
    pub(crate) fn group_after(&self, cursor: Option<&GroupId>) -> Option<&GroupId> {
        let from = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        self.groups.range::<GroupId, _>((from, Bound::Unbounded)).next().map(|(id, _)| id)
    }

    fn get(
        &self,
        group: &GroupId,
        topic: &TopicName,
        index: PartitionIndex,
    ) -> Option<&CommittedOffset> {
        self.groups.get(group)?.get(topic)?.get(&index)
    }
}

/// The topic's name; `None` for an unknown id or an invalid name.
fn resolve(topic: &TopicRef, topics: &dyn Topics) -> Option<TopicName> {
    match topic {
        TopicRef::Name(name) => TopicName::new(name).ok(),
        TopicRef::Id(id) => topics.name_of(*id),
    }
}
