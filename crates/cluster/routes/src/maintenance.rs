//! An operator's call to compact, scrub or describe replicas, and what the reported states mean.
//!
//! Brokers answer with the public [`ReplicaStatus`](thalweg_proto::admin::v1::ReplicaStatus), because gateways only pass it on.

use thalweg_proto::admin::v1::CompactionState;
use thalweg_types::{PartitionIndex, TopicId};

/// For the replicas of one topic on one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaintenanceCall {
    pub topic_id: TopicId,
    pub partitions: Vec<PartitionIndex>,
    pub maintenance: Maintenance,
}

/// The work to start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Maintenance {
    /// None.
    Describe,
    Compact,
    Scrub,
    /// Drop the damaged records that no replica can supply.
    DropDamaged,
}

/// As metrics and commands spell it: `min_lag`.
pub fn state_name(state: CompactionState) -> String {
    state.as_str_name().trim_start_matches("COMPACTION_STATE_").to_lowercase()
}

/// Whether the last round failed.
pub fn has_failed(state: CompactionState) -> bool {
    matches!(state, CompactionState::Damaged | CompactionState::DiskFull | CompactionState::Failed)
}

/// Whether no round begins until an operator allows it.
pub fn is_off(state: CompactionState) -> bool {
    matches!(state, CompactionState::Disabled | CompactionState::NeedsFeatureLevel)
}
