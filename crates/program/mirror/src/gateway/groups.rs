//! This cluster's groups and their offsets, for a mirror.

use thalweg_mirror_core::round::{Committed, Offsets};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::admin::v1::reset_group_offsets_request::To;
use thalweg_proto::consumer::v1::{CommitRequest, CommittedOffsetsRequest, OffsetToCommit};
use thalweg_proto::stubs::Transport;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

use super::{Gateway, ITEMS_PER_CALL, refusal, unexpected};
use crate::{Error, Group, GroupOffsets};

pub(super) async fn list(
    target: &Gateway<impl Transport + Clone + Sync>,
) -> Result<Vec<Group>, Error> {
    // A queue's progress through its dead letters moves with it.
    let request = admin::ListGroupsRequest { include_internal: true, ..Default::default() };
    let listed = target.call(target.all_groups(request)).await?;
    listed.unreached.into_iter().try_for_each(|coordinator| refusal(coordinator.error))?;
    let groups = listed.groups.into_iter().map(|group| Group {
        is_queue: group.r#type() == admin::GroupType::Share,
        has_members: !matches!(group.state(), admin::GroupState::Empty | admin::GroupState::Dead),
        id: group.group_id,
    });
    Ok(groups.collect())
}

pub(super) async fn offsets(
    target: &Gateway<impl Transport + Clone + Sync>,
    group: &Group,
    must_be_stable: bool,
) -> Result<GroupOffsets, Error> {
    let read = if group.is_queue {
        starts(target, group).await
    } else {
        committed(target, group, must_be_stable).await
    };
    match read {
        Err(error) if error.code == Some(ErrorCode::GroupIdNotFound) => Ok(GroupOffsets::default()),
        read => read,
    }
}

pub(super) async fn commit(
    target: &Gateway<impl Transport + Clone + Sync>,
    group: &Group,
    offsets: Offsets,
) -> Result<(), Error> {
    if group.is_queue {
        for (at, start) in offsets {
            let request = admin::ResetGroupOffsetsRequest {
                group_id: group.id.clone(),
                scopes: vec![admin::ResetScope {
                    topic: at.topic.to_string(),
                    partitions: vec![at.partition.0],
                    offsets: Vec::new(),
                }],
                to: Some(To::Offset(start.offset.0)),
                dry_run: false,
                share_group: true,
                running: false,
            };
            let reset = target.call(target.admin().reset_group_offsets(request)).await?;
            reset.partitions.into_iter().try_for_each(|partition| refusal(partition.error))?;
        }
        return Ok(());
    }
    let offsets = offsets.into_iter().map(|(at, Committed { offset, leader_epoch, metadata })| {
        OffsetToCommit {
            topic: at.topic.to_string(),
            partition: at.partition.0,
            offset: offset.0,
            leader_epoch: (leader_epoch != LeaderEpoch::NONE).then_some(leader_epoch.0),
            metadata,
        }
    });
    for offsets in Vec::from_iter(offsets).chunks(ITEMS_PER_CALL) {
        let request =
            CommitRequest { group_id: group.id.clone(), member: None, offsets: offsets.to_vec() };
        let committed = target.call(target.consumer().commit(request)).await?;
        committed.partitions.into_iter().try_for_each(|partition| refusal(partition.error))?;
    }
    Ok(())
}

async fn committed(
    target: &Gateway<impl Transport + Clone + Sync>,
    group: &Group,
    require_stable: bool,
) -> Result<GroupOffsets, Error> {
    let request = CommittedOffsetsRequest {
        group_id: group.id.clone(),
        partitions: Vec::new(),
        require_stable,
    };
    let mut found = GroupOffsets::default();
    for it in target.call(target.consumer().committed_offsets(request)).await?.offsets {
        let at = partition(&it.topic, it.partition)?;
        match (refusal(it.error), it.offset.map(Offset)) {
            (Err(error), _) if error.code == Some(ErrorCode::UnstableOffsetCommit) => {
                found.unstable.push(at)
            }
            (Err(error), _) => return Err(error),
            (Ok(()), Some(offset)) => {
                let leader_epoch = it.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch);
                found.offsets.insert(at, Committed { offset, leader_epoch, metadata: it.metadata });
            }
            (Ok(()), None) => {}
        }
    }
    Ok(found)
}

/// A queue's oldest unfinished records.
async fn starts(
    target: &Gateway<impl Transport + Clone + Sync>,
    group: &Group,
) -> Result<GroupOffsets, Error> {
    let request = admin::GroupLagRequest { group_ids: vec![group.id.clone()], records_only: true };
    let mut found = GroupOffsets::default();
    for lag in target.call(target.admin().group_lag(request)).await?.groups {
        refusal(lag.error)?;
        for it in lag.partitions {
            let Some(offset) = it.committed_offset.map(Offset) else { continue };
            let start =
                Committed { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() };
            found.offsets.insert(partition(&it.topic, it.partition)?, start);
        }
    }
    Ok(found)
}

fn partition(topic: &str, index: i32) -> Result<TopicPartition, Error> {
    Ok(TopicPartition {
        topic: TopicName::new(topic).map_err(unexpected)?,
        partition: PartitionIndex(index),
    })
}
