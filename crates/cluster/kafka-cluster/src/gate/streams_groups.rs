//! The gate's part in streams groups: their permissions, and the creation of their internal topics.
//!
//! The coordinator only names the missing topics, in a field of its response that no client sees. The gate then sends CreateTopics to its
//! backend in the client's name. Permissions, quotas, the audit log and the checks of configs apply as if the client had sent it (ADR 65).

use std::time::Duration;

use thalweg_access::Rights;
use thalweg_kafka::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use thalweg_kafka::messages::streams_group_describe::DescribedGroup;
use thalweg_kafka::messages::streams_group_heartbeat::MissingTopic;
use thalweg_kafka::messages::{
    CreateTopicsRequest, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use thalweg_kafka::{ApiKey, Backend, KafkaString, Reply, Request, RequestContext, Response};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::Describe;

use super::Gate;
use super::check::{Check, Ruling};
use super::response::{HIDDEN_TOPICS, narrow};
use crate::throttle::mutate;

/// Kafka's status for missing internal topics.
const MISSING_INTERNAL_TOPICS: i8 = 3;

/// A heartbeat waits this long for its topics. The next one asks for those that are still missing.
const CREATION_WAIT_MAX: Duration = Duration::from_secs(5);

/// The time until the next heartbeat once the topics exist.
const CREATED_INTERVAL_MS: i32 = 500;

/// Every topic of the topology that a joining member sends.
pub(super) fn topics(request: &StreamsGroupHeartbeatRequest) -> impl Iterator<Item = &KafkaString> {
    request.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
        named.chain(internal.map(|topic| &topic.name))
    })
}

pub(super) fn describe(check: &Check<'_>, request: &mut StreamsGroupDescribeRequest) -> Ruling {
    check.sift(
        &mut request.group_ids,
        |group| check.rights.check(Describe.on_group(group)),
        |groups| StreamsGroupDescribeResponse { groups, ..Default::default() },
    )
}

pub(super) fn review_group(rights: Rights<'_>, group: &mut DescribedGroup) {
    narrow(rights, Describe.on_group(&group.group_id), &mut group.authorized_operations);
    if group.topics().any(|topic| rights.check(Describe.on_topic(topic)).is_err()) {
        *group = DescribedGroup {
            group_id: group.group_id.clone(),
            error_code: ErrorCode::TopicAuthorizationFailed.code(),
            error_message: Some(HIDDEN_TOPICS.into()),
            ..Default::default()
        };
    }
}

/// Passes an admitted call to the backend, and takes our own fields out of its response.
pub(super) async fn handle<B: Backend>(
    gate: &Gate<B>,
    context: RequestContext,
    request: Request,
) -> Reply {
    let mut reply = gate.backend.handle(context.clone(), request).await;
    match &mut reply {
        Reply::Response(Response::StreamsGroupHeartbeat(response)) => {
            let missing = std::mem::take(&mut response.thalweg_missing_topics);
            if !missing.is_empty() {
                let created =
                    tokio::time::timeout(CREATION_WAIT_MAX, create(gate, context, missing));
                let slow = || Err("the controller has not answered in time".to_owned());
                report(response, created.await.unwrap_or_else(|_| slow()));
            }
        }
        Reply::Response(Response::StreamsGroupDescribe(response)) => {
            for group in &mut response.groups {
                group.thalweg_not_ready_reason = KafkaString::default();
            }
        }
        _ => {}
    }
    reply
}

/// Creates no topic unless the client may create them all. An error says why the first one has failed.
async fn create<B: Backend>(
    gate: &Gate<B>,
    context: RequestContext,
    missing: Vec<MissingTopic>,
) -> Result<(), String> {
    let rights = gate.authorizer.admit(&context.caller).map_err(|refusal| refusal.message)?;
    let allowed = missing.iter().try_for_each(|topic| rights.check_creation(&topic.name));
    allowed.map_err(|refusal| refusal.message)?;

    let topics = missing.into_iter().map(creatable).collect();
    let request = CreateTopicsRequest { topics, ..Default::default() }.into();
    let api_version = CreateTopicsRequest::VERSIONS.max;
    let context = RequestContext { api_key: ApiKey::CreateTopics, api_version, ..context };
    let client_id = context.client_id.as_deref().unwrap_or_default();
    let account = gate.authorizer.meters().account(&context.caller, client_id);
    let send = |request| gate.backend.handle(context, request);
    let (Reply::Response(Response::CreateTopics(response)), _) =
        mutate(&account, api_version, request, send).await
    else {
        return Err("this node cannot reach the controller".to_owned());
    };
    // Another member may have been faster.
    let harmless = [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(ErrorCode::code);
    match response.topics.iter().find(|topic| !harmless.contains(&topic.error_code)) {
        Some(topic) => {
            Err(format!("{}: {}", topic.name, topic.error_message.as_deref().unwrap_or_default()))
        }
        None => Ok(()),
    }
}

fn creatable(topic: MissingTopic) -> CreatableTopic {
    let configs = topic.configs.into_iter();
    let configs = configs.map(|it| CreatableTopicConfig { name: it.key, value: Some(it.value) });
    CreatableTopic {
        name: topic.name,
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        assignments: Vec::new(),
        configs: configs.collect(),
    }
}

fn report(response: &mut StreamsGroupHeartbeatResponse, created: Result<(), String>) {
    let Err(cause) = created else {
        response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(CREATED_INTERVAL_MS);
        return;
    };
    let statuses = response.status.iter_mut().flatten();
    for status in statuses.filter(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
        status.status_detail =
            format!("{}; creating them failed: {cause}", status.status_detail).into();
    }
}
