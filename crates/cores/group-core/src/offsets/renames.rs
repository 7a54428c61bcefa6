//! Moves a topic's offsets when the topic enters or leaves the trash (the deleted topics that can still be restored).
//!
//! Offsets are stored by topic name, and a topic in the trash has an alias. So its offsets move to that alias, where a new topic of the old
//! name cannot overwrite them, and later to the restored name. Their topic ids show where they belong, so a new coordinator can finish an
//! interrupted move. Groups are processed in batches, but always before a request for the group is served.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{GroupId, TopicId, TopicName};

use super::{Offsets, TopicUse};
use crate::record::{CommittedOffset, OffsetKey, Record};
use crate::step::Step;
use crate::topics::Renamed;

#[derive(Debug, Default)]
pub(super) struct Renames {
    /// `None` before the start.
    known: Option<Renamed>,
    pub(super) unvisited: BTreeSet<GroupId>,
    /// The topic id of each name before the change, for offsets that are stored without a topic id.
    former_ids: BTreeMap<TopicName, TopicId>,
}

impl Offsets {
    /// Call this before anything else looks at newer metadata.
    pub(crate) fn notice_renames(&mut self, step: &Step<'_>) {
        let Some(renamed) = step.topics.renamed() else { return };
        let renames = &mut self.renames;
        if renames.known.replace(renamed.clone()).as_ref() == Some(renamed) {
            return;
        }
        let is_alias = |name| step.topics.aliased(name).is_some();
        if renamed.is_empty() && !self.topics.keys().any(is_alias) {
            return;
        }
        // Most topics that are deleted have no offsets in this partition.
        let is_unaffected = |(name, used): (&TopicName, &TopicUse)| match step.topics.aliased(name)
        {
            Some(id) => renamed.get(&id) == Some(name),
            None => step.topics.topic(name.as_str()).is_some_and(|topic| {
                used.seen == Some(topic.id) && !renamed.contains_key(&topic.id)
            }),
        };
        if self.topics.iter().all(is_unaffected) {
            return;
        }
        if renames.unvisited.is_empty() {
            renames.former_ids.clear();
        }
        for (name, id) in self.topics.iter().filter_map(|(name, used)| Some((name, used.seen?))) {
            renames.former_ids.entry(name.clone()).or_insert(id);
        }
        renames.unvisited = self.groups.keys().cloned().collect();
    }

    /// Visits groups until they and their moved offsets reach `count_max`. Returns what is left of that.
    pub(super) fn follow_renames(&mut self, step: &mut Step<'_>, count_max: usize) -> usize {
        let mut left = count_max;
        while let Some(group) = self.renames.unvisited.first().filter(|_| left > 0).cloned() {
            left = left.saturating_sub(self.follow_renames_in(step, &group) + 1);
        }
        left
    }

    /// Returns how many of the group's offsets were moved or removed.
    pub(crate) fn follow_renames_in(&mut self, step: &mut Step<'_>, group: &GroupId) -> usize {
        if !self.renames.unvisited.remove(group) {
            return 0;
        }
        let mut misplaced = self.misplaced(step, group);
        // A restored topic may take the name of one that has just been deleted.
        misplaced.sort_by_key(|(.., to)| {
            to.as_ref().is_some_and(|to| step.topics.aliased(to).is_none())
        });
        let count = misplaced.len();
        for (from, offset, to) in misplaced {
            // The copy comes first, because an append can break off after any record.
            if let Some(topic) = to {
                let key = OffsetKey { topic, ..from.clone() };
                self.insert(key.clone(), offset.clone());
                if let Some(used) = self.topics.get_mut(&key.topic) {
                    used.seen = step.topics.topic(key.topic.as_str()).map(|facts| facts.id);
                }
                step.record(Record::Offset(key, Some(offset.clone())));
            }
            if self.get(group, &from.topic, from.partition) == Some(&offset) {
                let record = self.tombstone(from);
                step.record(record);
            }
        }
        count
    }

    /// The offsets that are stored under the wrong name, each with the right one; `None` if its topic was erased from the trash.
    fn misplaced(
        &self,
        step: &Step<'_>,
        group: &GroupId,
    ) -> Vec<(OffsetKey, CommittedOffset, Option<TopicName>)> {
        let mut misplaced = Vec::new();
        for (name, partitions) in self.groups.get(group).into_iter().flatten() {
            let aliased = step.topics.aliased(name);
            let by_name = aliased.or_else(|| self.renames.former_ids.get(name).copied());
            for (&partition, offset) in partitions {
                let id = Some(offset.topic_id).filter(|id| !id.is_zero()).or(by_name);
                let to = id.and_then(|id| step.topics.renamed()?.get(&id));
                if to != Some(name) && (to.is_some() || aliased.is_some()) {
                    let key = OffsetKey { group: group.clone(), topic: name.clone(), partition };
                    misplaced.push((key, offset.clone(), to.cloned()));
                }
            }
        }
        misplaced
    }
}

#[cfg(test)]
mod tests;
