//! The metadata of a partition and its replicas that replication needs.

use thalweg_types::{
    BrokerEpoch, DirId, Durability, LeaderEpoch, LogIndex, NodeId, PartitionEpoch,
};

/// The partition's registration.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Partition {
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Assigned replicas.
    pub replicas: Vec<NodeId>,
    /// Committed in-sync replicas.
    pub isr: Vec<NodeId>,
    /// R10: replicas outside the ISR that have every committed record.
    pub eligible: Vec<NodeId>,
    /// The effective `min.insync.replicas`. This crate never computes it.
    pub min_isr: u32,
    pub durability: Durability,
    /// R19: replicas not yet known to have flushed up to the high watermark since durability became `fsync`.
    pub unproven: Vec<NodeId>,
    /// The leader came from an unclean election and has not reported that it has recovered.
    pub recovering: bool,
    /// Epoch of the last unclean election.
    pub unclean_epoch: Option<LeaderEpoch>,
}

/// A registered replica of the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Peer {
    pub node: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// The directory the replica is assigned to.
    pub dir_id: DirId,
    /// Neither fenced nor shutting down, and its directory is online.
    pub live: bool,
}

/// The metadata as of one position.
#[derive(Debug, Clone, Copy, Hash)]
pub struct Metadata<'a> {
    /// The last entry of the metadata log that it includes.
    pub applied: LogIndex,
    pub partition: &'a Partition,
    /// The assigned replicas that are registered. This replica may be left out.
    pub peers: &'a [Peer],
}

/// This replica's identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Identity {
    pub node: NodeId,
    /// The broker's current session.
    pub broker_epoch: BrokerEpoch,
    pub dir_id: DirId,
}

/// The timeouts of replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Timing {
    /// `replica.lag.time.max.ms`: an in-sync replica that has not reached the leader's log end for this long is proposed for removal.
    pub lag_ms_max: u64,
    /// The backoff before a failed or unanswered request is retried.
    pub retry_ms: u64,
}

impl Timing {
    /// Kafka's default lag, and a backoff short enough not to prolong a controller failover.
    pub const DEFAULT: Self = Self { lag_ms_max: 30_000, retry_ms: 100 };
}

impl Default for Timing {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl Partition {
    pub(crate) fn has_enough_in_sync(&self) -> bool {
        self.isr.len() >= self.min_isr as usize
    }
}
