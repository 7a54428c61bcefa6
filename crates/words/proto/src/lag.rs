//! A queue's lag, whichever release has measured it.

use crate::admin::v1::PartitionLag;

impl PartitionLag {
    /// The lag without delayed records, which releases up to 0.5.0 include in it.
    pub fn due_records(&self) -> i64 {
        let included = self.queue.as_ref().filter(|window| window.first_due_offset.is_none());
        (self.lag_records() - included.map_or(0, |window| window.delayed_records)).max(0)
    }

    /// The jobs that a worker could take now. If the partition's leader has not described it, all that are due.
    pub fn waiting_records(&self) -> i64 {
        let others =
            self.queue.as_ref().map(|it| it.held_records + it.blocked_records + it.dying_records);
        (self.due_records() - others.unwrap_or(0)).max(0)
    }
}
