//! OffsetFetch: what a group has committed.

use std::sync::Arc;

use thalweg_client_core::added;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

use super::{Offsets, resolve};
use crate::record::{CommittedOffset, OffsetKey};
use crate::request::{FetchOffsets, TopicPartitions, TopicRef};
use crate::response::{FetchedOffset, FetchedTopic};
use crate::step::Step;
use crate::topics::Topics;

impl FetchOffsets {
    /// Whether one of Thalweg's own nodes asks, which gets a mark for each added partition.
    pub fn asks_for_marks(&self) -> bool {
        self.member.is_none() && self.member_epoch == added::ASKING_EPOCH
    }
}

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
        let facts = name.as_ref().and_then(|name| step.topics.topic(name.as_str()));
        let first_use = facts.and_then(|facts| self.first_uses.get(&fetch.group, facts.id));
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
            if let Some(found) = found {
                return some(*partition, found);
            }
            // A node's metadata may be newer than ours. Before a Kafka client's call, the shell has brought ours up to date.
            let may_exist =
                fetch.asks_for_marks() || facts.is_some_and(|facts| partition.0 < facts.partitions);
            let is_added = may_exist && first_use.is_some_and(|first| first.is_added(*partition));
            let answer = if is_added { added_answer(step, fetch) } else { None };
            match answer {
                Some(answer) => FetchedOffset { partition: *partition, ..answer },
                None => nothing(*partition, ErrorCode::None),
            }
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
        self.list_added(step, fetch, &mut topics);
        for OffsetKey { topic, partition, .. } in self.pending.keys_of(&fetch.group) {
            if self.is_unstable(step, fetch, topic, *partition) {
                put(&mut topics, topic, nothing(*partition, ErrorCode::UnstableOffsetCommit));
            }
        }
        topics
    }

    /// Lists the added partitions that have no offset, if the caller may learn of them.
    fn list_added(&self, step: &Step<'_>, fetch: &FetchOffsets, topics: &mut Vec<FetchedTopic>) {
        let Some(answer) = added_answer(step, fetch) else { return };
        for (topic_id, first) in self.first_uses.of(&fetch.group) {
            let Some(name) = step.topics.name_of(topic_id) else { continue };
            let count = step.topics.topic(name.as_str()).map_or(0, |facts| facts.partitions);
            for partition in (first.partition_count..count).map(PartitionIndex) {
                let found = self.get(&fetch.group, &name, partition);
                let has_offset = found.is_some_and(|it| is_of_this_topic(it, &name, step.topics));
                if first.is_added(partition) && !has_offset {
                    put(topics, &name, FetchedOffset { partition, ..answer.clone() });
                }
            }
        }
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

/// The answer for any added partition without an offset; `None` if the caller gets Kafka's answer for a missing offset.
fn added_answer(step: &Step<'_>, fetch: &FetchOffsets) -> Option<FetchedOffset> {
    let nothing = nothing(PartitionIndex(0), ErrorCode::None);
    if fetch.asks_for_marks() {
        return Some(FetchedOffset { leader_epoch: added::MARK, ..nothing });
    }
    let is_read = step.topics.reads_added_partitions(&fetch.group);
    is_read.then_some(FetchedOffset { offset: Offset::ZERO, ..nothing })
}

/// Adds or replaces a partition's answer in a list sorted by name.
fn put(topics: &mut Vec<FetchedTopic>, name: &TopicName, answer: FetchedOffset) {
    let is_before =
        |it: &FetchedTopic| matches!(&it.topic, TopicRef::Name(other) if **other < *name.as_str());
    let position = topics.partition_point(is_before);
    let topic = TopicRef::Name(Arc::from(name.as_str()));
    if topics.get(position).is_none_or(|found| found.topic != topic) {
        topics.insert(position, FetchedTopic { topic, partitions: Vec::new() });
    }
    let partitions = &mut topics[position].partitions;
    match partitions.binary_search_by_key(&answer.partition, |it| it.partition) {
        Ok(found) => partitions[found] = answer,
        Err(place) => partitions.insert(place, answer),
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
