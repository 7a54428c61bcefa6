//! Alteration of configs, and what it means for partitions.

use std::collections::BTreeSet;

use thalweg_types::{Durability, GroupId, NodeId};

use super::election::effective_min_isr;
use super::{Decision, ItemResult, Policy};
use crate::config::{self, Definition, InvalidConfig, Kind, Scope, TopicConfig};
use crate::error::Error;
use crate::image::{DECOMMISSION_CONFIG, DISK_CONFIG, Image, Partition, REBALANCE_CONFIG, Topic};
use crate::is_reserved_topic;
use crate::record::{ConfigResource, Record};

/// The longest group name that Kafka's messages can encode.
const GROUP_NAME_BYTES_MAX: usize = i16::MAX as usize;

/// Changes to the configs of several resources, each of which is altered as a whole or not at all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterConfigs {
    pub resources: Vec<ConfigAlteration>,
    pub validate_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigAlteration {
    pub target: ConfigTarget,
    pub changes: Vec<ConfigChange>,
    /// Configs that the changes do not name are reset to their defaults.
    pub replace: bool,
}

/// The resource as clients name it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub enum ConfigTarget {
    #[display("topic {_0:?}")]
    Topic(String),
    /// It need not exist.
    #[display("group {_0:?}")]
    Group(GroupId),
    #[display("broker {_0}")]
    Broker(NodeId),
    /// The default of every broker.
    #[display("the cluster-wide broker default")]
    Cluster,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    Set {
        name: String,
        value: String,
    },
    /// Back to the default.
    Delete {
        name: String,
    },
    /// Adds items to the list that holds now (KIP-339).
    Append {
        name: String,
        items: String,
    },
    /// Takes items out of the list that holds now.
    Subtract {
        name: String,
        items: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlteredResource {
    pub target: ConfigTarget,
    pub resource: ConfigResource,
}

impl Image {
    /// The answers are in the order of the request.
    pub fn decide_alter_configs(
        &self,
        request: &AlterConfigs,
        policy: &Policy,
    ) -> Decision<Vec<ItemResult<AlteredResource>>> {
        let mut records = Vec::new();
        let mut response = Vec::with_capacity(request.resources.len());
        let repeated = repeated_targets(request);
        for alteration in &request.resources {
            let altered = if repeated.contains(&alteration.target) {
                Err(Error::DuplicateConfigTarget(alteration.target.clone()))
            } else {
                self.alter_resource(alteration, policy)
            };
            response.push(altered.map(|(resource, changes)| {
                records.extend(changes);
                AlteredResource { target: alteration.target.clone(), resource }
            }));
        }
        if request.validate_only {
            records.clear();
        } else {
            let mut altered = self.with(&records);
            let following = altered.partitions_following(&records, policy);
            altered.take_in(&following);
            records.extend(following);
            records.extend(altered.tiering_switched(self));
        }
        Decision { records, response }
    }

    fn alter_resource(
        &self,
        alteration: &ConfigAlteration,
        policy: &Policy,
    ) -> ItemResult<(ConfigResource, Vec<Record>)> {
        let resource = self.config_resource(&alteration.target)?;
        let mut names = BTreeSet::new();
        let mut records = Vec::new();
        for change in &alteration.changes {
            let name = change.name();
            if !names.insert(name) {
                return Err(Error::DuplicateConfig(name.to_owned()));
            }
            let definition = definition_for(&resource, change)?;
            let name = name.to_owned();
            match self.changed_value(change, &resource, definition, policy)? {
                Some(value) => {
                    let value = definition.normalize(&value)?;
                    if self.config(&resource, &name) != Some(&value) {
                        let resource = resource.clone();
                        records.push(Record::ConfigSet { resource, name, value });
                    }
                }
                None if self.config(&resource, &name).is_some() => {
                    let resource = resource.clone();
                    records.push(Record::ConfigRemoved { resource, name });
                }
                None => {}
            }
        }
        if alteration.replace {
            names.extend([REBALANCE_CONFIG, DECOMMISSION_CONFIG, DISK_CONFIG]);
            let others = self.configs(&resource).filter(|(name, _)| !names.contains(name));
            records.extend(others.map(|(name, _)| {
                let (resource, name) = (resource.clone(), name.to_owned());
                Record::ConfigRemoved { resource, name }
            }));
        }
        if let ConfigTarget::Topic(name) = &alteration.target
            && is_reserved_topic(name)
        {
            super::reserved::check_configs(name, &records)?;
        }
        let altered = self.with(&records);
        if let ConfigResource::Broker(id) = resource
            && !(self.is_cordoned(id) && altered.is_cordoned(id))
        {
            // Lifting the cordon cancels a decommission, and a later cordon must not revive it.
            records.extend(self.decommission_set(id, None));
        }
        match &resource {
            ConfigResource::Group(group) => config::check_group(&altered, group, &policy.settings)?,
            _ => config::check_compaction_lags(&altered, &resource, &records, &policy.settings)?,
        }
        if resource == ConfigResource::Cluster {
            config::check_group_defaults(&altered)?;
        }
        if let ConfigResource::Topic(id) = resource {
            config::check_tiering(self.is_tiered(id), &altered, id, &policy.settings)?;
        }
        self.check_levels(&records)?;
        Ok((resource, records))
    }

    /// The value to set, or `None` to reset it to the default. Append and subtract start from the resource's effective value, even if that
    /// value is inherited.
    fn changed_value(
        &self,
        change: &ConfigChange,
        resource: &ConfigResource,
        definition: &'static Definition,
        policy: &Policy,
    ) -> ItemResult<Option<String>> {
        let (edit, items): (fn(&str, &str) -> String, _) = match change {
            ConfigChange::Set { value, .. } => return Ok(Some(value.clone())),
            ConfigChange::Delete { .. } => return Ok(None),
            ConfigChange::Append { items, .. } => (config::list_with, items),
            ConfigChange::Subtract { items, .. } => (config::list_without, items),
        };
        if definition.kind != Kind::List {
            return Err(InvalidConfig::NotAList { name: definition.name }.into());
        }
        let now = config::value_on(self, resource, definition, &policy.settings);
        Ok(Some(edit(&now.unwrap_or_default(), items)))
    }

    fn config_resource(&self, target: &ConfigTarget) -> ItemResult<ConfigResource> {
        match target {
            ConfigTarget::Topic(name) => self
                .topic(name)
                .map(|topic| ConfigResource::Topic(topic.id))
                .ok_or_else(|| Error::UnknownTopicName(name.clone())),
            ConfigTarget::Group(group) => match group.as_str().len() {
                1..=GROUP_NAME_BYTES_MAX => Ok(ConfigResource::Group(group.clone())),
                bytes => Err(Error::InvalidGroupName { bytes }),
            },
            ConfigTarget::Broker(id) => {
                self.node(*id).ok_or(Error::UnknownNode(*id))?;
                Ok(ConfigResource::Broker(*id))
            }
            ConfigTarget::Cluster => Ok(ConfigResource::Cluster),
        }
    }

    /// Updates the configs that partition records carry (effective `min.insync.replicas`, durability) to match the current configs (R10,
    /// R19).
    pub(super) fn partitions_following_configs(&self, policy: &Policy) -> Vec<Record> {
        self.stored_topics().flat_map(|topic| self.topic_following_configs(topic, policy)).collect()
    }

    /// The same, for the topics that `altered` affects. A topic's config affects that topic, a cluster-wide config affects every topic, and
    /// one broker's config affects none.
    fn partitions_following(&self, altered: &[Record], policy: &Policy) -> Vec<Record> {
        let resources: BTreeSet<_> = altered.iter().filter_map(Record::config_resource).collect();
        if resources.contains(&&ConfigResource::Cluster) {
            return self.partitions_following_configs(policy);
        }
        let topic = |resource: &&ConfigResource| match resource {
            ConfigResource::Topic(id) => self.topic_by_id(*id),
            ConfigResource::Cluster | ConfigResource::Broker(_) | ConfigResource::Group(_) => None,
        };
        let topics = resources.iter().filter_map(topic);
        topics.flat_map(|topic| self.topic_following_configs(topic, policy)).collect()
    }

    fn topic_following_configs(&self, topic: &Topic, policy: &Policy) -> Vec<Record> {
        let config = TopicConfig::resolve(self, topic.id, None, &policy.settings);
        topic.changes(|_, partition| Some(partition.following(&config)))
    }
}

impl Partition {
    fn following(&self, config: &TopicConfig) -> Self {
        let mut next = self.clone();
        next.set_durability(config.durability);
        next.set_min_isr(self.effective_min_isr(config.min_in_sync_replicas));
        next
    }

    /// R19: records that were committed under `replicated` may not be on any disk yet.
    fn set_durability(&mut self, durability: Durability) {
        if self.durability == durability {
            return;
        }
        self.durability = durability;
        self.unproven = match durability {
            Durability::Fsync => self.replicas.clone(),
            Durability::Replicated => Vec::new(),
        };
    }

    /// At most the number of assigned replicas; those that a reassignment is only adding do not raise it yet.
    pub(super) fn effective_min_isr(&self, configured: Option<u32>) -> u32 {
        effective_min_isr(configured, self.original_count())
    }
}

impl ConfigChange {
    pub fn name(&self) -> &str {
        match self {
            Self::Set { name, .. }
            | Self::Delete { name }
            | Self::Append { name, .. }
            | Self::Subtract { name, .. } => name,
        }
    }
}

/// Two alterations of one resource could only be decided on the same state, and the second would undo the first.
fn repeated_targets(request: &AlterConfigs) -> BTreeSet<&ConfigTarget> {
    let mut seen = BTreeSet::new();
    let targets = request.resources.iter().map(|alteration| &alteration.target);
    targets.filter(|target| !seen.insert(*target)).collect()
}

fn definition_for(
    resource: &ConfigResource,
    change: &ConfigChange,
) -> ItemResult<&'static Definition> {
    let name = change.name();
    match resource {
        ConfigResource::Topic(_) => {
            let definition = config::topic_config(name);
            return Ok(definition.ok_or_else(|| InvalidConfig::unknown_of_topics(name))?);
        }
        ConfigResource::Group(_) => {
            let definition = config::group_config(name);
            return Ok(definition.ok_or_else(|| InvalidConfig::unknown_of_groups(name))?);
        }
        ConfigResource::Cluster | ConfigResource::Broker(_) => {}
    }
    let definition =
        config::broker_config(name).ok_or_else(|| InvalidConfig::unknown_of_brokers(name))?;
    let name = definition.name;
    let goes_back = matches!(change, ConfigChange::Delete { .. });
    match (definition.scope, resource) {
        (Scope::ReadOnly, _) if !goes_back => Err(InvalidConfig::ReadOnly { name }.into()),
        (Scope::AllBrokers, ConfigResource::Broker(_)) if !goes_back => {
            Err(InvalidConfig::NotPerBroker { name }.into())
        }
        _ => Ok(definition),
    }
}
