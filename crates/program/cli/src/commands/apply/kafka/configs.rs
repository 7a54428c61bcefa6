//! Translates Kafka's configs to Thalweg's. Each config that is set, or that topics inherit, is carried over or reported as left out.
//!
//! The defaults of topics become configs of all brokers, wherever Kafka has them from. A topic that would still get another value than it
//! has in Kafka is given that value as its own.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client::admin::{ConfigEntry, ConfigSource};
use thalweg_metadata_core::config::{
    Definition, InvalidConfig, broker_config, cluster_value, topic_config, topic_configs,
};
use thalweg_settings::catalogue::KEYS;

use super::super::catalogue::{Catalogue, OF_BROKERS, OF_TOPICS, why_without_effect};
use super::super::{Configs, defaults};

const MIN_IN_SYNC: &str = "min.insync.replicas";

/// Kafka 4 sets its default of 1 for all brokers by itself, so that value does not show that anybody wants it.
const ONE_IN_SYNC: &str = "min.insync.replicas=1 as the default of topics: Thalweg's is 2 for \
                           three replicas or more, so that acks=all survives the loss of a disk";

/// The configs of one resource, by name. A secret has no value.
pub(super) type Described = BTreeMap<String, (Option<String>, ConfigSource)>;

/// What is left out, each with its reason and only once.
#[derive(Default)]
pub(super) struct LeftOut(pub(super) BTreeSet<String>);

pub(super) fn described(entries: BTreeMap<String, ConfigEntry>) -> Described {
    let entry = |it: ConfigEntry| (it.value.filter(|_| !it.is_sensitive), it.source);
    entries.into_iter().map(|(name, it)| (name, entry(it))).collect()
}

impl LeftOut {
    pub(super) fn add(&mut self, reason: String) {
        self.0.insert(reason);
    }

    /// The configs that are set at `source`.
    pub(super) fn set_at(
        &mut self,
        source: ConfigSource,
        whose: &str,
        described: &Described,
        catalogue: &Catalogue,
    ) -> Configs {
        let mut configs = Configs::new();
        for (name, (value, _)) in described.iter().filter(|(_, (_, from))| *from == source) {
            match value.as_ref().map(|value| (catalogue.stored)(name, value)) {
                Some(Ok(value)) => drop(configs.insert(name.clone(), value)),
                Some(Err(reason)) => self.add(format!("{whose}: {reason}")),
                None => self.add(format!("{whose}: config {name} is a secret")),
            }
        }
        configs
    }

    /// The cluster-wide broker configs, from Kafka's cluster-wide values and the effective values on each broker.
    pub(super) fn of_cluster(&mut self, all: &Described, brokers: &[Described]) -> Configs {
        let mut configs = self.set_at(ConfigSource::AllBrokers, "all brokers", all, &OF_BROKERS);
        for config in topic_configs().iter().filter(|it| why_without_effect(it).is_none()) {
            let Some(name) = defaults::name_for(config.name) else { continue };
            let found: Vec<_> = brokers.iter().filter_map(|it| default_on(it, config)).collect();
            let is_set = found.iter().any(|(_, is_set)| *is_set);
            let values: BTreeSet<_> = found.iter().map(|(value, _)| value.as_str()).collect();
            match Vec::from_iter(values)[..] {
                [] => {}
                [value] if !is_set && is_default(config, value) => {}
                [value] => match cluster_value(name, value) {
                    Ok(value) => drop(configs.insert(name.to_owned(), value)),
                    Err(reason) => self.add(format!("all brokers: {reason}")),
                },
                ref several => self.add(format!(
                    "all brokers: they differ in {name} ({}), so each topic has the value that one of them gave",
                    several.join(", ")
                )),
            }
        }
        if configs.get(MIN_IN_SYNC).is_some_and(|value| value == "1") {
            configs.remove(MIN_IN_SYNC);
            self.add(ONE_IN_SYNC.to_owned());
        }
        self.name_settings(brokers);
        configs
    }

    /// The configs that give a topic what it has in Kafka, in a cluster whose brokers have `cluster`.
    pub(super) fn of_topic(
        &mut self,
        name: &str,
        replicas: usize,
        described: &Described,
        cluster: &Configs,
    ) -> Configs {
        let mut configs =
            self.set_at(ConfigSource::Resource, &format!("topic {name}"), described, &OF_TOPICS);
        for (name, (value, source)) in described {
            let Some(value) = value.as_ref().filter(|_| *source != ConfigSource::Resource) else {
                continue;
            };
            let config = topic_config(name);
            if name == MIN_IN_SYNC && (value == "1" || *source == ConfigSource::Default) {
                self.0.extend((value == "1" && replicas >= 3).then(|| ONE_IN_SYNC.to_owned()));
                continue;
            }
            match (config, (OF_TOPICS.stored)(name, value)) {
                (None, _) if *source == ConfigSource::Default => {}
                (Some(config), _) if why_without_effect(config).is_some() => {}
                (Some(config), Ok(value)) => {
                    let inherited = defaults::name_for(name).and_then(|name| cluster.get(name));
                    if !inherited.map_or_else(|| is_default(config, &value), |it| *it == value) {
                        configs.insert(name.clone(), value);
                    }
                }
                (_, stored) => {
                    self.0.extend(stored.err().map(|it| format!("the default of topics: {it}")))
                }
            }
        }
        configs
    }

    /// Reports the remaining per-broker configs as left out. They are specific to a machine, or a file cannot hold them.
    fn name_settings(&mut self, brokers: &[Described]) {
        let mut by_reason = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, (value, source)) in brokers.iter().flatten() {
            let config = broker_config(name);
            let is_of_topics = topic_configs().iter().any(|it| {
                why_without_effect(it).is_none() && it.synonyms.iter().any(|it| it.name == name)
            });
            if is_of_topics || !matches!(source, ConfigSource::File | ConfigSource::Broker) {
                continue;
            }
            let key = KEYS.iter().find(|key| key.broker_config == Some(name));
            let reason = match (key, cluster_value(name, value.as_deref().unwrap_or_default())) {
                _ if config.and_then(why_without_effect).is_some() => {
                    "no effect in Thalweg".to_owned()
                }
                (Some(key), _) => format!("see the setting {}", key.path),
                (_, Ok(_)) => "see `thalweg config set`".to_owned(),
                (_, Err(InvalidConfig::Unsupported { reason, .. })) => reason.to_owned(),
                (_, Err(_)) => "Thalweg has settings of its own".to_owned(),
            };
            // The values of other configs may be private, although Kafka does not call them secret.
            let shown = value.as_ref().filter(|_| key.is_some());
            let shown = shown.map_or_else(|| name.clone(), |value| format!("{name}={value}"));
            by_reason.entry(reason).or_default().insert(shown);
        }
        for (reason, names) in by_reason {
            self.add(format!("brokers' {}: {reason}", Vec::from_iter(names).join(", ")));
        }
    }
}

/// The default of a topic config on one broker, in the config's unit, and whether somebody has set it.
fn default_on(broker: &Described, config: &Definition) -> Option<(String, bool)> {
    config.synonyms.iter().find_map(|synonym| {
        let (value, source) = broker.get(synonym.name)?;
        let value = value.as_ref()?;
        let value = match value.parse::<i64>() {
            Ok(number) if synonym.factor != 1 => {
                number.saturating_mul(synonym.factor).max(-1).to_string()
            }
            _ => value.clone(),
        };
        Some((value, *source != ConfigSource::Default))
    })
}

fn is_default(config: &Definition, value: &str) -> bool {
    config.normalize(value).ok() == config.default.and_then(|it| config.normalize(it).ok())
}

#[cfg(test)]
mod tests;
