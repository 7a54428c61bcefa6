//! Rows of the calls that manage topics, configs and transactions: each item is allowed or refused by itself.

use thalweg_access::Refusal;
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::create_partitions::CreatePartitionsTopicResult;
use thalweg_kafka::messages::create_topics::CreatableTopicResult;
use thalweg_kafka::messages::delete_topics::DeletableTopicResult;
use thalweg_kafka::messages::describe_configs::DescribeConfigsResult;
use thalweg_kafka::messages::describe_transactions::TransactionState;
use thalweg_kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs, incremental_alter_configs,
};
use thalweg_types::access::Operation::{
    self, Alter, AlterConfigs, Delete, Describe, DescribeConfigs,
};
use thalweg_types::access::Right;
use thalweg_types::{TopicId, Uuid};

use super::check::{Check, Ruling, sift};
use crate::configs::{GROUP, TOPIC};

pub(super) fn create_topics(check: &Check<'_>, request: &mut CreateTopicsRequest) -> Ruling {
    sift(
        &mut request.topics,
        |topic| check.rights.check_creation(&topic.name),
        |topic, refusal| CreatableTopicResult {
            name: topic.name.clone(),
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
            ..Default::default()
        },
        |topics| CreateTopicsResponse { topics, ..Default::default() },
    )
}

pub(super) fn delete_topics(check: &Check<'_>, request: &mut DeleteTopicsRequest) -> Ruling {
    let refuse = |name: Option<KafkaString>, topic_id, refusal: &Refusal| DeletableTopicResult {
        name,
        topic_id,
        error_code: refusal.code.code(),
        error_message: check.message(refusal),
    };
    let respond = |responses| DeleteTopicsResponse { responses, ..Default::default() };
    if check.version < DeleteTopicsRequest::TOPIC_IDS_FROM {
        return sift(
            &mut request.topic_names,
            |name| check.rights.check(Delete.on_topic(name)),
            |name, refusal| refuse(Some(name.clone()), Uuid::ZERO, refusal),
            respond,
        );
    }
    sift(
        &mut request.topics,
        // The backend refuses a topic that has both.
        |topic| match &topic.name {
            Some(name) => check.rights.check(Delete.on_topic(name)),
            None => check.rights.check_topic_id(Delete, TopicId(topic.topic_id)),
        },
        |topic, refusal| refuse(topic.name.clone(), topic.topic_id, refusal),
        respond,
    )
}

pub(super) fn create_partitions(
    check: &Check<'_>,
    request: &mut CreatePartitionsRequest,
) -> Ruling {
    sift(
        &mut request.topics,
        |topic| check.rights.check(Alter.on_topic(&topic.name)),
        |topic, refusal| CreatePartitionsTopicResult {
            name: topic.name.clone(),
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
        },
        |results| CreatePartitionsResponse { results, ..Default::default() },
    )
}

pub(super) fn describe_configs(check: &Check<'_>, request: &mut DescribeConfigsRequest) -> Ruling {
    sift(
        &mut request.resources,
        |one| check.rights.check(on_config(DescribeConfigs, one.resource_type, &one.resource_name)),
        |one, refusal| DescribeConfigsResult {
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
            resource_type: one.resource_type,
            resource_name: one.resource_name.clone(),
            configs: Vec::new(),
        },
        |results| DescribeConfigsResponse { results, ..Default::default() },
    )
}

pub(super) fn alter_configs(check: &Check<'_>, request: &mut AlterConfigsRequest) -> Ruling {
    sift(
        &mut request.resources,
        |one| check.rights.check(on_config(AlterConfigs, one.resource_type, &one.resource_name)),
        |one, refusal| alter_configs::AlterConfigsResourceResponse {
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
            resource_type: one.resource_type,
            resource_name: one.resource_name.clone(),
        },
        |responses| AlterConfigsResponse { responses, ..Default::default() },
    )
}

pub(super) fn alter_incrementally(
    check: &Check<'_>,
    request: &mut IncrementalAlterConfigsRequest,
) -> Ruling {
    sift(
        &mut request.resources,
        |one| check.rights.check(on_config(AlterConfigs, one.resource_type, &one.resource_name)),
        |one, refusal| incremental_alter_configs::AlterConfigsResourceResponse {
            error_code: refusal.code.code(),
            error_message: check.message(refusal),
            resource_type: one.resource_type,
            resource_name: one.resource_name.clone(),
        },
        |responses| IncrementalAlterConfigsResponse { responses, ..Default::default() },
    )
}

/// Brokers, their loggers and every other kind belong to the cluster.
fn on_config(operation: Operation, kind: i8, name: &str) -> Right<'_> {
    match kind {
        TOPIC => operation.on_topic(name),
        GROUP => operation.on_group(name),
        _ => operation.on_cluster(),
    }
}

pub(super) fn describe_transactions(
    check: &Check<'_>,
    request: &mut DescribeTransactionsRequest,
) -> Ruling {
    sift(
        &mut request.transactional_ids,
        |id| check.rights.check(Describe.on_transactional_id(id)),
        |id, refusal| TransactionState {
            transactional_id: id.clone(),
            error_code: refusal.code.code(),
            ..Default::default()
        },
        |transaction_states| DescribeTransactionsResponse {
            transaction_states,
            throttle_time_ms: 0,
        },
    )
}
