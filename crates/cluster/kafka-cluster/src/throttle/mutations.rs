//! The requests that create or delete partitions, and their refusal under a quota (KIP-599).

use thalweg_access::NamedTopic::{self, Id, Name};
use thalweg_kafka::messages::create_partitions::CreatePartitionsTopicResult;
use thalweg_kafka::messages::create_topics::CreatableTopicResult;
use thalweg_kafka::messages::delete_topics::DeletableTopicResult;
use thalweg_kafka::messages::{
    CreatePartitionsResponse, CreateTopicsResponse, DeleteTopicsResponse,
};
use thalweg_kafka::{KafkaString, Request, Response};
use thalweg_types::{ErrorCode, TopicId};

// The first versions whose clients know THROTTLING_QUOTA_EXCEEDED. Earlier ones are served, and paused afterwards.
const CREATE_TOPICS_REFUSED_SINCE: i16 = 6;
const DELETE_TOPICS_REFUSED_SINCE: i16 = 5;
const CREATE_PARTITIONS_REFUSED_SINCE: i16 = 3;

/// The topics whose partitions the request may create or delete.
pub(super) fn topics(request: &Request) -> Vec<NamedTopic<'_>> {
    match request {
        Request::CreateTopics(request) => request.topics.iter().map(|it| Name(&it.name)).collect(),
        Request::CreatePartitions(request) => {
            request.topics.iter().map(|it| Name(&it.name)).collect()
        }
        Request::DeleteTopics(request) => {
            let topics = request.topics.iter();
            let either = topics.map(|it| it.name.as_deref().map_or(Id(TopicId(it.topic_id)), Name));
            either.chain(request.topic_names.iter().map(|name| Name(name))).collect()
        }
        Request::Metadata(request) if request.allow_auto_topic_creation => {
            request.topics.iter().flatten().filter_map(|it| it.name.as_deref()).map(Name).collect()
        }
        _ => Vec::new(),
    }
}

/// `None` if the request is served although its client is above the quota.
pub(super) fn refusal(request: &Request, version: i16) -> Option<Response> {
    let error_code = ErrorCode::ThrottlingQuotaExceeded.code();
    let message = || Some(KafkaString::from("the client is above its controller_mutation_rate"));
    Some(match request {
        Request::CreateTopics(request) if version >= CREATE_TOPICS_REFUSED_SINCE => {
            let topics = request.topics.iter().map(|topic| CreatableTopicResult {
                name: topic.name.clone(),
                error_code,
                error_message: message(),
                ..Default::default()
            });
            CreateTopicsResponse { topics: topics.collect(), ..Default::default() }.into()
        }
        Request::CreatePartitions(request) if version >= CREATE_PARTITIONS_REFUSED_SINCE => {
            let results = request.topics.iter().map(|topic| CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code,
                error_message: message(),
            });
            CreatePartitionsResponse { results: results.collect(), ..Default::default() }.into()
        }
        Request::DeleteTopics(request) if version >= DELETE_TOPICS_REFUSED_SINCE => {
            let by_name =
                request.topic_names.iter().map(|it| (Some(it.clone()), Default::default()));
            let either = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
            let responses = by_name.chain(either).map(|(name, topic_id)| DeletableTopicResult {
                name,
                topic_id,
                error_code,
                error_message: message(),
            });
            DeleteTopicsResponse { responses: responses.collect(), ..Default::default() }.into()
        }
        _ => return None,
    })
}
