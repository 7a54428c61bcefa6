//! The requests that create or delete partitions, and their refusal under a quota (KIP-599).

use thalweg_access::NamedTopic::{self, Id, Name};
use thalweg_kafka::{Reason, Refused, Request, Response};
use thalweg_types::{ErrorCode, TopicId};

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
    // The first versions whose clients know THROTTLING_QUOTA_EXCEEDED. Earlier ones are served, and paused afterwards.
    match (request, version) {
        (Request::CreateTopics(_), 6..)
        | (Request::DeleteTopics(_), 5..)
        | (Request::CreatePartitions(_), 3..) => {
            let code = ErrorCode::ThrottlingQuotaExceeded;
            let message = &|| Some("the client is above its controller_mutation_rate".into());
            Refused::refused(request, &Reason { code, version, message })
        }
        _ => None,
    }
}
