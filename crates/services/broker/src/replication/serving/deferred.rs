//! Defers new high watermarks until another message can carry them.
//!
//! A message of its own for each commit would wake every follower twice per batch. A busy partition's next push carries its high watermark
//! anyway. The others are collected here.

use std::sync::Arc;

use thalweg_types::Moment;

use crate::partition::Partition;

/// After this, they are sent alone.
const WAIT_MS_MAX: u64 = 50;

/// After this, they join any message that is sent.
const WAIT_MS_MIN: u64 = 20;

#[derive(Debug, Default)]
pub(super) struct DeferredCommits {
    partitions: Vec<Arc<Partition>>,
    /// When the first was added.
    since: Option<Moment>,
}

impl DeferredCommits {
    /// Returns whether it is the first, which sets the deadline.
    pub(super) fn add(&mut self, partition: Arc<Partition>, now: Moment) -> bool {
        self.since.get_or_insert(now);
        self.partitions.push(partition);
        self.partitions.len() == 1
    }

    /// Time until they must be sent.
    pub(super) fn wait_ms(&self, now: Moment) -> Option<u64> {
        self.since.map(|since| WAIT_MS_MAX.saturating_sub(now.ms_since(since)))
    }

    /// All or none. `is_sending` says that a message is about to be sent anyway.
    pub(super) fn take_due(&mut self, now: Moment, is_sending: bool) -> Vec<Arc<Partition>> {
        let wait_ms = if is_sending { WAIT_MS_MIN } else { WAIT_MS_MAX };
        let due = self.since.take_if(|since| now.ms_since(*since) >= wait_ms);
        due.map_or_else(Vec::new, |_| std::mem::take(&mut self.partitions))
    }
}
