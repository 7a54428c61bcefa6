//! Parses a manifest from TOML. Anything that every cluster would refuse is refused here, with its line number.

mod fields;

use std::collections::BTreeMap;

use thalweg_metadata_core::access::{Host, Membership, Pattern, Permission, QuotaKind, Rule};
use thalweg_notation::rights::principal;
use thalweg_notation::units::{quota_rate, without_unit};
use thalweg_registry_core::{Level, check_subject};
use thalweg_types::TopicName;
use thalweg_types::access::{CLUSTER_RESOURCE_NAME, ResourceType};

use self::fields::{Field, Fields, Mistake};
use super::catalogue::{Catalogue, OF_BROKERS, OF_GROUPS, OF_TOPICS, why_without_effect};
use super::write::resource_key;
use super::{Configs, Manifest, Topic, entity_of};
use crate::commands::acl::permissions::Verb;
use crate::commands::quota::arguments::DEFAULT;
use crate::commands::role::arguments::role_name;

pub(super) struct File {
    pub(super) manifest: Manifest,
    /// The line at which each topic begins, for errors that only the cluster can find.
    pub(super) lines: BTreeMap<TopicName, usize>,
    /// Warnings about entries in the file that have no effect.
    pub(super) warnings: Vec<String>,
}

pub(super) fn file(text: &str) -> Result<File, String> {
    let line_ends: Vec<_> = memchr::memchr_iter(b'\n', text.as_bytes()).collect();
    let line = |at: usize| 1 + line_ends.partition_point(|end| *end < at);
    let told = |Mistake { at, reason }| format!("line {}: {reason}", line(at));
    let mut idle = Vec::new();
    let (manifest, mut lines) = parse(text, &mut idle).map_err(told)?;
    lines.values_mut().for_each(|at| *at = line(*at));
    Ok(File { manifest, lines, warnings: idle.into_iter().map(told).collect() })
}

/// `idle` gets what is valid but has no effect.
fn parse(
    text: &str,
    idle: &mut Vec<Mistake>,
) -> Result<(Manifest, BTreeMap<TopicName, usize>), Mistake> {
    let mut file = Fields::parse(text)?;
    file.allow_only(&["configs", "topics", "groups", "roles", "rules", "quotas", "compatibility"])?;
    let (mut manifest, mut starts) = (Manifest::default(), BTreeMap::new());
    manifest.configs = configs(file.take("configs"), &OF_BROKERS, idle)?;
    for mut fields in file.blocks("topics")? {
        fields.allow_only(&["name", "partitions", "replication_factor", "configs"])?;
        let name = fields.require("name")?.read(|name| TopicName::new(name.trim()))?;
        if starts.insert(name.clone(), fields.at).is_some() {
            return Err(fields.mistake(format!("topic {name} is also listed further up")));
        }
        let topic = Topic {
            partitions: fields.take("partitions").map(|it| it.read(count)).transpose()?,
            replication_factor: fields
                .take("replication_factor")
                .map(|it| it.read(count))
                .transpose()?,
            follows_broker_count: false,
            configs: configs(fields.take("configs"), &OF_TOPICS, idle)?,
        };
        manifest.topics.insert(name, topic);
    }
    for mut fields in file.blocks("groups")? {
        fields.allow_only(&["name", "configs"])?;
        let name = fields.require("name")?.read(|name| match name.trim() {
            "" => Err("it is empty"),
            _ => Ok(name.to_owned()),
        })?;
        if manifest
            .groups
            .insert(name, configs(fields.take("configs"), &OF_GROUPS, idle)?)
            .is_some()
        {
            return Err(fields.mistake("this group is also listed further up"));
        }
    }
    for mut fields in file.blocks("roles")? {
        fields.allow_only(&["name", "members"])?;
        let role = fields.require("name")?.read(|name| role_name(name.trim()))?;
        for item in fields.require("members")?.items() {
            let membership = Membership { member: item.read(principal)?, role: role.clone() };
            membership.validate().map_err(|refusal| item.mistake(refusal))?;
            manifest.members.insert(membership);
        }
    }
    for fields in file.blocks("rules")? {
        manifest.rules.extend(rules(fields, idle)?);
    }
    for fields in file.blocks("quotas")? {
        quotas(fields, &mut manifest)?;
    }
    for mut fields in file.blocks("compatibility")? {
        fields.allow_only(&["subject", "level"])?;
        let subject = fields
            .take("subject")
            .map(|it| it.read(|name| check_subject(name).map(|()| name.to_owned())));
        let level = fields.require("level")?.read(str::parse::<Level>)?.to_string();
        if manifest.levels.insert(subject.transpose()?.unwrap_or_default(), level).is_some() {
            return Err(fields.mistake("this compatibility level is also given further up"));
        }
    }
    Ok((manifest, starts))
}

fn configs(
    table: Option<Field<'_>>,
    catalogue: &Catalogue,
    idle: &mut Vec<Mistake>,
) -> Result<Configs, Mistake> {
    let mut configs = Configs::new();
    for (name, field) in table.map(Field::leaves).transpose()?.unwrap_or_default() {
        let items = field.clone().items().into_iter().map(|item| item.text());
        let value = items.collect::<Result<Vec<_>, _>>()?.join(",");
        let value = without_unit(&name, value.trim()).map_err(|reason| field.mistake(reason))?;
        let value = (catalogue.stored)(&name, &value).map_err(|reason| field.mistake(reason))?;
        let reason = (catalogue.find)(&name).and_then(why_without_effect);
        idle.extend(reason.map(|reason| field.mistake(format!("it has no effect: {reason}"))));
        if configs.insert(name.clone(), value).is_some() {
            return Err(field.mistake(format!("config {name} is given twice")));
        }
    }
    Ok(configs)
}

fn rules(mut fields: Fields<'_>, idle: &mut Vec<Mistake>) -> Result<Vec<Rule>, Mistake> {
    let resource_keys = ResourceType::ALL.map(resource_key);
    let keys = ["principal", "allow", "deny", "prefix", "host"].into_iter();
    fields.allow_only(&keys.chain(resource_keys.iter().map(String::as_str)).collect::<Vec<_>>())?;
    let principal = fields.require("principal")?.read(principal)?;
    let (permission, verbs) = match (fields.take("allow"), fields.take("deny")) {
        (Some(verbs), None) => (Permission::Allow, verbs),
        (None, Some(verbs)) => (Permission::Deny, verbs),
        _ => return Err(fields.mistake("a rule needs either allow or deny")),
    };
    let mut named = Vec::new();
    for (resource, key) in ResourceType::ALL.into_iter().zip(&resource_keys) {
        for item in fields.take(key).map(Field::items).unwrap_or_default() {
            match resource {
                ResourceType::Cluster if !item.read(flag)? => {}
                ResourceType::Cluster => {
                    named.push((resource, CLUSTER_RESOURCE_NAME.to_owned(), item))
                }
                _ => named.push((resource, item.text()?.trim().to_owned(), item)),
            }
        }
    }
    let is_prefix = fields.take("prefix").map(|it| it.read(flag)).transpose()?.unwrap_or(false);
    let pattern = if is_prefix { Pattern::Prefix } else { Pattern::Literal };
    let host =
        fields.take("host").map(|it| it.read(|host| host.trim().parse::<Host>())).transpose()?;
    let host = host.unwrap_or_else(Host::any);
    let mut rules = Vec::new();
    for item in verbs.items() {
        let (verb, before) = (item.read(str::parse::<Verb>)?, rules.len());
        for (resource, name, place) in &named {
            let Some(operation) = verb.on(*resource) else { continue };
            let (name, principal, host) = (name.clone(), principal.clone(), host.clone());
            let rule =
                Rule { resource: *resource, pattern, name, principal, host, operation, permission };
            rule.validate().map_err(|refusal| place.mistake(refusal))?;
            rules.push(rule);
        }
        if rules.len() == before {
            return Err(item.mistake(
                "it applies to no topic, group, transactional_id or cluster of this rule",
            ));
        }
    }
    let unused =
        named.iter().filter(|(resource, ..)| rules.iter().all(|it| it.resource != *resource));
    idle.extend(unused.map(|(.., place)| {
        place.mistake("it has no effect: no operation of this rule applies to it")
    }));
    if rules.is_empty() { Err(fields.mistake("the rule has no operation")) } else { Ok(rules) }
}

fn quotas(mut fields: Fields<'_>, manifest: &mut Manifest) -> Result<(), Mistake> {
    let parts = ["user", "client_id", "ip"];
    fields.allow_only(&[&parts[..], &QuotaKind::ALL.map(QuotaKind::name)].concat())?;
    let [user, client_id, ip] = parts.map(|part| fields.take(part).map(|it| it.text()).transpose());
    let user = user?.map(|name| name.strip_prefix("User:").unwrap_or(&name).to_owned());
    let names = [user, client_id?, ip?];
    let names =
        names.each_ref().map(|part| part.as_deref().map(|name| (name != DEFAULT).then_some(name)));
    let entity = entity_of(names).map_err(|reason| fields.mistake(reason))?;
    let before = manifest.quotas.len();
    for kind in QuotaKind::ALL {
        let Some(field) = fields.take(kind.name()) else { continue };
        let value = field.read(|value| quota_rate(kind.name(), value.trim()))?;
        entity.validate(kind, value).map_err(|refusal| field.mistake(refusal))?;
        if manifest.quotas.insert((entity.clone(), kind), value).is_some() {
            return Err(field.mistake(format!("{entity} has this quota further up")));
        }
    }
    if manifest.quotas.len() == before {
        Err(fields.mistake("the quota has no rate, such as producer_byte_rate"))
    } else {
        Ok(())
    }
}

fn count(text: &str) -> Result<u32, &'static str> {
    text.trim().parse().ok().filter(|count| *count > 0).ok_or("expected a whole number above 0")
}

fn flag(text: &str) -> Result<bool, &'static str> {
    text.trim().to_lowercase().parse().map_err(|_| "expected true or false")
}

#[cfg(test)]
mod tests;
