//! The rules of a producer: batching, memory, sequence numbers, retries and time limits.
//!
//! ```text
//!  append ─► open batch ─► waiting batches ─► window ─► drain ─► answer ─► ended
//!            └─────────── one lane for each partition ──┘  ▲        │
//!                                                          └─ retry ┘
//! ```
//!
//! - A batch takes from [`Memory`] what its buffer holds. The memory returns when the last handle to the bytes is dropped, so a buffer
//!   is never reused while a connection still writes it.
//! - Every batch ends exactly once, within the delivery timeout, and says whether it may have been applied.
//! - With idempotence, a partition's records are appended at most once and in order. `window.rs` has the rules for that.

use thalweg_types::{
    CompressionType, NodeId, Offset, Outcome, ProducerEpoch, ProducerId, Sequence, Timestamp,
};

mod accumulator;
mod batch;
mod lane;
mod memory;
mod sticky;
#[cfg(test)]
mod tests;
mod window;

pub use accumulator::{Accumulator, Appended, LaneKey, Loan, Refusal, TopicKey};
pub use batch::{Entry, Flight};
pub use memory::Memory;

/// A leader remembers this many batches of a producer. An idempotent producer may not have more in flight.
pub const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;

/// The settings that the rules depend on.
#[derive(Debug, Clone)]
pub struct Rules {
    pub guarantee: Guarantee,
    /// A batch grows to this size before compression. A larger record gets a batch of its own.
    pub batch_bytes: usize,
    pub request_bytes_max: usize,
    pub compression: CompressionType,
    pub compression_level: Option<i32>,
    pub linger_ms: u64,
    pub delivery_timeout_ms: u64,
    pub retries_max: u32,
    pub retry_backoff_ms: u64,
    pub retry_backoff_ms_max: u64,
    /// For each partition.
    pub in_flight_max: usize,
    /// Records without a key avoid a partition whose oldest batch has waited this long. 0: they do not.
    pub availability_timeout_ms: u64,
    /// After a failure, a partition refuses records until it is resumed.
    pub holds: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guarantee {
    /// Retries may repeat and reorder records.
    Plain,
    Idempotent,
    /// Idempotent, but only the coordinator raises the epoch, and one failure dooms the transaction.
    Transactional,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// The producer id, epoch and sequence by which a leader recognises a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Numbers {
    identity: Identity,
    sequence: Sequence,
}

/// What became of one attempt to send a batch. `E` is the caller's error type.
#[derive(Debug, Clone)]
pub enum Answer<E> {
    Appended(Stored),
    /// Sending it again may help.
    Retry(E, Outcome),
    /// The leader expects another sequence number or epoch.
    OutOfSequence(E),
    /// Sending it again cannot help.
    Refused(E, Outcome),
}

/// Where a batch is in the log, as far as the leader said.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stored {
    pub base_offset: Option<Offset>,
    /// Set if the topic replaces the records' timestamps.
    pub append_time: Option<Timestamp>,
}

/// A batch that has ended. `T` is what the caller attached to it.
#[derive(Debug)]
pub struct Ended<T, E> {
    pub ticket: T,
    pub record_count: u32,
    pub result: Result<Stored, (Cause<E>, Outcome)>,
}

/// Why a batch failed.
#[derive(Debug, Clone)]
pub enum Cause<E> {
    Error(E),
    /// The delivery timeout passed.
    Expired {
        last_error: Option<E>,
        leader: Option<NodeId>,
    },
    /// Another batch failed: an earlier one of the partition, under [`Rules::holds`], or one of the same transaction.
    Behind,
}
