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

impl crate::admin::v1::ResetScope {
    /// The scopes of a reset to these offsets, which are sorted by topic.
    pub fn of_offsets(offsets: impl IntoIterator<Item = ((String, i32), i64)>) -> Vec<Self> {
        let mut scopes = Vec::<Self>::new();
        for ((topic, partition), offset) in offsets {
            match scopes.last_mut().filter(|scope| scope.topic == topic) {
                Some(scope) => {
                    scope.partitions.push(partition);
                    scope.offsets.push(offset);
                }
                None => {
                    scopes.push(Self { topic, partitions: vec![partition], offsets: vec![offset] })
                }
            }
        }
        scopes
    }
}
