//! OffsetDelete, and deleting all offsets of a group.

use std::collections::BTreeSet;

use thalweg_types::{ErrorCode, GroupId, PartitionIndex, TopicName};

use super::{Offsets, resolve};
use crate::record::OffsetKey;
use crate::request::DeleteOffsets;
use crate::response::TopicErrors;
use crate::step::Step;

impl Offsets {
    /// Deletes offsets of unsubscribed topics. A missing offset is an error only if the partition does not exist either. A stored offset
    /// can be deleted even if its topic is gone.
    pub(crate) fn delete(
        &mut self,
        step: &mut Step<'_>,
        delete: &DeleteOffsets,
        is_subscribed: impl Fn(&TopicName) -> bool,
    ) -> Vec<TopicErrors> {
        let mut answer = Vec::with_capacity(delete.topics.len());
        for topic in &delete.topics {
            let name = resolve(&topic.topic, step.topics);
            let error = match &name {
                None => ErrorCode::UnknownTopicOrPartition,
                Some(name) if is_subscribed(name) => ErrorCode::GroupSubscribedToTopic,
                Some(_) => ErrorCode::None,
            };
            let allowed = name.as_ref().filter(|_| error == ErrorCode::None);
            if let Some(name) = allowed {
                self.leave_to_reset_policy(step, &delete.group, name, &topic.partitions);
            }
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let error = match allowed {
                    Some(name) => self.delete_one(step, &delete.group, name, *partition),
                    None => error,
                };
                partitions.push((*partition, error));
            }
            answer.push(TopicErrors { topic: topic.topic.clone(), partitions });
        }
        answer
    }

    /// Where an offset is deleted, the reset policy applies, in an added partition too. With its last offset, the group leaves the topic.
    fn leave_to_reset_policy(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        topic: &TopicName,
        partitions: &[PartitionIndex],
    ) {
        let Some(facts) = step.topics.topic(topic.as_str()) else { return };
        let deleted: BTreeSet<PartitionIndex> = partitions.iter().copied().collect();
        let is_last = match self.groups.get(group).and_then(|topics| topics.get(topic)) {
            Some(offsets) => offsets.keys().all(|partition| deleted.contains(partition)),
            None => (0..facts.partitions).all(|index| deleted.contains(&PartitionIndex(index))),
        };
        if is_last {
            self.first_uses.forget(step, group, facts.id);
        } else {
            self.first_uses.exempt(step, group, topic, deleted);
        }
    }

    fn delete_one(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> ErrorCode {
        let key = OffsetKey { group: group.clone(), topic: topic.clone(), partition };
        self.pending.tombstone_all(step, &key);
        if self.get(group, topic, partition).is_some() {
            let record = self.tombstone(key);
            step.record(record);
            return ErrorCode::None;
        }
        let facts = step.topics.topic(topic.as_str());
        let exists = facts.is_some_and(|facts| (0..facts.partitions).contains(&partition.0));
        if exists { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition }
    }

    /// Deletes the group's committed offsets. Also deletes its pending ones, so that no marker brings them back.
    pub(crate) fn delete_group(&mut self, step: &mut Step<'_>, group: &GroupId) {
        self.first_uses.forget_group(step, group);
        for key in self.pending.keys_of(group).cloned().collect::<Vec<_>>() {
            self.pending.tombstone_all(step, &key);
        }
        let keys: Vec<OffsetKey> = self
            .groups
            .get(group)
            .into_iter()
            .flatten()
            .flat_map(|(topic, partitions)| {
                partitions.keys().map(|partition| OffsetKey {
                    group: group.clone(),
                    topic: topic.clone(),
                    partition: *partition,
                })
            })
            .collect();
        for key in keys {
            let record = self.tombstone(key);
            step.record(record);
        }
    }
}
