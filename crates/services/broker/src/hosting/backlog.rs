//! Partitions that are assigned to this broker but not served, because they are not created yet or have failed, and the callers that wait
//! for them.
//!
//! A producer that learns of a new partition before its log exists waits for it. Each partition has one line of such producers. Later ones
//! join the line for as long as it exists, so that batches keep their order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use thalweg_types::{TopicId, TopicIdPartition};
use tokio::sync::{OwnedMutexGuard, watch};

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    state: Mutex<BacklogState>,
    /// Callers in all lines. While there are none, producers take no lock.
    waiting: AtomicUsize,
    /// Sent after every step of the reconciler.
    progress: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct BacklogState {
    uncreated: BTreeSet<TopicIdPartition>,
    /// Each with its reason. They stay here until a retry succeeds.
    failed: BTreeMap<TopicIdPartition, Arc<str>>,
    lines: BTreeMap<TopicIdPartition, BacklogLine>,
}

#[derive(Debug, Default)]
struct BacklogLine {
    turn: Arc<tokio::sync::Mutex<()>>,
    places: usize,
}

/// A caller's place in the line of a partition; given up when dropped.
#[derive(Debug)]
pub(crate) struct BacklogTicket<'a> {
    backlog: &'a Backlog,
    id: TopicIdPartition,
    turn: Arc<tokio::sync::Mutex<()>>,
    held: Option<OwnedMutexGuard<()>>,
}

// ---- For the reconciler ----

impl Backlog {
    pub(super) fn add_uncreated(&self, id: TopicIdPartition) {
        self.state.lock().uncreated.insert(id);
    }

    pub(crate) fn has_uncreated(&self) -> bool {
        !self.state.lock().uncreated.is_empty()
    }

    /// The logs to create next: first those that a producer waits for, then the topics with the fewest left.
    pub(super) fn next_uncreated(&self, count_max: usize) -> Vec<TopicIdPartition> {
        let state = self.state.lock();
        let (mut next, others): (Vec<TopicIdPartition>, Vec<_>) =
            state.uncreated.iter().partition(|id| state.lines.contains_key(id));
        drop(state);
        let mut topics: Vec<_> = others.chunk_by(|a, b| a.topic_id == b.topic_id).collect();
        topics.sort_by_key(|partitions| partitions.len());
        next.extend(topics.into_iter().flatten().take(count_max));
        next.truncate(count_max);
        next
    }

    /// The partition is served, or does not belong here any more.
    pub(super) fn remove(&self, id: TopicIdPartition) {
        let mut state = self.state.lock();
        state.uncreated.remove(&id);
        state.failed.remove(&id);
    }

    pub(super) fn retain(&self, belongs_here: impl Fn(&TopicIdPartition) -> bool) {
        let mut state = self.state.lock();
        state.uncreated.retain(&belongs_here);
        state.failed.retain(|id, _| belongs_here(id));
    }

    /// Returns whether the reason is new.
    pub(super) fn fail(&self, id: TopicIdPartition, reason: &str) -> bool {
        let mut state = self.state.lock();
        state.uncreated.remove(&id);
        state.failed.insert(id, reason.into()).is_none_or(|before| *before != *reason)
    }

    pub(super) fn failed_topics(&self) -> BTreeSet<TopicId> {
        self.state.lock().failed.keys().map(|id| id.topic_id).collect()
    }

    pub(super) fn failures(&self) -> BTreeMap<TopicIdPartition, Arc<str>> {
        self.state.lock().failed.clone()
    }

    pub(crate) fn announce_progress(&self) {
        self.progress.send_replace(());
    }
}

// ---- For waiting callers ----

impl Backlog {
    pub(crate) fn failure(&self, id: TopicIdPartition) -> Option<Arc<str>> {
        self.state.lock().failed.get(&id).cloned()
    }

    /// Waits until `is_done` returns true. It is checked now and after every step of the reconciler.
    pub(crate) async fn until(&self, is_done: impl Fn() -> bool) {
        let mut progress = self.progress.subscribe();
        while !is_done() && progress.changed().await.is_ok() {}
    }

    pub(crate) fn has_line(&self, id: TopicIdPartition) -> bool {
        self.waiting.load(Ordering::Acquire) > 0 && self.state.lock().lines.contains_key(&id)
    }

    pub(crate) fn join_line(&self, id: TopicIdPartition) -> BacklogTicket<'_> {
        let mut state = self.state.lock();
        let line = state.lines.entry(id).or_default();
        line.places += 1;
        self.waiting.fetch_add(1, Ordering::AcqRel);
        BacklogTicket { backlog: self, id, turn: Arc::clone(&line.turn), held: None }
    }
}

impl BacklogTicket<'_> {
    /// Waits until all earlier callers have left. The first poll fixes the order.
    pub(crate) async fn reach_front(&mut self) {
        // Otherwise a task that has used up its budget would yield before it has its place.
        self.held = Some(tokio::task::unconstrained(Arc::clone(&self.turn).lock_owned()).await);
    }
}

impl Drop for BacklogTicket<'_> {
    fn drop(&mut self) {
        let mut state = self.backlog.state.lock();
        if let Some(line) = state.lines.get_mut(&self.id) {
            line.places -= 1;
            if line.places == 0 {
                state.lines.remove(&self.id);
            }
        }
        self.backlog.waiting.fetch_sub(1, Ordering::AcqRel);
    }
}
