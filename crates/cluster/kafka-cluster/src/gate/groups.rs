//! Permission checks for the group calls that name several groups or topics.

use thalweg_access::Refusal;
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup};
use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use thalweg_types::access::Operation::{ClusterAction, Delete, Describe, Read};

use super::check::{Check, Ruling};
use crate::coordinators::{GROUP, MANY_KEYS_SINCE, TRANSACTION};

/// First version of OffsetFetch that is about several groups (KIP-709).
const MANY_GROUPS_SINCE: i16 = 8;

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
    Ok(check.sift(&mut request.coordinator_keys, check_key, |coordinators| {
        FindCoordinatorResponse { coordinators, ..Default::default() }
    }))
}

pub(super) fn commit(check: &Check<'_>, request: &mut OffsetCommitRequest) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| {
            check.topic(Read, (&topic.name, topic.topic_id), OffsetCommitRequest::TOPIC_IDS_FROM)
        },
        |topics| OffsetCommitResponse { topics, ..Default::default() },
    )
}

pub(super) fn commit_in_transaction(
    check: &Check<'_>,
    request: &mut TxnOffsetCommitRequest,
) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Read.on_topic(&topic.name)),
        |topics| TxnOffsetCommitResponse { topics, ..Default::default() },
    )
}

pub(super) fn delete_offsets(check: &Check<'_>, request: &mut OffsetDeleteRequest) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Read.on_topic(&topic.name)),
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
            response.topics = check
                .take_refused(topics, |topic| check.rights.check(Describe.on_topic(&topic.name)));
        }
    } else {
        response.groups = check.take_refused(&mut request.groups, |group| {
            check.rights.check(Describe.on_group(&group.group_id))
        });
        if request.groups.is_empty() && !response.groups.is_empty() {
            return Ok(Ruling::Answer(Box::new(response.into())));
        }
        response.groups.extend(request.groups.iter_mut().filter_map(|one| take_topics(check, one)));
    }
    Ok(if response.topics.is_empty() && response.groups.is_empty() {
        Ruling::Pass
    } else {
        Ruling::PassRest(Box::new(response.into()))
    })
}

/// Takes out the forbidden topics of an allowed group; `None` if there are none.
fn take_topics(
    check: &Check<'_>,
    group: &mut OffsetFetchRequestGroup,
) -> Option<OffsetFetchResponseGroup> {
    let topics = check.take_refused(group.topics.as_mut()?, |topic| {
        check.topic(Describe, (&topic.name, topic.topic_id), OffsetFetchRequest::TOPIC_IDS_FROM)
    });
    let group_id = group.group_id.clone();
    (!topics.is_empty()).then_some(OffsetFetchResponseGroup { group_id, topics, error_code: 0 })
}

pub(super) fn describe(check: &Check<'_>, request: &mut DescribeGroupsRequest) -> Ruling {
    check.sift(
        &mut request.groups,
        |group| check.rights.check(Describe.on_group(group)),
        |groups| DescribeGroupsResponse { groups, ..Default::default() },
    )
}

pub(super) fn describe_consumer(
    check: &Check<'_>,
    request: &mut ConsumerGroupDescribeRequest,
) -> Ruling {
    check.sift(
        &mut request.group_ids,
        |group| check.rights.check(Describe.on_group(group)),
        |groups| ConsumerGroupDescribeResponse { groups, ..Default::default() },
    )
}

pub(super) fn delete(check: &Check<'_>, request: &mut DeleteGroupsRequest) -> Ruling {
    check.sift(
        &mut request.groups_names,
        |group| check.rights.check(Delete.on_group(group)),
        |results| DeleteGroupsResponse { results, ..Default::default() },
    )
}
