//! The state of a Fetch server: sessions (KIP-227), and the memory of responses that clients have not read yet.
//!
//! The server decides how records are read. A session holds the server's own [`Call`], and updates it with the client's changes.

mod exchange;
mod hurry;
mod memory;
#[cfg(test)]
mod sample;
mod session;
mod sessions;

use std::fmt::Debug;
use std::time::Duration;

use thalweg_types::{IsolationLevel, LeaderEpoch, Offset};

pub use exchange::Exchange;
pub use hurry::Hurry;
pub use memory::{AnswerMemory, FetchMemory};
pub use session::{FetchSession, PARTITION_BYTES, Topic};
pub use sessions::{BYTES_MAX, Sessions};

/// A fetch in the server's own representation: a list of partitions, and the limits that apply to all of them.
pub trait Call: Debug + Send {
    type Partition: Debug + Send;

    /// Without partitions.
    fn new() -> Self;

    /// A partition that is to be asked for and was not looked up yet.
    fn unresolved() -> Self::Partition;

    fn ask(partition: &mut Self::Partition, wanted: Wanted);

    /// Lets go of what was looked up, until the next request.
    fn release(partition: &mut Self::Partition);

    fn partitions_mut(&mut self) -> &mut Vec<Self::Partition>;

    fn set_bounds(&mut self, bounds: Bounds);

    /// Which partition is looked at first, so that the size limit of answers starves nobody.
    fn first_mut(&mut self) -> &mut usize;
}

/// What a client wants of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    /// The first record wanted. If it lies within a batch, the whole batch is returned.
    pub offset: Offset,
    pub max_bytes: usize,
    /// The leader epoch the client believes in; [`LeaderEpoch::NONE`] when it gives none.
    pub reader_epoch: LeaderEpoch,
}

/// The limits of a whole fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Wait until this many bytes are there; 0 answers at once. Sessions keep it at or below `max_bytes`.
    pub min_bytes: usize,
    /// Limit of the whole answer. The first batch found is returned even if it is larger, so that a reader always makes progress.
    pub max_bytes: usize,
    pub max_wait: Duration,
    pub isolation: IsolationLevel,
}
