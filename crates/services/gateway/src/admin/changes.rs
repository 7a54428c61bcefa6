//! Changes: checked, handed to the controller, and answered when this node has seen them too.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use thalweg_access::{NamedTopic, Rights};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::controller::v1 as controller;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::access::Operation::{Alter, Delete};
use thalweg_types::{LogIndex, TopicId, Uuid};

use super::TOPICS_MAX;
use crate::rights::Refused;
use crate::shared::{Shared, on_behalf};
use crate::throttle::Changing;
use crate::words;

/// Longest time a change may take.
pub(super) const CHANGE_TIME_MAX: Duration = Duration::from_secs(30);

/// Longest time a question about the quorum may take: the rest of the answer does not need it.
const QUESTION_TIME_MAX: Duration = Duration::from_secs(2);

/// Partitions of one topic.
const PARTITIONS_MAX: u32 = 10_000;

/// The controller's way of saying "by default".
const DEFAULT: i32 = -1;

pub(super) async fn create_topics(
    shared: &Shared,
    request: proto::CreateTopicsRequest,
    context: &CallContext,
) -> Result<proto::CreateTopicsResponse, Error> {
    words::some_but_at_most("topics", request.topics.len(), TOPICS_MAX)?;
    let mut topics = request.topics.into_iter().map(new_topic).collect::<Result<Vec<_>, _>>()?;
    let rights = shared.rights(context)?;
    let refused = Refused::take(
        &mut topics,
        |topic| rights.check_creation(&topic.name),
        |topic, error| proto::CreatedTopic {
            name: topic.name.clone(),
            error: Some(error.to_detail()),
            ..Default::default()
        },
    );
    if topics.is_empty() {
        return Ok(proto::CreateTopicsResponse { topics: refused.among([]) });
    }
    let named = topics.iter().map(|topic| NamedTopic::Name(&topic.name));
    let changing = Changing::begin(shared.authorizer.meters(), context, named)?;
    let message = controller::CreateTopicsRequest { topics, validate_only: request.validate_only };
    let call = on_behalf(message, context.deadline, CHANGE_TIME_MAX);
    let mut answer = shared.controller.clone().create_topics(call).await?.into_inner();
    shared.see(answer.index, context.deadline).await;
    changing.finish();
    let ask_broker = async {
        for topic in answer.topics.iter_mut().filter(|topic| topic.error.is_none()) {
            let failure = shared.broker.hosting_failure(&topic.name, LogIndex(answer.index)).await;
            topic.error = failure.map(|error| error.to_detail());
        }
    };
    // The topics exist: a broker that is slow to make them must not turn that into a timeout.
    let _ = tokio::time::timeout(context.deadline.remaining() / 2, ask_broker).await;
    let topics = answer.topics.into_iter().map(|topic| proto::CreatedTopic {
        name: topic.name,
        topic_id: topic_id_text(&topic.topic_id),
        partition_count: u32::try_from(topic.partition_count).unwrap_or(0),
        replication_factor: u32::try_from(topic.replication_factor).unwrap_or(0),
        error: topic.error,
    });
    Ok(proto::CreateTopicsResponse { topics: refused.among(topics) })
}

pub(super) async fn delete_topics(
    shared: &Shared,
    request: proto::DeleteTopicsRequest,
    context: &CallContext,
) -> Result<proto::DeleteTopicsResponse, Error> {
    use controller::topic_reference::Reference;
    let count = request.names.len() + request.topic_ids.len();
    words::some_but_at_most("names and topic_ids", count, TOPICS_MAX)?;
    let ids = request.topic_ids.iter().map(|text| words::topic_id(text));
    let (mut names, mut ids) = (request.names, ids.collect::<Result<Vec<_>, _>>()?);
    let refused = take_undeletable(shared.rights(context)?, &mut names, &mut ids);
    let named = names.iter().map(|name| NamedTopic::Name(name));
    let named = named.chain(ids.iter().copied().map(NamedTopic::Id));
    let changing = Changing::begin(shared.authorizer.meters(), context, named)?;
    let by_id = ids.iter().map(|id| Reference::TopicId(Bytes::copy_from_slice(id.0.as_bytes())));
    let topics: Vec<_> = (names.into_iter().map(Reference::Name).chain(by_id))
        .map(|reference| controller::TopicReference { reference: Some(reference) })
        .collect();
    if topics.is_empty() {
        return Ok(proto::DeleteTopicsResponse { topics: refused.among([]) });
    }
    let message = controller::DeleteTopicsRequest { topics };
    let call = on_behalf(message, context.deadline, CHANGE_TIME_MAX);
    let answer = shared.controller.clone().delete_topics(call).await?.into_inner();
    shared.see(answer.index, context.deadline).await;
    changing.finish();
    let topics = answer.topics.into_iter().map(|topic| proto::DeletedTopic {
        name: topic.name,
        topic_id: topic_id_text(&topic.topic_id),
        error: topic.error,
    });
    Ok(proto::DeleteTopicsResponse { topics: refused.among(topics) })
}

fn take_undeletable(
    rights: Rights<'_>,
    names: &mut Vec<String>,
    ids: &mut Vec<TopicId>,
) -> Refused<proto::DeletedTopic> {
    let answer = |name, topic_id, error: Error| proto::DeletedTopic {
        name,
        topic_id,
        error: Some(error.to_detail()),
    };
    let by_name = Refused::take(
        names,
        |name| rights.check(Delete.on_topic(name)),
        |name, error| answer(name.clone(), String::new(), error),
    );
    by_name.followed_by(Refused::take(
        ids,
        |id| rights.check_topic_id(Delete, *id),
        |id, error| answer(String::new(), id.to_string(), error),
    ))
}

pub(super) async fn create_partitions(
    shared: &Shared,
    request: proto::CreatePartitionsRequest,
    context: &CallContext,
) -> Result<proto::CreatePartitionsResponse, Error> {
    words::some_but_at_most("topics", request.topics.len(), TOPICS_MAX)?;
    let mut topics = request
        .topics
        .into_iter()
        .map(|topic| {
            let count = words::at_most("partition_count", topic.partition_count, PARTITIONS_MAX)?;
            Ok(controller::TopicGrowth {
                name: topic.topic,
                partition_count: count.cast_signed(),
                assignments: topic.assignments.into_iter().map(assignment).collect(),
            })
        })
        .collect::<Result<Vec<_>, Error>>()?;
    let rights = shared.rights(context)?;
    let refused = Refused::take(
        &mut topics,
        |topic| rights.check(Alter.on_topic(&topic.name)),
        |topic, error| proto::CreatedPartitions {
            topic: topic.name.clone(),
            error: Some(error.to_detail()),
        },
    );
    if topics.is_empty() {
        return Ok(proto::CreatePartitionsResponse { topics: refused.among([]) });
    }
    let named = topics.iter().map(|topic| NamedTopic::Name(&topic.name));
    let changing = Changing::begin(shared.authorizer.meters(), context, named)?;
    let message =
        controller::CreatePartitionsRequest { topics, validate_only: request.validate_only };
    let call = on_behalf(message, context.deadline, CHANGE_TIME_MAX);
    let answer = shared.controller.clone().create_partitions(call).await?.into_inner();
    shared.see(answer.index, context.deadline).await;
    changing.finish();
    let topics = answer
        .topics
        .into_iter()
        .map(|topic| proto::CreatedPartitions { topic: topic.name, error: topic.error });
    Ok(proto::CreatePartitionsResponse { topics: refused.among(topics) })
}

/// Who leads the quorum; `None` if that cannot be learnt now.
pub(super) async fn active_controller(shared: &Shared, context: &CallContext) -> Option<u64> {
    let call = on_behalf(controller::DescribeQuorumRequest {}, context.deadline, QUESTION_TIME_MAX);
    match shared.controller.clone().describe_quorum(call).await {
        Ok(answer) => answer.into_inner().leader_id,
        Err(status) => {
            tracing::debug!(%status, "failed to describe the controller quorum");
            None
        }
    }
}

fn new_topic(topic: proto::NewTopic) -> Result<controller::NewTopic, Error> {
    let partitions = words::at_most("partition_count", topic.partition_count, PARTITIONS_MAX)?;
    let replicas = words::at_most("replication_factor", topic.replication_factor, i16::MAX as u32)?;
    check_assignments(&topic, partitions, replicas)?;
    let (partition_count, replication_factor) = match topic.assignments.is_empty() {
        true => (count_or_default(partitions), count_or_default(replicas)),
        false => (DEFAULT, DEFAULT),
    };
    Ok(controller::NewTopic {
        automatic: false,
        name: topic.name,
        partition_count,
        replication_factor,
        assignments: topic.assignments.into_iter().map(assignment).collect(),
        configs: config_entries(topic.configs),
    })
}

/// Counts beside assignments must say the same.
fn check_assignments(topic: &proto::NewTopic, partitions: u32, replicas: u32) -> Result<(), Error> {
    let assignments = &topic.assignments;
    if assignments.is_empty() {
        return Ok(());
    }
    if partitions != 0 && partitions as usize != assignments.len() {
        return Err(Error::invalid_request(format!(
            "topic {}: partition_count {partitions} does not match the number of assignments ({})",
            topic.name,
            assignments.len()
        )));
    }
    let differs =
        |assignment: &proto::ReplicaAssignment| assignment.replicas.len() != replicas as usize;
    if replicas != 0 && assignments.iter().any(differs) {
        return Err(Error::invalid_request(format!(
            "topic {}: replication_factor {replicas} does not match the replica count of every \
             assignment",
            topic.name
        )));
    }
    Ok(())
}

fn assignment(assignment: proto::ReplicaAssignment) -> controller::Assignment {
    controller::Assignment { partition: assignment.partition, replicas: assignment.replicas }
}

/// In order of the name, so that the same request always reads the same.
fn config_entries(configs: HashMap<String, String>) -> Vec<controller::ConfigEntry> {
    let mut entries: Vec<_> = configs
        .into_iter()
        .map(|(name, value)| controller::ConfigEntry { name, value: Some(value) })
        .collect();
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    entries
}

fn count_or_default(count: u32) -> i32 {
    match count {
        0 => DEFAULT,
        count => i32::try_from(count).unwrap_or(i32::MAX),
    }
}

/// Empty for none.
fn topic_id_text(bytes: &[u8]) -> String {
    match <[u8; 16]>::try_from(bytes).map(Uuid::from_bytes) {
        Ok(id) if !id.is_zero() => TopicId(id).to_string(),
        _ => String::new(),
    }
}
