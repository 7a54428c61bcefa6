//! The typed configs of one topic.

use thalweg_types::{Acks, CompressionType, Durability, NodeId, TimestampType, TopicId};

use super::definition::{Definition, list};
use super::describe::Resolver;
use super::{ACKS_ONE_CONFIG, StaticConfigs, TieringConfig, broker_config, topic_config};
use crate::image::Image;
use crate::record::ConfigResource;

/// A topic's effective configs, from its overrides and the defaults. "Unlimited", which Kafka writes as -1, is `None`.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicConfig {
    /// `None` without `remote.storage.enable`.
    pub remote_log: Option<TieringConfig>,
    /// `cleanup.policy` contains `delete`.
    pub cleanup_delete: bool,
    /// `cleanup.policy` contains `compact`.
    pub cleanup_compact: bool,
    /// `thalweg.schema.check` contains `key`, and `value`.
    pub checks_schemas: [bool; 2],
    /// `thalweg.key.index`; `None` is `auto`.
    pub key_index: Option<bool>,
    /// `thalweg.protobuf.key` and `thalweg.protobuf.value`.
    pub plain_protobuf: [Option<PlainProtobuf>; 2],
    /// `compression.type`; `None` keeps what the producer chose.
    pub compression_type: Option<CompressionType>,
    /// The level for `compression_type`; `None` is the codec's default, or there is no level.
    pub compression_level: Option<i32>,
    pub delete_retention_ms: i64,
    pub durability: Durability,
    pub index_interval_bytes: u64,
    pub max_compaction_lag_ms: i64,
    pub max_decompressed_message_bytes: u64,
    pub max_message_bytes: u64,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    /// The configured value. With `None`, each partition has the default for its number of replicas. The value that is enforced is
    /// [`crate::Partition::min_isr`].
    pub min_in_sync_replicas: Option<u32>,
    /// `producer.id.expiration.ms` of the broker: no topic config, but its logs go by it.
    pub producer_id_expiration_ms: i64,
    pub retention_bytes: Option<u64>,
    pub retention_ms: Option<i64>,
    pub segment_bytes: u64,
    pub segment_index_bytes: u64,
    pub segment_jitter_ms: i64,
    pub segment_ms: i64,
    pub timestamp_after_max_ms: i64,
    pub timestamp_before_max_ms: i64,
    pub timestamp_type: TimestampType,
}

/// The schema of keys or values that name none themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlainProtobuf {
    pub subject: String,
    /// `None`: the first of the file.
    pub message: Option<String>,
}

impl PlainProtobuf {
    fn parse(text: &str) -> Option<Self> {
        let (subject, message) = text.rsplit_once('#').unwrap_or((text, ""));
        let given = |text: &str| Some(text.trim().to_owned()).filter(|it| !it.is_empty());
        Some(Self { subject: given(subject)?, message: given(message) })
    }
}

impl TopicConfig {
    /// Of `topic` as it holds on `broker`; an unknown topic has the defaults.
    pub fn resolve(
        image: &Image,
        topic: TopicId,
        broker: Option<NodeId>,
        settings: &StaticConfigs,
    ) -> Self {
        let values = Values(Resolver { image, topic: Some(topic), broker, settings });
        let of_broker = Values(Resolver { image, topic: None, broker, settings });
        let policy = values.text("cleanup.policy");
        let checked = values.text(super::SCHEMA_CHECK_CONFIG);
        let compression_type = values.text("compression.type").parse().ok();
        // A topic in the trash loses no record.
        let is_kept = image.trashed(topic).is_some();
        Self {
            remote_log: TieringConfig::of(&values),
            cleanup_delete: !is_kept && list(&policy).any(|item| item == "delete"),
            cleanup_compact: !is_kept && list(&policy).any(|item| item == "compact"),
            checks_schemas: ["key", "value"].map(|part| list(&checked).any(|item| item == part)),
            key_index: values.text("thalweg.key.index").parse().ok(),
            plain_protobuf: ["thalweg.protobuf.key", "thalweg.protobuf.value"]
                .map(|name| PlainProtobuf::parse(&values.text(name))),
            compression_type,
            compression_level: values.compression_level(compression_type),
            delete_retention_ms: values.number("delete.retention.ms"),
            // Coordinators rely on their writes being on disk, so internal topics ignore the configured durability.
            durability: if image.topic_by_id(topic).is_some_and(|topic| topic.name.is_internal()) {
                Durability::Fsync
            } else {
                values.text("thalweg.durability").parse().unwrap_or_default()
            },
            index_interval_bytes: values.size("index.interval.bytes").unwrap_or(0),
            max_compaction_lag_ms: values.number("max.compaction.lag.ms"),
            max_decompressed_message_bytes: values
                .number("max.decompressed.message.bytes")
                .unsigned_abs(),
            max_message_bytes: values
                .size("max.message.bytes")
                .unwrap_or(0)
                .min(thalweg_types::BATCH_BYTES_MAX as u64),
            min_cleanable_dirty_ratio: values
                .text("min.cleanable.dirty.ratio")
                .parse()
                .unwrap_or(0.5),
            min_compaction_lag_ms: values.number("min.compaction.lag.ms"),
            min_in_sync_replicas: values
                .configured_number("min.insync.replicas")
                .map(|minimum| minimum.try_into().unwrap_or(1)),
            producer_id_expiration_ms: of_broker.number("producer.id.expiration.ms"),
            retention_bytes: values.size("retention.bytes").filter(|_| !is_kept),
            retention_ms: Some(values.number("retention.ms")).filter(|ms| *ms >= 0 && !is_kept),
            segment_bytes: values.size("segment.bytes").unwrap_or(1 << 30),
            segment_index_bytes: values.size("segment.index.bytes").unwrap_or(10 << 20),
            segment_jitter_ms: values.number("segment.jitter.ms"),
            segment_ms: values.number("segment.ms"),
            timestamp_after_max_ms: values.number("message.timestamp.after.max.ms"),
            timestamp_before_max_ms: values.number("message.timestamp.before.max.ms"),
            timestamp_type: values.text("message.timestamp.type").parse().unwrap_or_default(),
        }
    }
}

/// What a Kafka producer that asks for `acks` waits for. Several clients send `acks=1` by default, and a request does not show whether its
/// user chose that, so it counts as `acks=all` unless the topic says otherwise.
pub fn kafka_acks(image: &Image, topic: &str, acks: Acks) -> Acks {
    let leader_suffices = || {
        let own = image.topic(topic).map(|topic| ConfigResource::Topic(topic.id));
        let mut resources = own.into_iter().chain([ConfigResource::Cluster]);
        resources.find_map(|it| image.config(&it, ACKS_ONE_CONFIG)) == Some("leader")
    };
    if acks == Acks::Leader && !leader_suffices() { Acks::All } else { acks }
}

/// How long a topic stays in the trash.
pub fn delete_grace_ms(image: &Image, settings: &StaticConfigs) -> i64 {
    Values(Resolver { image, topic: None, broker: None, settings })
        .number("thalweg.delete.grace.ms")
}

/// See [`JumpGrace`](crate::JumpGrace).
pub fn clock_jump_grace_ms(image: &Image, settings: &StaticConfigs) -> u64 {
    let ms: i64 = Values(Resolver { image, topic: None, broker: None, settings })
        .number("thalweg.clock.jump.grace.ms");
    ms.unsigned_abs()
}

/// Looks up values by name. Only valid values are committed, but a newer release may accept more. A value that this build cannot read is
/// replaced by the config's default.
pub(super) struct Values<'a>(pub(super) Resolver<'a>);

impl Values<'_> {
    pub(super) fn definition(&self, name: &'static str) -> &'static Definition {
        match self.0.topic {
            Some(_) => topic_config(name),
            None => broker_config(name),
        }
        .expect("only configs of the catalogue are resolved")
    }

    pub(super) fn text(&self, name: &'static str) -> String {
        let definition = self.definition(name);
        let default = || definition.default.unwrap_or_default().to_owned();
        self.0
            .value(definition)
            .and_then(|value| definition.normalize(&value).ok())
            .unwrap_or_else(default)
    }

    pub(super) fn number(&self, name: &'static str) -> i64 {
        self.text(name).parse().expect("checked values of numeric configs are numbers")
    }

    /// `None`: it has its default.
    fn configured_number(&self, name: &'static str) -> Option<i64> {
        self.0.is_configured(self.definition(name)).then(|| self.number(name))
    }

    /// gzip's -1 stands for the codec's own default; snappy has no levels and lz4 is written at one level only.
    fn compression_level(&self, codec: Option<CompressionType>) -> Option<i32> {
        let level = match codec? {
            CompressionType::Gzip => self.number("compression.gzip.level"),
            CompressionType::Zstd => self.number("compression.zstd.level"),
            CompressionType::None | CompressionType::Snappy | CompressionType::Lz4 => return None,
        };
        i32::try_from(level)
            .ok()
            .filter(|level| codec != Some(CompressionType::Gzip) || *level >= 0)
    }

    /// `None` when negative.
    fn size(&self, name: &'static str) -> Option<u64> {
        u64::try_from(self.number(name)).ok()
    }
}
