//! Error hints for a config name that is not in the catalogue: why it is not supported, or which name was probably meant.

use super::definition::{Definition, InvalidConfig, SHOWN_CHARS_MAX};
use super::{broker_configs, group_configs, topic_config, topic_configs};

/// Kafka's configs that would mislead if they were accepted, by how their names begin.
const UNSUPPORTED: &[(&[&str], &str)] = &[
    (
        &[
            "ssl.",
            "sasl.",
            "listener.name.",
            "security.",
            "principal.",
            "delegation.",
            "super.users",
        ],
        "TLS and SASL are set in each node's settings, and super users are the members of the role admin",
    ),
    (
        &[crate::access::ALLOW_EVERYONE],
        "an admin sets it with `thalweg acl mode --allow-everyone-if-no-acl-found true`",
    ),
    (
        &["remote.", "follower.fetch.last.tiered."],
        "tiered storage needs no plugin: give the brokers a bucket with the setting bucket.url",
    ),
    (&["transaction.two.phase."], "Thalweg has no two-phase commit (KIP-939)"),
    (
        &["transaction.state.log.segment.bytes"],
        "set segment.bytes on the topic __transaction_state instead",
    ),
    (&["transaction.state.log.load."], "coordinators use a fixed value"),
    (
        &["transaction.abort.timed.out.", "transaction.remove.expired."],
        "coordinators act at each deadline, not at intervals",
    ),
    (
        &["add.partitions.to.txn."],
        "a request waits at the coordinator until the previous transaction has ended",
    ),
    (&["group.share."], "the bounds and limits of share groups are fixed"),
    (&["share.coordinator."], "share groups keep their progress in __consumer_offsets"),
    (
        &["errors.deadletterqueue.auto.", "errors.deadletterqueue.topic.name.prefix"],
        "dead-letter topics are created by hand, and their names begin with \"dlq.\"",
    ),
    (&["group.streams.assignors", "group.streams.topology."], "Java plugins cannot be loaded"),
    (&["group.streams.min.", "group.streams.max."], "the bounds of streams groups are fixed"),
    (&["metric.reporters", "config.providers"], "Java plugins cannot be loaded"),
    (
        &["max.connection.creation.rate", "max.connections.per.ip.overrides"],
        "connections are limited by the settings connections_max and connections_per_ip_max",
    ),
    (
        &[
            "message.format.",
            "message.downconversion.",
            "log.message.format.",
            "log.message.downconversion.",
        ],
        "the message format is always version 2",
    ),
    (
        &["message.timestamp.difference.", "log.message.timestamp.difference."],
        "use message.timestamp.before.max.ms and message.timestamp.after.max.ms instead",
    ),
    (&["internal.segment.bytes"], "it exists for Kafka's own tests; use segment.bytes instead"),
    (&["log.initial.task.delay.ms"], "it exists for Kafka's own tests"),
    (&["log.dir.failure."], "a broker reports a failed log directory with its next heartbeat"),
    (
        &["log.flush.offset.", "log.flush.start.offset."],
        "checkpoints follow the journal, not a timer",
    ),
    (&["offsets.topic.segment.bytes"], "set segment.bytes on the topic __consumer_offsets instead"),
    (&["offsets.topic.compression."], "coordinators do not compress their records"),
    (
        &["offsets.commit.", "offsets.load.", "offsets.retention.check."],
        "coordinators use a fixed value",
    ),
];

/// Most typing errors in a name that is still recognised.
const EDITS_MAX: usize = 2;

/// The config that an unknown name probably means.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Hint {
    /// The name is that of another kind of resource; `of` is `topic`, `broker` or `group`.
    #[display("the equivalent {of} config is {name}")]
    Synonym { of: &'static str, name: &'static str },
    #[display("did you mean {_0}?")]
    Spelling(&'static str),
}

impl InvalidConfig {
    pub(crate) fn unknown_of_topics(name: &str) -> Self {
        Self::unknown("topic", topic_configs(), name, with_synonym(topic_configs(), name))
    }

    pub(crate) fn unknown_of_brokers(name: &str) -> Self {
        let synonym = topic_config(name).and_then(|topic| topic.synonyms.first());
        Self::unknown("broker", broker_configs(), name, synonym.map(|broker| broker.name))
    }

    pub(crate) fn unknown_of_groups(name: &str) -> Self {
        Self::unknown("group", group_configs(), name, with_synonym(group_configs(), name))
    }

    fn unknown(
        what: &'static str,
        known: &[Definition],
        name: &str,
        synonym: Option<&'static str>,
    ) -> Self {
        let name: String = name.chars().take(SHOWN_CHARS_MAX).collect();
        let hint = synonym
            .map(|name| Hint::Synonym { of: what, name })
            .or_else(|| nearest(known, &name).map(Hint::Spelling));
        let unsupported = UNSUPPORTED
            .iter()
            .find(|(prefixes, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        match unsupported {
            Some((_, reason)) if hint.is_none() => Self::Unsupported { name, reason },
            _ => Self::Unknown { what, name, hint },
        }
    }
}

fn with_synonym(known: &[Definition], name: &str) -> Option<&'static str> {
    let has_it = |one: &&Definition| one.synonyms.iter().any(|broker| broker.name == name);
    known.iter().find(has_it).map(|one| one.name)
}

fn nearest(known: &[Definition], name: &str) -> Option<&'static str> {
    let name = name.trim().to_lowercase().replace(['_', '-', ' '], ".");
    let alike = known.iter().filter(|one| one.name.len().abs_diff(name.len()) <= EDITS_MAX);
    let (edits, nearest) =
        alike.map(|one| (strsim::osa_distance(&name, one.name), one.name)).min()?;
    (edits <= EDITS_MAX).then_some(nearest)
}
