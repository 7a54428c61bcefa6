//! Per-group configs, as Kafka describes them. Those of share groups and streams groups have fixed bounds, and some have a cluster-wide default.
//!
//! A group of the consumer protocol (KIP-848) uses the coordinators' setting for a config that it does not set. That default and the bounds
//! are broker configs that change only at a restart:
//!
//! ```text
//!  consumer.session.timeout.ms ─► group.consumer.session.timeout.ms
//!      within group.consumer.min.session.timeout.ms .. group.consumer.max.session.timeout.ms
//! ```
//!
//! A group need not exist to have configs, and keeps them when it is deleted.

use thalweg_types::{Bookkeeping, GroupId};

use super::definition::InvalidConfig;
use super::describe::Resolver;
use super::{
    Entry, READ_ADDED_CONFIG, Source, SourcedValue, StaticConfigs, broker_config, group_config,
    group_configs,
};
use crate::image::Image;
use crate::record::ConfigResource;

const HEARTBEAT: Bounded = Bounded {
    name: "consumer.heartbeat.interval.ms",
    default: "group.consumer.heartbeat.interval.ms",
    min: "group.consumer.min.heartbeat.interval.ms",
    max: "group.consumer.max.heartbeat.interval.ms",
};

const SESSION: Bounded = Bounded {
    name: "consumer.session.timeout.ms",
    default: "group.consumer.session.timeout.ms",
    min: "group.consumer.min.session.timeout.ms",
    max: "group.consumer.max.session.timeout.ms",
};

const SHARE_HEARTBEAT: &str = "share.heartbeat.interval.ms";
const SHARE_SESSION: &str = "share.session.timeout.ms";
const STREAMS_HEARTBEAT: &str = "streams.heartbeat.interval.ms";
const STREAMS_SESSION: &str = "streams.session.timeout.ms";

/// What is set for one group; the coordinator's own settings hold for the rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupConfig {
    /// `consumer.heartbeat.interval.ms`
    pub heartbeat_interval_ms: Option<u64>,
    /// `consumer.session.timeout.ms`
    pub session_timeout_ms: Option<u64>,
}

/// A config with the broker configs that stand for its default and its bounds.
struct Bounded {
    name: &'static str,
    default: &'static str,
    min: &'static str,
    max: &'static str,
}

impl GroupConfig {
    /// The same two of a share group, with their defaults.
    pub fn of_share_group(image: &Image, group: &GroupId) -> Self {
        let number = |name| value_of_group(image, group, name)?.parse().ok();
        Self {
            heartbeat_interval_ms: number(SHARE_HEARTBEAT),
            session_timeout_ms: number(SHARE_SESSION),
        }
    }

    pub fn of(image: &Image, group: &GroupId) -> Self {
        let resource = ConfigResource::Group(group.clone());
        let number = |config: &Bounded| image.config(&resource, config.name)?.trim().parse().ok();
        Self { heartbeat_interval_ms: number(&HEARTBEAT), session_timeout_ms: number(&SESSION) }
    }
}

/// True unless the group has turned off [`READ_ADDED_CONFIG`].
pub fn reads_added_partitions(image: &Image, group: &GroupId) -> bool {
    let value = image.config(&ConfigResource::Group(group.clone()), READ_ADDED_CONFIG);
    value.is_none_or(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The value of a config of a share group or a streams group: its own, or else that of the broker config which is its default.
pub fn value_of_group<'a>(image: &'a Image, group: &GroupId, name: &str) -> Option<&'a str> {
    image.config(&ConfigResource::Group(group.clone()), name).or_else(|| {
        let of_brokers = group_config(name)?.synonyms.first()?.name;
        image
            .config(&ConfigResource::Cluster, of_brokers)
            .or_else(|| broker_config(of_brokers)?.default)
    })
}

/// What Thalweg keeps in the offsets of this group, unless consumers have joined it. A queue's configs outlive its group, and so does this.
pub fn bookkeeping<'a>(image: &Image, group: &'a str) -> Option<Bookkeeping<'a>> {
    Bookkeeping::named(group).filter(|it| match *it {
        Bookkeeping::DeadLetters { queue } => {
            value_of_group(image, &GroupId::from(queue), "errors.deadletterqueue.topic.name")
                .is_some_and(|topic| !topic.is_empty())
        }
        Bookkeeping::MirrorReturns => true,
    })
}

/// For a listed group. It has a protocol type once consumers have joined it.
pub fn is_bookkeeping(image: &Image, group: &str, protocol_type: &str) -> bool {
    protocol_type.is_empty() && bookkeeping(image, group).is_some()
}

/// Every config of a group; whether it exists does not matter.
pub fn describe_group(image: &Image, group: &GroupId, settings: &StaticConfigs) -> Vec<Entry> {
    let resource = ConfigResource::Group(group.clone());
    let resolver = Resolver { image, topic: None, broker: None, settings };
    let entry = |definition: &'static super::Definition| {
        let mut synonyms = Vec::new();
        if let Some(value) = image.config(&resource, definition.name) {
            let value = definition.normalize(value).ok();
            synonyms.push(SourcedValue { name: definition.name, value, source: Source::Group });
        }
        let of_brokers = definition.synonyms.iter().filter_map(|of| broker_config(of.name));
        synonyms.extend(of_brokers.flat_map(|of| resolver.chain(of)));
        let default = |value: &str| SourcedValue {
            name: definition.name,
            value: Some(value.to_owned()),
            source: Source::Default,
        };
        synonyms.extend(definition.default.map(default));
        Entry {
            name: definition.name,
            source: synonyms.first().map_or(Source::Default, |first| first.source),
            value: synonyms.first().and_then(|first| first.value.clone()),
            synonyms,
            kind: definition.kind,
            read_only: false,
            documentation: definition.doc,
        }
    };
    group_configs().iter().map(entry).collect()
}

/// Checks that a group's configs in `image` are within the bounds, and that a member can miss a heartbeat without being removed.
pub(crate) fn check_group(
    image: &Image,
    group: &GroupId,
    settings: &StaticConfigs,
) -> Result<(), InvalidConfig> {
    let set = GroupConfig::of(image, group);
    let limit = |name| broker_value(name, settings).and_then(|value| value.trim().parse().ok());
    let pairs = [(&HEARTBEAT, set.heartbeat_interval_ms), (&SESSION, set.session_timeout_ms)];
    for (config, value) in pairs {
        let Some(value) = value else { continue };
        let refusal = |must, other, limit| {
            Err(InvalidConfig::Related { name: config.name, value, must, other, limit })
        };
        match (limit(config.min), limit(config.max)) {
            (Some(min), _) if value < min => return refusal("at least", config.min, min),
            (_, Some(max)) if value > max => return refusal("at most", config.max, max),
            _ => {}
        }
    }
    let heartbeat = set.heartbeat_interval_ms.or_else(|| limit(HEARTBEAT.default));
    let session = set.session_timeout_ms.or_else(|| limit(SESSION.default));
    check_times((SESSION.name, session), (HEARTBEAT.name, heartbeat))?;
    check_own_times(image, group)
}

/// Checks that the cluster's defaults leave every share group and streams group a session that is longer than its heartbeat interval.
pub(crate) fn check_group_defaults(image: &Image) -> Result<(), InvalidConfig> {
    // No config can be set for the empty name, so it stands for all groups without their own.
    check_own_times(image, &"".into())?;
    image.configured_groups().try_for_each(|group| check_own_times(image, group))
}

fn check_own_times(image: &Image, group: &GroupId) -> Result<(), InvalidConfig> {
    let named = |name| (name, value_of_group(image, group, name).and_then(|ms| ms.parse().ok()));
    check_times(named(SHARE_SESSION), named(SHARE_HEARTBEAT))?;
    check_times(named(STREAMS_SESSION), named(STREAMS_HEARTBEAT))
}

fn check_times(
    session: (&'static str, Option<u64>),
    heartbeat: (&'static str, Option<u64>),
) -> Result<(), InvalidConfig> {
    match (session, heartbeat) {
        ((name, Some(value)), (other, Some(limit))) if value <= limit => {
            Err(InvalidConfig::Related { name, value, must: "more than", other, limit })
        }
        _ => Ok(()),
    }
}

fn broker_value<'a>(name: &str, settings: &'a StaticConfigs) -> Option<&'a str> {
    settings.get(name).or_else(|| broker_config(name)?.default)
}
