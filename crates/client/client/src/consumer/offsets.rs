//! Looking up offsets: what a group has committed, and what a partition has at a time or at its ends.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_client_core::fetches::{Cursor, Position, Stored, offsets_request};
use thalweg_client_core::wire::{by_topic, error_code};
use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::OffsetFetchRequest;
use thalweg_kafka_codec::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use thalweg_types::{
    ErrorCode, GroupId, IsolationLevel, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicName,
    TopicPartition,
};

use super::coordinator::Coordinator;
use crate::cluster::Cluster;
use crate::{Error, Operation};

/// The last version of OffsetFetch and OffsetCommit that names topics.
pub(super) const BY_NAME_MAX: i16 = 9;
const STABLE_FROM: i16 = 7;
const GROUPS_FROM: i16 = 8;

type Committed = BTreeMap<TopicPartition, Result<Option<Stored>, ErrorCode>>;

/// One attempt. An offset that an open transaction may change is refused until the transaction ends.
pub(super) async fn committed(
    cluster: &Cluster,
    group: &GroupId,
    partitions: &[TopicPartition],
) -> Result<Committed, Error> {
    let coordinator = Coordinator::new(cluster, group);
    let build = |version: i16| {
        Ok((version.min(BY_NAME_MAX), committed_request(version, group, partitions)))
    };
    let response = coordinator.call(Duration::ZERO, build).await?;
    let code = response.groups.first().map_or(response.error_code, |group| group.error_code);
    coordinator.note(error_code(code));
    Error::check(Operation::Offsets, code, None)?;

    let mut committed = Committed::new();
    // The versions have two sets of structures with the same fields.
    macro_rules! gather {
        ($topics:expr) => {
            for topic in $topics {
                for found in &topic.partitions {
                    let cursor = Cursor {
                        offset: Offset(found.committed_offset),
                        epoch: LeaderEpoch(found.committed_leader_epoch),
                    };
                    let metadata = found.metadata.as_deref().unwrap_or_default().to_owned();
                    coordinator.note(error_code(found.error_code));
                    let stored =
                        match error_code(found.error_code) {
                            ErrorCode::None => Ok((cursor.offset >= Offset::ZERO)
                                .then_some(Stored { cursor, metadata })),
                            code => Err(code),
                        };
                    committed.extend(
                        named(&topic.name, found.partition_index)
                            .map(|partition| (partition, stored)),
                    );
                }
            }
        };
    }
    gather!(&response.topics);
    gather!(response.groups.iter().flat_map(|group| &group.topics));
    Ok(committed)
}

fn committed_request(
    version: i16,
    group: &GroupId,
    partitions: &[TopicPartition],
) -> OffsetFetchRequest {
    let group_id: KafkaString = group.shared().into();
    let topics = by_topic(partitions.iter().map(|one| (&one.topic, one.partition.0))).into_iter();
    let mut request =
        OffsetFetchRequest { require_stable: version >= STABLE_FROM, ..Default::default() };
    if version >= GROUPS_FROM {
        let topic = |(name, partition_indexes): (&TopicName, _)| OffsetFetchRequestTopics {
            name: name.into(),
            partition_indexes,
            ..Default::default()
        };
        let topics = Some(topics.map(topic).collect());
        request.groups = vec![OffsetFetchRequestGroup { group_id, topics, ..Default::default() }];
    } else {
        let topic = |(name, partition_indexes): (&TopicName, _)| OffsetFetchRequestTopic {
            name: name.into(),
            partition_indexes,
        };
        (request.group_id, request.topics) = (group_id, Some(topics.map(topic).collect()));
    }
    request
}

/// One attempt with fresh metadata. `None` where no record is as late as the time that was asked for.
pub(super) async fn at_leaders(
    cluster: &Cluster,
    isolation: IsolationLevel,
    wanted: &BTreeMap<TopicPartition, Position>,
) -> Result<BTreeMap<TopicPartition, Option<Offset>>, Error> {
    let metadata = cluster.metadata();
    let mut by_leader = BTreeMap::<NodeId, Vec<_>>::new();
    for (partition, position) in wanted {
        let refusal = |code| Error::refused(Operation::Offsets, code).at(partition.clone());
        let known = metadata
            .partition(partition)
            .ok_or_else(|| refusal(ErrorCode::UnknownTopicOrPartition))?;
        let leader = known.leader.ok_or_else(|| refusal(ErrorCode::LeaderNotAvailable))?;
        by_leader.entry(leader).or_default().push((partition, known.leader_epoch, *position));
    }
    let mut calls = Vec::new();
    for (leader, wanted) in by_leader {
        calls.push(cluster.connection(leader).await?.call(offsets_request(isolation, wanted)));
    }
    let mut offsets = BTreeMap::new();
    for call in calls {
        for topic in call.await?.topics {
            for found in topic.partitions {
                let Some(partition) = named(&topic.name, found.partition_index) else { continue };
                Error::check(Operation::Offsets, found.error_code, None)
                    .map_err(|error| error.at(partition.clone()))?;
                offsets.insert(partition, (found.offset >= 0).then_some(Offset(found.offset)));
            }
        }
    }
    Ok(offsets)
}

pub(super) fn named(topic: &str, index: i32) -> Option<TopicPartition> {
    Some(TopicPartition { topic: TopicName::new(topic).ok()?, partition: PartitionIndex(index) })
}
