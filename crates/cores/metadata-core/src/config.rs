//! The configs of topics, brokers and groups, under Kafka's names, and how a topic's effective values are resolved.
//!
//! A topic config that is not set on the topic takes its value from the broker configs it is a synonym of, which may be set for one
//! broker, for all brokers, or in a broker's own settings file; the catalogue's default is last:
//!
//! ```text
//!  topic ─► one broker (dynamic) ─► all brokers (dynamic) ─► settings file (static) ─► default
//! ```

mod broker;
mod catalogue;
mod definition;
mod describe;
mod group;
mod lags;
mod letters;
pub mod queue;
mod remote_log;
mod topic;
mod unknown;

use std::collections::BTreeMap;

pub use broker::{BrokerConfig, MaintenanceConfig};
pub use definition::{Definition, InvalidConfig, Kind, Scope, Synonym};
pub(crate) use definition::{list_with, list_without};
pub use describe::{
    Entry, Source, SourcedValue, describe_all_brokers, describe_broker, describe_new_topic,
    describe_topic,
};
pub(crate) use describe::{default_min_in_sync, value_on};
pub use group::{
    GroupConfig, bookkeeping, describe_group, is_bookkeeping, reads_added_partitions,
    value_of_group,
};
pub(crate) use group::{check_group, check_group_defaults};
pub(crate) use lags::check_compaction_lags;
pub use remote_log::{BackupConfig, TieringConfig};
pub(crate) use remote_log::{
    REMOTE_STORAGE_CONFIG, check_buckets, check_tiering, is_tiered_by_default,
};
pub use topic::{PlainProtobuf, TopicConfig};
pub use topic::{clock_jump_grace_ms, delete_grace_ms, kafka_acks};
pub use unknown::Hint;

/// Set on a broker whose disk is lost for good: one empty disk may join at its address (R13.1).
pub const DISK_LOST_CONFIG: &str = "thalweg.log.dir.lost";
/// With `leader`, Kafka's `acks=1` waits for the leader alone.
pub(crate) const ACKS_ONE_CONFIG: &str = "thalweg.acks.one";
/// With `false`, a topic stays where an operator has put it.
pub(crate) const BALANCE_CONFIG: &str = "thalweg.balance";
pub(crate) const SCHEMA_CHECK_CONFIG: &str = "thalweg.schema.check";
/// The subjects whose schemas pass that check, besides the topic's own.
pub const SCHEMA_SUBJECTS_CONFIG: &str = "thalweg.schema.subjects";
/// The group config with which OffsetFetch answers 0 for an added partition that has no offset.
pub const READ_ADDED_CONFIG: &str = "thalweg.read.added.partitions";

/// Every topic config, in order of name.
pub fn topic_configs() -> &'static [Definition] {
    catalogue::TOPIC
}

/// Every broker config, in order of name.
pub fn broker_configs() -> &'static [Definition] {
    catalogue::BROKER
}

/// Every config of a group, in order of name.
pub fn group_configs() -> &'static [Definition] {
    catalogue::GROUP
}

pub fn topic_config(name: &str) -> Option<&'static Definition> {
    find(catalogue::TOPIC, name)
}

pub fn broker_config(name: &str) -> Option<&'static Definition> {
    find(catalogue::BROKER, name)
}

pub fn group_config(name: &str) -> Option<&'static Definition> {
    find(catalogue::GROUP, name)
}

/// `value` as a topic stores it.
pub fn topic_value(name: &str, value: &str) -> Result<String, InvalidConfig> {
    topic_config(name).ok_or_else(|| InvalidConfig::unknown_of_topics(name))?.normalize(value)
}

/// `value` as a group stores it.
pub fn group_value(name: &str, value: &str) -> Result<String, InvalidConfig> {
    group_config(name).ok_or_else(|| InvalidConfig::unknown_of_groups(name))?.normalize(value)
}

/// `value` as it is stored for all brokers.
pub fn cluster_value(name: &str, value: &str) -> Result<String, InvalidConfig> {
    let definition = broker_config(name).ok_or_else(|| InvalidConfig::unknown_of_brokers(name))?;
    match definition.scope {
        Scope::ReadOnly => Err(InvalidConfig::ReadOnly { name: definition.name }),
        Scope::Dynamic | Scope::AllBrokers => definition.normalize(value),
    }
}

fn find(sorted: &'static [Definition], name: &str) -> Option<&'static Definition> {
    sorted.binary_search_by(|definition| definition.name.cmp(name)).ok().map(|at| &sorted[at])
}

/// Broker configs from the settings a process was started with: known names, valid values.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StaticConfigs(BTreeMap<&'static str, String>);

impl StaticConfigs {
    /// Checks every entry against the catalogue of broker configs.
    pub fn new<N: AsRef<str>, V: Into<String>>(
        entries: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, InvalidConfig> {
        entries
            .into_iter()
            .try_fold(Self::default(), |configs, (name, value)| configs.with(name.as_ref(), value))
    }

    /// With a value that the process found out by itself, such as its own id.
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Result<Self, InvalidConfig> {
        let definition =
            broker_config(name).ok_or_else(|| InvalidConfig::unknown_of_brokers(name))?;
        self.0.insert(definition.name, definition.normalize(&value.into())?);
        Ok(self)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}

#[cfg(test)]
mod tests;
