//! Everything that is stored about one transactional id.

use std::collections::BTreeSet;

use thalweg_types::{
    CoordinatorEpoch, Marker, ProducerEpoch, ProducerId, Timestamp, TopicPartition,
    TransactionProtocol, TransactionResult,
};

/// Highest epoch that a producer gets. The one above it is kept for the marker that ends its transaction.
pub const EPOCH_MAX: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

/// A transactional id's producer and its last transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Transaction {
    /// In [`State::Prepare`], the id and epoch of the markers.
    pub producer: Producer,
    /// The producer's id and epoch before the last epoch bump. It may have missed the bump, so it may repeat its EndTxn or InitProducerId
    /// with these. `None` once it has begun a transaction, or has been fenced by a new producer or an operator.
    pub previous: Option<Producer>,
    /// In [`State::Prepare`], if the markers use up the last epoch: the new producer id, which starts at epoch 0.
    pub next_producer_id: Option<ProducerId>,
    pub timeout_ms: i32,
    pub state: State,
    /// Empty unless the state is [`State::Ongoing`] or [`State::Prepare`].
    pub partitions: BTreeSet<TopicPartition>,
    /// The producer's while the transaction is ongoing. After its end, `V2` if the end raised the epoch.
    pub protocol: TransactionProtocol,
    /// Set if the last transaction was aborted without an EndTxn.
    pub abort_cause: Option<AbortCause>,
    pub updated_at: Timestamp,
    /// Of the last transaction; [`Timestamp::NONE`] in [`State::Empty`].
    pub started_at: Timestamp,
}

/// Where the last transaction stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", self.name())]
pub enum State {
    /// The producer has not begun one.
    Empty,
    Ongoing,
    /// It is decided, and its markers are on their way.
    Prepare(TransactionResult),
    /// All its markers are committed.
    Complete(TransactionResult),
}

/// A producer id with one of its epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// Why the coordinator aborted a transaction by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub enum AbortCause {
    #[display("it timed out")]
    Timeout,
    #[display("a producer initialised its transactional id")]
    InitProducer,
    #[display("an operator asked for it")]
    Operator,
}

impl Transaction {
    /// The id and epoch with which the producer works from now on.
    pub fn current(&self) -> Producer {
        self.next_producer_id.map_or(self.producer, Producer::first)
    }

    /// The marker that the transaction's partitions must get, if it is in [`State::Prepare`].
    pub fn marker(&self, coordinator_epoch: CoordinatorEpoch) -> Option<Marker> {
        let State::Prepare(result) = self.state else { return None };
        Some(Marker {
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            coordinator_epoch,
            result,
            protocol: self.protocol,
        })
    }
}

impl State {
    /// In the order of their stored numbers.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepare(TransactionResult::Commit),
        Self::Prepare(TransactionResult::Abort),
        Self::Complete(TransactionResult::Commit),
        Self::Complete(TransactionResult::Abort),
    ];

    /// As Kafka spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Prepare(TransactionResult::Commit) => "PrepareCommit",
            Self::Prepare(TransactionResult::Abort) => "PrepareAbort",
            Self::Complete(TransactionResult::Commit) => "CompleteCommit",
            Self::Complete(TransactionResult::Abort) => "CompleteAbort",
        }
    }

    /// Whether no transaction is ongoing or waiting for its markers.
    pub fn is_idle(self) -> bool {
        matches!(self, Self::Empty | Self::Complete(_))
    }

    /// How the last transaction ends, once that is decided.
    pub fn result(self) -> Option<TransactionResult> {
        match self {
            Self::Empty | Self::Ongoing => None,
            Self::Prepare(result) | Self::Complete(result) => Some(result),
        }
    }
}

impl Producer {
    pub(crate) fn first(id: ProducerId) -> Self {
        Self { id, epoch: ProducerEpoch(0) }
    }

    /// No producer may get the next epoch.
    pub(crate) fn is_exhausted(self) -> bool {
        self.epoch >= EPOCH_MAX
    }

    pub(crate) fn raised(self) -> Self {
        Self { id: self.id, epoch: ProducerEpoch(self.epoch.0.saturating_add(1)) }
    }
}
