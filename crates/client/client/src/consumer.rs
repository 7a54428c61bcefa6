//! Reading records, alone or in a group.
//!
//! ```text
//!   Consumer::poll ──► Shared: Fetches, Membership, commits ◄── one task: fetching, group, commits
//! ```
//!
//! The task fetches ahead and keeps the membership alive. A partition changes hands only inside a poll, when the records from the
//! last one are finished.

mod builder;
mod commits;
mod control;
pub(crate) mod coordinator;
mod fetching;
mod group;
mod offsets;
pub(crate) mod settings;
pub(crate) mod shared;

use std::sync::Arc;
use std::time::Duration;
use std::{slice, vec};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream};
use parking_lot::Mutex;
use thalweg_types::{Offset, Outcome, TopicPartition};

use crate::{Error, ErrorKind, Gap, Operation, Position, Progress, Record, Topic, Undecodable};
pub use builder::ConsumerBuilder;
pub(crate) use builder::await_topics;
pub use control::Control;
use shared::{Event, RunningConsumer};

/// Reads records from the partitions that it chose, or that its group gave it.
///
/// Records count as finished when the next poll begins, or at [`close`](Self::close). A consumer that is dropped leaves its group
/// without committing the records of its last poll.
///
/// The consumer retries network errors without end. It never skips a corrupt batch, so seek past such a batch. If the broker itself
/// reports the corruption, the consumer first gives it 30 seconds to repair the batch.
///
/// `auto.offset.reset` applies only if the group has no offset, or if the position is beyond the end of the log. If the next records
/// have been deleted, reading continues at the first remaining one. If a new leader has a shorter log, it continues where the logs diverge.
/// With `none`, all these are errors. A topic that was deleted and created again is read from its start. Each such [`Gap`] is logged
/// as a warning, and passed to [`on_gap`](ConsumerBuilder::on_gap).
///
/// If records or a rebalance wait for a poll longer than `max.poll.interval.ms`, the member leaves its group. The next poll reports
/// [`Rebalance::Lost`] and joins again. With `group.protocol=auto`, naming an assignor that only one protocol has selects that
/// protocol.
///
/// `fetch.memory.bytes` covers the fetches in flight and the batches that wait, with an equal share for each partition. A batch stays
/// compressed until its turn, and then counts at its full size. A batch that is larger than the budget is still read. Records that a
/// poll has returned do not count.
#[derive(derive_more::Debug)]
#[debug("Consumer {{ group: {:?}, .. }}", self.session.group)]
pub struct Consumer {
    session: RunningConsumer,
    control: Control,
    listener: Option<RebalanceListener>,
    gap_listener: Option<GapListener>,
    /// The rebalance that a dropped poll left unfinished. The lock only makes the consumer `Sync`.
    rebalancing: Mutex<Option<BoxFuture<'static, ()>>>,
    /// The number of records in the last poll, as an estimate for the next.
    last_count: usize,
}

type RebalanceListener = Arc<dyn Fn(Rebalance, Control) -> BoxFuture<'static, ()> + Send + Sync>;
type GapListener = Arc<dyn Fn(&TopicPartition, Gap) + Send + Sync>;

/// The records of one poll, each partition's in order. Never empty.
#[derive(Debug, Clone, derive_more::Deref)]
#[deref(forward)]
pub struct Records(Vec<Record>);

/// A change of a group member's partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rebalance {
    /// These partitions are new. No record of them has been handed out yet, so this is the time to seek.
    Assigned(Vec<TopicPartition>),
    /// These partitions are about to be given up. This is the last chance to commit them.
    Revoked(Vec<TopicPartition>),
    /// These partitions may be another member's already. They can no longer be committed.
    Lost(Vec<TopicPartition>),
}

/// Why a consumer's stream has no record to give.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    /// The stream goes on with the next record.
    #[error(transparent)]
    Undecodable(#[from] Undecodable),
    /// As from [`Consumer::poll`].
    #[error(transparent)]
    Failed(#[from] Error),
}

/// Seeks back to a record that was taken but never reached the user.
struct Undelivered<'a>(&'a Control, Option<(TopicPartition, Offset)>);

impl Consumer {
    /// Waits for the next records, at most `max.poll.records`. The future may be dropped while it waits: nothing is lost.
    ///
    /// # Errors
    /// If a partition cannot be read, the error names it. The other partitions go on, and it is tried again after a second.
    /// If the group refuses the member, every later poll returns that error.
    pub async fn poll(&mut self) -> Result<Records, Error> {
        let mut records = Vec::with_capacity(self.last_count);
        self.take(self.session.settings.poll_records_max, &mut records).await?;
        self.last_count = records.len();
        Ok(Records(records))
    }

    /// The records one by one, decoded with the codecs of `topic`. Each counts as finished when the next is asked for.
    ///
    /// The stream may be dropped at any time: nothing is lost. It ends only after the group has refused the member.
    pub fn stream<'a, K: Send + 'static, V: Send + 'static>(
        &'a mut self,
        topic: &Topic<K, V>,
    ) -> impl Stream<Item = Result<Record<K, V>, ReadError>> + Send + Unpin + use<'a, K, V> {
        let start = Some((self, topic.clone(), Vec::with_capacity(1)));
        Box::pin(stream::unfold(start, |state| async move {
            let (consumer, topic, mut taken) = state?;
            let item = match consumer.take(1, &mut taken).await {
                Ok(()) => consumer.decode(&topic, taken.pop()?).await,
                Err(error) if consumer.session.state.lock().has_ended() => {
                    return Some((Err(error.into()), None));
                }
                Err(error) => Err(error.into()),
            };
            Some((item, Some((consumer, topic, taken))))
        }))
    }

    /// Seeks, pauses and looks up offsets, also from other tasks.
    pub fn control(&self) -> Control {
        self.control.clone()
    }

    /// As [`Control::progress`].
    pub fn progress(&self) -> Progress {
        self.control.progress()
    }

    /// As [`Control::commit`].
    pub async fn commit(&self, progress: &Progress) -> Result<(), Error> {
        self.control.commit(progress).await
    }

    /// As [`Control::commit_later`].
    pub fn commit_later(&self, progress: Progress) -> Result<(), Error> {
        self.control.commit_later(progress)
    }

    /// Gives up all partitions as in a rebalance, and leaves the group. With auto commit, it commits all records that were handed out.
    ///
    /// # Errors
    /// If that commit fails, or if `within` passes.
    pub async fn close(mut self, within: Duration) -> Result<(), Error> {
        let closing = async {
            self.finish_rebalance().await;
            let mut committed = Ok(());
            // The rebalance listener gets every remaining event, so that it ends with no partition.
            while let Some(event) = self.session.last_event() {
                committed = committed.and(self.rebalance(event).await);
            }
            self.session.stop().await;
            committed
        };
        tokio::time::timeout(within, closing).await.unwrap_or_else(|_| {
            let message = format!("the consumer did not close within {within:?}");
            Err(Error::new(Operation::Commit, ErrorKind::TimedOut, message)
                .with_outcome(Outcome::Unknown))
        })
    }

    /// Nothing awaits between taking records and returning them.
    async fn take(&mut self, records_max: usize, into: &mut Vec<Record>) -> Result<(), Error> {
        // A consumer that always finds records must still let its own task run.
        tokio::task::coop::consume_budget().await;
        loop {
            self.finish_rebalance().await;
            let changed = self.session.changed.notified();
            let mut gaps = Vec::new();
            let polled = self.session.poll(records_max, into, &mut gaps);
            if let Some(listener) = &self.gap_listener {
                gaps.iter().for_each(|(partition, gap)| listener(partition, *gap));
            }
            match polled? {
                Some(event) => {
                    let rebalance = self.rebalance(event);
                    *self.rebalancing.get_mut() = Some(Box::pin(async move {
                        if let Err(error) = rebalance.await {
                            tracing::warn!(%error, "cannot commit partitions that are revoked");
                        }
                    }));
                }
                None if into.is_empty() => changed.await,
                None => return Ok(()),
            }
        }
    }

    async fn finish_rebalance(&mut self) {
        let rebalancing = self.rebalancing.get_mut();
        if let Some(future) = rebalancing {
            future.await;
            *rebalancing = None;
        }
    }

    fn rebalance(&self, event: Event) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let (control, listener) = (self.control(), self.listener.clone());
        async move {
            let shared = &control.shared;
            if let Some(listener) = listener.filter(|_| shared.is_member) {
                listener(Rebalance::from(event.clone()), control.clone()).await;
            }
            let Event::Revoke(revocation, partitions) = event else { return Ok(()) };
            let mut progress = control.progress();
            progress
                .offsets
                .retain(|partition, _| shared.commits_itself() && partitions.contains(partition));
            // Even an empty commit waits for those that were queued before it.
            let committed = shared.commit(progress).await;
            shared.release(revocation, &partitions);
            committed
        }
    }

    async fn decode<K: 'static, V: 'static>(
        &self,
        topic: &Topic<K, V>,
        record: Record,
    ) -> Result<Record<K, V>, ReadError> {
        let record = match topic.decode(record) {
            Ok(decoded) => return Ok(decoded),
            Err(undecodable) => *undecodable.record,
        };
        // A codec may have to fetch a schema first, and the stream may be dropped meanwhile.
        let mut undelivered =
            Undelivered(&self.control, Some((record.partition.clone(), record.offset)));
        let decoded = topic.read(record).await;
        undelivered.1 = None;
        Ok(decoded?)
    }
}

impl Drop for Undelivered<'_> {
    fn drop(&mut self) {
        if let Some((partition, offset)) = &self.1 {
            // It fails only if the partition was lost, and then nothing of it is committed.
            let _ = self.0.seek(partition, Position::Offset(*offset));
        }
    }
}

impl From<Event> for Rebalance {
    fn from(event: Event) -> Self {
        match event {
            Event::Assigned(partitions) => Self::Assigned(partitions),
            Event::Revoke(_, partitions) => Self::Revoked(partitions),
            Event::Lost(partitions) => Self::Lost(partitions),
        }
    }
}

impl IntoIterator for Records {
    type Item = Record;
    type IntoIter = vec::IntoIter<Record>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a> IntoIterator for &'a Records {
    type Item = &'a Record;
    type IntoIter = slice::Iter<'a, Record>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}
