//! A queue's lag.

use crate::admin::v1::PartitionLag;

impl PartitionLag {
    /// The jobs that a worker could take now. If the partition's leader has not described it, all that are due.
    pub fn waiting_records(&self) -> i64 {
        let others =
            self.queue.as_ref().map(|it| it.held_records + it.blocked_records + it.dying_records);
        (self.lag_records() - others.unwrap_or(0)).max(0)
    }
}
