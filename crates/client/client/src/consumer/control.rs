//! Controls a consumer from outside its poll loop.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{Offset, Timestamp, TopicPartition};
use tokio::time::{Instant, timeout, timeout_at};

use super::commits::not_assigned;
use super::shared::{Shared, State};
use super::{await_topics, offsets};
use crate::{Error, ErrorKind, Operation, Position, Progress};

/// Seeks, pauses, commits and looks up offsets for one consumer. Cheap to clone.
///
/// Calls that wait retry until `default.api.timeout.ms` has passed.
#[derive(Clone, derive_more::Debug)]
#[debug("Control {{ group: {:?}, .. }}", self.shared.group)]
pub struct Control {
    pub(super) shared: Arc<Shared>,
}

impl Control {
    /// The partitions that the consumer has now.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.shared.state.lock().fetches.assigned().cloned().collect()
    }

    /// The next poll reads `partition` from `position`.
    ///
    /// # Errors
    /// If the partition is not assigned, or the offset or time is negative.
    pub fn seek(&self, partition: &TopicPartition, position: Position) -> Result<(), Error> {
        check(partition, position)?;
        if !self.shared.state.lock().fetches.seek(partition, position) {
            return Err(not_assigned(Operation::Fetch, partition.clone()));
        }
        self.shared.wake_fetching.notify_one();
        Ok(())
    }

    /// Hands out no records of these partitions until they are resumed. A pause outlasts rebalances, and may precede the assignment.
    pub fn pause(&self, partitions: &[TopicPartition]) {
        self.set_paused(partitions, true);
    }

    /// Ends the pause of these partitions.
    pub fn resume(&self, partitions: &[TopicPartition]) {
        self.set_paused(partitions, false);
    }

    /// The offset at which the next poll goes on. Waits until it is known.
    pub async fn position(&self, partition: &TopicPartition) -> Result<Offset, Error> {
        let look = |state: &State| match (&state.end, state.fetches.assignment(partition)) {
            (Some(end), _) => Some(Err(end.clone())),
            (None, None) => Some(Err(not_assigned(Operation::Offsets, partition.clone()))),
            (None, Some(_)) => state.fetches.handed(partition).map(|cursor| Ok(cursor.offset)),
        };
        let found =
            timeout(self.shared.cluster.settings().api_timeout, self.shared.wait_for(look)).await;
        found.unwrap_or_else(|_| Err(timed_out().at(partition.clone())))
    }

    /// The offsets between the position and the end that the last fetch saw. `None` before the first fetch.
    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        self.shared.state.lock().fetches.lag(partition)
    }

    /// The ends of any partitions. With `read_committed`, a partition ends at its first open transaction.
    pub async fn end_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        let found = self
            .look_up(partitions.iter().map(|one| (one.clone(), Position::Latest)).collect())
            .await?;
        Ok(found.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
    }

    /// For any partitions, the offset of the first record at or after a time, or `None` if there is no such record.
    pub async fn offsets_for_times(
        &self,
        times: &[(TopicPartition, Timestamp)],
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, Error> {
        self.look_up(times.iter().map(|(one, time)| (one.clone(), Position::Time(*time))).collect())
            .await
    }

    /// What the group has committed for any partitions, each offset with its text. Partitions without a commit are left out.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, (Offset, String)>, Error> {
        let Some(group) = &self.shared.group else { return Ok(BTreeMap::new()) };
        self.retrying(|| async {
            let mut committed = BTreeMap::new();
            for (partition, stored) in
                offsets::committed(&self.shared.cluster, group, partitions).await?
            {
                let stored = stored.map_err(|code| {
                    Error::refused(Operation::Offsets, code).at(partition.clone())
                })?;
                committed.extend(
                    stored.map(|stored| (partition, (stored.cursor.offset, stored.metadata))),
                );
            }
            Ok(committed)
        })
        .await
    }

    /// The next offsets after all records that were handed out. Commit them when those records are finished.
    pub fn progress(&self) -> Progress {
        self.shared.progress(&self.shared.state.lock())
    }

    /// Commits `progress` after all earlier commits, and waits for the result. Dropping the future does not withdraw the commit.
    ///
    /// # Errors
    /// The error names a partition that was not committed; the others may have been. Its kind is [`ErrorKind::NotAssigned`] if the
    /// partition has left this member since `progress` was made.
    pub async fn commit(&self, progress: &Progress) -> Result<(), Error> {
        self.shared.commit(progress.clone()).await
    }

    /// Like [`commit`](Self::commit), without waiting. If the coordinator refuses, a later poll returns the error.
    pub fn commit_later(&self, progress: Progress) -> Result<(), Error> {
        self.shared.queue_commit(&mut self.shared.state.lock(), progress)
    }

    fn set_paused(&self, partitions: &[TopicPartition], is_paused: bool) {
        let mut state = self.shared.state.lock();
        partitions.iter().for_each(|partition| state.fetches.set_paused(partition, is_paused));
        self.shared.wake_fetching.notify_one();
        self.shared.changed.notify_waiters();
    }

    async fn look_up(
        &self,
        wanted: BTreeMap<TopicPartition, Position>,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, Error> {
        let (cluster, isolation) = (&self.shared.cluster, self.shared.settings.isolation);
        wanted.iter().try_for_each(|(partition, position)| check(partition, *position))?;
        let topics = wanted.keys().map(|partition| partition.topic.clone()).collect();
        let _tracked = await_topics(cluster, &topics, false).await?;
        self.retrying(|| async {
            offsets::at_leaders(cluster, isolation, &wanted)
                .await
                .inspect_err(|_| cluster.refresh_soon())
        })
        .await
    }

    async fn retrying<T, R>(&self, attempt: impl Fn() -> R) -> Result<T, Error>
    where
        R: Future<Output = Result<T, Error>>,
    {
        let deadline = Instant::now() + self.shared.cluster.settings().api_timeout;
        let mut backoff = self.shared.cluster.backoff();
        loop {
            let pause = backoff.next_pause();
            match timeout_at(deadline, Box::pin(attempt()))
                .await
                .unwrap_or_else(|_| Err(timed_out()))
            {
                Err(error) if error.retriable && Instant::now() + pause < deadline => {
                    tokio::time::sleep(pause).await
                }
                result => return result,
            }
        }
    }
}

/// On the wire, negative offsets and times stand for other things.
pub(super) fn check(partition: &TopicPartition, position: Position) -> Result<(), Error> {
    match position {
        Position::Offset(Offset(number @ ..0)) | Position::Time(Timestamp(number @ ..0)) => {
            let message = format!("an offset or time must not be negative, got {number}");
            Err(Error::new(Operation::Offsets, ErrorKind::InvalidArgument, message)
                .at(partition.clone()))
        }
        _ => Ok(()),
    }
}

fn timed_out() -> Error {
    Error::new(Operation::Offsets, ErrorKind::TimedOut, "no answer within default.api.timeout.ms")
}
