//! DescribeConfigs: every config of a topic, a broker or a group, with its default, source and documentation.

use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use thalweg_kafka::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::{Entry, Source, SourcedValue, describe_broker, topic_config};
use thalweg_types::{ErrorCode, NodeId};

use crate::{Call, Refusal, loggers};

/// Kafka's numbers for what a config can belong to.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
pub(crate) const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;

/// Kafka lists these only while they are set, so its tools take any listed value for a throttle.
const THROTTLES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

pub(crate) async fn describe_configs(
    call: &Call<'_>,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let mut results = Vec::with_capacity(request.resources.len());
    for resource in &request.resources {
        let (error_code, error_message, configs) = match describe(call, resource, request).await {
            Ok(configs) => (ErrorCode::None, None, configs),
            Err((code, message)) => (code, Some(KafkaString::from(message)), Vec::new()),
        };
        results.push(DescribeConfigsResult {
            error_code: error_code.code(),
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs,
        });
    }
    DescribeConfigsResponse { results, ..Default::default() }
}

async fn describe(
    call: &Call<'_>,
    resource: &DescribeConfigsResource,
    request: &DescribeConfigsRequest,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    let mut configs = match resource.resource_type {
        CLIENT_METRICS => Vec::new(),
        BROKER_LOGGER => loggers::describe(call, &resource.resource_name)?,
        kind => {
            let target = target(kind, &resource.resource_name)?;
            let entries = entries(call, &target).await?.into_iter().filter(|entry| {
                entry.source != Source::Default || !THROTTLES.contains(&entry.name)
            });
            entries.map(|entry| result(with_kafkas_synonyms(entry, &target), request)).collect()
        }
    };
    // Old clients ask for everything by an empty list, newer ones by null.
    if let Some(names) = resource.configuration_keys.as_ref().filter(|names| !names.is_empty()) {
        configs.retain(|config| names.contains(&config.name));
    }
    Ok(configs)
}

async fn entries(call: &Call<'_>, target: &ConfigTarget) -> Result<Vec<Entry>, Refusal> {
    let image = call.member.image();
    let view = call.view(&image);
    if *target == ConfigTarget::Broker(view.me()) {
        let me = view.registered_id(view.me());
        return Ok(describe_broker(&image, Some(me), call.member.settings()));
    }
    let mut entries = call.member.describe_configs(target).await?;
    if *target == ConfigTarget::Cluster {
        // Kafka's tools treat every cluster-wide entry as explicitly set, so leave out the others.
        let is_set = |value: &SourcedValue| value.source == Source::DynamicDefaultBroker;
        entries.retain(|entry| entry.source == Source::DynamicDefaultBroker);
        entries.iter_mut().for_each(|entry| entry.synonyms.retain(is_set));
    }
    Ok(entries)
}

/// Kafka lists a synonym in another unit, such as `log.retention.hours`, only after a value of the main broker config.
fn with_kafkas_synonyms(mut entry: Entry, target: &ConfigTarget) -> Entry {
    let main = match target {
        ConfigTarget::Topic(_) => {
            topic_config(entry.name).and_then(|topic| topic.synonyms.first()).map(|main| main.name)
        }
        ConfigTarget::Broker(_) | ConfigTarget::Cluster => Some(entry.name),
        ConfigTarget::Group(_) => return entry,
    };
    let mut is_behind_main = false;
    entry.synonyms.retain(|value| {
        is_behind_main |= Some(value.name) == main;
        is_behind_main || value.source == Source::Topic
    });
    entry
}

/// The resource that a request names by a number and a text. An empty broker name stands for the defaults of all brokers.
pub(crate) fn target(resource_type: i8, name: &str) -> Result<ConfigTarget, Refusal> {
    match resource_type {
        TOPIC => Ok(ConfigTarget::Topic(name.to_owned())),
        BROKER if name.is_empty() => Ok(ConfigTarget::Cluster),
        BROKER => name
            .parse()
            .map(|id| ConfigTarget::Broker(NodeId(id)))
            .map_err(|_| (ErrorCode::InvalidRequest, format!("{name:?} is not a valid broker id"))),
        GROUP => Ok(ConfigTarget::Group(name.into())),
        BROKER_LOGGER => Err((
            ErrorCode::InvalidRequest,
            "log levels can only be changed with IncrementalAlterConfigs".to_owned(),
        )),
        other => Err((
            ErrorCode::InvalidRequest,
            format!(
                "unsupported resource type {other}; supported types: 2 (topic), 4 (broker), 8 \
                 (broker logger), 32 (group)"
            ),
        )),
    }
}

fn result(entry: Entry, request: &DescribeConfigsRequest) -> DescribeConfigsResourceResult {
    let synonyms = if request.include_synonyms { entry.synonyms } else { Vec::new() };
    DescribeConfigsResourceResult {
        name: entry.name.into(),
        value: entry.value.map(KafkaString::from),
        read_only: entry.read_only,
        config_source: entry.source.wire_code(),
        is_sensitive: false,
        synonyms: synonyms.into_iter().map(synonym).collect(),
        config_type: entry.kind.wire_code(),
        documentation: request.include_documentation.then(|| entry.documentation.into()),
    }
}

fn synonym(value: SourcedValue) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym {
        name: value.name.into(),
        value: value.value.map(KafkaString::from),
        source: value.source.wire_code(),
    }
}
