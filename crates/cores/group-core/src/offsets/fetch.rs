//! OffsetFetch: what a group has committed.

use std::sync::Arc;

use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

use super::{Offsets, resolve};
use crate::record::{CommittedOffset, OffsetKey};
use crate::request::{FetchOffsets, TopicPartitions, TopicRef};
use crate::response::{FetchedOffset, FetchedTopic};
use crate::step::Step;
use crate::topics::Topics;

impl Offsets {
    pub(crate) fn fetch(&self, step: &Step<'_>, fetch: &FetchOffsets) -> Vec<FetchedTopic> {
        match &fetch.topics {
            Some(topics) => {
                topics.iter().map(|topic| self.fetch_topic(step, fetch, topic)).collect()
            }
            None => self.fetch_all(step, fetch),
        }
    }

    fn fetch_topic(
        &self,
        step: &Step<'_>,
        fetch: &FetchOffsets,
        topic: &TopicPartitions,
    ) -> FetchedTopic {
        let name = resolve(&topic.topic, step.topics);
        let unknown = name.is_none() && matches!(topic.topic, TopicRef::Id(_));
        let one = |partition: &PartitionIndex| {
            if unknown {
                return nothing(*partition, ErrorCode::UnknownTopicId);
            }
            if name.as_ref().is_some_and(|name| self.is_unstable(step, fetch, name, *partition)) {
                return nothing(*partition, ErrorCode::UnstableOffsetCommit);
            }
            let found = name.as_ref().and_then(|name| {
                self.get(&fetch.group, name, *partition)
                    .filter(|found| is_of_this_topic(found, name, step.topics))
            });
            found.map_or_else(
                || nothing(*partition, ErrorCode::None),
                |found| some(*partition, found),
            )
        };
        FetchedTopic {
            topic: topic.topic.clone(),
            partitions: topic.partitions.iter().map(one).collect(),
        }
    }

    fn fetch_all(&self, step: &Step<'_>, fetch: &FetchOffsets) -> Vec<FetchedTopic> {
        let mut topics = Vec::new();
        for (name, partitions) in self.groups.get(&fetch.group).into_iter().flatten() {
            let current = partitions
                .iter()
                .filter(|(_, found)| is_of_this_topic(found, name, step.topics))
                .map(|(partition, found)| some(*partition, found))
                .collect::<Vec<_>>();
            if !current.is_empty() {
                let topic = TopicRef::Name(Arc::from(name.as_str()));
                topics.push(FetchedTopic { topic, partitions: current });
            }
        }
        for OffsetKey { topic, partition, .. } in self.pending.keys_of(&fetch.group) {
            if self.is_unstable(step, fetch, topic, *partition) {
                mark_unstable(&mut topics, topic, *partition);
            }
        }
        topics
    }

    /// Whether the caller must wait for a transaction. It would otherwise reprocess the records that the transaction is about to commit
    /// (KIP-447).
    fn is_unstable(
        &self,
        step: &Step<'_>,
        fetch: &FetchOffsets,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> bool {
        if !fetch.require_stable || !self.pending.has(&fetch.group) {
            return false;
        }
        let key = OffsetKey { group: fetch.group.clone(), topic: topic.clone(), partition };
        self.pending
            .entries(&key)
            .iter()
            .any(|entry| is_of_this_topic(&entry.offset, topic, step.topics))
    }
}

/// Sets UNSTABLE_OFFSET_COMMIT for the partition in a list sorted by name. Adds the partition if it has no committed offset yet.
fn mark_unstable(topics: &mut Vec<FetchedTopic>, name: &TopicName, partition: PartitionIndex) {
    let is_before =
        |it: &FetchedTopic| matches!(&it.topic, TopicRef::Name(other) if **other < *name.as_str());
    let position = topics.partition_point(is_before);
    let topic = TopicRef::Name(Arc::from(name.as_str()));
    if topics.get(position).is_none_or(|found| found.topic != topic) {
        topics.insert(position, FetchedTopic { topic, partitions: Vec::new() });
    }
    let partitions = &mut topics[position].partitions;
    let refused = nothing(partition, ErrorCode::UnstableOffsetCommit);
    match partitions.binary_search_by_key(&partition, |it| it.partition) {
        Ok(found) => partitions[found] = refused,
        Err(place) => partitions.insert(place, refused),
    }
}

/// False for an offset of a topic in the trash, or of an earlier topic with the same name. If either id is unknown, the name decides.
fn is_of_this_topic(found: &CommittedOffset, name: &TopicName, topics: &dyn Topics) -> bool {
    let current = topics.topic(name.as_str()).map_or(TopicId::ZERO, |facts| facts.id);
    let is_same = found.topic_id.is_zero() || current.is_zero() || found.topic_id == current;
    is_same && topics.aliased(name).is_none()
}

fn some(partition: PartitionIndex, found: &CommittedOffset) -> FetchedOffset {
    FetchedOffset {
        partition,
        offset: found.offset,
        leader_epoch: found.leader_epoch,
        metadata: Arc::clone(&found.metadata),
        error: ErrorCode::None,
    }
}

fn nothing(partition: PartitionIndex, error: ErrorCode) -> FetchedOffset {
    FetchedOffset {
        partition,
        offset: Offset::NONE,
        leader_epoch: LeaderEpoch::NONE,
        metadata: Arc::default(),
        error,
    }
}
