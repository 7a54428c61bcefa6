//! The configs with which a new queue loses no job, whether `thalweg queue create` or its first gRPC worker creates it.
//!
//! They are stored as the group's own, because the defaults must stay Kafka's for the groups that Kafka's clients create.

use super::REMOTE_STORAGE_CONFIG;

/// The group config that names the dead-letter topic.
pub const LETTERS_CONFIG: &str = "errors.deadletterqueue.topic.name";
pub const COPIES_CONFIG: &str = "errors.deadletterqueue.copy.record.enable";
pub const BACKOFF_CONFIG: &str = "thalweg.share.retry.backoff.ms";
/// The topic config without which no group may write its dead letters there.
pub const TAKES_LETTERS_CONFIG: &str = "errors.deadletterqueue.group.enable";

const BATCH_BYTES_CONFIG: &str = "max.message.bytes";

/// Room for a letter's own headers beside the largest record.
const LETTER_HEADER_BYTES: i32 = 64 << 10;

/// The group configs that a new queue gets, unless its group has them already.
pub fn queue_defaults(queue: &str) -> [(&'static str, String); 5] {
    [
        ("share.auto.offset.reset", "earliest".to_owned()),
        ("share.isolation.level", "read_committed".to_owned()),
        (BACKOFF_CONFIG, "1000,10000,60000,300000".to_owned()),
        (LETTERS_CONFIG, format!("dlq.{queue}")),
        (COPIES_CONFIG, "true".to_owned()),
    ]
}

/// The configs of a new dead-letter topic, from the effective configs of all topics of its queue. It keeps its letters for ever, takes the
/// largest job, and is in the backups if any job is.
pub fn letter_topic_configs<'a>(
    of_topics: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Vec<(&'static str, String)> {
    let (mut bytes_max, mut is_tiered) = (0_i32, false);
    for (name, value) in of_topics {
        match name {
            BATCH_BYTES_CONFIG => bytes_max = bytes_max.max(value.parse().unwrap_or(0)),
            REMOTE_STORAGE_CONFIG => is_tiered |= value == "true",
            _ => {}
        }
    }
    let mut configs = vec![
        (TAKES_LETTERS_CONFIG, "true".to_owned()),
        ("cleanup.policy", "delete".to_owned()),
        ("retention.bytes", "-1".to_owned()),
        ("retention.ms", "-1".to_owned()),
        (BATCH_BYTES_CONFIG, bytes_max.saturating_add(LETTER_HEADER_BYTES).to_string()),
    ];
    configs.extend(is_tiered.then(|| (REMOTE_STORAGE_CONFIG, "true".to_owned())));
    configs
}
