//! The configs of the audit log's topic, and how far a client may change them.
//!
//! A rule for every topic also matches this one. Its holder must not be able to erase the log through retention or compaction, nor to
//! block it with a limit on batches or timestamps.

use crate::config::InvalidConfig;
use crate::record::Record;

/// The log is bounded by age and by size. Whole segments are deleted, so they are small beside both.
pub(super) const CONFIGS: [(&str, &str); 8] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("max.message.bytes", "1048588"),
    ("retention.bytes", "268435456"),
    ("retention.ms", "7776000000"),
    ("segment.bytes", "16777216"),
    ("segment.ms", "604800000"),
    ("thalweg.durability", "fsync"),
];

const RETENTION_MS_MIN: u64 = 7 * 24 * 60 * 60 * 1000;
const RETENTION_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// Checks facts that change the topic's configs.
pub(super) fn check_configs(records: &[Record]) -> Result<(), InvalidConfig> {
    records.iter().try_for_each(|record| match record {
        Record::ConfigSet { name, value, .. } => check(name, Some(value)),
        Record::ConfigRemoved { name, .. } => check(name, None),
        _ => Ok(()),
    })
}

fn check(name: &str, value: Option<&str>) -> Result<(), InvalidConfig> {
    let keeps =
        |min| value.is_some_and(|it| it == "-1" || it.parse().is_ok_and(|it: u64| it >= min));
    let reason = match name {
        "retention.ms" if keeps(RETENTION_MS_MIN) => return Ok(()),
        "retention.ms" => "the audit log must keep at least 7 days",
        "retention.bytes" if keeps(RETENTION_BYTES_MIN) => return Ok(()),
        "retention.bytes" => "the audit log must keep at least 64 MiB",
        // Kafka's tool for reassignments sets the lists of throttled replicas.
        "min.insync.replicas"
        | "leader.replication.throttled.replicas"
        | "follower.replication.throttled.replicas" => return Ok(()),
        _ => {
            "of the audit log, only retention.ms, retention.bytes and min.insync.replicas can change"
        }
    };
    Err(InvalidConfig::Unsupported { name: name.to_owned(), reason })
}
