//! A manifest as TOML. The same manifest always gives the same text, so that a diff shows only what has changed.

use std::collections::BTreeMap;

use thalweg_metadata_core::access::{Pattern, Rule};
use thalweg_notation::hidden::is_hidden;
use thalweg_types::access::{Operation, ResourceType};
use toml::Value;

use super::{Configs, Manifest, Topic};
use crate::commands::quota::arguments::DEFAULT;

pub(in crate::commands) fn text(manifest: &Manifest) -> String {
    let Manifest { configs: defaults, topics, groups, members, rules, quotas, levels } = manifest;
    let mut blocks = Vec::new();
    if !defaults.is_empty() {
        blocks.push(format!("[configs]\n{}", configs("", defaults)));
    }
    for (name, Topic { partitions, replication_factor, follows_broker_count, configs: own }) in
        topics
    {
        let factor = replication_factor.filter(|_| !follows_broker_count);
        let counts = [("partitions", *partitions), ("replication_factor", factor)];
        let counts: String =
            counts.into_iter().filter_map(|(key, count)| Some(line(key, count?))).collect();
        let (name, configs) = (line("name", name.as_str()), configs("configs.", own));
        blocks.push(format!("[[topics]]\n{name}{counts}{configs}"));
    }
    for (name, own) in groups {
        let (name, configs) = (line("name", name.as_str()), configs("configs.", own));
        blocks.push(format!("[[groups]]\n{name}{configs}"));
    }
    let roles = members.iter().map(|it| (it.role.as_str(), it.member.as_str()));
    for (role, members) in grouped(roles) {
        blocks.push(format!("[[roles]]\n{}{}", line("name", role), line("members", members)));
    }
    // ACLs that differ only in their operation share a block, and those of one principal are kept together.
    let rules = rules.iter().map(|rule| {
        let shared = Rule { operation: Operation::All, ..rule.clone() };
        ((&rule.principal, shared), rule.operation.to_string())
    });
    blocks.extend(
        grouped(rules).into_iter().map(|((_, shared), operations)| rule(&shared, operations)),
    );
    let quotas = quotas.iter().map(|((entity, kind), rate)| (entity, (kind, *rate)));
    for (entity, rates) in grouped(quotas) {
        let mut block = "[[quotas]]\n".to_owned();
        for (part, name) in entity.parts() {
            block += &line(&part.replace('-', "_"), name.as_deref().unwrap_or(DEFAULT));
        }
        for (kind, rate) in rates {
            // TOML's whole numbers end at 2^63, and Rust writes a larger one without an exponent.
            let shown = if rate < 1e18 { rate.to_string() } else { format!("{rate:e}") };
            block += &format!("{kind} = {shown}\n");
        }
        blocks.push(block);
    }
    for (subject, level) in levels {
        let subject =
            if subject.is_empty() { String::new() } else { line("subject", subject.as_str()) };
        blocks.push(format!("[[compatibility]]\n{subject}{}", line("level", level.as_str())));
    }
    blocks.join("\n")
}

/// The key that names a resource of this type in an ACL.
pub(super) fn resource_key(resource: ResourceType) -> String {
    resource.to_string().replace(' ', "_")
}

fn rule(rule: &Rule, operations: Vec<String>) -> String {
    let mut block = format!("[[rules]]\n{}", line("principal", rule.principal.as_str()));
    block += &line(&rule.permission.to_string(), operations);
    block += &match rule.resource {
        ResourceType::Cluster => line("cluster", true),
        other => line(&resource_key(other), rule.name.as_str()),
    };
    if rule.pattern == Pattern::Prefix {
        block += &line("prefix", true);
    }
    if !rule.host.is_any() {
        block += &line("host", rule.host.as_str());
    }
    block
}

fn configs(table: &str, configs: &Configs) -> String {
    let lines =
        configs.iter().map(|(name, value)| line(&format!("{table}\"{name}\""), value.as_str()));
    lines.collect()
}

fn line(key: &str, value: impl Into<Value>) -> String {
    format!("{key} = {}\n", visible(&value.into()))
}

/// With escapes for the characters that would make a line read differently from what it means.
fn visible(value: &Value) -> String {
    let escaped = |character: char| {
        if is_hidden(character) || matches!(character, '"' | '\\') {
            format!("\\u{:04X}", u32::from(character))
        } else {
            character.to_string()
        }
    };
    match value {
        Value::String(text) if text.contains(is_hidden) => {
            format!("\"{}\"", text.chars().map(escaped).collect::<String>())
        }
        Value::Array(items) => {
            format!("[{}]", items.iter().map(visible).collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

fn grouped<K: Ord, V>(pairs: impl Iterator<Item = (K, V)>) -> BTreeMap<K, Vec<V>> {
    let mut groups = BTreeMap::<K, Vec<V>>::new();
    pairs.for_each(|(key, value)| groups.entry(key).or_default().push(value));
    groups
}
