//! The tasks that a member runs for its partitions.

use std::collections::HashMap;
use std::sync::Arc;

use thalweg_client_core::key_order::Ticket;
use thalweg_types::TopicPartition;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};

use crate::listener::ledger::LedgerClaim;
use crate::listener::work::Verdict;

#[derive(Default)]
pub(super) struct Tasks {
    set: JoinSet<Report>,
    running: HashMap<Id, Task>,
    /// Cancelled, but possibly still in the middle of a step.
    cancelled: HashMap<Id, TopicPartition>,
    busy_count: usize,
}

struct Task {
    partition: TopicPartition,
    takes_worker: bool,
    handle: AbortHandle,
}

pub(super) enum Report {
    Worked(Vec<Ticket>, Verdict),
    Claimed(Arc<LedgerClaim>),
}

impl Tasks {
    pub(super) fn spawn(
        &mut self,
        partition: TopicPartition,
        takes_worker: bool,
        task: impl Future<Output = Report> + Send + 'static,
    ) {
        let handle = self.set.spawn(task);
        self.busy_count += usize::from(takes_worker);
        self.running.insert(handle.id(), Task { partition, takes_worker, handle });
    }

    /// Cancels the tasks of some partitions, whose reports will not be returned. Returns how many were at work.
    pub(super) fn cancel(&mut self, is_meant: impl Fn(&TopicPartition) -> bool) -> usize {
        let busy_before = self.busy_count;
        for (id, task) in self.running.extract_if(|_, task| is_meant(&task.partition)) {
            task.handle.abort();
            self.busy_count -= usize::from(task.takes_worker);
            self.cancelled.insert(id, task.partition);
        }
        busy_before - self.busy_count
    }

    /// Waits until any task ends. `None` if that task was cancelled.
    pub(super) async fn next(&mut self) -> Option<(TopicPartition, Result<Report, JoinError>)> {
        match self.set.join_next_with_id().await {
            Some(ended) => self.end(ended),
            None => std::future::pending().await,
        }
    }

    pub(super) fn try_next(&mut self) -> Option<(TopicPartition, Result<Report, JoinError>)> {
        loop {
            let ended = self.set.try_join_next_with_id()?;
            if let Some(report) = self.end(ended) {
                return Some(report);
            }
        }
    }

    fn end(
        &mut self,
        ended: Result<(Id, Report), JoinError>,
    ) -> Option<(TopicPartition, Result<Report, JoinError>)> {
        let id = ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
        self.cancelled.remove(&id);
        let task = self.running.remove(&id)?;
        self.busy_count -= usize::from(task.takes_worker);
        Some((task.partition, ended.map(|(_, report)| report)))
    }

    pub(super) fn busy_count(&self) -> usize {
        self.busy_count
    }

    pub(super) fn has_any(&self, is_meant: impl Fn(&TopicPartition) -> bool) -> bool {
        self.running.values().any(|task| is_meant(&task.partition))
    }

    /// New work on such a partition could overlap with the old work on the same key.
    pub(super) fn is_cancelling(&self, partition: &TopicPartition) -> bool {
        self.cancelled.values().any(|other| other == partition)
    }
}
