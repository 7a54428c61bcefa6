//! Describes a streams group like a consumer group: each member has the partitions that its active tasks read.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka::messages::streams_group_describe::{DescribedGroup, Member, TaskIds};
use thalweg_kafka::messages::{Response, StreamsGroupDescribeRequest};
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::CoordinatorKey;

use super::by_topic;
use super::describe::{check, state};
use crate::call::Call;
use crate::coordinators::unexpected;

const DESCRIBE_VERSION: i16 = 1;

/// For each subtopology, the topics that it reads, with their numbers of partitions.
type Inputs<'a> = BTreeMap<&'a str, Vec<(&'a str, i32)>>;

pub(super) async fn describe(call: &Call, group: &str) -> Result<proto::GroupDescription, Error> {
    let request =
        StreamsGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let answer = call.ask(CoordinatorKey::Group(group), request, DESCRIBE_VERSION).await?;
    let Response::StreamsGroupDescribe(mut answer) = answer.response else {
        return Err(unexpected());
    };
    let found = answer.groups.pop().ok_or_else(unexpected)?;
    check(found.error_code, found.error_message.as_deref(), group)?;
    let inputs = inputs(&found, &call.image());
    let topics: BTreeSet<&str> = found.topics().map(|topic| topic.as_str()).collect();
    Ok(proto::GroupDescription {
        group_id: group.to_owned(),
        error: None,
        r#type: proto::GroupType::Streams.into(),
        state: state(&found.group_state).into(),
        assignor: found.assignor_name.as_deref().unwrap_or_default().to_owned(),
        group_epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.iter().map(|it| member(it, &inputs)).collect(),
        topology_topics: topics.into_iter().map(str::to_owned).collect(),
        not_ready_reason: found.thalweg_not_ready_reason.to_string(),
    })
}

/// What a group's lag takes from its description. The reason names topics, so it is only for a caller for whom they all count.
pub(super) fn in_lag(
    description: &proto::GroupDescription,
    counts: impl Fn(&str) -> bool,
) -> (String, u32) {
    let is_shown = description.topology_topics.iter().all(|topic| counts(topic));
    let tasks: usize = description.members.iter().map(|member| member.active_tasks.len()).sum();
    let reason = if is_shown { description.not_ready_reason.clone() } else { String::new() };
    (reason, u32::try_from(tasks).unwrap_or(u32::MAX))
}

fn inputs<'a>(group: &'a DescribedGroup, image: &Image) -> Inputs<'a> {
    let size = |name| image.topic(name).map_or(0, |topic| topic.partition_count());
    let parts = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let inputs = parts.map(|part| {
        let internal = part.repartition_source_topics.iter().map(|topic| &topic.name);
        let names = part.source_topics.iter().chain(internal).map(|name| name.as_str());
        (part.subtopology_id.as_str(), names.map(|name| (name, size(name))).collect())
    });
    inputs.collect()
}

fn member(member: &Member, inputs: &Inputs<'_>) -> proto::GroupMember {
    let partitions = |tasks: &[TaskIds]| {
        by_topic(each_task(tasks).flat_map(|(id, number)| {
            // A narrower input lacks the higher numbers.
            let read = inputs.get(id).into_iter().flatten().filter(move |(_, size)| number < *size);
            read.map(move |(topic, _)| ((*topic).to_owned(), number))
        }))
    };
    let names = |tasks| each_task(tasks).map(|(id, number)| format!("{id}_{number}")).collect();
    let read: BTreeSet<&str> = inputs.values().flatten().map(|(topic, _)| *topic).collect();
    proto::GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().unwrap_or_default().to_owned(),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        member_epoch: Some(member.member_epoch),
        subscribed_topics: read.into_iter().map(str::to_owned).collect(),
        subscribed_pattern: String::new(),
        assignment: partitions(&member.assignment.active_tasks),
        target_assignment: partitions(&member.target_assignment.active_tasks),
        process_id: member.process_id.to_string(),
        active_tasks: names(&member.assignment.active_tasks),
        standby_tasks: names(&member.assignment.standby_tasks),
    }
}

fn each_task(lists: &[TaskIds]) -> impl Iterator<Item = (&str, i32)> {
    lists
        .iter()
        .flat_map(|list| list.partitions.iter().map(|it| (list.subtopology_id.as_str(), *it)))
}
