//! What is set up in any Kafka cluster, as far as Thalweg can take it.

use std::collections::BTreeMap;

use thalweg_client::admin::{
    Acl, AclFilter, Admin, ConfigEntry, ConfigResource, ConfigSource, GroupType, PatternType,
    Permission, QuotaName,
};
use thalweg_metadata_core::access::{self, QuotaKind, Rule};
use thalweg_metadata_core::config::{InvalidConfig, cluster_value, group_value, topic_value};
use thalweg_types::{ErrorCode, TopicName};

use super::{Configs, Manifest, Topic, entity_of};
use crate::arguments::manifest::Section;
use crate::arguments::values::Bootstrap;
use crate::client::Failure;
use crate::client::link::direct;

/// A description has every config of the topic.
const TOPICS_PER_CALL: usize = 200;

struct Reader {
    admin: Admin,
    manifest: Manifest,
    left_out: Vec<String>,
}

/// Also returns what is left out, each with its reason.
pub(super) async fn manifest(
    bootstrap: &Bootstrap,
    addresses: &str,
    mechanism: Option<&str>,
    sections: &[Section],
) -> Result<(Manifest, Vec<String>), Failure> {
    let client = direct::builder(addresses, mechanism, bootstrap)?.connect().await?;
    let mut reader =
        Reader { admin: client.admin(), manifest: Manifest::default(), left_out: Vec::new() };
    for section in sections {
        match section {
            Section::Configs => reader.cluster_configs().await?,
            Section::Topics => reader.topics().await?,
            Section::Groups => reader.groups().await?,
            // Kafka has none.
            Section::Roles | Section::Compatibility => {}
            Section::Rules => reader.rules().await?,
            Section::Quotas => reader.quotas().await?,
        }
    }
    Ok((reader.manifest, reader.left_out))
}

impl Reader {
    async fn cluster_configs(&mut self) -> Result<(), Failure> {
        let described = self.admin.describe_configs(&[ConfigResource::AllBrokers]).await.all()?;
        for entries in described.into_values() {
            let source = ConfigSource::AllBrokers;
            self.manifest.configs = self.configs("all brokers", entries, source, cluster_value);
        }
        Ok(())
    }

    async fn topics(&mut self) -> Result<(), Failure> {
        let mut listed = self.admin.list_topics().await?;
        listed.retain(|topic| !topic.is_internal);
        listed.sort_by(|one, other| one.name.cmp(&other.name));
        for topics in listed.chunks(TOPICS_PER_CALL) {
            let resources: Vec<_> =
                topics.iter().map(|it| ConfigResource::topic(&it.name)).collect();
            let mut described = self.admin.describe_configs(&resources).await.all()?;
            for (topic, resource) in topics.iter().zip(&resources) {
                let name = TopicName::new(&topic.name)
                    .map_err(|error| Failure::Protocol(error.to_string()))?;
                let entries = described.remove(resource).unwrap_or_default();
                // A partition that is being moved lists more replicas than it will have.
                let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min();
                let whose = format!("topic {name}");
                let topic = Topic {
                    partitions: topic.partitions.len().try_into().ok(),
                    replication_factor: replicas.and_then(|count| count.try_into().ok()),
                    configs: self.configs(&whose, entries, ConfigSource::Resource, topic_value),
                };
                self.manifest.topics.insert(name, topic);
            }
        }
        Ok(())
    }

    /// Only the groups of Kafka 4's protocols have configs, so an older cluster is not asked.
    async fn groups(&mut self) -> Result<(), Failure> {
        let mut listed = self.admin.list_groups().await?;
        listed.retain(|it| matches!(it.group_type, GroupType::Consumer | GroupType::Share));
        for group in listed {
            let whose = format!("group {}", group.id);
            let resources = [ConfigResource::Group(group.id.clone())];
            match self.admin.describe_configs(&resources).await.all() {
                Ok(described) => {
                    let entries = described.into_values().next().unwrap_or_default();
                    let configs =
                        self.configs(&whose, entries, ConfigSource::Resource, group_value);
                    self.manifest
                        .groups
                        .extend((!configs.is_empty()).then_some((group.id, configs)));
                }
                Err(error) => self.left_out.push(format!("{whose}: {error}")),
            }
        }
        Ok(())
    }

    fn configs(
        &mut self,
        whose: &str,
        entries: BTreeMap<String, ConfigEntry>,
        source: ConfigSource,
        stored: fn(&str, &str) -> Result<String, InvalidConfig>,
    ) -> Configs {
        let mut configs = Configs::new();
        for (name, entry) in entries.into_iter().filter(|(_, entry)| entry.source == source) {
            match entry.value.filter(|_| !entry.is_sensitive).map(|value| stored(&name, &value)) {
                Some(Ok(value)) => drop(configs.insert(name, value)),
                Some(Err(reason)) => self.left_out.push(format!("{whose}: {reason}")),
                None => self.left_out.push(format!("{whose}: config {name} is a secret")),
            }
        }
        configs
    }

    async fn rules(&mut self) -> Result<(), Failure> {
        let acls = match self.admin.describe_acls(&AclFilter::default()).await {
            Err(error) if error.code == Some(ErrorCode::SecurityDisabled) => {
                self.left_out.push("rules: the cluster enforces none, and lists none".to_owned());
                Vec::new()
            }
            listed => listed?,
        };
        for acl in acls {
            match rule(&acl) {
                Ok(rule) => drop(self.manifest.rules.insert(rule)),
                Err(reason) => {
                    let Acl { permission, principal, operation, resource, name, .. } = acl;
                    self.left_out.push(format!(
                        "{permission:?} {principal} {operation} on {resource} {name:?}: {reason}"
                    ));
                }
            }
        }
        Ok(())
    }

    async fn quotas(&mut self) -> Result<(), Failure> {
        for (listed, rates) in self.admin.list_quotas().await? {
            let names = [&listed.user, &listed.client_id, &listed.ip].map(|part| {
                part.as_ref().map(|name| match name {
                    QuotaName::Default => None,
                    QuotaName::Named(name) => Some(name.as_str()),
                })
            });
            for (name, rate) in rates {
                let checked = entity_of(names).and_then(|entity| {
                    let kind = name.parse::<QuotaKind>();
                    let kind = kind.and_then(|kind| entity.validate(kind, rate).map(|()| kind));
                    kind.map(|kind| (entity, kind)).map_err(|refusal| refusal.to_string())
                });
                match checked {
                    Ok(quota) => drop(self.manifest.quotas.insert(quota, rate)),
                    Err(reason) => {
                        let whose: Vec<_> = names.iter().flatten().flatten().collect();
                        self.left_out.push(format!("{name} of {whose:?}: {reason}"));
                    }
                }
            }
        }
        Ok(())
    }
}

fn rule(acl: &Acl) -> Result<Rule, String> {
    let rule = Rule {
        resource: acl.resource,
        pattern: match acl.pattern {
            PatternType::Literal => access::Pattern::Literal,
            PatternType::Prefixed => access::Pattern::Prefix,
        },
        name: acl.name.clone(),
        principal: acl.principal.clone(),
        host: acl.host.parse().map_err(|error: access::InvalidHost| error.to_string())?,
        operation: acl.operation,
        permission: match acl.permission {
            Permission::Allow => access::Permission::Allow,
            Permission::Deny => access::Permission::Deny,
        },
    };
    rule.validate().map(|()| rule).map_err(|refusal| refusal.to_string())
}
