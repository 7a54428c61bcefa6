//! The memory that all readers of a gateway share (ADR 57).

use std::sync::Arc;

use thalweg_rpc::unsent::Budget;
use tokio::sync::Semaphore;

/// While memory is short, so many slow readers fetch their backlog at a time. A fast reader's fetch waits behind no more than these.
const SLOW_FETCHES_MAX: usize = 4;

/// The most that one acquisition of a queue's records is expected to bring, and what a worker's first one is.
pub(crate) const ACQUISITION_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Budgets {
    pub(crate) unsent: Budget,
    /// Records that were fetched, and wait for their client to take more.
    pub(crate) read_ahead: Budget,
    pub(crate) slow_fetches: Arc<Semaphore>,
    /// One permit for each byte that the leaders are expected to send for a queue's workers. They send whole batches.
    pub(crate) acquisitions: Semaphore,
}

impl Budgets {
    pub(crate) fn new(unsent_bytes_max: usize) -> Self {
        Self {
            unsent: Budget::new(unsent_bytes_max),
            read_ahead: Budget::new(unsent_bytes_max / 2),
            slow_fetches: Arc::new(Semaphore::new(SLOW_FETCHES_MAX)),
            acquisitions: Semaphore::new((unsent_bytes_max / 2).max(ACQUISITION_BYTES_MAX)),
        }
    }
}
