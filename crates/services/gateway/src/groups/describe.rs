//! Lists, describes and deletes groups through their coordinators, in one format for all group types.

use thalweg_kafka::consumer_protocol::{PROTOCOL_TYPE, Subscription, decode_assignment};
use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    Response, consumer_group_describe as consumer, describe_groups as classic,
};
use thalweg_metadata_core::config::{bookkeeping, is_bookkeeping};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{CoordinatorKey, ErrorCode};

use super::by_topic;
use crate::call::Call;
use crate::coordinators::{self, Listed, list_all, unexpected};

const CONSUMER_DESCRIBE_VERSION: i16 = 1;
/// The first version that returns an error for a group that does not exist.
const DESCRIBE_VERSION: i16 = 6;
const LIST_VERSION: i16 = 5;
const DELETE_VERSION: i16 = 2;

pub(crate) async fn list(
    call: &Call,
    with_bookkeeping: bool,
) -> Result<Listed<proto::GroupListing>, Error> {
    let request = ListGroupsRequest::default();
    let mut listed = list_all(call, request, LIST_VERSION, listing, |it| &it.group_id).await?;
    if !with_bookkeeping {
        let image = call.image();
        listed.items.retain(|it| !is_bookkeeping(&image, &it.group_id, &it.protocol_type));
    }
    Ok(listed)
}

fn listing(answer: Result<Response, Error>) -> Result<Vec<proto::GroupListing>, Error> {
    let Response::ListGroups(response) = answer? else { return Err(unexpected()) };
    coordinators::check(response.error_code, None, "cannot list the coordinator's groups")?;
    let one = |group: thalweg_kafka::messages::list_groups::ListedGroup| proto::GroupListing {
        r#type: group_type(&group.group_type).into(),
        state: state(&group.group_state).into(),
        protocol_type: group.protocol_type.to_string(),
        group_id: group.group_id.to_string(),
    };
    Ok(response.groups.into_iter().map(one).collect())
}

/// Describes a group as Kafka's tools do: each type has its own call, which finds no other, so they are tried in turn.
/// It refuses Thalweg's own bookkeeping, which therefore has no lag or diagnosis, and cannot be reset.
pub(crate) async fn describe(call: &Call, group: &str) -> Result<proto::GroupDescription, Error> {
    let request =
        ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let key = CoordinatorKey::Group(group);
    let answer = call.ask(key, request, CONSUMER_DESCRIBE_VERSION).await?.response;
    let Response::ConsumerGroupDescribe(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    if found.error_code != ErrorCode::GroupIdNotFound.code() {
        check(found.error_code, found.error_message.as_deref(), group)?;
        return Ok(consumer_group(found));
    }
    let request = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    let answer = call.ask(key, request, DESCRIBE_VERSION).await?.response;
    let Response::DescribeGroups(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    let Err(error) = check(found.error_code, found.error_message.as_deref(), group) else {
        if found.protocol_type.is_empty() {
            check_name(call, group)?;
        }
        return Ok(classic_group(found));
    };
    let is_missing = |error: &Error| error.code == ErrorCode::GroupIdNotFound;
    if is_missing(&error) {
        let described = super::share::describe(call, group).await;
        if !described.as_ref().is_err_and(is_missing) {
            return described;
        }
        let described = super::streams::describe(call, group).await;
        return described.map_err(|later| if is_missing(&later) { error } else { later });
    }
    Err(error)
}

/// Deletes one group.
pub(crate) async fn delete(call: &Call, group: &str) -> Result<(), Error> {
    let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
    let answer = call.ask(CoordinatorKey::Group(group), request, DELETE_VERSION).await?;
    let Response::DeleteGroups(response) = &answer.response else { return Err(unexpected()) };
    let result = response.results.last().ok_or_else(unexpected)?;
    if result.error_code == ErrorCode::PolicyViolation.code() {
        check_name(call, group)?;
    }
    // An earlier attempt of this call may have deleted the group.
    check(result.error_code, None, group).map_err(|error| answer.with_outcome(error))
}

/// Fails if Thalweg keeps records of its own under this name.
pub(super) fn check_name(call: &Call, group: &str) -> Result<(), Error> {
    let Some(purpose) = bookkeeping(&call.image(), group) else { return Ok(()) };
    let message = format!("{} is Thalweg's own: {purpose}", what(group));
    Err(Error::new(ErrorCode::PolicyViolation, message).not_applied())
}

pub(super) fn check(code: i16, message: Option<&str>, group: &str) -> Result<(), Error> {
    coordinators::check(code, message, &what(group))
}

pub(super) fn what(group: &str) -> String {
    format!("group {:?}", crate::convert::shown(group))
}

// ------------------------------------------------------------------- Consumer groups

fn consumer_group(group: consumer::DescribedGroup) -> proto::GroupDescription {
    proto::GroupDescription {
        group_id: group.group_id.to_string(),
        r#type: proto::GroupType::Consumer.into(),
        state: state(&group.group_state).into(),
        assignor: group.assignor_name.to_string(),
        group_epoch: Some(group.group_epoch),
        assignment_epoch: Some(group.assignment_epoch),
        members: group.members.into_iter().map(consumer_member).collect(),
        ..Default::default()
    }
}

fn consumer_member(member: consumer::Member) -> proto::GroupMember {
    proto::GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.map(|id| id.to_string()).unwrap_or_default(),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        member_epoch: Some(member.member_epoch),
        subscribed_topics: member.subscribed_topic_names.iter().map(|it| it.to_string()).collect(),
        subscribed_pattern: member.subscribed_topic_regex.as_deref().unwrap_or_default().into(),
        assignment: consumer_assignment(&member.assignment),
        target_assignment: consumer_assignment(&member.target_assignment),
        ..Default::default()
    }
}

fn consumer_assignment(assignment: &consumer::Assignment) -> Vec<proto::TopicPartitionList> {
    by_topic(assignment.topic_partitions.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic_name.to_string(), *partition))
    }))
}

// ------------------------------------------------------------------- Classic groups

fn classic_group(group: classic::DescribedGroup) -> proto::GroupDescription {
    let are_consumers = group.protocol_type == PROTOCOL_TYPE;
    proto::GroupDescription {
        group_id: group.group_id.to_string(),
        r#type: proto::GroupType::Classic.into(),
        state: state(&group.group_state).into(),
        assignor: group.protocol_data.to_string(),
        members: group.members.into_iter().map(|it| classic_member(it, are_consumers)).collect(),
        ..Default::default()
    }
}

/// Subscription and assignment are decoded only if the members are consumers. Malformed bytes are shown as empty.
fn classic_member(
    member: classic::DescribedGroupMember,
    are_consumers: bool,
) -> proto::GroupMember {
    let (mut subscription, mut assignment) = (Subscription::default(), Vec::new());
    if are_consumers {
        subscription = Subscription::decode(&member.member_metadata).unwrap_or_default();
        assignment = decode_assignment(&member.member_assignment).unwrap_or_default();
    }
    let assignment = by_topic(assignment.iter().flat_map(|(topic, partitions)| {
        partitions.iter().map(|partition| (topic.to_string(), partition.0))
    }));
    proto::GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.group_instance_id.map(|id| id.to_string()).unwrap_or_default(),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        subscribed_topics: subscription.topics.iter().map(|topic| topic.to_string()).collect(),
        target_assignment: assignment.clone(),
        assignment,
        ..Default::default()
    }
}

// ------------------------------------------------------------------- Words

/// Parses a state name, which Kafka spells in CamelCase.
pub(super) fn state(name: &str) -> proto::GroupState {
    match name {
        "Empty" => proto::GroupState::Empty,
        "PreparingRebalance" => proto::GroupState::PreparingRebalance,
        "CompletingRebalance" => proto::GroupState::CompletingRebalance,
        "Assigning" => proto::GroupState::Assigning,
        "Reconciling" => proto::GroupState::Reconciling,
        "Stable" => proto::GroupState::Stable,
        "Dead" => proto::GroupState::Dead,
        "NotReady" => proto::GroupState::NotReady,
        _ => proto::GroupState::Unspecified,
    }
}

fn group_type(name: &str) -> proto::GroupType {
    match name.to_ascii_lowercase().as_str() {
        "classic" => proto::GroupType::Classic,
        "consumer" => proto::GroupType::Consumer,
        "share" => proto::GroupType::Share,
        "streams" => proto::GroupType::Streams,
        _ => proto::GroupType::Unspecified,
    }
}
