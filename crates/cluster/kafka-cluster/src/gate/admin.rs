//! Permission checks for the calls that manage topics, configs and transactions. Each item is allowed or refused separately.

use thalweg_access::Refusal;
use thalweg_kafka::messages::{
    AlterConfigsRequest, AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use thalweg_types::TopicId;
use thalweg_types::access::Operation::{
    self, Alter, AlterConfigs, Delete, Describe, DescribeConfigs,
};
use thalweg_types::access::Right;

use super::check::{Check, Ruling};
use crate::configs::{GROUP, TOPIC};

pub(super) fn create_topics(check: &Check<'_>, request: &mut CreateTopicsRequest) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check_creation(&topic.name),
        |topics| CreateTopicsResponse { topics, ..Default::default() },
    )
}

pub(super) fn delete_topics(check: &Check<'_>, request: &mut DeleteTopicsRequest) -> Ruling {
    let respond = |responses| DeleteTopicsResponse { responses, ..Default::default() };
    if check.version < DeleteTopicsRequest::TOPIC_IDS_FROM {
        return check.sift(
            &mut request.topic_names,
            |name| check.rights.check(Delete.on_topic(name)),
            respond,
        );
    }
    check.sift(
        &mut request.topics,
        // The backend refuses a topic that has both.
        |topic| match &topic.name {
            Some(name) => check.rights.check(Delete.on_topic(name)),
            None => check.rights.check_topic_id(Delete, TopicId(topic.topic_id)),
        },
        respond,
    )
}

pub(super) fn create_partitions(
    check: &Check<'_>,
    request: &mut CreatePartitionsRequest,
) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Alter.on_topic(&topic.name)),
        |results| CreatePartitionsResponse { results, ..Default::default() },
    )
}

pub(super) fn describe_configs(check: &Check<'_>, request: &mut DescribeConfigsRequest) -> Ruling {
    check.sift(
        &mut request.resources,
        |one| check.rights.check(on_config(DescribeConfigs, one.resource_type, &one.resource_name)),
        |results| DescribeConfigsResponse { results, ..Default::default() },
    )
}

pub(super) fn alter_configs(check: &Check<'_>, request: &mut AlterConfigsRequest) -> Ruling {
    check.sift(
        &mut request.resources,
        |one| {
            let settings =
                one.configs.iter().filter_map(|it| Some((&*it.name, it.value.as_deref()?)));
            check_alteration(check, one.resource_type, &one.resource_name, settings)
        },
        |responses| AlterConfigsResponse { responses, ..Default::default() },
    )
}

pub(super) fn alter_incrementally(
    check: &Check<'_>,
    request: &mut IncrementalAlterConfigsRequest,
) -> Ruling {
    check.sift(
        &mut request.resources,
        |one| {
            let settings =
                one.configs.iter().filter_map(|it| Some((&*it.name, it.value.as_deref()?)));
            check_alteration(check, one.resource_type, &one.resource_name, settings)
        },
        |responses| IncrementalAlterConfigsResponse { responses, ..Default::default() },
    )
}

fn check_alteration<'a>(
    check: &Check<'_>,
    kind: i8,
    name: &str,
    settings: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<(), Refusal> {
    check.rights.check(on_config(AlterConfigs, kind, name))?;
    if kind == GROUP { check.rights.check_group_settings(name, settings) } else { Ok(()) }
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
    check.sift(
        &mut request.transactional_ids,
        |id| check.rights.check(Describe.on_transactional_id(id)),
        |transaction_states| DescribeTransactionsResponse {
            transaction_states,
            throttle_time_ms: 0,
        },
    )
}
