//! Rows of the calls about groups that name several groups or topics.

use thalweg_access::Refusal;
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use thalweg_kafka::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse, consumer_group_describe, delete_groups, describe_groups,
    find_coordinator,
};
use thalweg_types::NodeId;
use thalweg_types::access::Operation::{ClusterAction, Delete, Describe, Read};

use super::check::{Check, Ruling, sift, take_refused};
use crate::coordinators::{GROUP, MANY_KEYS_SINCE, TRANSACTION};
use crate::refused::{groups as refused, transactions};

/// First version of OffsetFetch that is about several groups (KIP-709).
const MANY_GROUPS_SINCE: i16 = 8;

/// First version of DescribeGroups that has a message.
const DESCRIBE_MESSAGE_SINCE: i16 = 6;

pub(super) fn find_coordinator(
    check: &Check<'_>,
    request: &mut FindCoordinatorRequest,
) -> Result<Ruling, Refusal> {
    let key_type = request.key_type;
    let check_key = |key: &KafkaString| {
        check.rights.check(match key_type {
            GROUP => Describe.on_group(key),
            TRANSACTION => Describe.on_transactional_id(key),
            _ => ClusterAction.on_cluster(),
        })
    };
    if check.version < MANY_KEYS_SINCE {
        return check_key(&request.key).map(|()| Ruling::Pass);
    }
    Ok(sift(
        &mut request.coordinator_keys,
        check_key,
        |key, refusal| find_coordinator::Coordinator {
            key: key.clone(),
            node_id: NodeId::NONE.0,
            port: -1,
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
            ..Default::default()
        },
        |coordinators| FindCoordinatorResponse { coordinators, ..Default::default() },
    ))
}

pub(super) fn commit(check: &Check<'_>, request: &mut OffsetCommitRequest) -> Ruling {
    sift(
        &mut request.topics,
        |topic| {
            check.topic(Read, (&topic.name, topic.topic_id), OffsetCommitRequest::TOPIC_IDS_FROM)
        },
        |topic, refusal| refused::topic_not_committed(topic, refusal.code.code()),
        |topics| OffsetCommitResponse { topics, ..Default::default() },
    )
}

pub(super) fn commit_in_transaction(
    check: &Check<'_>,
    request: &mut TxnOffsetCommitRequest,
) -> Ruling {
    sift(
        &mut request.topics,
        |topic| check.rights.check(Read.on_topic(&topic.name)),
        |topic, refusal| transactions::topic_not_committed(topic, refusal.code.code()),
        |topics| TxnOffsetCommitResponse { topics, ..Default::default() },
    )
}

pub(super) fn delete_offsets(check: &Check<'_>, request: &mut OffsetDeleteRequest) -> Ruling {
    sift(
        &mut request.topics,
        |topic| check.rights.check(Read.on_topic(&topic.name)),
        |topic, refusal| {
            let partition = |one: &OffsetDeleteRequestPartition| OffsetDeleteResponsePartition {
                partition_index: one.partition_index,
                error_code: refusal.code.code(),
            };
            let partitions = topic.partitions.iter().map(partition).collect();
            OffsetDeleteResponseTopic { name: topic.name.clone(), partitions }
        },
        |topics| OffsetDeleteResponse { topics, ..Default::default() },
    )
}

/// The coordinator is asked even if no topic is left, because its error for the group comes first.
pub(super) fn fetch_offsets(
    check: &Check<'_>,
    request: &mut OffsetFetchRequest,
) -> Result<Ruling, Refusal> {
    let mut response = OffsetFetchResponse::default();
    if check.version < MANY_GROUPS_SINCE {
        check.rights.check(Describe.on_group(&request.group_id))?;
        if let Some(topics) = &mut request.topics {
            response.topics = take_refused(
                topics,
                |topic| check.rights.check(Describe.on_topic(&topic.name)),
                |topic, refusal| refused::topic_not_fetched(topic, refusal.code.code()),
            );
        }
    } else {
        response.groups = take_refused(
            &mut request.groups,
            |group| check.rights.check(Describe.on_group(&group.group_id)),
            |group, refusal| refused::group_not_fetched(group, refusal.code.code()),
        );
        if request.groups.is_empty() && !response.groups.is_empty() {
            return Ok(Ruling::Answer(Box::new(response.into())));
        }
        response.groups.extend(request.groups.iter_mut().filter_map(|one| take_topics(check, one)));
    }
    Ok(match response.topics.is_empty() && response.groups.is_empty() {
        true => Ruling::Pass,
        false => Ruling::PassRest(Box::new(response.into())),
    })
}

/// Takes out the forbidden topics of an allowed group; `None` if there are none.
fn take_topics(
    check: &Check<'_>,
    group: &mut OffsetFetchRequestGroup,
) -> Option<OffsetFetchResponseGroup> {
    let refuse = |topic: &OffsetFetchRequestTopics, refusal: &Refusal| {
        let partition = |index: &i32| OffsetFetchResponsePartitions {
            partition_index: *index,
            committed_offset: -1,
            metadata: Some(KafkaString::default()),
            error_code: refusal.code.code(),
            ..Default::default()
        };
        let partitions = topic.partition_indexes.iter().map(partition).collect();
        OffsetFetchResponseTopics { name: topic.name.clone(), topic_id: topic.topic_id, partitions }
    };
    let topics = take_refused(
        group.topics.as_mut()?,
        |topic| {
            check.topic(Describe, (&topic.name, topic.topic_id), OffsetFetchRequest::TOPIC_IDS_FROM)
        },
        refuse,
    );
    let group_id = group.group_id.clone();
    (!topics.is_empty()).then_some(OffsetFetchResponseGroup { group_id, topics, error_code: 0 })
}

pub(super) fn describe(check: &Check<'_>, request: &mut DescribeGroupsRequest) -> Ruling {
    sift(
        &mut request.groups,
        |group| check.rights.check(Describe.on_group(group)),
        |group, refusal| describe_groups::DescribedGroup {
            group_id: group.clone(),
            error_code: refusal.code.code(),
            error_message: check
                .message(refusal)
                .filter(|_| check.version >= DESCRIBE_MESSAGE_SINCE),
            ..Default::default()
        },
        |groups| DescribeGroupsResponse { groups, ..Default::default() },
    )
}

pub(super) fn describe_consumer(
    check: &Check<'_>,
    request: &mut ConsumerGroupDescribeRequest,
) -> Ruling {
    sift(
        &mut request.group_ids,
        |group| check.rights.check(Describe.on_group(group)),
        |group, refusal| consumer_group_describe::DescribedGroup {
            group_id: group.clone(),
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
            ..Default::default()
        },
        |groups| ConsumerGroupDescribeResponse { groups, ..Default::default() },
    )
}

pub(super) fn delete(check: &Check<'_>, request: &mut DeleteGroupsRequest) -> Ruling {
    sift(
        &mut request.groups_names,
        |group| check.rights.check(Delete.on_group(group)),
        |group, refusal| delete_groups::DeletableGroupResult {
            group_id: group.clone(),
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
        },
        |results| DeleteGroupsResponse { results, ..Default::default() },
    )
}
