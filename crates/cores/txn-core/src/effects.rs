//! What the core wants done, and how it learns the results.

use thalweg_types::{Marker, Moment, ProducerId, Timestamp, TopicPartition, TransactionalId};

use crate::record::Record;
use crate::response::Response;
use crate::transaction::State;

/// Names one call from its arrival to its answer. The shell never gives one to a core twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The time of an input, on both clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// For deadlines.
    pub moment: Moment,
    /// For what is stored.
    pub wall: Timestamp,
}

/// What follows from one input. The state has already changed accordingly.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// To be appended in this order. Each is complete by itself, so a batch may end after any of them.
    pub records: Vec<Record>,
    /// May leave when `records` and all earlier records are committed.
    pub answers: Vec<(Token, Response)>,
    /// May start when `records` and all earlier records are committed. Each must yield exactly one [`Event`].
    pub orders: Vec<Order>,
    /// Ids that made room for new ones, each with its last state. For the operator's log.
    pub evicted: Vec<(TransactionalId, State)>,
}

/// Work outside the core's own partition.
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
    /// The controller gave none. The core orders them again after a pause.
    NoProducerIds,
}

/// What became of a marker (X4, X5).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MarkerOutcome {
    /// It is committed on the partition, by this order or an earlier one.
    Committed,
    /// The partition refused it because a later transaction of the producer is open there. So this one has ended there.
    Superseded,
    /// The topic is known to be deleted. Metadata that may be older than the transaction does not show that.
    TopicDeleted,
    /// Any other refusal, or no answer. The core orders it again after a pause.
    Failed,
}
