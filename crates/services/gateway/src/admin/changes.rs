//! Admin calls that change the cluster. Each is validated, sent to the controller, and answered once this node has seen the change.

use std::collections::BTreeMap;

use thalweg_access::{NamedTopic, Rights};
use thalweg_controller_client::{Created, NewPartitions, NewTopic, TopicSelector};
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Alter, Delete};
use thalweg_types::{NodeId, PartitionIndex, TopicId};

use super::{TOPICS_MAX, growth, trash};
use crate::call::Call;
use crate::convert;
use crate::rights::Refused;

/// Partitions of one topic.
const PARTITIONS_MAX: u32 = 10_000;

pub(crate) async fn create_topics(
    call: &Call,
    request: proto::CreateTopicsRequest,
) -> Result<proto::CreateTopicsResponse, Error> {
    convert::some_but_at_most("topics", request.topics.len(), TOPICS_MAX)?;
    let mut topics = request.topics.into_iter().map(new_topic).collect::<Result<Vec<_>, _>>()?;
    let rights = call.rights()?;
    let refused = Refused::take(
        &mut topics,
        |topic| rights.check_creation(&topic.name),
        |topic, error| created(topic.name.clone(), Err(error)),
    );
    if topics.is_empty() {
        return Ok(proto::CreateTopicsResponse { topics: refused.among([]) });
    }
    let changing = call.changing(topics.iter().map(|topic| NamedTopic::Name(&topic.name)))?;
    let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
    let answer = call.controller().create_topics(topics, request.validate_only).await?;
    call.see(answer.index).await;
    changing.finish();
    let mut topics: Vec<_> =
        names.into_iter().zip(answer.items).map(|(name, result)| created(name, result)).collect();
    let ask_broker = async {
        for topic in topics.iter_mut().filter(|topic| topic.error.is_none()) {
            let failure = call.shared.broker.hosting_failure(&topic.name, answer.index).await;
            topic.error = failure.map(|error| error.to_detail());
        }
    };
    // The topics exist: a broker that is slow to make them must not turn that into a timeout.
    let _ = tokio::time::timeout(call.context.deadline.remaining() / 2, ask_broker).await;
    Ok(proto::CreateTopicsResponse { topics: refused.among(topics) })
}

fn created(name: String, result: Result<Created, Error>) -> proto::CreatedTopic {
    match result {
        Ok(topic) => proto::CreatedTopic {
            name,
            topic_id: topic_id_text(topic.topic_id),
            partition_count: u32::try_from(topic.partition_count).unwrap_or(0),
            replication_factor: u32::try_from(topic.replication_factor).unwrap_or(0),
            error: None,
        },
        Err(error) => {
            proto::CreatedTopic { name, error: Some(error.to_detail()), ..Default::default() }
        }
    }
}

pub(super) async fn delete_topics(
    call: &Call,
    request: proto::DeleteTopicsRequest,
) -> Result<proto::DeleteTopicsResponse, Error> {
    let count = request.names.len() + request.topic_ids.len();
    convert::some_but_at_most("names and topic_ids", count, TOPICS_MAX)?;
    let ids = request.topic_ids.iter().map(|text| convert::topic_id(text));
    let (mut names, mut ids) = (request.names, ids.collect::<Result<Vec<_>, _>>()?);
    let refused = take_undeletable(&call.image(), call.rights()?, &mut names, &mut ids);
    let named = names.iter().map(|name| NamedTopic::Name(name));
    let changing = call.changing(named.chain(ids.iter().copied().map(NamedTopic::Id)))?;
    let by_id = ids.into_iter().map(TopicSelector::Id);
    let topics: Vec<_> = names.into_iter().map(TopicSelector::Name).chain(by_id).collect();
    if topics.is_empty() {
        return Ok(proto::DeleteTopicsResponse { topics: refused.among([]) });
    }
    let answer = call.controller().remove_topics(topics.clone(), request.now).await?;
    call.see(answer.index).await;
    changing.finish();
    let topics = topics.into_iter().zip(answer.items).map(|(asked, result)| {
        let (name, id) = match (&result, asked) {
            (Ok(removed), _) => (removed.name.clone(), removed.topic_id),
            (Err(_), TopicSelector::Name(name)) => (name, TopicId::ZERO),
            (Err(_), TopicSelector::Id(id)) => (String::new(), id),
        };
        proto::DeletedTopic { name, topic_id: topic_id_text(id), error: convert::detail(result) }
    });
    Ok(proto::DeleteTopicsResponse { topics: refused.among(topics) })
}

fn take_undeletable(
    image: &Image,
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
        |id| trash::check_deletion(image, rights, *id),
        |id, error| answer(String::new(), id.to_string(), error),
    ))
}

pub(super) async fn create_partitions(
    call: &Call,
    request: proto::CreatePartitionsRequest,
) -> Result<proto::CreatePartitionsResponse, Error> {
    convert::some_but_at_most("topics", request.topics.len(), TOPICS_MAX)?;
    let mut topics =
        request.topics.into_iter().map(new_partitions).collect::<Result<Vec<_>, _>>()?;
    let rights = call.rights()?;
    let grown = |topic, result| proto::CreatedPartitions { topic, error: convert::detail(result) };
    let refused = Refused::take(
        &mut topics,
        |growth| rights.check(Alter.on_topic(&growth.topic)),
        |growth, error| grown(growth.topic.clone(), Err(error)),
    );
    let risky = match request.accept_data_loss {
        true => BTreeMap::new(),
        false => growth::refusals(call, &topics).await,
    };
    let unconfirmed = Refused::take(
        &mut topics,
        |growth| risky.get(&growth.topic).cloned().map_or(Ok(()), Err),
        |growth, error| grown(growth.topic.clone(), Err(error)),
    );
    if topics.is_empty() {
        return Ok(proto::CreatePartitionsResponse {
            topics: refused.among(unconfirmed.among([])),
        });
    }
    let names: Vec<_> = topics.iter().map(|growth| growth.topic.clone()).collect();
    let changing = call.changing(names.iter().map(|name| NamedTopic::Name(name)))?;
    let answer = call.controller().create_partitions(topics, request.validate_only).await?;
    call.see(answer.index).await;
    changing.finish();
    let topics = names.into_iter().zip(answer.items).map(|(topic, result)| grown(topic, result));
    Ok(proto::CreatePartitionsResponse { topics: refused.among(unconfirmed.among(topics)) })
}

fn new_topic(topic: proto::NewTopic) -> Result<NewTopic, Error> {
    let partitions = convert::at_most("partition_count", topic.partition_count, PARTITIONS_MAX)?;
    let replicas =
        convert::at_most("replication_factor", topic.replication_factor, i16::MAX as u32)?;
    check_assignments(&topic, partitions, replicas)?;
    let mut new = NewTopic::with_defaults(&topic.name);
    if topic.assignments.is_empty() && partitions > 0 {
        new.partition_count = partitions.cast_signed();
    }
    if topic.assignments.is_empty() && replicas > 0 {
        new.replication_factor = i16::try_from(replicas).unwrap_or(i16::MAX);
    }
    let placed = |one: proto::ReplicaAssignment| (PartitionIndex(one.partition), nodes(one));
    new.assignments = topic.assignments.into_iter().map(placed).collect();
    new.configs = topic.configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
    // Sorted, so that the same request always converts to the same value.
    new.configs.sort();
    Ok(new)
}

/// If a topic has explicit assignments, its partition count and replication factor must agree with them.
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

fn new_partitions(topic: proto::NewPartitions) -> Result<NewPartitions, Error> {
    let count = convert::at_most("partition_count", topic.partition_count, PARTITIONS_MAX)?;
    let assignments: Vec<_> = topic.assignments.into_iter().map(nodes).collect();
    let assignments = (!assignments.is_empty()).then_some(assignments);
    Ok(NewPartitions { topic: topic.topic, count: count.cast_signed(), assignments })
}

fn nodes(assignment: proto::ReplicaAssignment) -> Vec<NodeId> {
    assignment.replicas.into_iter().map(NodeId).collect()
}

/// Empty for none.
fn topic_id_text(id: TopicId) -> String {
    if id == TopicId::ZERO { String::new() } else { id.to_string() }
}
