//! An operator's call to compact, scrub or describe replicas.
//!
//! Brokers answer with the public [`ReplicaStatus`](thalweg_proto::admin::v1::ReplicaStatus), because gateways only pass it on.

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
