//! Describes configs as this broker resolves them: those of topics, of groups, of this broker, and the defaults of all brokers.

use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::{
    Entry, StaticConfigs, describe_all_brokers, describe_broker, describe_group, describe_topic,
};
use thalweg_types::{ErrorCode, NodeId, TopicName};

use crate::broker::Broker;

/// Why this broker cannot describe a resource's configs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DescribeConfigsError {
    #[error("topic {0} does not exist")]
    UnknownTopic(TopicName),
    #[error("{0}")]
    InvalidTopic(String),
    #[error("the group id must not be empty")]
    NamelessGroup,
    #[error(
        "broker {here} cannot describe the configs of broker {asked}; send the request to that \
         broker"
    )]
    OtherBroker { here: NodeId, asked: NodeId },
}

impl DescribeConfigsError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic(_) => ErrorCode::UnknownTopicOrPartition,
            Self::InvalidTopic(_) => ErrorCode::InvalidTopicException,
            Self::NamelessGroup | Self::OtherBroker { .. } => ErrorCode::InvalidRequest,
        }
    }
}

impl Broker {
    /// Every config of a resource, set or not.
    pub fn describe_configs(
        &self,
        target: &ConfigTarget,
    ) -> Result<Vec<Entry>, DescribeConfigsError> {
        let image = self.image();
        let here = self.node_id;
        let settings = &self.options.static_configs;
        match target {
            ConfigTarget::Topic(name) => match image.topic(name) {
                Some(topic) => Ok(describe_topic(&image, topic.id, Some(here), settings)),
                None => Err(match TopicName::new(name) {
                    Ok(name) => DescribeConfigsError::UnknownTopic(name),
                    Err(rule) => DescribeConfigsError::InvalidTopic(rule.to_string()),
                }),
            },
            ConfigTarget::Group(group) if group.is_empty() => {
                Err(DescribeConfigsError::NamelessGroup)
            }
            ConfigTarget::Group(group) => Ok(describe_group(&image, group, settings)),
            ConfigTarget::Broker(asked) if *asked == here => {
                Ok(describe_broker(&image, Some(here), settings))
            }
            ConfigTarget::Broker(asked) => {
                Err(DescribeConfigsError::OtherBroker { here, asked: *asked })
            }
            ConfigTarget::Cluster => Ok(describe_all_brokers(&image)),
        }
    }
}

/// Adds `log.dirs`, which only the running broker knows, to the configs from the settings.
pub(crate) fn own_configs(configs: StaticConfigs, log_dir: &std::path::Path) -> StaticConfigs {
    // A path that is too long for a config value is left out.
    configs.clone().with("log.dirs", log_dir.display().to_string()).unwrap_or(configs)
}
