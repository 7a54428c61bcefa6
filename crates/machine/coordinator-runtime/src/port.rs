//! The runtime's ways out: to the partition's log, and to the code that carries out orders.

use std::future::Future;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use thalweg_types::{CoordinatorEpoch, LeaderEpoch, Offset};

use crate::core::Core;

/// Where the log stands, as its leader says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnds {
    pub leader_epoch: LeaderEpoch,
    /// Where the log ended when that leader began.
    pub epoch_start_offset: Offset,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    pub log_end_offset: Offset,
}

/// What must be true at the leader for an append, or a check, to be accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Condition {
    /// The broker leads in exactly this epoch.
    pub leader_epoch: LeaderEpoch,
    /// The log ends exactly here.
    pub expected_end: Offset,
    /// No higher one is known to the broker for the partition.
    pub coordinator_epoch: CoordinatorEpoch,
    /// The last append must belong to this chain. The offset alone is not enough: a delayed append may match the log end by chance.
    pub chain: u64,
    /// The append starts the chain, so it may follow an append of any chain.
    pub opens_chain: bool,
}

/// How the text of [`PortError::Refused`] begins.
pub(crate) const REFUSED: &str = "rejected: ";

/// Why the log did not do what it was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    /// Surely nothing was appended.
    #[error("{REFUSED}{0}")]
    Refused(String),
    /// Surely nothing was appended, because a later coordinator is known.
    #[error("the partition was assigned to another coordinator: {0}")]
    Deposed(String),
    /// It may have been appended, now or later.
    #[error("outcome unknown: {0}")]
    Unknown(String),
}

/// The log of one partition. Futures end in bounded time, whatever the network does, and may be dropped.
pub trait LogPort: Send + Sync + 'static {
    /// Asks the leader where the log stands.
    fn locate(&self) -> impl Future<Output = Result<LogEnds, PortError>> + Send + 'static;

    /// Committed batches from `from` on, back to back, at most a few MiB; the first may begin before. Nothing if there are none.
    fn read(
        &self,
        from: Offset,
    ) -> impl Future<Output = Result<Vec<Bytes>, PortError>> + Send + 'static;

    /// Appends one batch on a condition, or checks the condition if it is empty, and waits until everything below the resulting end is
    /// committed. When the call returns, the append is already queued behind earlier ones; the future only delivers the response.
    fn append(
        &self,
        condition: Condition,
        batch: Bytes,
    ) -> impl Future<Output = Result<(), PortError>> + Send + 'static;
}

/// Carries out the orders of a core.
pub trait OrderPort<C: Core>: Send + 'static {
    /// Starts one order and yields its result, a failure included. Orders start in the order they were decided and run concurrently on the
    /// partition's task, so they must not block. The future is dropped when the core is.
    fn execute(&self, order: C::Order) -> BoxFuture<'static, C::Event>;
}

/// The [`OrderPort`] of a core that gives no orders.
#[derive(Debug, Clone, Copy)]
pub struct NoOrders;

impl<C: Core<Order = !>> OrderPort<C> for NoOrders {
    fn execute(&self, order: !) -> BoxFuture<'static, C::Event> {
        order
    }
}
