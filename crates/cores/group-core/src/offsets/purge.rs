//! Removes the offsets of deleted topics.
//!
//! This node's metadata may be older than an offset, so a missing topic proves nothing. A topic counts as deleted only if it was seen
//! before and is now missing or has another id. This misses a topic that was deleted while the partition had no coordinator. A fetch
//! recognises its offsets by their topic id, and they expire in time.

use thalweg_types::{GroupId, TopicId, TopicName};

use super::Offsets;
use crate::record::OffsetKey;
use crate::step::Step;

impl Offsets {
    /// Finds the topics deleted since the last call. Their pending offsets are removed at once, before a marker can commit them.
    pub(crate) fn find_deleted_topics(&mut self, step: &mut Step<'_>) {
        self.notice_renames(step);
        self.pending.purge(step);
        for (name, used) in &mut self.topics {
            let current = step.topics.topic(name.as_str()).map(|facts| facts.id);
            if used.seen.is_some() && used.seen != current {
                self.to_purge.insert(name.clone(), None);
            }
            used.seen = current;
        }
    }

    pub(crate) fn has_topics_to_purge(&self) -> bool {
        !self.to_purge.is_empty() || !self.renames.unvisited.is_empty()
    }

    /// Removes offsets of deleted topics, group by group. Stops once the offsets removed and the groups visited reach `offsets_max`.
    pub(crate) fn purge(&mut self, step: &mut Step<'_>, offsets_max: usize) {
        // Renames come first. Otherwise the offsets of a topic in the trash would be purged like those of an erased topic.
        let mut left = self.follow_renames(step, offsets_max);
        if left == 0 {
            return;
        }
        while let Some((topic, mut cursor)) = self.to_purge.pop_first() {
            // The topic may have been created again, even since the last part. The new topic's offsets stay.
            let current = step.topics.topic(topic.as_str()).map(|facts| facts.id);
            while self.topics.contains_key(&topic)
                && let Some(group) = self.group_after(cursor.as_ref()).cloned()
            {
                let keys = self.keys_to_purge(&group, &topic, current);
                left = left.saturating_sub(keys.len() + 1);
                for key in keys {
                    let record = self.tombstone(key);
                    step.record(record);
                }
                cursor = Some(group);
                if left == 0 {
                    self.to_purge.insert(topic, cursor);
                    return;
                }
            }
        }
    }

    fn keys_to_purge(
        &self,
        group: &GroupId,
        topic: &TopicName,
        current: Option<TopicId>,
    ) -> Vec<OffsetKey> {
        let partitions = self.groups.get(group).and_then(|topics| topics.get(topic));
        partitions
            .into_iter()
            .flatten()
            .filter(|(_, offset)| current.is_none_or(|current| offset.topic_id != current))
            .map(|(partition, _)| OffsetKey {
                group: group.clone(),
                topic: topic.clone(),
                partition: *partition,
            })
            .collect()
    }
}
