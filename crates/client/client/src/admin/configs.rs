//! The configs of topics, brokers and groups.

use std::collections::BTreeMap;

use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult,
};
use thalweg_kafka_codec::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig,
};
use thalweg_kafka_codec::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::items::{Batch, check, keys, text};
use super::rounds::{Effect, Target};
use super::{Admin, Results};

/// Something that has configs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ConfigResource {
    /// A topic, by name.
    Topic(String),
    /// One broker, by node id.
    Broker(i32),
    /// The defaults of all brokers.
    AllBrokers,
    /// The log levels of one broker.
    BrokerLoggers(i32),
    /// A group, by id.
    Group(String),
    /// A subscription to client metrics (KIP-714), by name.
    ClientMetrics(String),
}

/// A change of one config. Each variant holds the config's name first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange<'a> {
    /// Sets it to a value.
    Set(&'a str, &'a str),
    /// Returns it to its default.
    Reset(&'a str),
    /// Adds a value to a list.
    Append(&'a str, &'a str),
    /// Removes a value from a list.
    Subtract(&'a str, &'a str),
}

/// The value of one config.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigEntry {
    /// `None` if it is null or a secret.
    pub value: Option<String>,
    /// Where the value was set.
    pub source: ConfigSource,
    /// Whether it cannot be changed while the cluster runs.
    pub is_read_only: bool,
    /// Whether it is a secret.
    pub is_sensitive: bool,
}

/// Where a config's value was set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigSource {
    /// For this topic, group, logger or subscription.
    Resource,
    /// For one broker, while it runs.
    Broker,
    /// For all brokers, while they run.
    AllBrokers,
    /// In the broker's configuration file.
    File,
    /// Nowhere: it is the built-in default.
    Default,
    /// The cluster does not say.
    Unknown,
}

impl ConfigResource {
    /// Shorthand for [`ConfigResource::Topic`].
    pub fn topic(name: &str) -> Self {
        Self::Topic(name.to_owned())
    }

    fn on_the_wire(&self) -> (i8, KafkaString) {
        match self {
            Self::Topic(name) => (2, name.as_str().into()),
            Self::Broker(node) => (4, node.to_string().into()),
            Self::AllBrokers => (4, KafkaString::default()),
            Self::BrokerLoggers(node) => (8, node.to_string().into()),
            Self::ClientMetrics(name) => (16, name.as_str().into()),
            Self::Group(id) => (32, id.as_str().into()),
        }
    }

    fn target(&self) -> Target {
        match self {
            Self::Broker(node) | Self::BrokerLoggers(node) => Target::Node(*node),
            _ => Target::Controller,
        }
    }

    /// The resource of the request that a result is about.
    fn among<I>(batch: &Batch<'_, Self, I>, wire: (i8, KafkaString)) -> Option<Self> {
        batch.iter().map(|(resource, _)| resource).find(|it| it.on_the_wire() == wire).cloned()
    }
}

impl ConfigChange<'_> {
    fn on_the_wire(&self) -> AlterableConfig {
        let (config_operation, name, value) = match *self {
            Self::Set(name, value) => (0, name, Some(value)),
            Self::Reset(name) => (1, name, None),
            Self::Append(name, value) => (2, name, Some(value)),
            Self::Subtract(name, value) => (3, name, Some(value)),
        };
        AlterableConfig { name: name.into(), config_operation, value: value.map(Into::into) }
    }
}

impl Admin {
    /// All configs of each resource, by name.
    pub async fn describe_configs(
        &self,
        resources: &[ConfigResource],
    ) -> Results<ConfigResource, BTreeMap<String, ConfigEntry>> {
        self.each(
            Effect::Read,
            keys(resources),
            ConfigResource::target,
            |batch, _| {
                let resources = batch.iter().map(|(resource, ())| {
                    let (resource_type, resource_name) = resource.on_the_wire();
                    DescribeConfigsResource {
                        resource_type,
                        resource_name,
                        configuration_keys: None,
                    }
                });
                DescribeConfigsRequest { resources: resources.collect(), ..Default::default() }
            },
            |response, batch| {
                let results = response.results.into_iter().filter_map(|it| {
                    let resource =
                        ConfigResource::among(batch, (it.resource_type, it.resource_name))?;
                    let entries = || it.configs.into_iter().map(entry).collect();
                    Some((resource, check(it.error_code, &it.error_message).map(|()| entries())))
                });
                Ok(results.collect())
            },
        )
        .await
    }

    /// Changes single configs and keeps the others (KIP-339). The changes of one resource apply together or not at all.
    pub async fn alter_configs(
        &self,
        changes: &[(ConfigResource, &[ConfigChange<'_>])],
    ) -> Results<ConfigResource> {
        let items = changes.iter().map(|(resource, changes)| {
            (resource.clone(), changes.iter().map(ConfigChange::on_the_wire).collect::<Vec<_>>())
        });
        let items = items.collect();
        self.each(
            Effect::Write,
            items,
            ConfigResource::target,
            |batch, _| {
                let resources = batch.iter().map(|(resource, configs)| {
                    let (resource_type, resource_name) = resource.on_the_wire();
                    AlterConfigsResource { resource_type, resource_name, configs: configs.clone() }
                });
                IncrementalAlterConfigsRequest {
                    resources: resources.collect(),
                    validate_only: false,
                }
            },
            |response, batch| {
                let results = response.responses.into_iter().filter_map(|it| {
                    let resource =
                        ConfigResource::among(batch, (it.resource_type, it.resource_name))?;
                    Some((resource, check(it.error_code, &it.error_message)))
                });
                Ok(results.collect())
            },
        )
        .await
    }
}

fn entry(config: DescribeConfigsResourceResult) -> (String, ConfigEntry) {
    let source = match config.config_source {
        1 | 6..=8 => ConfigSource::Resource,
        2 => ConfigSource::Broker,
        3 => ConfigSource::AllBrokers,
        4 => ConfigSource::File,
        5 => ConfigSource::Default,
        _ => ConfigSource::Unknown,
    };
    let (is_read_only, is_sensitive) = (config.read_only, config.is_sensitive);
    (
        config.name.to_string(),
        ConfigEntry { value: text(config.value), source, is_read_only, is_sensitive },
    )
}
