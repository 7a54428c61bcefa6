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
        Request::OffsetFetch(request) => not_fetched(request).into(),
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
            let result = |group_id| delete_groups::DeletableGroupResult { group_id, error_code };
            let results = request.groups_names.iter().cloned().map(result).collect();
            DeleteGroupsResponse { results, ..Default::default() }.into()
        }
        _ => return None,
    })
}

fn not_committed(request: &OffsetCommitRequest, error_code: i16) -> OffsetCommitResponse {
    let topic = |topic: &offset_commit::OffsetCommitRequestTopic| {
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
    };
    OffsetCommitResponse {
        topics: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Before version 2 there is no place but the partitions for an error.
fn not_fetched(request: &OffsetFetchRequest) -> OffsetFetchResponse {
    let topic = |topic: &offset_fetch::OffsetFetchRequestTopic| {
        let partition = |index: &i32| offset_fetch::OffsetFetchResponsePartition {
            partition_index: *index,
            committed_offset: -1,
            metadata: Some(KafkaString::default()),
            error_code: NOT_FETCHED,
            ..Default::default()
        };
        offset_fetch::OffsetFetchResponseTopic {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(partition).collect(),
        }
    };
    let topics = request.topics.iter().flatten().map(topic).collect();
    let group =
        |group: &offset_fetch::OffsetFetchRequestGroup| offset_fetch::OffsetFetchResponseGroup {
            group_id: group.group_id.clone(),
            error_code: NOT_FETCHED,
            ..Default::default()
        };
    let groups = request.groups.iter().map(group).collect();
    OffsetFetchResponse { topics, groups, error_code: NOT_FETCHED, ..Default::default() }
}
