//! Lists, describes and deletes groups through their coordinators, in one format for all group types.

use thalweg_kafka::consumer_protocol::{PROTOCOL_TYPE, Subscription, decode_assignment};
use thalweg_kafka::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    Response, consumer_group_describe as consumer, describe_groups as classic,
};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{CoordinatorKey, ErrorCode, NodeId};

use super::by_topic;
use crate::coordinators::{ask, ask_each, error_of, unexpected};
use crate::shared::Shared;

const CONSUMER_DESCRIBE_VERSION: i16 = 1;
/// The first version that returns an error for a group that does not exist.
const DESCRIBE_VERSION: i16 = 6;
const LIST_VERSION: i16 = 5;
const DELETE_VERSION: i16 = 2;

/// The groups of all coordinators, and the coordinators that could not be reached.
pub(crate) struct Listed {
    pub(crate) groups: Vec<proto::GroupListing>,
    /// [`NodeId::NONE`] if no coordinator is live.
    pub(crate) unreached: Vec<(NodeId, Error)>,
}

/// Lists all groups, sorted by id.
pub(crate) async fn list(shared: &Shared, context: &CallContext) -> Result<Listed, Error> {
    let answers = ask_each(shared, ListGroupsRequest::default(), LIST_VERSION, context).await?;
    let mut listed = Listed { groups: Vec::new(), unreached: Vec::new() };
    for (node_id, answer) in answers {
        match answer.and_then(listing) {
            Ok(groups) => listed.groups.extend(groups),
            Err(error) => listed.unreached.push((node_id, error)),
        }
    }
    // While a group moves, two coordinators may list it.
    listed.groups.sort_by(|one, other| one.group_id.cmp(&other.group_id));
    listed.groups.dedup_by(|one, other| one.group_id == other.group_id);
    Ok(listed)
}

fn listing(response: Response) -> Result<Vec<proto::GroupListing>, Error> {
    let Response::ListGroups(response) = response else { return Err(unexpected()) };
    if let Some(error) = error_of(response.error_code, None, "cannot list the coordinator's groups")
    {
        return Err(error);
    }
    let one = |group: thalweg_kafka::messages::list_groups::ListedGroup| proto::GroupListing {
        r#type: group_type(&group.group_type).into(),
        state: state(&group.group_state).into(),
        protocol_type: group.protocol_type.to_string(),
        group_id: group.group_id.to_string(),
    };
    Ok(response.groups.into_iter().map(one).collect())
}

/// Describes a group as Kafka's tools do: each type has its own call, which finds no other, so they are tried in turn.
pub(crate) async fn describe(
    shared: &Shared,
    group: &str,
    context: &CallContext,
) -> Result<proto::GroupDescription, Error> {
    let request =
        ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let key = CoordinatorKey::Group(group);
    let answer = ask(shared, key, request, CONSUMER_DESCRIBE_VERSION, context).await?.response;
    let Response::ConsumerGroupDescribe(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    match error_of(found.error_code, found.error_message.as_deref(), &what(group)) {
        None => return Ok(consumer_group(found)),
        Some(error) if error.code == ErrorCode::GroupIdNotFound => {}
        Some(error) => return Err(error),
    }
    let request = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    let answer = ask(shared, key, request, DESCRIBE_VERSION, context).await?.response;
    let Response::DescribeGroups(mut answer) = answer else { return Err(unexpected()) };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    let Some(error) = error_of(found.error_code, found.error_message.as_deref(), &what(group))
    else {
        return Ok(classic_group(found));
    };
    let is_missing = |error: &Error| error.code == ErrorCode::GroupIdNotFound;
    let image = shared.feed.image();
    if is_missing(&error) && image.has_share_groups() {
        let described = super::share::describe(shared, group, context).await;
        if !described.as_ref().is_err_and(is_missing) {
            return described;
        }
    }
    if is_missing(&error) && image.has_streams_groups() {
        let described = super::streams::describe(shared, group, context).await;
        return described.map_err(|later| if is_missing(&later) { error } else { later });
    }
    Err(error)
}

/// Deletes one group.
pub(crate) async fn delete(
    shared: &Shared,
    group: &str,
    context: &CallContext,
) -> Result<(), Error> {
    let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
    let answer =
        ask(shared, CoordinatorKey::Group(group), request, DELETE_VERSION, context).await?;
    let Response::DeleteGroups(mut response) = answer.response else { return Err(unexpected()) };
    let result = response.results.pop().ok_or_else(unexpected)?;
    match error_of(result.error_code, None, &what(group)) {
        // An earlier attempt of this call may have deleted the group.
        Some(error) if answer.may_be_applied => Err(error.outcome_unknown()),
        Some(error) => Err(error),
        None => Ok(()),
    }
}

pub(super) fn what(group: &str) -> String {
    format!("group {:?}", crate::convert::shown(group))
}

// ------------------------------------------------------------------- Consumer groups

fn consumer_group(group: consumer::DescribedGroup) -> proto::GroupDescription {
    proto::GroupDescription {
        group_id: group.group_id.to_string(),
        error: None,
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
        subscribed_pattern: member
            .subscribed_topic_regex
            .map(|pattern| pattern.to_string())
            .unwrap_or_default(),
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
        error: None,
        r#type: proto::GroupType::Classic.into(),
        state: state(&group.group_state).into(),
        assignor: group.protocol_data.to_string(),
        group_epoch: None,
        assignment_epoch: None,
        members: group
            .members
            .into_iter()
            .map(|member| classic_member(member, are_consumers))
            .collect(),
        ..Default::default()
    }
}

/// Subscription and assignment are decoded only if the members are consumers. Malformed bytes are shown as empty.
fn classic_member(
    member: classic::DescribedGroupMember,
    are_consumers: bool,
) -> proto::GroupMember {
    let subscription = are_consumers
        .then(|| Subscription::decode(&member.member_metadata).ok())
        .flatten()
        .unwrap_or_default();
    let assignment = are_consumers
        .then(|| decode_assignment(&member.member_assignment).ok())
        .flatten()
        .unwrap_or_default();
    let assignment = by_topic(assignment.iter().flat_map(|(topic, partitions)| {
        partitions.iter().map(|partition| (topic.to_string(), partition.0))
    }));
    proto::GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.group_instance_id.map(|id| id.to_string()).unwrap_or_default(),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        member_epoch: None,
        subscribed_topics: subscription.topics.iter().map(|topic| topic.to_string()).collect(),
        subscribed_pattern: String::new(),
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
