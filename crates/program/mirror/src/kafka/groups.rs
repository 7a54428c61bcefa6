//! The source's groups and their offsets.

use std::time::Duration;

use thalweg_client::admin::GroupType;
use thalweg_client::raw::{self, Call, To};
use thalweg_kafka_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka_codec::messages::{
    DescribeGroupsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use thalweg_mirror_core::round::{Committed, Offsets};
use thalweg_types::access::Operation;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, progress_group};
use tokio::time::{Instant, sleep};

use super::{Kafka, check, partition};
use crate::{Commit, Error, Group, GroupOffsets};

/// The last versions that ask about one group, and that name topics. The first of them that knows stable offsets is the same.
const FETCH_VERSION_MAX: i16 = 7;
const COMMIT_VERSION_MAX: i16 = 9;

/// The last version that also tells the rights on a group which does not exist.
const DESCRIBE_VERSION_MAX: i16 = 5;

/// How long a read waits for a coordinator that is loading or moving, and its pause between two tries.
const COORDINATOR_WAIT: Duration = Duration::from_secs(20);
const COORDINATOR_PAUSE: Duration = Duration::from_millis(250);

pub(super) async fn list(kafka: &Kafka) -> Result<Vec<Group>, Error> {
    let admin = kafka.admin().await?;
    let mut listed = admin.list_groups().await?;
    // Before Kafka 2.6, the list has no states.
    let untold =
        Vec::from_iter(listed.iter().filter(|it| it.state.is_empty()).map(|it| it.id.as_str()));
    let described = admin.describe_groups(&untold).await;
    for group in &mut listed {
        if let Some(Ok(description)) = described.get(&group.id) {
            group.state.clone_from(&description.state);
        }
    }
    let groups = listed.into_iter().map(|group| Group {
        is_queue: group.group_type == GroupType::Share,
        has_members: !["empty", "dead"].contains(&group.state.to_ascii_lowercase().as_str()),
        id: group.id,
    });
    let mut groups = Vec::from_iter(groups);
    groups.extend(progress_groups(kafka, &groups).await?);
    groups.sort_by(|one, other| one.id.cmp(&other.id));
    Ok(groups)
}

/// The groups that say which of the queues' dead letters are dealt with. Thalweg does not list them.
async fn progress_groups(kafka: &Kafka, listed: &[Group]) -> Result<Vec<Group>, Error> {
    let names = listed.iter().filter(|it| it.is_queue).map(|it| progress_group(&it.id));
    let names = Vec::from_iter(names.filter(|name| listed.iter().all(|it| it.id != *name)));
    let asked = Vec::from_iter(names.iter().map(String::as_str));
    let described = kafka.admin().await?.describe_groups(&asked).await;
    let is_absent = |code| {
        matches!(code, Some(ErrorCode::GroupIdNotFound | ErrorCode::GroupAuthorizationFailed))
    };
    let mut found = Vec::new();
    for (id, result) in described.iter() {
        match result {
            Ok(_) => found.push(Group { id: id.clone(), is_queue: false, has_members: false }),
            Err(error) if is_absent(error.code) => {}
            Err(error) => return Err(error.clone().into()),
        }
    }
    Ok(found)
}

pub(super) async fn offsets(
    kafka: &Kafka,
    group: &Group,
    must_be_stable: bool,
) -> Result<GroupOffsets, Error> {
    let mut found = GroupOffsets::default();
    if group.is_queue {
        let starts = match kafka.admin().await?.list_share_group_offsets(&group.id).await {
            Err(error) if error.code == Some(ErrorCode::GroupIdNotFound) => return Ok(found),
            starts => starts?,
        };
        let committed =
            |offset| Committed { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() };
        found.offsets = starts.into_iter().map(|(at, it)| (at, committed(it.start))).collect();
        return Ok(found);
    }
    let request = |version| OffsetFetchRequest {
        group_id: group.id.as_str().into(),
        topics: None,
        require_stable: must_be_stable && version == FETCH_VERSION_MAX,
        ..Default::default()
    };
    let response =
        read_at_coordinator(kafka, group, FETCH_VERSION_MAX, request, |it| it.error_code).await?;
    for topic in response.topics {
        for it in topic.partitions {
            let Some(at) = partition(&topic.name, it.partition_index) else { continue };
            match check(it.error_code) {
                Ok(()) if it.committed_offset < 0 => {}
                Ok(()) => {
                    let (offset, leader_epoch) =
                        (Offset(it.committed_offset), LeaderEpoch(it.committed_leader_epoch));
                    let metadata = it.metadata.as_deref().unwrap_or_default().to_owned();
                    found.offsets.insert(at, Committed { offset, leader_epoch, metadata });
                }
                Err(error) if error.code == Some(ErrorCode::UnstableOffsetCommit) => {
                    found.unstable.push(at)
                }
                Err(error) => return Err(error.of(at)),
            }
        }
    }
    Ok(found)
}

pub(super) async fn check_commit(kafka: &Kafka, group: &Group) -> Result<(), Error> {
    let request = |_| DescribeGroupsRequest {
        groups: vec![group.id.as_str().into()],
        include_authorized_operations: true,
    };
    let code = |response: &<DescribeGroupsRequest as Call>::Response| {
        response.groups.first().map_or(0, |it| {
            let may_read = it.authorized_operations == i32::MIN
                || it.authorized_operations & (1 << Operation::Read.code()) != 0;
            if may_read || it.error_code != 0 {
                it.error_code
            } else {
                ErrorCode::GroupAuthorizationFailed.code()
            }
        })
    };
    read_at_coordinator(kafka, group, DESCRIBE_VERSION_MAX, request, code).await.map(drop)
}

pub(super) async fn commit(
    kafka: &Kafka,
    group: &Group,
    offsets: Offsets,
) -> Result<Commit, Error> {
    let committed = if group.is_queue {
        let starts: Vec<_> = offsets.into_iter().map(|(at, it)| (at, it.offset)).collect();
        kafka
            .admin()
            .await?
            .alter_share_group_offsets(&group.id, &starts)
            .await
            .all()
            .map(drop)
            .map_err(Error::from)
    } else {
        let mut topics = Vec::<OffsetCommitRequestTopic>::new();
        for (at, it) in offsets {
            if topics.last().is_none_or(|last| *last.name != *at.topic.as_str()) {
                topics.push(OffsetCommitRequestTopic {
                    name: at.topic.as_str().into(),
                    ..Default::default()
                });
            }
            topics.last_mut().expect("it was just pushed").partitions.push(
                OffsetCommitRequestPartition {
                    partition_index: at.partition.0,
                    committed_offset: it.offset.0,
                    committed_leader_epoch: it.leader_epoch.0,
                    committed_metadata: Some(it.metadata.as_str().into()),
                },
            );
        }
        let request = |_| OffsetCommitRequest {
            group_id: group.id.as_str().into(),
            topics,
            ..Default::default()
        };
        let first_error = |response: &<OffsetCommitRequest as Call>::Response| {
            let mut codes =
                response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
            codes.find(|code| *code != 0).unwrap_or(0)
        };
        at_coordinator(kafka, group, COMMIT_VERSION_MAX, request, first_error).await.map(drop)
    };
    Commit::of(committed)
}

/// Only reads are repeated here. A write must not begin long after the survey that allowed it.
async fn read_at_coordinator<R: Call>(
    kafka: &Kafka,
    group: &Group,
    version_max: i16,
    request: impl Fn(i16) -> R,
    code: impl Fn(&R::Response) -> i16,
) -> Result<R::Response, Error> {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    let deadline = Instant::now() + COORDINATOR_WAIT;
    loop {
        match at_coordinator(kafka, group, version_max, &request, &code).await {
            Err(Error {
                code: Some(CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator),
                ..
            }) if Instant::now() < deadline => {}
            answer => return answer,
        }
        sleep(COORDINATOR_PAUSE).await;
    }
}

/// `code` finds the response's error.
async fn at_coordinator<R: Call>(
    kafka: &Kafka,
    group: &Group,
    version_max: i16,
    request: impl FnOnce(i16) -> R,
    code: impl FnOnce(&R::Response) -> i16,
) -> Result<R::Response, Error> {
    let response = kafka.ask(To::Coordinator(&group.id), |coordinator| async move {
        coordinator
            .call_up_to(version_max, request(coordinator.version::<R>()?.min(version_max)))
            .await
    });
    let checked = response.await.and_then(|response| check(code(&response)).map(|()| response));
    if checked.is_err() {
        raw::forget_coordinator(kafka.client().await?, &group.id);
    }
    checked
}
