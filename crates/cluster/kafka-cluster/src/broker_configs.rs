//! Combines the config values that a broker reports with this node's catalogue of configs.

use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::{
    Definition, Entry, Scope, Source, SourcedValue, broker_config, group_config, topic_config,
};
use thalweg_proto::internal::broker::v1 as proto;

/// The entries of a broker's response about `target`. A newer broker's configs that this node's catalogue lacks are left out.
pub fn entries_told(target: &ConfigTarget, configs: Vec<proto::Config>) -> Vec<Entry> {
    configs
        .into_iter()
        .filter_map(|config| entry(definition(target, &config.name)?, config))
        .collect()
}

pub(crate) fn definition(target: &ConfigTarget, name: &str) -> Option<&'static Definition> {
    match target {
        ConfigTarget::Topic(_) => topic_config(name),
        ConfigTarget::Group(_) => group_config(name),
        ConfigTarget::Broker(_) | ConfigTarget::Cluster => broker_config(name),
    }
}

fn entry(definition: &'static Definition, config: proto::Config) -> Option<Entry> {
    Some(Entry {
        name: definition.name,
        source: source(config.source())?,
        value: config.value,
        synonyms: config.synonyms.into_iter().filter_map(synonym).collect(),
        kind: definition.kind,
        read_only: definition.scope == Scope::ReadOnly,
        documentation: definition.doc,
    })
}

fn synonym(value: proto::SourcedValue) -> Option<SourcedValue> {
    let source = source(value.source())?;
    let definition = match source {
        Source::Topic => topic_config(&value.name)?,
        Source::Group => group_config(&value.name)?,
        _ => broker_config(&value.name)?,
    };
    Some(SourcedValue { name: definition.name, value: value.value, source })
}

fn source(source: proto::ConfigSource) -> Option<Source> {
    match source {
        proto::ConfigSource::Unspecified => None,
        proto::ConfigSource::Topic => Some(Source::Topic),
        proto::ConfigSource::Group => Some(Source::Group),
        proto::ConfigSource::DynamicBroker => Some(Source::DynamicBroker),
        proto::ConfigSource::DynamicDefaultBroker => Some(Source::DynamicDefaultBroker),
        proto::ConfigSource::StaticBroker => Some(Source::StaticBroker),
        proto::ConfigSource::Default => Some(Source::Default),
    }
}
