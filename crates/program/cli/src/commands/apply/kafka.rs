//! Reads the current setup of any Kafka cluster, as far as Thalweg supports it.

mod configs;

use std::collections::BTreeMap;

use thalweg_client::admin::{
    Acl, AclFilter, Admin, ConfigResource, ConfigSource, GroupType, PatternType, Permission,
    QuotaName,
};
use thalweg_metadata_core::access::{self, QuotaKind, Rule};
use thalweg_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};

use self::configs::{LeftOut, described};
use super::arguments::Section;
use super::catalogue::OF_GROUPS;
use super::{Manifest, Topic, entity_of};
use crate::arguments::values::Bootstrap;
use crate::client::Failure;
use crate::client::link::direct;

/// A description has every config of the topic.
const TOPICS_PER_CALL: usize = 200;

pub(super) struct Reader {
    admin: Admin,
    pub(super) manifest: Manifest,
    left_out: LeftOut,
    /// False for a cluster without an authorizer.
    pub(super) lists_acls: bool,
    /// An ACL that denies is left out.
    pub(super) lost_denial: Option<String>,
}

/// Also returns what is left out, each with its reason.
pub(in crate::commands) async fn manifest(
    bootstrap: &Bootstrap,
    addresses: &str,
    mechanism: Option<&str>,
    sections: &[Section],
) -> Result<(Manifest, Vec<String>), Failure> {
    let client = direct::builder(addresses, mechanism, bootstrap)?.connect().await?;
    let reader = Reader::read(client.admin(), sections).await?;
    let left_out = reader.left_out();
    Ok((reader.manifest, left_out))
}

impl Reader {
    pub(super) async fn read(admin: Admin, sections: &[Section]) -> Result<Self, Failure> {
        let (manifest, left_out) = Default::default();
        let mut reader = Self { admin, manifest, left_out, lists_acls: true, lost_denial: None };
        // The cluster's configs are read before the topics, which inherit from them.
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
        Ok(reader)
    }

    pub(super) fn left_out(&self) -> Vec<String> {
        self.left_out.0.iter().cloned().collect()
    }

    async fn cluster_configs(&mut self) -> Result<(), Failure> {
        let all = self.admin.describe_configs(&[ConfigResource::AllBrokers]).await.all()?;
        let all = described(all.into_values().next().unwrap_or_default());
        let mut brokers = Vec::new();
        for node in self.admin.describe_cluster().await?.nodes {
            match self.admin.describe_configs(&[ConfigResource::Broker(node.id)]).await.all() {
                Ok(found) => brokers.extend(found.into_values().map(described)),
                Err(error) => {
                    self.left_out.add(format!("the configs of broker {}: {error}", node.id))
                }
            }
        }
        self.manifest.configs = self.left_out.of_cluster(&all, &brokers);
        Ok(())
    }

    async fn topics(&mut self) -> Result<(), Failure> {
        let mut listed = self.admin.list_topics().await?;
        listed.retain(|topic| !topic.is_internal);
        listed.sort_by(|one, other| one.name.cmp(&other.name));
        // Kafka's metadata lists the old and the new replicas of a partition that is being moved.
        let moves = self.admin.list_reassignments().await.unwrap_or_else(|error| {
            self.left_out.add(format!("moves in progress, which may count as replicas: {error}"));
            BTreeMap::new()
        });
        for topics in listed.chunks(TOPICS_PER_CALL) {
            let resources: Vec<_> =
                topics.iter().map(|it| ConfigResource::topic(&it.name)).collect();
            let mut found = self.admin.describe_configs(&resources).await.all()?;
            for (topic, resource) in topics.iter().zip(&resources) {
                let name = TopicName::new(&topic.name)
                    .map_err(|error| Failure::Protocol(error.to_string()))?;
                let entries = described(found.remove(resource).unwrap_or_default());
                let counts = topic.partitions.iter().map(|it| {
                    let partition = PartitionIndex(it.index);
                    let moving = moves.get(&TopicPartition { topic: name.clone(), partition });
                    let removing = moving.map_or(&[][..], |moving| &moving.removing);
                    it.replicas.iter().filter(|id| !removing.contains(id)).count()
                });
                let (replicas, most) = (counts.clone().min(), counts.max());
                if let Some(most) = most.filter(|_| most != replicas) {
                    self.left_out.add(format!(
                        "topic {name}: only some of its partitions have {most} replicas"
                    ));
                }
                let cluster = &self.manifest.configs;
                let topic = Topic {
                    partitions: topic.partitions.len().try_into().ok(),
                    replication_factor: replicas.and_then(|count| count.try_into().ok()),
                    follows_broker_count: false,
                    configs: self.left_out.of_topic(
                        name.as_str(),
                        replicas.unwrap_or(0),
                        &entries,
                        cluster,
                    ),
                };
                self.manifest.topics.insert(name, topic);
            }
        }
        Ok(())
    }

    /// Only the groups of Kafka 4's protocols have configs, so an older cluster is not asked.
    async fn groups(&mut self) -> Result<(), Failure> {
        let mut listed = self.admin.list_groups().await?;
        listed.retain(|it| it.group_type != GroupType::Classic);
        for group in listed {
            let whose = format!("group {}", group.id);
            let resources = [ConfigResource::Group(group.id.clone())];
            match self.admin.describe_configs(&resources).await.all() {
                Ok(found) => {
                    let entries = described(found.into_values().next().unwrap_or_default());
                    let configs =
                        self.left_out.set_at(ConfigSource::Resource, &whose, &entries, &OF_GROUPS);
                    self.manifest
                        .groups
                        .extend((!configs.is_empty()).then_some((group.id, configs)));
                }
                Err(error) => self.left_out.add(format!("{whose}: {error}")),
            }
        }
        Ok(())
    }

    async fn rules(&mut self) -> Result<(), Failure> {
        let acls = match self.admin.describe_acls(&AclFilter::default()).await {
            Err(error) if error.code == Some(ErrorCode::SecurityDisabled) => {
                self.left_out.add("ACLs: the cluster does not enforce or list any".to_owned());
                self.lists_acls = false;
                Vec::new()
            }
            listed => listed?,
        };
        // A cluster without SCRAM, or an older one, refuses the call and has no users to lose.
        let users = Vec::from_iter(self.admin.list_users().await.unwrap_or_default().into_keys());
        if !users.is_empty() {
            let users = users.join(", ");
            self.left_out
                .add(format!("users {users}: a password cannot be read; see `thalweg user add`"));
        }
        for acl in acls {
            match rule(&acl) {
                Ok(rule) => drop(self.manifest.rules.insert(rule)),
                Err(reason) => {
                    let Acl { permission, principal, operation, resource, name, .. } = acl;
                    let text = format!(
                        "{permission:?} {principal} {operation} on {resource} {name:?}: {reason}"
                    );
                    if permission == Permission::Deny {
                        self.lost_denial = Some(text.clone());
                    }
                    self.left_out.add(text);
                }
            }
        }
        Ok(())
    }

    async fn quotas(&mut self) -> Result<(), Failure> {
        let quotas = match self.admin.list_quotas().await {
            Err(error) if error.kind == thalweg_client::ErrorKind::Unsupported => {
                self.left_out.add("quotas: Kafka lists them only from 2.6 on".to_owned());
                return Ok(());
            }
            listed => listed?,
        };
        for (listed, rates) in quotas {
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
                        self.left_out.add(format!("{name} of {whose:?}: {reason}"));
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
