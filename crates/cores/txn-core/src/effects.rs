//! The work that the core asks its driver to do (orders), and the events that report the results.

pub use thalweg_types::coordination::{Now, Token};
use thalweg_types::{Marker, ProducerId, TopicPartition, TransactionalId};

use crate::record::Record;
use crate::response::Response;

/// The result of one input. Each record is complete by itself, so a batch may end after any of them.
pub type Effects = thalweg_types::coordination::Effects<Record, Response, Order>;

/// Work outside the core's own partition. Each order must yield exactly one [`Event`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Order {
    /// Yields [`Event::Marker`].
    WriteMarker(WriteMarker),
    /// Yields [`Event::ProducerIds`] or [`Event::NoProducerIds`].
    AllocateProducerIds,
}

/// One marker for one partition. A partition of `__consumer_offsets` gets it through its group coordinator.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteMarker {
    pub id: TransactionalId,
    pub partition: TopicPartition,
    pub marker: Marker,
}

/// The result of an [`Order`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Event {
    /// The order as it was given, and what became of it.
    Marker(WriteMarker, MarkerOutcome),
    /// The controller has given these ids to this core alone.
    ProducerIds { first: ProducerId, count: i64 },
    /// The controller allocated none. The core requests them again after a backoff.
    NoProducerIds,
}

/// What became of a marker (X4, X5).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MarkerOutcome {
    /// It is committed on the partition, by this order or an earlier one.
    Committed,
    /// The partition refused it because a later transaction of the producer is open there, which means that this one has ended there.
    Superseded,
    /// The topic is known to be deleted. Its absence from metadata that may be older than the transaction is not enough.
    TopicDeleted,
    /// Any other refusal, or no answer. The core orders it again after a pause.
    Failed,
}
