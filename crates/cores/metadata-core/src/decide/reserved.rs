//! The configs of the reserved topics, and how far a client may change them.
//!
//! An ACL for every topic also matches these. A client with such an ACL must not be able to erase one through retention or compaction, nor
//! to block it with a limit on batches or timestamps.

use crate::SCHEMAS_TOPIC;
use crate::config::InvalidConfig;
use crate::record::Record;

/// The audit log is bounded by age and by size. Whole segments are deleted, so they are small beside both.
const AUDIT_CONFIGS: [(&str, &str); 8] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("max.message.bytes", "1048588"),
    ("retention.bytes", "268435456"),
    ("retention.ms", "7776000000"),
    ("segment.bytes", "16777216"),
    ("segment.ms", "604800000"),
    ("thalweg.durability", "fsync"),
];

/// A node that follows the registry must see every tombstone, so they stay for 30 days. A batch has room for the deletion of a whole subject.
const SCHEMAS_CONFIGS: [(&str, &str); 6] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "producer"),
    ("delete.retention.ms", "2592000000"),
    ("max.message.bytes", "16777216"),
    ("segment.bytes", "33554432"),
    ("thalweg.durability", "fsync"),
];

const RETENTION_MS_MIN: u64 = 7 * 24 * 60 * 60 * 1000;
const RETENTION_BYTES_MIN: u64 = 64 * 1024 * 1024;

pub(super) fn configs(topic: &str) -> &'static [(&'static str, &'static str)] {
    if topic == SCHEMAS_TOPIC { &SCHEMAS_CONFIGS } else { &AUDIT_CONFIGS }
}

/// Checks facts that change the topic's configs.
pub(super) fn check_configs(topic: &str, records: &[Record]) -> Result<(), InvalidConfig> {
    records.iter().try_for_each(|record| match record {
        Record::ConfigSet { name, value, .. } => check(topic, name, Some(value)),
        Record::ConfigRemoved { name, .. } => check(topic, name, None),
        _ => Ok(()),
    })
}

fn check(topic: &str, name: &str, value: Option<&str>) -> Result<(), InvalidConfig> {
    let keeps =
        |min| value.is_some_and(|it| it == "-1" || it.parse().is_ok_and(|it: u64| it >= min));
    let reason = match name {
        // Kafka's tool for reassignments sets the lists of throttled replicas.
        "min.insync.replicas"
        | "leader.replication.throttled.replicas"
        | "follower.replication.throttled.replicas" => return Ok(()),
        _ if topic == SCHEMAS_TOPIC => {
            "of the schema registry's topic, only min.insync.replicas can change"
        }
        "retention.ms" if keeps(RETENTION_MS_MIN) => return Ok(()),
        "retention.ms" => "the audit log must keep at least 7 days",
        "retention.bytes" if keeps(RETENTION_BYTES_MIN) => return Ok(()),
        "retention.bytes" => "the audit log must keep at least 64 MiB",
        _ => {
            "of the audit log, only retention.ms, retention.bytes and min.insync.replicas can change"
        }
    };
    Err(InvalidConfig::Unsupported { name: name.to_owned(), reason })
}
