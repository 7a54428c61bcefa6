//! The configs that follow the source. Replicas, durability and tiered storage are each cluster's own.
//!
//! They follow by their effective values, because a topic may inherit its retention from a file that only the source has.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::config::{topic_config, topic_value};

/// Effective values by name.
pub type Configs = BTreeMap<String, String>;

const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE_RETENTION: &str = "delete.retention.ms";
const MESSAGE_BYTES: &str = "max.message.bytes";
const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];

/// The endings of the repartition topics of Kafka Streams. The last two serve joins by a foreign key.
pub(crate) const REPARTITION_ENDINGS: [&str; 3] =
    ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];

/// Before Kafka 3.6 this one config limits timestamps in both directions, and until 4.0 it stands in for the two that are not set.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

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

/// The followed configs of a topic at the source, whose values `get` has.
pub fn of_source(get: impl Fn(&str) -> Option<String>) -> Configs {
    let value = |name: &str| {
        let is_limit = name.starts_with("message.timestamp.") && name.ends_with(".max.ms");
        let is_unset = is_limit && get(name).is_none_or(|it| it == i64::MAX.to_string());
        get(TIMESTAMP_DIFFERENCE).filter(|_| is_unset).or_else(|| get(name))
    };
    FOLLOWED.iter().filter_map(|name| Some(((*name).to_owned(), value(name)?))).collect()
}

/// Makes the configs say how long the cluster `cluster_id` keeps tombstones. `stated_ms` is the operator's word, for a source that does not tell.
///
/// A negative value means for ever, as in Redpanda, where a missing one does too. For another source that would be a guess which could
/// bring deleted keys back, so the config stays missing.
pub fn settle_tombstone_life(configs: &mut Configs, cluster_id: &str, stated_ms: Option<i64>) {
    let implied = cluster_id.starts_with("redpanda.").then_some(-1);
    if let Some(ms) = number(configs, DELETE_RETENTION).or(stated_ms).or(implied) {
        let is_for_ever = (ms < 0 && !mutant!(Mutant::M120)) || mutant!(Mutant::M119);
        let ms = if is_for_ever { i64::MAX } else { ms };
        configs.insert(DELETE_RETENTION.to_owned(), ms.to_string());
    }
}

pub fn tells_tombstone_life(configs: &Configs) -> bool {
    number(configs, DELETE_RETENTION).is_some()
}

/// Whether the broker gives each record its timestamp, which then differs between the sides.
pub fn stamps_records(configs: &Configs) -> bool {
    configs.get("message.timestamp.type").is_some_and(|it| it == "LogAppendTime")
}

/// What one look at both sides' configs leads to (N9).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Following {
    pub changes: Changes,
    /// Those that were set here, and so stay as they are.
    pub own: Configs,
    /// What to record once the changes are made.
    pub followed: Configs,
}

/// A config follows `source` if it still has the value that was last `followed`. Without such a record, all do.
pub fn follow(
    source: &Configs,
    present: &Configs,
    followed: Option<&Configs>,
    keeps_history: bool,
) -> Following {
    let mut next = Following { changes: changes(source, Some(present)), ..Following::default() };
    for name in FOLLOWED {
        let plain = |value: &str| topic_value(name, value).unwrap_or_else(|_| value.to_owned());
        let default = plain(topic_config(name).and_then(|it| it.default).unwrap_or_default());
        let here = present.get(name).map_or_else(|| default.clone(), |it| plain(it));
        let last = followed.map_or(&here, |it| it.get(name).unwrap_or(&default)).clone();
        let is_own = here != last || (keeps_history && RETENTION.contains(&name));
        let value = match next.changes.set.get(name).cloned() {
            Some(_) if is_own => {
                next.changes.set.remove(name);
                next.own.insert(name.to_owned(), here);
                last
            }
            wanted => wanted.unwrap_or(here),
        };
        next.followed.extend((value != default).then(|| (name.to_owned(), value)));
    }
    next
}

/// Whether retention may leave `one` topic a record that it takes from the `other`.
pub fn keeps_longer(one: &Configs, other: &Configs) -> bool {
    RETENTION.iter().any(|name| retention(one, name) > retention(other, name))
}

/// Whether it is a repartition topic of Kafka Streams, whose records only DeleteRecords takes. The configs alone do not tell, because
/// somebody may have shortened the retention by mistake, and restored it since.
pub fn is_repartition_topic(name: &str, configs: &Configs) -> bool {
    REPARTITION_ENDINGS.iter().any(|it| name.ends_with(it))
        && tombstone_life_ms(configs).is_none()
        && RETENTION.iter().all(|name| retention(configs, name) == u64::MAX)
}

fn allows_deletion(configs: &Configs) -> bool {
    configs.get(CLEANUP_POLICY).is_none_or(|policy| policy.contains("delete"))
}

fn retention(configs: &Configs, name: &str) -> u64 {
    let limit = number(configs, name).filter(|_| allows_deletion(configs));
    limit.and_then(|it| it.try_into().ok()).unwrap_or(u64::MAX)
}

/// How long a topic keeps tombstones and markers. `None` if it is not compacted. If the configs do not tell, it may erase them at once.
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
    fn a_value_that_was_set_here_stays_until_it_equals_the_sources_again() {
        let kept = |ms| configs(&[("retention.ms", ms)]);
        let first = follow(&kept("1000"), &kept("7"), None, false);
        assert_eq!((&first.changes.set, &first.followed), (&kept("1000"), &kept("1000")));
        let next = |here, keeps| follow(&kept("2000"), &kept(here), Some(&first.followed), keeps);
        assert_eq!(next("1000", false).changes.set, kept("2000"));
        assert_eq!(
            next("-1", false),
            Following { own: kept("-1"), followed: kept("1000"), ..Following::default() }
        );
        assert_eq!(next("1000", true).own, kept("1000"));
        assert_eq!(next("2000", false).followed, kept("2000"));
    }

    #[test]
    fn only_a_negative_value_or_redpandas_silence_keeps_tombstones_for_ever() {
        for (reported, cluster_id, stated_ms, expected) in [
            (Some("-1"), "kafka", None, Some(i64::MAX)),
            (Some("5000"), "redpanda.1", Some(-1), Some(5_000)),
            (None, "redpanda.1", None, Some(i64::MAX)),
            (None, "redpanda.1", Some(7), Some(7)),
            (None, "other", Some(-1), Some(i64::MAX)),
            (None, "other", None, None),
        ] {
            let mut found = configs(&[(CLEANUP_POLICY, "compact")]);
            found.extend(reported.map(|it| (DELETE_RETENTION.to_owned(), it.to_owned())));
            settle_tombstone_life(&mut found, cluster_id, stated_ms);
            assert_eq!(tells_tombstone_life(&found), expected.is_some());
            assert_eq!(tombstone_life_ms(&found), expected.or(Some(0)));
            let copy = changes(&found, None).set;
            assert_eq!(number(&copy, DELETE_RETENTION), expected, "the copy keeps them as long");
        }
    }

    #[test]
    fn an_old_kafkas_limit_on_timestamps_holds_in_both_directions() {
        let found = of_source(|name| (name == TIMESTAMP_DIFFERENCE).then(|| "5".to_owned()));
        assert_eq!(
            found,
            configs(&[
                ("message.timestamp.after.max.ms", "5"),
                ("message.timestamp.before.max.ms", "5")
            ])
        );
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
