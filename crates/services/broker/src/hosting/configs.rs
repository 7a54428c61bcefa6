//! Converts configs from the metadata to those of partitions, logs and the log directory.

use std::time::Duration;

use thalweg_log_core::compaction::MapLimits;
use thalweg_log_core::{CleanupPolicy, CompactionConfig, LogConfig, TimestampLimits};
use thalweg_metadata_core::config::MaintenanceConfig;
use thalweg_metadata_core::{Topic, TopicConfig};
use thalweg_storage::{CleanerConfig, ScrubConfig};
use thalweg_tiered_storage::Retention;
use thalweg_tiered_storage_core::replica::LocalRetention;
use thalweg_types::TimestampType;

use crate::partition::{AppendRules, Compression, TieringPolicy};

/// A coordinator that is loading must see every tombstone, whatever is configured (K4).
const INTERNAL_DELETE_RETENTION_MS_MIN: i64 = 3_600_000;

/// A coordinator replays this much in some 20 ms. Smaller segments would cost more in syncs than they save.
const INTERNAL_ROLL_BYTES: u64 = 1 << 20;

pub(super) fn append_rules(config: &TopicConfig) -> AppendRules {
    AppendRules {
        batch_bytes_max: usize::try_from(config.max_message_bytes).unwrap_or(usize::MAX),
        decompressed_record_bytes_max: usize::try_from(config.max_decompressed_message_bytes)
            .unwrap_or(usize::MAX),
        keys_required: config.cleanup_compact,
        checks_schemas: config.checks_schemas,
        key_index: config.key_index,
        timestamps: match config.timestamp_type {
            TimestampType::CreateTime => TimestampLimits {
                before_ms: config.timestamp_before_max_ms,
                after_ms: config.timestamp_after_max_ms,
            },
            TimestampType::LogAppendTime => TimestampLimits::NONE,
        },
        compression: config
            .compression_type
            .map(|codec| Compression { codec, level: config.compression_level }),
    }
}

pub(super) fn tiering_policy(config: &TopicConfig) -> Option<TieringPolicy> {
    let remote_log = config.remote_log?;
    let deletes = config.cleanup_delete;
    Some(TieringPolicy {
        is_copying: remote_log.is_copying,
        compaction: config.cleanup_compact.then(|| compaction_config(config, false)),
        span_ms_max: deletes.then_some(config.segment_ms),
        retention: Retention {
            ms: config.retention_ms.filter(|_| deletes),
            bytes: config.retention_bytes.filter(|_| deletes),
        },
        local: LocalRetention {
            ms: remote_log.local_retention_ms,
            bytes: remote_log.local_retention_bytes,
        },
    })
}

/// The config of a partition's log. Durability comes from the partition's registration, not from the topic's config.
pub(super) fn log_config(
    topic: &Topic,
    config: &TopicConfig,
    state: &thalweg_metadata_core::Partition,
) -> LogConfig {
    LogConfig {
        segment_bytes: config.segment_bytes,
        segment_ms: config.segment_ms,
        segment_jitter_ms: config.segment_jitter_ms,
        index_interval_bytes: config.index_interval_bytes,
        segment_index_bytes: config.segment_index_bytes,
        // O4: the log of a tiered topic only loses what its partition drops.
        retention_ms: config.retention_ms.filter(|_| config.remote_log.is_none()),
        retention_bytes: config.retention_bytes.filter(|_| config.remote_log.is_none()),
        max_message_bytes: config.max_message_bytes,
        timestamp_type: config.timestamp_type,
        timestamp_before_max_ms: config.timestamp_before_max_ms,
        timestamp_after_max_ms: config.timestamp_after_max_ms,
        compression_type: config.compression_type,
        durability: state.durability,
        cleanup_policy: CleanupPolicy {
            delete: config.cleanup_delete,
            // O10: a tiered topic is compacted in its remote log only.
            compact: config.cleanup_compact && config.remote_log.is_none(),
        },
        compaction: compaction_config(config, topic.name.is_internal()),
        min_in_sync_replicas: state.min_isr,
        producer_id_expiration_ms: config.producer_id_expiration_ms,
    }
}

fn compaction_config(config: &TopicConfig, is_internal: bool) -> CompactionConfig {
    let retention_ms_min = if is_internal { INTERNAL_DELETE_RETENTION_MS_MIN } else { 0 };
    CompactionConfig {
        delete_retention_ms: config.delete_retention_ms.max(retention_ms_min),
        lag_ms_min: config.min_compaction_lag_ms,
        lag_ms_max: config.max_compaction_lag_ms,
        dirty_ppm_min: (config.min_cleanable_dirty_ratio * 1e6).round() as u32,
        early_roll_bytes: is_internal.then_some(INTERNAL_ROLL_BYTES),
    }
}

pub(super) fn cleaner_config(config: &MaintenanceConfig) -> CleanerConfig {
    let load_percent = (config.cleaner_load_factor * 100.0).round() as usize;
    CleanerConfig {
        threads: config.cleaner_threads,
        backoff: Duration::from_millis(config.cleaner_backoff_ms),
        map: MapLimits { bytes_max: config.cleaner_map_bytes, load_percent },
        piece_bytes: config.cleaner_io_bytes,
        bytes_per_second: config.cleaner_bytes_per_second,
    }
}

pub(super) fn scrub_config(config: &MaintenanceConfig) -> ScrubConfig {
    ScrubConfig {
        interval_ms: config.scrub_interval_ms,
        bytes_per_second: config.scrub_bytes_per_second,
    }
}
