//! Calls about groups that do not reach their coordinator.

use thalweg_kafka::messages::{
    ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatResponse, DeleteGroupsResponse,
    DescribeGroupsResponse, HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse, SyncGroupResponse, consumer_group_describe, delete_groups,
    describe_groups, offset_commit, offset_fetch,
};
use thalweg_kafka::{KafkaString, Request, Response};
use thalweg_types::ErrorCode;

/// Java consumers before 3.9 look for another coordinator on this answer to OffsetFetch, and give up on any other.
const NOT_FETCHED: i16 = ErrorCode::NotCoordinator as i16;

/// The answer with `code` for every group named; `None` for a call that names no groups.
pub fn refuse_group_call(request: &Request, code: ErrorCode) -> Option<Response> {
    let error_code = code.code();
    Some(match request {
        Request::JoinGroup(request) => {
            let member_id = request.member_id.clone();
            JoinGroupResponse { error_code, member_id, ..Default::default() }.into()
        }
        Request::SyncGroup(_) => SyncGroupResponse { error_code, ..Default::default() }.into(),
        Request::Heartbeat(_) => HeartbeatResponse { error_code, ..Default::default() }.into(),
        Request::LeaveGroup(_) => LeaveGroupResponse { error_code, ..Default::default() }.into(),
        Request::ConsumerGroupHeartbeat(_) => {
            ConsumerGroupHeartbeatResponse { error_code, ..Default::default() }.into()
        }
        Request::OffsetDelete(_) => {
            OffsetDeleteResponse { error_code, ..Default::default() }.into()
        }
        Request::OffsetCommit(request) => not_committed(request, error_code).into(),
        Request::OffsetFetch(request) => not_fetched(request, NOT_FETCHED).into(),
        Request::DescribeGroups(request) => {
            let group = |group_id| describe_groups::DescribedGroup {
                group_id,
                error_code,
                ..Default::default()
            };
            let groups = request.groups.iter().cloned().map(group).collect();
            DescribeGroupsResponse { groups, ..Default::default() }.into()
        }
        Request::ConsumerGroupDescribe(request) => {
            let group = |group_id| consumer_group_describe::DescribedGroup {
                group_id,
                error_code,
                ..Default::default()
            };
            let groups = request.group_ids.iter().cloned().map(group).collect();
            ConsumerGroupDescribeResponse { groups, ..Default::default() }.into()
        }
        Request::DeleteGroups(request) => {
            let result = |group_id| delete_groups::DeletableGroupResult {
                group_id,
                error_code,
                error_message: None,
            };
            let results = request.groups_names.iter().cloned().map(result).collect();
            DeleteGroupsResponse { results, ..Default::default() }.into()
        }
        _ => return None,
    })
}

fn not_committed(request: &OffsetCommitRequest, error_code: i16) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| topic_not_committed(topic, error_code));
    OffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

pub(crate) fn topic_not_committed(
    topic: &offset_commit::OffsetCommitRequestTopic,
    error_code: i16,
) -> offset_commit::OffsetCommitResponseTopic {
    let partition = |one: &offset_commit::OffsetCommitRequestPartition| {
        offset_commit::OffsetCommitResponsePartition {
            partition_index: one.partition_index,
            error_code,
        }
    };
    offset_commit::OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(partition).collect(),
    }
}

/// Before version 2 there is no place but the partitions for an error.
pub(crate) fn not_fetched(request: &OffsetFetchRequest, error_code: i16) -> OffsetFetchResponse {
    let topics = request.topics.iter().flatten().map(|topic| topic_not_fetched(topic, error_code));
    let groups = request.groups.iter().map(|group| group_not_fetched(group, error_code)).collect();
    OffsetFetchResponse { topics: topics.collect(), groups, error_code, ..Default::default() }
}

pub(crate) fn topic_not_fetched(
    topic: &offset_fetch::OffsetFetchRequestTopic,
    error_code: i16,
) -> offset_fetch::OffsetFetchResponseTopic {
    let partition = |index: &i32| offset_fetch::OffsetFetchResponsePartition {
        partition_index: *index,
        committed_offset: -1,
        metadata: Some(KafkaString::default()),
        error_code,
        ..Default::default()
    };
    offset_fetch::OffsetFetchResponseTopic {
        name: topic.name.clone(),
        partitions: topic.partition_indexes.iter().map(partition).collect(),
    }
}

pub(crate) fn group_not_fetched(
    group: &offset_fetch::OffsetFetchRequestGroup,
    error_code: i16,
) -> offset_fetch::OffsetFetchResponseGroup {
    let group_id = group.group_id.clone();
    offset_fetch::OffsetFetchResponseGroup { group_id, error_code, ..Default::default() }
}
