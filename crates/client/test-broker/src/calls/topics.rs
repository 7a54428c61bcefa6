//! CreateTopics, CreatePartitions and DeleteTopics.

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::create_partitions::CreatePartitionsTopicResult;
use thalweg_kafka::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreatableTopicResult,
};
use thalweg_kafka::messages::delete_topics::{DeletableTopicResult, DeleteTopicState};
use thalweg_kafka::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use thalweg_log_core::LogConfig;
use thalweg_types::{ErrorCode, TimestampType, Uuid};

use super::Asked;
use crate::state::{Refused, State, TopicKey};

/// First version of CreateTopics in which a count may be left to the broker (KIP-464).
const DEFAULTS_SINCE: i16 = 4;

impl Asked<'_> {
    pub(super) fn create_topics(
        self,
        state: &mut State,
        request: CreateTopicsRequest,
    ) -> CreateTopicsResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let created = self.create_topic(state, &topic, request.validate_only);
            let (error_code, error_message) = on_the_wire(created.as_ref().err());
            CreatableTopicResult {
                name: topic.name,
                error_code,
                error_message,
                ..created.unwrap_or_default()
            }
        });
        CreateTopicsResponse { topics: topics.collect(), ..Default::default() }
    }

    /// Any replication factor and any placement is accepted, so that a program's production settings work.
    fn create_topic(
        self,
        state: &mut State,
        topic: &CreatableTopic,
        validate_only: bool,
    ) -> Result<CreatableTopicResult, Refused> {
        if self.context.api_version < DEFAULTS_SINCE && topic.assignments.is_empty() {
            let missing = |code| Err((code, "this version has no default counts".to_owned()));
            match (topic.num_partitions, topic.replication_factor) {
                (-1, _) => return missing(ErrorCode::InvalidPartitions),
                (_, -1) => return missing(ErrorCode::InvalidReplicationFactor),
                _ => {}
            }
        }
        let num_partitions = match (topic.num_partitions, topic.assignments.len()) {
            (-1, 0) => self.node.shared.options.partitions,
            (-1, placed) => placed as i32,
            (given, _) => given,
        };
        let config = log_config(&topic.configs)?;
        let topic_id = if validate_only {
            state.check_new_topic(&topic.name, num_partitions).map(|_| Uuid::ZERO)?
        } else {
            state.create_topic(&topic.name, num_partitions, config)?.0
        };
        let replication_factor = state.nodes.len() as i16;
        Ok(CreatableTopicResult {
            topic_id,
            num_partitions,
            replication_factor,
            ..Default::default()
        })
    }

    pub(super) fn create_partitions(
        self,
        state: &mut State,
        request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let results = request.topics.into_iter().map(|topic| {
            let grown = state.grow_topic(&topic.name, topic.count, request.validate_only);
            let (error_code, error_message) = on_the_wire(grown.as_ref().err());
            CreatePartitionsTopicResult { name: topic.name, error_code, error_message }
        });
        CreatePartitionsResponse { results: results.collect(), ..Default::default() }
    }

    pub(super) fn delete_topics(
        self,
        state: &mut State,
        request: DeleteTopicsRequest,
    ) -> DeleteTopicsResponse {
        let by_name = |name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO };
        let wanted = request.topic_names.into_iter().map(by_name).chain(request.topics);
        let responses = wanted.map(|DeleteTopicState { name, topic_id }| {
            let key = TopicKey::of(name.as_deref().unwrap_or_default(), topic_id);
            let (name, topic_id, error_code) = match state.delete_topic(key) {
                Ok(topic) => (Some((&topic.name).into()), topic.id.0, 0),
                Err(code) => (name, topic_id, code.code()),
            };
            DeletableTopicResult { name, topic_id, error_code, error_message: None }
        });
        DeleteTopicsResponse { responses: responses.collect(), ..Default::default() }
    }
}

/// Only two settings change what a log in memory does. The others are accepted without a check.
fn log_config(configs: &[CreatableTopicConfig]) -> Result<LogConfig, Refused> {
    let mut log = LogConfig::default();
    for CreatableTopicConfig { name, value } in configs {
        let value = value.as_deref().unwrap_or_default();
        let invalid = || (ErrorCode::InvalidConfig, format!("{name} cannot be {value:?}"));
        match (name.as_str(), value) {
            ("max.message.bytes", _) => {
                log.max_message_bytes = value.parse().map_err(|_| invalid())?
            }
            ("message.timestamp.type", "CreateTime") => {
                log.timestamp_type = TimestampType::CreateTime
            }
            ("message.timestamp.type", "LogAppendTime") => {
                log.timestamp_type = TimestampType::LogAppendTime;
            }
            ("message.timestamp.type", _) => return Err(invalid()),
            _ => {}
        }
    }
    Ok(log)
}

fn on_the_wire(refused: Option<&Refused>) -> (i16, Option<KafkaString>) {
    refused.map_or((0, None), |(code, message)| (code.code(), Some(message.as_str().into())))
}
