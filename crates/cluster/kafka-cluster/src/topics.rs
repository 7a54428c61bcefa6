//! CreateTopics, DeleteTopics and CreatePartitions: handed to the controller, answered item by item as they were asked.
//!
//! Any node accepts them, because clients send them to the node that they believe to be the controller. Success is reported only after this
//! node has applied the change, so that the client's next request sees it.

use std::collections::HashSet;

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::create_partitions::CreatePartitionsTopicResult;
use thalweg_kafka::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfigs, CreatableTopicResult,
};
use thalweg_kafka::messages::delete_topics::{DeletableTopicResult, DeleteTopicState};
use thalweg_kafka::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use thalweg_metadata_core::config::describe_new_topic;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, NodeId, PartitionIndex, TopicId};

use crate::{Call, admin_code};
use thalweg_controller_client::{Created, NewPartitions, NewTopic, TopicSelector};

/// First version of DeleteTopics whose client knows TOPIC_DELETION_DISABLED.
const DELETION_DISABLED_SINCE: i16 = 3;

/// Names and values, as the client gave them.
type Configs = Vec<(String, Option<String>)>;

pub(crate) async fn create_topics(
    call: &Call<'_>,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let (mut topics, mut refused) = (Vec::new(), Vec::new());
    for topic in request.topics {
        match new_topic(topic) {
            Ok(topic) => {
                topics.push(topic);
                refused.push(None);
            }
            Err(error) => refused.push(Some(error)),
        }
    }
    let asked = topics.len();
    let configs: Vec<_> = topics.iter().map(|topic| topic.configs.clone()).collect();
    let results = match call.member.controller().create_topics(topics, request.validate_only).await
    {
        Ok(answer) => {
            call.member.served(answer.index).await;
            answer.items
        }
        Err(error) => vec![Err(error); asked],
    };
    let mut results =
        results.into_iter().zip(configs).map(|(result, configs)| Ok((result?, configs)));
    let topics = names.into_iter().zip(refused).filter_map(|(name, refused)| {
        let result = refused.map_or_else(|| results.next(), |error| Some(Err(error)))?;
        let result = unless_unhosted(call, &name, result);
        Some(creatable_result(call, name, result))
    });
    CreateTopicsResponse { topics: topics.collect(), ..Default::default() }
}

pub(crate) async fn delete_topics(
    call: &Call<'_>,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let version = call.context.api_version;
    let wanted: Vec<DeleteTopicState> = match version {
        DeleteTopicsRequest::TOPIC_IDS_FROM.. => request.topics,
        _ => {
            let named = |name| DeleteTopicState { name: Some(name), topic_id: TopicId::ZERO.0 };
            request.topic_names.into_iter().map(named).collect()
        }
    };
    let (mut selectors, mut refused) = (Vec::new(), Vec::new());
    for topic in &wanted {
        match selector(topic) {
            Ok(selector) => {
                selectors.push(selector);
                refused.push(None);
            }
            Err(error) => refused.push(Some(error)),
        }
    }
    let asked = selectors.len();
    let results = match call.member.controller().delete_topics(selectors).await {
        Ok(answer) => {
            call.member.served(answer.index).await;
            answer.items
        }
        Err(error) => vec![Err(error); asked],
    };
    let mut results = results.into_iter();
    let responses = wanted.into_iter().zip(refused).filter_map(|(topic, refused)| {
        let result = refused.map_or_else(|| results.next(), |error| Some(Err(error)))?;
        Some(match result {
            Ok(removed) => DeletableTopicResult {
                name: Some(KafkaString::from(removed.name)),
                topic_id: removed.topic_id.0,
                ..Default::default()
            },
            Err(error) => DeletableTopicResult {
                name: topic.name,
                topic_id: topic.topic_id,
                error_code: match error.code {
                    ErrorCode::TopicDeletionDisabled if version < DELETION_DISABLED_SINCE => {
                        ErrorCode::InvalidRequest.code()
                    }
                    code => admin_code(code).code(),
                },
                error_message: Some(KafkaString::from(error.message)),
            },
        })
    });
    DeleteTopicsResponse { responses: responses.collect(), ..Default::default() }
}

pub(crate) async fn create_partitions(
    call: &Call<'_>,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let topics = request
        .topics
        .into_iter()
        .map(|topic| NewPartitions {
            topic: topic.name.to_string(),
            count: topic.count,
            assignments: topic.assignments.map(|mut assignments| {
                // The controller takes an empty list for none, and would place the partitions. It refuses a partition without replicas.
                if assignments.is_empty() {
                    assignments.push(Default::default());
                }
                assignments.into_iter().map(|assignment| nodes(&assignment.broker_ids)).collect()
            }),
        })
        .collect();
    let results =
        match call.member.controller().create_partitions(topics, request.validate_only).await {
            Ok(answer) => {
                call.member.served(answer.index).await;
                answer.items
            }
            Err(error) => names.iter().map(|_| Err(error.clone())).collect(),
        };
    let results = names
        .into_iter()
        .zip(results)
        .map(|(name, result)| match unless_unhosted(call, &name, result) {
            Ok(()) => CreatePartitionsTopicResult { name, ..Default::default() },
            Err(error) => CreatePartitionsTopicResult {
                name,
                error_code: admin_code(error.code).code(),
                error_message: Some(KafkaString::from(error.message)),
            },
        })
        .collect();
    CreatePartitionsResponse { results, ..Default::default() }
}

fn unless_unhosted<T>(call: &Call<'_>, topic: &str, result: Result<T, Error>) -> Result<T, Error> {
    result.and_then(|done| call.member.hosting_failure(topic).map_or(Ok(done), Err))
}

/// Selects by name or by id. Both together are refused: they could mean a deleted topic and a new one with the same name.
fn selector(topic: &DeleteTopicState) -> Result<TopicSelector, Error> {
    match &topic.name {
        None => Ok(TopicSelector::Id(TopicId(topic.topic_id))),
        Some(name) if topic.topic_id.is_zero() => Ok(TopicSelector::Name(name.to_string())),
        Some(_) => {
            let message = "specify either the topic name or the topic id, not both";
            Err(Error::invalid_request(message).not_applied())
        }
    }
}

/// Converts the topic for the controller. A partition that is assigned twice is refused here, because the controller would not see that.
fn new_topic(topic: CreatableTopic) -> Result<NewTopic, Error> {
    if topic.name.as_str() == "__cluster_metadata" {
        let message = "the name __cluster_metadata is reserved for the metadata log";
        return Err(Error::invalid_request(message).not_applied());
    }
    let mut partitions = HashSet::new();
    for assignment in &topic.assignments {
        let partition = assignment.partition_index;
        if !partitions.insert(partition) {
            let message = format!("partition {partition} is assigned twice");
            return Err(Error::new(ErrorCode::InvalidReplicaAssignment, message).not_applied());
        }
    }
    let assignment = |assignment: &CreatableReplicaAssignment| {
        (PartitionIndex(assignment.partition_index), nodes(&assignment.broker_ids))
    };
    Ok(NewTopic {
        is_automatic: false,
        name: topic.name.to_string(),
        partition_count: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic.assignments.iter().map(assignment).collect(),
        configs: topic
            .configs
            .into_iter()
            .map(|config| (config.name.to_string(), config.value.map(|value| value.to_string())))
            .collect(),
    })
}

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn creatable_result(
    call: &Call<'_>,
    name: KafkaString,
    result: Result<(Created, Configs), Error>,
) -> CreatableTopicResult {
    match result {
        Ok((created, configs)) => CreatableTopicResult {
            name,
            topic_id: created.topic_id.0,
            num_partitions: created.partition_count,
            replication_factor: created.replication_factor,
            configs: Some(effective_configs(call, &created, &configs)),
            error_message: None,
            ..Default::default()
        },
        Err(error) => CreatableTopicResult {
            name,
            error_code: admin_code(error.code).code(),
            error_message: Some(KafkaString::from(error.message)),
            configs: None,
            ..Default::default()
        },
    }
}

/// The configs that the new topic has, or would have if it was only validated (KIP-525).
fn effective_configs(
    call: &Call<'_>,
    created: &Created,
    configs: &Configs,
) -> Vec<CreatableTopicConfigs> {
    let replica_count = usize::try_from(created.replication_factor).unwrap_or(0);
    let image = call.member.image();
    let me = Some(call.view(&image).me());
    describe_new_topic(&image, created.topic_id, configs, replica_count, me, call.member.settings())
        .into_iter()
        .map(|entry| CreatableTopicConfigs {
            name: entry.name.into(),
            value: entry.value.map(KafkaString::from),
            read_only: entry.read_only,
            config_source: entry.source.wire_code(),
            is_sensitive: false,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use thalweg_types::Uuid;

    use super::*;

    #[test]
    fn a_topic_to_be_deleted_is_named_in_one_way() {
        let id = Uuid::from_bytes([1; 16]);
        let topic = |name: Option<&str>, topic_id| DeleteTopicState {
            name: name.map(KafkaString::from),
            topic_id,
        };
        let by_name = selector(&topic(Some("a"), Uuid::ZERO)).unwrap();
        assert_eq!(by_name, TopicSelector::Name("a".to_owned()));
        assert_eq!(selector(&topic(None, id)).unwrap(), TopicSelector::Id(TopicId(id)));
        let refused = selector(&topic(Some("a"), id)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidRequest);
    }
}
