//! The default partition count, replication factor and configs of internal topics.
//!
//! Any node may request their creation on first use, so the defaults are decided here, in one place.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

use super::{CreateTopic, static_value};
use crate::decide::{Policy, reserved};
use crate::features::{FACTOR_RANGE_LEVEL, THALWEG_VERSION};
use crate::image::{Image, Partition, REPLICATION_FACTOR, Topic};
use crate::is_reserved_topic;
use crate::record::Record;

/// As Kafka's, for topics that have no setting of their own.
const PARTITION_COUNT: i32 = 50;

/// Only the last record of each key matters, and an acknowledged write must be on disk. Segments are small, so that loading reads few
/// superseded records.
const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "producer"),
    ("segment.bytes", "104857600"),
    ("thalweg.durability", "fsync"),
];

/// The request, with what it leaves open filled in if its topic is an internal one. That leaves out [`replication_factor`].
pub(super) fn completed<'a>(request: &'a CreateTopic, policy: &Policy) -> Cow<'a, CreateTopic> {
    if is_reserved_topic(&request.name) {
        return Cow::Owned(reserved_topic(request));
    }
    let Some((partition_count, _)) = dimensions(&request.name, policy) else {
        return Cow::Borrowed(request);
    };
    let mut request = request.clone();
    if request.assignments.is_empty() && request.partition_count == -1 {
        request.partition_count = partition_count;
    }
    let min_in_sync = static_value(policy, "transaction.state.log.min.isr")
        .filter(|_| request.name == TRANSACTIONS_TOPIC)
        .map(|value| ("min.insync.replicas", value));
    for (name, value) in CONFIGS.into_iter().chain(min_in_sync) {
        if request.configs.iter().all(|(given, _)| given != name) {
            request.configs.push((name.to_owned(), Some(value.to_owned())));
        }
    }
    Cow::Owned(request)
}

/// The replication factor that an internal topic is meant to have. `None` for any other topic.
pub(super) fn replication_factor(name: &str, policy: &Policy) -> Option<i16> {
    let reserved = is_reserved_topic(name).then_some(REPLICATION_FACTOR);
    reserved.or_else(|| Some(dimensions(name, policy)?.1))
}

impl Image {
    /// BAL10: if `records` raise the feature version that allows it, the facts that let internal topics of earlier releases gain the replicas
    /// that they lack. Other topics do not show whether their factor was asked for.
    pub fn factor_ranges_after(&self, records: &[Record], policy: &Policy) -> Vec<Record> {
        if self.feature_level(THALWEG_VERSION) >= FACTOR_RANGE_LEVEL {
            return Vec::new();
        }
        let raised = self.with(records);
        let of_topic = |topic: &Arc<Topic>| {
            let max = usize::try_from(replication_factor(topic.name.as_str(), policy)?).ok()?;
            Some(topic.changes(|_, old| {
                let factor_range = raised.factor_range(old.replication_factor(), max);
                Some(Partition { factor_range, ..old.clone() })
            }))
        };
        raised.topics().filter_map(of_topic).flatten().collect()
    }
}

/// Ignores the request's settings. Otherwise the first client to ask could choose a short retention.
fn reserved_topic(request: &CreateTopic) -> CreateTopic {
    CreateTopic {
        name: request.name.clone(),
        partition_count: 1,
        replication_factor: -1,
        assignments: BTreeMap::new(),
        configs: reserved::configs(&request.name)
            .iter()
            .map(|&(name, value)| (name.into(), Some(value.into())))
            .collect(),
        new_topic_id: request.new_topic_id,
    }
}

/// `None`: not an internal topic.
fn dimensions(name: &str, policy: &Policy) -> Option<(i32, i16)> {
    match name {
        OFFSETS_TOPIC => Some((
            setting(policy, "offsets.topic.num.partitions").unwrap_or(PARTITION_COUNT),
            setting(policy, "offsets.topic.replication.factor").unwrap_or(REPLICATION_FACTOR),
        )),
        TRANSACTIONS_TOPIC => Some((
            setting(policy, "transaction.state.log.num.partitions").unwrap_or(PARTITION_COUNT),
            setting(policy, "transaction.state.log.replication.factor")
                .unwrap_or(REPLICATION_FACTOR),
        )),
        "__share_group_state" => Some((PARTITION_COUNT, REPLICATION_FACTOR)),
        _ => None,
    }
}

fn setting<T: std::str::FromStr>(policy: &Policy, name: &str) -> Option<T> {
    static_value(policy, name)?.trim().parse().ok()
}
