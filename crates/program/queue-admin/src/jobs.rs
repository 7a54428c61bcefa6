//! A queue's unfinished records, by their state, and its configs.

use serde::Serialize;
use thalweg_proto::admin::v1::PartitionLag;

/// Whether a group's config is one that a queue has.
pub fn is_queue_config(name: &str) -> bool {
    ["share.", "thalweg.share.", "errors.deadletterqueue."].iter().any(|it| name.starts_with(it))
}

/// Each record is in one state.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Jobs {
    /// A worker could take them now.
    pub waiting: i64,
    pub held: i64,
    pub delayed: i64,
    /// Behind an earlier record with their key.
    pub blocked: i64,
    /// Given up, and still without their letter.
    pub dying: i64,
}

impl Jobs {
    /// If a partition's leader has not described it, all its unfinished records count as waiting.
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionLag>) -> Self {
        let mut jobs = Self::default();
        for row in partitions {
            let window = row.queue.clone().unwrap_or_default();
            jobs.waiting += row.waiting_records();
            jobs.held += window.held_records;
            jobs.delayed += window.delayed_records;
            jobs.blocked += window.blocked_records;
            jobs.dying += window.dying_records;
        }
        jobs
    }

    /// In the order of the fields.
    pub fn counts(self) -> [i64; 5] {
        [self.waiting, self.held, self.delayed, self.blocked, self.dying]
    }
}
