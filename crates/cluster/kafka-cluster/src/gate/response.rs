//! What the gate does to a backend's response: it hides what the client may not see, and adds the refused items.

use std::collections::HashMap;

use thalweg_access::Rights;
use thalweg_kafka::messages::consumer_group_describe::DescribedGroup;
use thalweg_kafka::messages::fetch::PartitionData;
use thalweg_kafka::messages::{CreateTopicsResponse, FetchResponse, OffsetFetchResponse};
use thalweg_kafka::{Reply, Response};
use thalweg_types::access::Operation::{self, Describe, DescribeConfigs, Read};
use thalweg_types::access::Right;
use thalweg_types::{ErrorCode, TopicId};

use super::{share_groups, streams_groups};

const TOPIC_REFUSED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

/// The field of authorized operations, if the client has not asked for them.
const NOT_ASKED: i32 = i32::MIN;

/// The message for a group whose description would name a topic that the client may not see.
pub const HIDDEN_TOPICS: &str = "the group reads topics that this client lacks Describe on";

pub(super) fn review(rights: Rights<'_>, version: i16, response: &mut Response) {
    match response {
        Response::Fetch(response) => withhold_records(rights, version, response),
        Response::OffsetFetch(response) => hide_offsets(rights, version, response),
        Response::CreateTopics(response) => hide_configs(rights, response),
        Response::Metadata(response) => {
            narrow_cluster(rights, &mut response.cluster_authorized_operations);
            for topic in &mut response.topics {
                let right = Describe.on_topic(topic.name.as_deref().unwrap_or_default());
                narrow(rights, right, &mut topic.topic_authorized_operations);
            }
        }
        Response::DescribeTopicPartitions(response) => {
            for topic in &mut response.topics {
                let right = Describe.on_topic(topic.name.as_deref().unwrap_or_default());
                narrow(rights, right, &mut topic.topic_authorized_operations);
            }
        }
        Response::DescribeCluster(response) => {
            narrow_cluster(rights, &mut response.cluster_authorized_operations);
        }
        Response::DescribeGroups(response) => {
            for group in &mut response.groups {
                narrow(
                    rights,
                    Describe.on_group(&group.group_id),
                    &mut group.authorized_operations,
                );
            }
        }
        Response::ConsumerGroupDescribe(response) => {
            response.groups.iter_mut().for_each(|group| review_consumer_group(rights, group));
        }
        Response::ShareGroupDescribe(response) => {
            response.groups.iter_mut().for_each(|group| share_groups::review_group(rights, group))
        }
        Response::StreamsGroupDescribe(response) => {
            response.groups.iter_mut().for_each(|group| streams_groups::review_group(rights, group))
        }
        Response::DescribeShareGroupOffsets(response) => {
            for group in &mut response.groups {
                group.topics.retain(|topic| rights.allows(Describe.on_topic(&topic.topic_name)));
            }
        }
        Response::ListGroups(response) if !rights.allows(Describe.on_cluster()) => {
            response.groups.retain(|group| rights.allows(Describe.on_group(&group.group_id)));
        }
        Response::ListTransactions(response) => {
            let states = &mut response.transaction_states;
            states.retain(|one| rights.allows(Describe.on_transactional_id(&one.transactional_id)));
        }
        Response::DescribeTransactions(response) => {
            for state in &mut response.transaction_states {
                state.topics.retain(|topic| rights.allows(Describe.on_topic(&topic.topic)));
            }
        }
        _ => {}
    }
}

/// A fetch may wait as long as its client likes, and the permission can be revoked meanwhile (S4).
fn withhold_records(rights: Rights<'_>, version: i16, response: &mut FetchResponse) {
    for topic in &mut response.responses {
        if topic.partitions.iter().all(|partition| partition.records.is_empty()) {
            continue;
        }
        let checked = if version >= FetchResponse::TOPIC_IDS_FROM {
            rights.check_topic_id(Read, TopicId(topic.topic_id))
        } else {
            rights.check(Read.on_topic(&topic.topic))
        };
        if let Err(refusal) = checked {
            for partition in &mut topic.partitions {
                *partition = PartitionData {
                    partition_index: partition.partition_index,
                    error_code: refusal.code.code(),
                    high_watermark: -1,
                    ..Default::default()
                };
            }
        }
    }
}

/// For a request of all offsets. Named topics were checked before.
fn hide_offsets(rights: Rights<'_>, version: i16, response: &mut OffsetFetchResponse) {
    response.topics.retain(|topic| rights.allows(Describe.on_topic(&topic.name)));
    for group in &mut response.groups {
        group.topics.retain(|topic| {
            if version >= OffsetFetchResponse::TOPIC_IDS_FROM {
                rights.allows_topic_id(Describe, TopicId(topic.topic_id))
            } else {
                rights.allows(Describe.on_topic(&topic.name))
            }
        });
    }
}

/// The topic is created all the same (KIP-525).
fn hide_configs(rights: Rights<'_>, response: &mut CreateTopicsResponse) {
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
        if !rights.allows(DescribeConfigs.on_topic(&topic.name)) {
            (topic.num_partitions, topic.replication_factor) = (-1, -1);
            topic.configs = Some(Vec::new());
            topic.topic_config_error_code = TOPIC_REFUSED.code();
        }
    }
}

fn review_consumer_group(rights: Rights<'_>, group: &mut DescribedGroup) {
    narrow(rights, Describe.on_group(&group.group_id), &mut group.authorized_operations);
    let is_hidden = (group.members.iter())
        .flat_map(|member| [&member.assignment, &member.target_assignment])
        .flat_map(|assignment| &assignment.topic_partitions)
        .any(|topic| rights.check(Describe.on_topic(&topic.topic_name)).is_err());
    if is_hidden {
        *group = DescribedGroup {
            group_id: group.group_id.clone(),
            error_code: TOPIC_REFUSED.code(),
            error_message: Some(HIDDEN_TOPICS.into()),
            ..Default::default()
        };
    }
}

/// Leaves the bits of the operations that the client may perform on the resource of `on` (KIP-430).
pub(super) fn narrow(rights: Rights<'_>, on: Right<'_>, operations: &mut i32) {
    if *operations == NOT_ASKED {
        return;
    }
    for operation in Operation::ALL {
        let bit = 1 << operation.code();
        if *operations & bit != 0 && !rights.allows(Right { operation, ..on }) {
            *operations &= !bit;
        }
    }
}

/// As in Kafka, a client that may not describe the cluster learns nothing of its permissions there.
fn narrow_cluster(rights: Rights<'_>, operations: &mut i32) {
    if *operations == NOT_ASKED || rights.allows(Describe.on_cluster()) {
        narrow(rights, Describe.on_cluster(), operations)
    } else {
        *operations = 0
    }
}

/// Appends the refused items. Clients find them by name.
pub(super) fn with_refused(reply: Reply, refused: Response) -> Reply {
    // A producer that expects no response notices a refusal only by the end of its connection.
    let Reply::Response(mut response) = reply else { return Reply::Close };
    match (&mut response, refused) {
        (Response::OffsetFetch(all), Response::OffsetFetch(part)) => add_offsets(all, part),
        (Response::DescribeShareGroupOffsets(all), Response::DescribeShareGroupOffsets(part)) => {
            share_groups::add_offsets(all, part)
        }
        (Response::OffsetDelete(all), _) if all.error_code != 0 => {}
        (all, part) => {
            if !all.append_refused(part) {
                return Reply::Close;
            }
        }
    }
    Reply::Response(response)
}

/// Refused topics join their group, unless that has an error of its own.
fn add_offsets(all: &mut OffsetFetchResponse, refused: OffsetFetchResponse) {
    all.topics.extend(refused.topics);
    let places =
        all.groups.iter().enumerate().map(|(place, group)| (group.group_id.clone(), place));
    let places: HashMap<_, _> = places.collect();
    for part in refused.groups {
        match places.get(&part.group_id).and_then(|place| all.groups.get_mut(*place)) {
            Some(group) if group.error_code == 0 => group.topics.extend(part.topics),
            Some(_) => {}
            None => all.groups.push(part),
        }
    }
}
