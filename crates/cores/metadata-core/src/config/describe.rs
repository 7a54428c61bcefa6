//! Every config of a resource with its value and where the value is from: what DescribeConfigs answers.

use thalweg_types::{NodeId, TopicId};

use super::broker::RACK_AWARE;
use super::definition::{Definition, Kind, Scope, Synonym};
use super::{StaticConfigs, broker_config, broker_configs, topic_configs};
use crate::image::{Image, Node};
use crate::record::{ConfigResource, Endpoint};

const MIN_IN_SYNC_REPLICAS: &str = "min.insync.replicas";

/// One config of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: &'static str,
    /// `None`: not set.
    pub value: Option<String>,
    pub source: Source,
    /// Everything the value was chosen from, the strongest first; the config itself is among it.
    pub synonyms: Vec<SourcedValue>,
    pub kind: Kind,
    pub read_only: bool,
    pub documentation: &'static str,
}

/// A value of a config or of a synonym of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourcedValue {
    pub name: &'static str,
    pub value: Option<String>,
    pub source: Source,
}

/// Where a value is from, the strongest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Topic,
    Group,
    DynamicBroker,
    DynamicDefaultBroker,
    StaticBroker,
    Default,
}

impl Source {
    /// Its number in a DescribeConfigs answer (KIP-226).
    pub fn wire_code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Group => 8,
            Self::DynamicBroker => 2,
            Self::DynamicDefaultBroker => 3,
            Self::StaticBroker => 4,
            Self::Default => 5,
        }
    }
}

/// Every topic config as it holds for `topic` on `broker` (`None`: on a broker without configs of its own).
pub fn describe_topic(
    image: &Image,
    topic: TopicId,
    broker: Option<NodeId>,
    settings: &StaticConfigs,
) -> Vec<Entry> {
    let resolver = Resolver { image, topic: Some(topic), broker, settings };
    topic_configs().iter().map(|definition| resolver.entry(definition)).collect()
}

/// The same for a topic with these `configs`, which the image need not have: it may only have been validated. Synonyms are left out.
pub fn describe_new_topic(
    image: &Image,
    topic: TopicId,
    configs: &[(String, Option<String>)],
    replica_count: usize,
    broker: Option<NodeId>,
    settings: &StaticConfigs,
) -> Vec<Entry> {
    let resolver = Resolver { image, topic: Some(topic), broker, settings };
    let entry = |definition: &'static Definition| {
        let entry = Entry { synonyms: Vec::new(), ..resolver.entry(definition) };
        let given = configs.iter().find(|(name, _)| name == definition.name);
        match given.and_then(|(_, value)| definition.normalize(value.as_ref()?).ok()) {
            Some(value) => Entry { value: Some(value), source: Source::Topic, ..entry },
            None if entry.name == MIN_IN_SYNC_REPLICAS && entry.source == Source::Default => {
                Entry { value: Some(default_min_in_sync(replica_count).to_string()), ..entry }
            }
            None => entry,
        }
    };
    topic_configs().iter().map(entry).collect()
}

/// Every broker config as it holds on `broker` (`None`: on a broker without configs of its own).
pub fn describe_broker(
    image: &Image,
    broker: Option<NodeId>,
    settings: &StaticConfigs,
) -> Vec<Entry> {
    let registered = broker.and_then(|id| image.node(id)).map(|node| registered(node, settings));
    let mut settings = settings.clone();
    settings.0.extend(registered.into_iter().flatten());
    let resolver = Resolver { image, topic: None, broker, settings: &settings };
    broker_configs().iter().map(|definition| resolver.entry(definition)).collect()
}

/// The configs that come from a node's registration.
fn registered(node: &Node, settings: &StaticConfigs) -> Vec<(&'static str, String)> {
    let mut configs = vec![
        ("node.id", node.id.to_string()),
        ("broker.id", node.id.to_string()),
        ("process.roles", node.role.to_string()),
    ];
    configs.extend(node.rack.clone().map(|rack| ("broker.rack", rack)));
    // Kafka's tools know the main listener by its protocol, as the first of `listeners`.
    let main = settings.get("listeners").and_then(|listeners| listeners.split_once("://"));
    let main = main.map_or("PLAINTEXT", |(name, _)| name);
    let advertised = node.endpoints.iter().filter_map(|endpoint| match &*endpoint.listener {
        Endpoint::PUBLIC | Endpoint::INTERNAL => None,
        Endpoint::KAFKA => Some(format!("{main}://{}", endpoint.address())),
        name => Some(format!("{}://{}", name.to_uppercase(), endpoint.address())),
    });
    let advertised: Vec<_> = advertised.collect();
    if !advertised.is_empty() {
        configs.push(("advertised.listeners", advertised.join(",")));
    }
    configs
}

/// Every broker config that can be set for all brokers, with its cluster-wide value or else its default. A broker's own settings file is
/// not known here.
pub fn describe_all_brokers(image: &Image) -> Vec<Entry> {
    let mut entries = describe_broker(image, None, &StaticConfigs::default());
    entries.retain(|entry| !entry.read_only);
    entries
}

/// The value of one config as it holds for `resource`, which is of the definition's kind.
pub(crate) fn value_on(
    image: &Image,
    resource: &ConfigResource,
    definition: &'static Definition,
    settings: &StaticConfigs,
) -> Option<String> {
    let (topic, broker) = match resource {
        ConfigResource::Topic(id) => (Some(*id), None),
        ConfigResource::Broker(id) => (None, Some(*id)),
        ConfigResource::Cluster => (None, None),
        ConfigResource::Group(_) => {
            return image.config(resource, definition.name).map(str::to_owned);
        }
    };
    Resolver { image, topic, broker, settings }.value(definition)
}

/// Finds values by going through the sources from the strongest to the weakest.
pub(super) struct Resolver<'a> {
    pub(super) image: &'a Image,
    pub(super) topic: Option<TopicId>,
    pub(super) broker: Option<NodeId>,
    pub(super) settings: &'a StaticConfigs,
}

impl Resolver<'_> {
    fn entry(&self, definition: &'static Definition) -> Entry {
        let synonyms = self.chain(definition);
        // A broker config that is not set is shown as not set, even if it falls back on another one, which has its own entry.
        let shown = match self.topic {
            Some(_) => synonyms.first(),
            None => synonyms.iter().find(|value| value.name == definition.name),
        };
        Entry {
            name: definition.name,
            value: match shown {
                // 0.1.0 stored values as they were typed.
                Some(value) => value
                    .in_unit_of(definition)
                    .map(|text| definition.normalize(&text).unwrap_or(text)),
                None => definition.default.map(str::to_owned),
            },
            source: synonyms.first().map_or(Source::Default, |first| first.source),
            synonyms,
            kind: definition.kind,
            read_only: definition.scope == Scope::ReadOnly,
            documentation: definition.doc,
        }
    }

    /// The effective value, in the config's own unit.
    pub(super) fn value(&self, definition: &'static Definition) -> Option<String> {
        match self.chain(definition).first() {
            Some(first) => first.in_unit_of(definition),
            None => definition.default.map(str::to_owned),
        }
    }

    /// Whether anything but its default gives it its value.
    pub(super) fn is_configured(&self, definition: &'static Definition) -> bool {
        self.chain(definition).first().is_some_and(|first| first.source != Source::Default)
    }

    pub(super) fn chain(&self, definition: &'static Definition) -> Vec<SourcedValue> {
        let mut chain = Vec::new();
        let mut push = |name, value: Option<&str>, source| {
            if let Some(value) = value {
                chain.push(SourcedValue { name, value: Some(value.to_owned()), source });
            }
        };
        let own = [Synonym { name: definition.name, factor: 1 }];
        let names: &[Synonym] = match self.topic {
            Some(topic) => {
                let resource = ConfigResource::Topic(topic);
                let value = self.image.config(&resource, definition.name);
                push(definition.name, value, Source::Topic);
                definition.synonyms
            }
            None if definition.synonyms.is_empty() => &own,
            None => definition.synonyms,
        };
        for Synonym { name, .. } in names {
            let per_broker =
                broker_config(name).is_some_and(|broker| broker.scope == Scope::Dynamic);
            let on_broker = self.broker.filter(|_| per_broker).map(ConfigResource::Broker);
            let value = on_broker.and_then(|resource| self.image.config(&resource, name));
            push(name, value, Source::DynamicBroker);
        }
        for Synonym { name, .. } in names {
            let value = self.image.config(&ConfigResource::Cluster, name);
            push(name, value, Source::DynamicDefaultBroker);
        }
        for Synonym { name, .. } in names {
            push(name, self.settings.get(name), Source::StaticBroker);
        }
        for Synonym { name, .. } in names {
            let default = broker_config(name).and_then(|broker| broker.default);
            push(name, self.varying_default(name).as_deref().or(default), Source::Default);
        }
        chain
    }

    /// The default of a config for which the catalogue cannot know it.
    fn varying_default(&self, name: &str) -> Option<String> {
        match name {
            MIN_IN_SYNC_REPLICAS => Some(self.default_min_in_sync(self.topic?).to_string()),
            "default.replication.factor" => {
                Some(self.image.default_replication_factor().to_string())
            }
            "auto.leader.rebalance.enable" => {
                Some(self.image.returns_leaders_by_default().to_string())
            }
            "replica.selector.class" => {
                self.image.reads_by_rack_by_default().then(|| RACK_AWARE.to_owned())
            }
            _ => None,
        }
    }

    /// The default follows the topic's replication factor.
    fn default_min_in_sync(&self, topic: TopicId) -> u32 {
        let factor = self.image.topic_by_id(topic).map_or(0, |topic| topic.replication_factor());
        default_min_in_sync(factor.unsigned_abs().into())
    }
}

/// The default of `min.insync.replicas`. With three or more replicas it is 2, so acknowledged records survive the loss of any one disk
/// while one broker may be down. With two replicas, 2 would cost the availability that the second replica is for.
pub(crate) fn default_min_in_sync(replica_count: usize) -> u32 {
    if replica_count >= 3 { 2 } else { 1 }
}

impl SourcedValue {
    /// A synonym may count in a larger unit, such as hours for milliseconds. -1 is "none" in every unit.
    fn in_unit_of(&self, definition: &Definition) -> Option<String> {
        let value = self.value.clone()?;
        let synonym = definition.synonyms.iter().find(|synonym| synonym.name == self.name);
        match (synonym.map_or(1, |synonym| synonym.factor), value.parse::<i64>()) {
            (factor, Ok(number)) if factor != 1 && number > 0 => {
                Some(number.saturating_mul(factor).to_string())
            }
            _ => Some(value),
        }
    }
}
