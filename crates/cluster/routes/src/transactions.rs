//! Transactions in calls to brokers: the transaction of a batch, the author of a marker, and the producers of a partition.

use thalweg_types::{
    CoordinatorEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
    TransactionProtocol, TransactionalId,
};

/// What a producer's request says about its transaction. The batch itself has only the producer's id and epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub id: TransactionalId,
    pub protocol: TransactionProtocol,
}

/// The sender of a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerAuthor {
    /// The coordinator of this partition of `__transaction_state`, in the marker's coordinator epoch.
    Coordinator(PartitionIndex),
    /// An operator, who may only abort. The marker's coordinator epoch is [`CoordinatorEpoch::NONE`].
    Operator,
}

/// Which producers of a partition to describe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProducerFilter {
    All,
    /// Those with an open transaction.
    Open,
}

/// The producers of one partition, as its leader has them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionProducers {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// By id. At most 100,000: those with an open transaction, then those that wrote last.
    pub producers: Vec<ProducerStatus>,
}

/// One producer in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerStatus {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// Of its last record; [`Sequence::NONE`] if it has none in this epoch.
    pub last_sequence: Sequence,
    /// Of its last batch or marker.
    pub last_timestamp: Timestamp,
    /// Of its last marker; [`CoordinatorEpoch::NONE`] without one.
    pub coordinator_epoch: CoordinatorEpoch,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}
