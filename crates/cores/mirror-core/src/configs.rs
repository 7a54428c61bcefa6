//! The configs that follow the source. Replicas, durability and tiered storage are each cluster's own.
//!
//! They follow by their effective values, because a topic may inherit its retention from a file that only the source has.

use std::collections::BTreeMap;

use thalweg_metadata_core::config::{topic_config, topic_value};

/// Effective values by name.
pub type Configs = BTreeMap<String, String>;

const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE_RETENTION: &str = "delete.retention.ms";
const MESSAGE_BYTES: &str = "max.message.bytes";

pub const FOLLOWED: [&str; 17] = [
    CLEANUP_POLICY,
    "compression.type",
    DELETE_RETENTION,
    "errors.deadletterqueue.group.enable",
    "max.compaction.lag.ms",
    MESSAGE_BYTES,
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
    "thalweg.schema.check",
    "thalweg.schema.subjects",
];

/// What must be set on a topic here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    pub set: Configs,
    /// The values that Thalweg does not accept, each with the reason.
    pub refused: Vec<String>,
}

/// The changes that give a topic the values of `source`. `present` is `None` for a new topic.
pub fn changes(source: &Configs, present: Option<&Configs>) -> Changes {
    let mut changes = Changes::default();
    for (name, wanted) in FOLLOWED.iter().filter_map(|name| Some((*name, source.get(*name)?))) {
        let present = match present {
            Some(present) => present.get(name).map(String::as_str),
            // The cluster's default might be `compact`, which must not apply even briefly.
            None if name == CLEANUP_POLICY => None,
            None => topic_config(name).and_then(|config| config.default),
        };
        match topic_value(name, wanted) {
            Ok(wanted) if wanted.is_empty() && present.is_none() && name != CLEANUP_POLICY => {}
            Ok(wanted)
                if present.is_some_and(|it| topic_value(name, it).as_ref() == Ok(&wanted)) => {}
            Ok(wanted) => drop(changes.set.insert(name.to_owned(), wanted)),
            Err(reason) => changes.refused.push(reason.to_string()),
        }
    }
    changes
}

/// How long a topic keeps tombstones and markers. `None` if it is not compacted.
pub fn tombstone_life_ms(configs: &Configs) -> Option<i64> {
    configs.get(CLEANUP_POLICY).filter(|policy| policy.contains("compact"))?;
    Some(number(configs, DELETE_RETENTION).unwrap_or(0))
}

pub fn message_bytes_max(configs: &Configs) -> Option<usize> {
    number(configs, MESSAGE_BYTES)?.try_into().ok()
}

fn number(configs: &Configs, name: &str) -> Option<i64> {
    configs.get(name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn only_followed_values_that_differ_are_set_and_a_refused_one_is_named() {
        let source = configs(&[
            ("cleanup.policy", "delete"),
            ("min.insync.replicas", "1"),
            ("retention.ms", "2592000000"),
            ("segment.bytes", "100"),
            ("segment.ms", "604800000"),
        ]);
        let new = changes(&source, None);
        assert_eq!(
            new.set,
            configs(&[("cleanup.policy", "delete"), ("retention.ms", "2592000000")])
        );
        assert!(matches!(&new.refused[..], [why] if why.contains("segment.bytes")), "{new:?}");

        let mut present = source.clone();
        present.insert("segment.ms".to_owned(), "1000".to_owned());
        assert_eq!(changes(&source, Some(&present)).set, configs(&[("segment.ms", "604800000")]));
    }
}
