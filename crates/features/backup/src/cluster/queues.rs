//! The share-partitions of share groups, in the messages with which their leaders load and store them.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use thalweg_kafka::Response;
use thalweg_kafka::messages::describe_share_group_offsets::AskedGroup;
use thalweg_kafka::messages::store_windows::{ChangedBlock, ChangedWindow};
use thalweg_kafka::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, LoadWindowRequest,
    LoadWindowResponse, StoreWindowsRequest,
};
use thalweg_metadata_core::{SHARE_BACKUP_LEVEL, THALWEG_VERSION};
use thalweg_rpc::Error;
use thalweg_share_core::{Block, Changes};
use thalweg_types::{ErrorCode, Offset, TopicIdPartition, TopicPartition, Uuid};

use super::groups::{Offsets, ask, check, check_group, offset, unexpected};
use super::{GroupOffset, Routed};

/// For one group.
const CALLS_AT_ONCE: usize = 16;

pub(super) async fn read(cluster: &Routed, group: &str) -> Result<Offsets, Error> {
    let groups = vec![AskedGroup { group_id: group.into(), topics: None }];
    let answer = ask(cluster, group, DescribeShareGroupOffsetsRequest { groups }.into(), 0).await?;
    let Response::DescribeShareGroupOffsets(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    check_group(found.error_code)?;
    let mut reads = Vec::new();
    for topic in found.topics {
        for it in topic.partitions {
            check(it.error_code)?;
            let start = (it.start_offset >= 0).then_some(Offset(it.start_offset));
            if let Some(start) = offset(&topic.topic_name, it.partition_index, start, String::new())
            {
                reads.push(with_share_partition(cluster, group, topic.topic_id, start));
            }
        }
    }
    stream::iter(reads).buffered(CALLS_AT_ONCE).try_collect().await
}

/// A partition gets its position together with its unfinished records, so a restore that is interrupted finds both or neither.
pub(super) async fn write(
    cluster: &Routed,
    group: &str,
    offsets: &[GroupOffset<TopicPartition>],
) -> Result<(), Error> {
    // A reset of nothing creates the group, and is refused if it has members.
    let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics: Vec::new() };
    let answer = ask(cluster, group, request.into(), 0).await?;
    let Response::AlterShareGroupOffsets(answer) = answer else { return Err(unexpected()) };
    check(answer.error_code)?;
    let mut writes = Vec::new();
    for offset in offsets {
        writes.push(write_one(cluster, group, offset));
    }
    stream::iter(writes).buffered(CALLS_AT_ONCE).try_collect().await
}

async fn with_share_partition(
    cluster: &Routed,
    group: &str,
    topic_id: Uuid,
    start: GroupOffset<TopicPartition>,
) -> Result<GroupOffset<TopicPartition>, Error> {
    if cluster.feed.image().feature_level(THALWEG_VERSION) < SHARE_BACKUP_LEVEL {
        return Ok(start);
    }
    let request = LoadWindowRequest {
        group_id: group.into(),
        topic_id,
        partition: start.at.partition.0,
        only_reads: true,
        ..Default::default()
    };
    let stored = load(cluster, group, request).await?;
    check_group(stored.error_code)?;
    let mut blocks = Vec::new();
    for block in &stored.blocks {
        let runs = Block::decode(&block.runs)
            .map_err(|error| Error::new(ErrorCode::UnknownServerError, error.to_string()))?;
        blocks.push((block.index, runs));
    }
    // A partition that was added has a position before anything is stored for it.
    let share_partition = if stored.error_code == 0 && stored.frontier >= 0 {
        Changes { frontier: Offset(stored.frontier), blocks }
    } else {
        Changes { frontier: start.offset, blocks: Vec::new() }
    };
    Ok(GroupOffset { share_partition: Some(share_partition), ..start })
}

async fn write_one(
    cluster: &Routed,
    group: &str,
    GroupOffset { at, offset, share_partition, .. }: &GroupOffset<TopicPartition>,
) -> Result<(), Error> {
    let (image, partition) = (cluster.feed.image(), at.partition);
    let topic_id = image.topic(at.topic.as_str()).ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
    let state = image.partition_by_id(TopicIdPartition { topic_id, partition });
    let request = LoadWindowRequest {
        group_id: group.into(),
        topic_id: topic_id.0,
        partition: partition.0,
        leader_epoch: state.ok_or(ErrorCode::UnknownTopicOrPartition)?.leader_epoch.0,
        ..Default::default()
    };
    let loaded = load(cluster, group, request).await?;
    check(loaded.error_code)?;
    let mut window = ChangedWindow {
        topic_id: topic_id.0,
        partition: partition.0,
        window_id: loaded.window_id,
        sequence: 1,
        frontier: share_partition.as_ref().map_or(*offset, |it| it.frontier).0,
        blocks: Vec::new(),
    };
    for (index, block) in share_partition.iter().flat_map(|it| &it.blocks) {
        window.blocks.push(ChangedBlock { index: *index, runs: block.encode() });
    }
    let request = StoreWindowsRequest { group_id: group.into(), windows: vec![window] };
    let Response::StoreWindows(answer) = ask(cluster, group, request.into(), 0).await? else {
        return Err(unexpected());
    };
    check(answer.error_code)?;
    answer.window_codes.into_iter().try_for_each(check)
}

async fn load(
    cluster: &Routed,
    group: &str,
    request: LoadWindowRequest,
) -> Result<LoadWindowResponse, Error> {
    match ask(cluster, group, request.into(), 0).await? {
        Response::LoadWindow(response) => Ok(response),
        _ => Err(unexpected()),
    }
}
