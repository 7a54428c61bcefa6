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
    pub waiting: i64,
    pub held: i64,
    pub delayed: i64,
    /// Given up, and still without their letter.
    pub dying: i64,
}

impl Jobs {
    /// If a partition's leader has not described it, all its unfinished records count as waiting.
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionLag>) -> Self {
        let mut jobs = Self::default();
        for row in partitions {
            let window = row.queue.clone().unwrap_or_default();
            let others = window.held_records + window.dying_records;
            jobs.waiting += (row.due_records() - others).max(0);
            jobs.held += window.held_records;
            jobs.delayed += window.delayed_records;
            jobs.dying += window.dying_records;
        }
        jobs
    }
}
