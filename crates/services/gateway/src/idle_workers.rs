//! Idle workers of one queue stand in a line, and only the first of them waits at the leaders.
//!
//! A leader wakes waiting workers one at a time anyway. So any number of them costs the brokers as much as one.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_types::{GroupId, TopicName};
use tokio::sync;

type Queue = (GroupId, Vec<TopicName>);
type Front = Arc<sync::Mutex<()>>;

/// The lines of the queues that have workers, each with the number of those.
#[derive(Debug, Default)]
pub(crate) struct IdleWorkers(Mutex<BTreeMap<Queue, (Front, usize)>>);

/// One worker's access to the line of its queue.
pub(crate) struct WorkerLine<'a> {
    all: &'a IdleWorkers,
    queue: Queue,
    front: Front,
}

impl IdleWorkers {
    pub(crate) fn line(&self, group: &GroupId, topics: &[TopicName]) -> WorkerLine<'_> {
        let (queue, mut lines) = ((group.clone(), topics.to_vec()), self.0.lock());
        let (front, workers) = lines.entry(queue.clone()).or_default();
        *workers += 1;
        WorkerLine { all: self, queue, front: Arc::clone(front) }
    }
}

impl WorkerLine<'_> {
    /// Waits until this worker is the first. It stays so until the guard is dropped.
    pub(crate) async fn front(&self) -> sync::MutexGuard<'_, ()> {
        self.front.lock().await
    }
}

impl Drop for WorkerLine<'_> {
    fn drop(&mut self) {
        let mut lines = self.all.0.lock();
        match lines.get_mut(&self.queue) {
            Some((_, workers @ 2..)) => *workers -= 1,
            _ => drop(lines.remove(&self.queue)),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn one_worker_of_each_queue_is_at_the_front_and_the_last_one_removes_the_line() {
        let all = IdleWorkers::default();
        let lines = ["a", "a", "b", "a"].map(|group| all.line(&group.into(), &[]));
        let fronts = lines.each_ref().map(|line| line.front().now_or_never());
        assert_eq!(fronts.each_ref().map(Option::is_some), [true, false, true, false]);
        drop(fronts);
        assert!(lines[1].front().now_or_never().is_some());
        drop(lines);
        assert!(all.0.lock().is_empty());
    }
}
