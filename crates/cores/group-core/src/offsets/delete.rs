//! OffsetDelete, and deleting all offsets of a group.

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
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let error = match name.as_ref().filter(|_| error == ErrorCode::None) {
                    Some(name) => self.delete_one(step, &delete.group, name, *partition),
                    None => error,
                };
                partitions.push((*partition, error));
            }
            answer.push(TopicErrors { topic: topic.topic.clone(), partitions });
        }
        answer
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
