//! Groups and their offsets, in the Kafka protocol's messages.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use thalweg_client_core::added;
use thalweg_kafka::messages::{
    ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest, offset_commit, offset_fetch,
};
use thalweg_kafka::{Request, Response};
use thalweg_metadata_core::{Coordinator, Image};
use thalweg_routes::ClientRef;
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorKey, ErrorCode, OFFSETS_TOPIC, Offset, PartitionIndex, TopicIdPartition, TopicName,
    TopicPartition,
};

use super::{Cluster as _, Group, GroupOffset, LOG_START, Routed};

const CLIENT_ID: &str = "thalweg-backup";
/// The first version of ListGroups that returns a group's type.
const LIST_VERSION: i16 = 5;
/// The last version of the offset requests that identifies topics by name.
const OFFSETS_VERSION: i16 = 9;

pub(super) type Offsets = Vec<GroupOffset<TopicPartition>>;

/// A coordinator lists the groups of the partitions that it serves, and does not mention other partitions. So the list is complete only if
/// every partition was served before it was made, and none has moved since.
pub(super) async fn list(cluster: &Routed) -> Result<Vec<Group>, Error> {
    let image = cluster.feed.image();
    let assigned = assignments(&image);
    try_join_all(probes(&image, assigned.len()).iter().map(|id| committed(cluster, id))).await?;
    let mut awaited: BTreeSet<_> = assigned.iter().flatten().filter_map(|it| it.node).collect();
    let (request, mut groups) = (ListGroupsRequest::default().into(), BTreeSet::new());
    for (node, answer) in cluster.coordinators.call_each(client(), request, LIST_VERSION).await {
        if !awaited.remove(&node) {
            continue;
        }
        let Response::ListGroups(answer) = answer? else { return Err(unexpected()) };
        check(answer.error_code)?;
        groups.extend(answer.groups.into_iter().map(|it| Group {
            id: it.group_id.to_string(),
            is_share_group: it.group_type.eq_ignore_ascii_case("share"),
        }));
    }
    if !awaited.is_empty() || assignments(&*cluster.latest().await?) != assigned {
        let message = "groups are moving to other coordinators";
        return Err(Error::new(ErrorCode::CoordinatorNotAvailable, message));
    }
    Ok(groups.into_iter().collect())
}

fn assignments(image: &Image) -> Vec<Option<Coordinator>> {
    let of_topic = image.topic(OFFSETS_TOPIC).into_iter().flat_map(|topic| {
        topic.partitions.keys().map(|&partition| TopicIdPartition { topic_id: topic.id, partition })
    });
    of_topic.map(|id| image.coordinator_of(id)).collect()
}

/// A group id for each partition of `__consumer_offsets`. Asking for its offsets creates nothing.
fn probes(image: &Image, count: usize) -> Vec<String> {
    let mut probes = BTreeMap::new();
    for id in (0_u64..).map(|number| format!("{CLIENT_ID}-{number}")) {
        if probes.len() == count {
            break;
        }
        probes.entry(image.partition_for(CoordinatorKey::Group(&id))).or_insert(id);
    }
    probes.into_values().collect()
}

pub(super) async fn committed(cluster: &Routed, group: &str) -> Result<Offsets, Error> {
    let asked = offset_fetch::OffsetFetchRequestGroup {
        group_id: group.into(),
        member_epoch: added::ASKING_EPOCH.0,
        topics: None,
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: vec![asked], ..Default::default() };
    let answer = ask(cluster, group, request.into(), OFFSETS_VERSION).await?;
    let Response::OffsetFetch(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    check_group(found.error_code)?;
    let mut offsets = Vec::new();
    for topic in found.topics {
        for it in topic.partitions {
            check(it.error_code)?;
            let metadata = it.metadata.map(|text| text.to_string()).unwrap_or_default();
            let is_added = it.committed_leader_epoch == added::MARK.0;
            let committed = (it.committed_offset >= 0).then_some(Offset(it.committed_offset));
            let start = if is_added { Some(LOG_START) } else { committed };
            offsets.extend(offset(&topic.name, it.partition_index, start, metadata));
        }
    }
    Ok(offsets)
}

/// Commits the offsets without leader epochs, because an offset that the restore has lowered has none.
pub(super) async fn commit(
    cluster: &Routed,
    group: &str,
    offsets: &[GroupOffset<TopicPartition>],
) -> Result<(), Error> {
    let partition =
        |it: &GroupOffset<TopicPartition>| offset_commit::OffsetCommitRequestPartition {
            partition_index: it.at.partition.0,
            committed_offset: it.offset.0,
            committed_leader_epoch: -1,
            committed_metadata: Some(it.metadata.as_str().into()),
        };
    let topics = by_topic(offsets).map(|(name, its)| offset_commit::OffsetCommitRequestTopic {
        name: name.into(),
        partitions: its.iter().map(partition).collect(),
        ..Default::default()
    });
    let topics = topics.collect();
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    let answer = ask(cluster, group, request.into(), OFFSETS_VERSION).await?;
    let Response::OffsetCommit(answer) = answer else { return Err(unexpected()) };
    answer.topics.iter().flat_map(|it| &it.partitions).try_for_each(|it| check(it.error_code))
}

fn by_topic(
    offsets: &[GroupOffset<TopicPartition>],
) -> impl Iterator<Item = (&str, &[GroupOffset<TopicPartition>])> {
    let runs = offsets.chunk_by(|one, other| one.at.topic == other.at.topic);
    runs.map(|run| (run[0].at.topic.as_str(), run))
}

pub(super) fn offset(
    topic: &str,
    partition: i32,
    offset: Option<Offset>,
    metadata: String,
) -> Option<GroupOffset<TopicPartition>> {
    let at =
        TopicPartition { topic: TopicName::new(topic).ok()?, partition: PartitionIndex(partition) };
    Some(GroupOffset { at, offset: offset?, metadata, share_partition: None })
}

pub(super) async fn ask(
    cluster: &Routed,
    group: &str,
    request: Request,
    version: i16,
) -> Result<Response, Error> {
    cluster.coordinators.call(CoordinatorKey::Group(group), client(), request, version).await
}

fn client() -> ClientRef {
    ClientRef::of_node(CLIENT_ID)
}

/// A group that does not exist has no offsets.
pub(super) fn check_group(code: i16) -> Result<(), Error> {
    if code == ErrorCode::GroupIdNotFound.code() { Ok(()) } else { check(code) }
}

pub(super) fn check(code: i16) -> Result<(), Error> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup => {
            Err(Error::new(ErrorCode::NonEmptyGroup, "the group has members"))
        }
        code => Err(code.into()),
    }
}

pub(super) fn unexpected() -> Error {
    Error::new(ErrorCode::UnknownServerError, "the coordinator returned an unexpected response")
}
