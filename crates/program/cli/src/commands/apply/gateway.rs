//! Reads the current setup of a Thalweg cluster over gRPC.

use thalweg_doctor::View;
use thalweg_metadata_core::access::Membership;
use thalweg_metadata_feed::rights;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::registry::v1::DescribeSettingsRequest;
use thalweg_proto::security::v1 as security;
use thalweg_types::TopicName;

use super::arguments::Section;
use super::{Configs, Manifest, Topic, entity_of};
use crate::client::{Failure, Server};
use crate::commands::config::arguments::Resource;
use crate::commands::{config, group, quota, topic};

/// A description has every config with its documentation, some 15 kB a topic.
const RESOURCES_PER_CALL: usize = 200;

pub(in crate::commands) async fn manifest(
    server: &Server,
    sections: &[Section],
) -> Result<Manifest, Failure> {
    Ok(manifest_with_gaps(server, sections).await?.0)
}

/// Also says what the caller's permissions hide, a line for each section.
pub(in crate::commands) async fn manifest_with_gaps(
    server: &Server,
    sections: &[Section],
) -> Result<(Manifest, Vec<String>), Failure> {
    let (mut manifest, mut gaps) = (Manifest::default(), Vec::new());
    for section in sections {
        match section {
            Section::Configs => {
                manifest.configs =
                    own_configs(server, &[Resource::AllBrokers]).await?.pop().unwrap_or_default();
            }
            Section::Topics => {
                gaps.extend(topics(server, &mut manifest).await?.gap("topics"));
            }
            Section::Groups => {
                let view = groups(server, &mut manifest).await?;
                gaps.extend(view.gap("groups' configs"));
            }
            Section::Roles => {
                let listed = server.security().list_roles(security::ListRolesRequest {}).await;
                for security::Role { name, members } in server.answer(listed)?.roles {
                    let membership = |member| Membership { member, role: name.clone() };
                    manifest.members.extend(members.into_iter().map(membership));
                }
            }
            Section::Rules => {
                let all = security::ListRulesRequest::default();
                for rule in server.answer(server.security().list_rules(all).await)?.rules {
                    manifest.rules.insert(rights::rule(rule).map_err(unexpected)?);
                }
            }
            Section::Quotas => quotas(server, &mut manifest).await?,
            Section::Compatibility => {
                let view = levels(server, &mut manifest).await?;
                gaps.extend(view.gap("subjects' settings"));
            }
        }
    }
    Ok((manifest, gaps))
}

async fn topics(server: &Server, manifest: &mut Manifest) -> Result<View, Failure> {
    let (all, view) = topic::listed(server, false).await?;
    for listed in all.chunks(RESOURCES_PER_CALL) {
        let names = listed.iter().map(|topic| TopicName::new(&topic.name).map_err(unexpected));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        let resources: Vec<_> = names.iter().cloned().map(Resource::Topic).collect();
        let configs = own_configs(server, &resources).await?;
        for ((name, listed), configs) in names.into_iter().zip(listed).zip(configs) {
            let topic = Topic {
                partitions: Some(listed.partition_count),
                replication_factor: Some(listed.replication_factor),
                follows_broker_count: listed.follows_broker_count,
                configs,
            };
            manifest.topics.insert(name, topic);
        }
    }
    Ok(view)
}

async fn groups(server: &Server, manifest: &mut Manifest) -> Result<View, Failure> {
    let (all, view) = group::configured(server).await?;
    for names in all.chunks(RESOURCES_PER_CALL) {
        let resources: Vec<_> = names.iter().cloned().map(Resource::Group).collect();
        let groups = names.iter().cloned().zip(own_configs(server, &resources).await?);
        manifest.groups.extend(groups.filter(|(_, configs)| !configs.is_empty()));
    }
    Ok(view)
}

/// The configs that are set on each resource itself. One that may not be read fails the command, because it would look unset.
async fn own_configs(server: &Server, resources: &[Resource]) -> Result<Vec<Configs>, Failure> {
    let described = resources.iter().zip(config::described(server, resources).await?);
    let own = described.map(|(resource, configs)| {
        let configs =
            configs.map_err(|error| Failure::Refused { what: resource.to_string(), error })?;
        let source = match resource {
            Resource::Topic(_) => admin::ConfigSource::Topic,
            Resource::Group(_) => admin::ConfigSource::Group,
            _ => admin::ConfigSource::AllBrokers,
        };
        // A config also shows the value of a synonym, which is set under its own name.
        let values = configs.into_iter().flat_map(|config| {
            let is_own =
                move |it: &admin::ConfigValue| it.source() == source && it.name == config.name;
            config.values.into_iter().filter(is_own)
        });
        Ok(values.map(|it| (it.name, it.value)).collect())
    });
    own.collect()
}

async fn quotas(server: &Server, manifest: &mut Manifest) -> Result<(), Failure> {
    for security::Quota { entity, values } in quota::all(server).await? {
        let security::QuotaEntity { user, client_id, ip } = entity.unwrap_or_default();
        let names = [&user, &client_id, &ip].map(|part| part.as_ref().map(|it| it.name.as_deref()));
        let entity = entity_of(names).map_err(unexpected)?;
        for (kind, rate) in values {
            manifest.quotas.insert((entity.clone(), kind.parse().map_err(unexpected)?), rate);
        }
    }
    Ok(())
}

async fn levels(server: &Server, manifest: &mut Manifest) -> Result<View, Failure> {
    let request = DescribeSettingsRequest { subject: String::new(), with_all: true };
    let found = server.answer(server.registry().describe_settings(request).await)?;
    let set = found.all.into_iter().filter(|it| !it.level.is_empty());
    manifest.levels.extend(set.map(|it| (it.subject, it.level)));
    Ok(View::of(found.filtered))
}

fn unexpected(reason: impl ToString) -> Failure {
    Failure::Protocol(reason.to_string())
}
