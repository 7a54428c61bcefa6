//! Transactions (KIP-98, KIP-890): their ids, their markers, and the aborted ranges that readers must skip.

use crate::name::name_identity;
use crate::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId};

/// Longest transactional id. Streams, Connect and Flink make ids of about a hundred bytes.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = 1_024;

name_identity! {
    /// A transactional producer, by the name that its configuration gives it. The name outlives the producer's restarts.
    TransactionalId
}

/// The transaction protocol that a client uses. It follows from the request's version, and cannot be seen in a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransactionProtocol {
    /// KIP-98. The client adds partitions itself, and its transactions share one epoch.
    V1,
    /// KIP-890. The first batch adds its partition, and every commit or abort raises the epoch.
    V2,
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum TransactionResult {
    Abort,
    Commit,
}

/// The end of one transaction, as each of its partitions receives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Marker {
    pub producer_id: ProducerId,
    /// The epoch that the marker is stored with. It fences every lower one.
    pub producer_epoch: ProducerEpoch,
    /// Of the sender's partition of `__transaction_state`. [`CoordinatorEpoch::NONE`] if an operator aborts without a coordinator.
    pub coordinator_epoch: CoordinatorEpoch,
    pub result: TransactionResult,
    /// With `V2`, the epoch was raised, so the marker ends only a transaction of a lower epoch. With `V1`, also one of its own epoch.
    pub protocol: TransactionProtocol,
}

/// The offsets of one partition in which a producer's transactional batches were aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AbortedRange {
    pub producer_id: ProducerId,
    /// Of the transaction's first record.
    pub first_offset: Offset,
    /// Of its abort marker.
    pub last_offset: Offset,
}
