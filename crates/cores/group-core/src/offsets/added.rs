//! Partitions that were added after a group first used their topic. The group reads them from their first record (ADR 59).
//!
//! The number of partitions at the first use is stored by topic id, so it follows a topic through the trash, and a topic that is created
//! again starts anew. This node's metadata may be old. A count that is too low only replays a young partition, but one that is too high
//! loses records, so a stored count is never raised.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_types::{GroupId, PartitionIndex, TopicId, TopicName};

use super::Offsets;
use crate::record::{FirstUse, Record};
use crate::step::Step;

/// The first uses of all groups of one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub(crate) struct FirstUses(BTreeMap<GroupId, BTreeMap<TopicId, Entry>>);

#[derive(Debug)]
struct Entry {
    stored: FirstUse,
    /// Whether the last cleanup did not find its topic.
    was_missed: bool,
}

impl FirstUses {
    pub(crate) fn apply(&mut self, group: GroupId, topic_id: TopicId, value: Option<FirstUse>) {
        if let Some(stored) = value {
            self.0.entry(group).or_default().insert(topic_id, Entry { stored, was_missed: false });
        } else if let Some(topics) = self.0.get_mut(&group) {
            topics.remove(&topic_id);
            if topics.is_empty() {
                self.0.remove(&group);
            }
        }
    }

    /// The group uses the topic now. Only the first time counts.
    pub(crate) fn note(&mut self, step: &mut Step<'_>, group: &GroupId, topic: &TopicName) {
        let Some(facts) = step.topics.topic(topic.as_str()) else { return };
        if self.get(group, facts.id).is_none() {
            let first = FirstUse { partition_count: facts.partitions, exempt: BTreeSet::new() };
            self.store(step, group, facts.id, Some(first));
        }
    }

    /// Leaves these partitions to the reset policy. Call it before their offsets are removed, because an append can break off after any
    /// record, and the group would then read them again from their beginning.
    pub(super) fn exempt(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        topic: &TopicName,
        partitions: impl IntoIterator<Item = PartitionIndex>,
    ) {
        let Some(facts) = step.topics.topic(topic.as_str()) else { return };
        let Some(first) = self.get(group, facts.id) else { return };
        let is_added = |it: &PartitionIndex| it.0 < facts.partitions && first.is_added(*it);
        let mut exempt: BTreeSet<_> = partitions.into_iter().filter(is_added).collect();
        if !exempt.is_empty() {
            exempt.extend(&first.exempt);
            let first = FirstUse { partition_count: first.partition_count, exempt };
            self.store(step, group, facts.id, Some(first));
        }
    }

    pub(super) fn forget(&mut self, step: &mut Step<'_>, group: &GroupId, topic_id: TopicId) {
        if self.get(group, topic_id).is_some() {
            self.store(step, group, topic_id, None);
        }
    }

    pub(crate) fn forget_group(&mut self, step: &mut Step<'_>, group: &GroupId) {
        for topic_id in self.0.remove(group).into_iter().flat_map(BTreeMap::into_keys) {
            step.record(Record::FirstUse(group.clone(), topic_id, None));
        }
    }

    pub(super) fn get(&self, group: &GroupId, topic_id: TopicId) -> Option<&FirstUse> {
        Some(&self.0.get(group)?.get(&topic_id)?.stored)
    }

    pub(super) fn of(&self, group: &GroupId) -> impl Iterator<Item = (TopicId, &FirstUse)> {
        self.0.get(group).into_iter().flatten().map(|(id, entry)| (*id, &entry.stored))
    }

    pub(crate) fn group_after(&self, cursor: Option<&GroupId>) -> Option<&GroupId> {
        let from = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        self.0.range::<GroupId, _>((from, Bound::Unbounded)).next().map(|(id, _)| id)
    }

    fn store(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        topic_id: TopicId,
        value: Option<FirstUse>,
    ) {
        self.apply(group.clone(), topic_id, value.clone());
        step.record(Record::FirstUse(group.clone(), topic_id, value));
    }
}

impl Offsets {
    /// The group has stored an offset under this name. It may be one of a deleted topic, which a transaction's marker has committed.
    pub(crate) fn note_commit(&mut self, step: &mut Step<'_>, group: &GroupId, name: &TopicName) {
        if self.has_committed(step, group, name) {
            self.first_uses.note(step, group, name);
        }
    }

    /// The existing topics in which the group has a committed offset.
    pub(crate) fn committed_topics(&self, step: &Step<'_>, group: &GroupId) -> Vec<TopicName> {
        let names = self.groups.get(group).into_iter().flat_map(BTreeMap::keys);
        names.filter(|name| self.has_committed(step, group, name)).cloned().collect()
    }

    /// Forgets the first uses of erased topics, and of those in which the group has no offset and that it does not use any more. This
    /// node's metadata may be older than a first use, so a topic must be missing at two cleanups in a row.
    pub(crate) fn expire_first_uses(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        is_used: impl Fn(&TopicName) -> bool,
    ) {
        let topic_ids: Vec<TopicId> = self.first_uses.of(group).map(|(id, _)| id).collect();
        for topic_id in topic_ids {
            let name = step.topics.name_of(topic_id);
            let may_return = step.topics.renamed().is_some_and(|it| it.contains_key(&topic_id));
            let is_missing = name.is_none() && !may_return;
            let entry = self.first_uses.0.get_mut(group).and_then(|its| its.get_mut(&topic_id));
            let was_missed =
                entry.is_some_and(|entry| std::mem::replace(&mut entry.was_missed, is_missing));
            let is_over = match name {
                Some(name) => !is_used(&name) && !self.has_committed(step, group, &name),
                None => is_missing && was_missed,
            };
            if is_over {
                self.first_uses.forget(step, group, topic_id);
            }
        }
    }

    /// Whether the group has an offset in the topic that has this name now.
    pub(super) fn has_committed(&self, step: &Step<'_>, group: &GroupId, name: &TopicName) -> bool {
        let Some(facts) = step.topics.topic(name.as_str()) else { return false };
        let offsets = self.groups.get(group).and_then(|topics| topics.get(name));
        let mut offsets = offsets.into_iter().flat_map(BTreeMap::values);
        offsets.any(|it| it.topic_id.is_zero() || it.topic_id == facts.id)
    }
}
