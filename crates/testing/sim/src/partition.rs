//! From the image to the config of a log, and to where things are.

use thalweg_log_core::{CleanupPolicy, LogConfig};
use thalweg_metadata_core::{Image, Partition};
use thalweg_types::{NodeId, TopicIdPartition, TopicPartition};

use crate::message::Host;
use crate::plan::Compaction;

/// Small segments, so that rolling and retention happen; a run is over in minutes.
pub(crate) fn log_config(state: &Partition, retention_bytes: Option<u64>) -> LogConfig {
    LogConfig {
        segment_bytes: 4_000,
        retention_bytes,
        durability: state.durability,
        min_in_sync_replicas: state.min_isr,
        ..LogConfig::default()
    }
}

/// A compacted log stays small, so retention needs a lower limit to delete anything. Simulated records have no age.
pub(crate) fn compacted(config: LogConfig, plan: &Compaction) -> LogConfig {
    LogConfig {
        segment_bytes: plan.segment_bytes,
        cleanup_policy: CleanupPolicy { compact: true, delete: config.retention_bytes.is_some() },
        retention_bytes: config.retention_bytes.map(|bytes| bytes / 2),
        retention_ms: None,
        compaction: plan.config,
        ..config
    }
}

// ---- Where things are ----

pub(crate) fn id_of(image: &Image, name: &TopicPartition) -> Option<TopicIdPartition> {
    let topic_id = image.topic(name.topic.as_str())?.id;
    Some(TopicIdPartition { topic_id, partition: name.partition })
}

pub(crate) fn name_of(image: &Image, id: TopicIdPartition) -> Option<TopicPartition> {
    let topic = image.topic_by_id(id.topic_id)?.name.clone();
    Some(TopicPartition { topic, partition: id.partition })
}

/// As the node's registration says.
pub(crate) fn host_of(image: &Image, node: NodeId) -> Option<Host> {
    let endpoint = image.node(node)?.endpoints.first()?;
    Some(usize::from(endpoint.port).saturating_sub(1))
}

pub(crate) fn leader_of(image: &Image, id: TopicIdPartition) -> Option<Host> {
    host_of(image, image.partition_by_id(id)?.leader?)
}

pub(crate) fn coordinator_of(image: &Image, id: TopicIdPartition) -> Option<Host> {
    host_of(image, image.coordinator_of(id)?.node?)
}
