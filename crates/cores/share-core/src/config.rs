//! The configs of one share group. The catalogue of `metadata-core` has checked their values.

use thalweg_types::{IsolationLevel, ShareStart, Timestamp, TopicName};

/// The header with a record's earliest time of delivery: milliseconds since 1970, as decimal text.
pub const DELIVER_AT_HEADER: &str = "thalweg.deliver.at";

/// The longest delay before a redelivery.
pub const DELAY_MS_MAX: u64 = 24 * 3_600_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConfig {
    pub start: ShareStart,
    pub isolation: IsolationLevel,
    pub lock_ms: u64,
    pub deliveries_max: u8,
    /// The most records of one share-partition that can be acquired or waiting for their dead letter.
    pub locks_max: usize,
    pub may_renew: bool,
    /// Whether a record is delivered only after all earlier records with its key are finished (Q3).
    pub is_ordered: bool,
    /// Whether records wait for the time in their [`DELIVER_AT_HEADER`].
    pub is_scheduled: bool,
    /// The delays before the second and later deliveries. The last delay repeats.
    pub backoff_ms: Vec<u64>,
    pub dead_letters: Option<DeadLetters>,
}

/// The destination of the records that a group gives up (KIP-1191).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetters {
    pub topic: TopicName,
    /// Whether a dead letter contains a copy of the record. Otherwise it only says where the record is.
    pub has_copies: bool,
}

impl ShareConfig {
    /// `set` gives the value of a config, if the group has one. The defaults are Kafka's.
    pub fn of<'a>(set: impl Fn(&str) -> Option<&'a str>) -> Self {
        let number =
            |name, default: u64| set(name).and_then(|it| it.parse().ok()).unwrap_or(default);
        let is = |name, value| set(name) == Some(value);
        let backoffs =
            set("thalweg.share.retry.backoff.ms").into_iter().flat_map(|list| list.split(','));
        let topic =
            set("errors.deadletterqueue.topic.name").and_then(|name| TopicName::new(name).ok());
        let has_copies = is("errors.deadletterqueue.copy.record.enable", "true");
        Self {
            start: set("share.auto.offset.reset").and_then(ShareStart::parse).unwrap_or_default(),
            isolation: if is("share.isolation.level", "read_committed") {
                IsolationLevel::ReadCommitted
            } else {
                IsolationLevel::ReadUncommitted
            },
            lock_ms: number("share.record.lock.duration.ms", 30_000),
            deliveries_max: number("share.delivery.count.limit", 5).clamp(1, 100) as u8,
            locks_max: number("share.partition.max.record.locks", 2_000) as usize,
            may_renew: !is("share.renew.acknowledge.enable", "false"),
            is_ordered: is("thalweg.share.order", "key"),
            is_scheduled: is("thalweg.share.schedule", "true"),
            backoff_ms: backoffs.filter_map(|ms| ms.trim().parse().ok()).collect(),
            dead_letters: topic.map(|topic| DeadLetters { topic, has_copies }),
        }
    }

    /// The delay before the next delivery of a record that has been delivered this many times.
    pub(crate) fn backoff_after(&self, deliveries: u8) -> u64 {
        let listed = self.backoff_ms.get(usize::from(deliveries.saturating_sub(1)));
        listed.or_else(|| self.backoff_ms.last()).copied().unwrap_or(0)
    }

    /// Whether batches must be decoded, because the keys or headers of their records matter.
    pub fn needs_records(&self) -> bool {
        self.is_ordered || self.is_scheduled
    }
}

/// The time in a value of [`DELIVER_AT_HEADER`]. `None` if it is not a number.
pub fn delivery_time(value: &[u8]) -> Option<Timestamp> {
    str::from_utf8(value).ok()?.trim().parse().ok().map(Timestamp)
}
