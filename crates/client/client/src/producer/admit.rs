//! How a record gets into a batch, and what `send` waits for if it cannot.

use std::sync::atomic::Ordering;

use thalweg_client_core::producer::{Refusal, TopicKey};
use thalweg_types::{ErrorCode, Outcome, PartitionIndex, TopicName, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::coordinator::retry;
use super::delivery::Ticket;
use super::encode::{Parked, Prepared};
use super::shared::State;
use super::{Choice, Delivery, Layout, Scope, Shared, error};
use crate::cluster::wall_clock;
use crate::{Error, ErrorKind, Operation, Outgoing};

/// Topics that never got metadata are forgotten whenever the number of topics reaches a multiple of this.
const PRUNING_STEP: usize = 256;

/// Why a record is not in a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    Closed,
    OutsideTransaction,
    NoMetadata,
    Refused(Refusal),
}

impl Shared {
    pub(super) async fn send<K: 'static, V: 'static>(
        &self,
        record: Outgoing<'_, K, V>,
        scope: Scope,
    ) -> Result<Delivery, Error> {
        // A loop of sends never waits while there is memory, so it would starve the sender task on this thread.
        if self.should_yield.load(Ordering::Relaxed) {
            self.should_yield.store(false, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
        let placed = self.encode(&record, wall_clock, |record| {
            let placed = self.place(&mut self.state.lock(), record, scope);
            Ok(placed.map_err(|_| Box::new(Parked::new(record))))
        });
        match placed? {
            Ok(delivery) => Ok(delivery),
            Err(parked) => Box::pin(self.wait_and_place(&parked, scope)).await,
        }
    }

    #[inline]
    pub(super) fn try_send<K: 'static, V: 'static>(
        &self,
        record: &Outgoing<'_, K, V>,
        scope: Scope,
    ) -> Result<Delivery, Error> {
        self.encode(record, wall_clock, |record| {
            let placed = self.place(&mut self.state.lock(), record, scope);
            placed.map_err(|obstacle| self.explain(obstacle, record.topic))
        })
    }

    pub(super) fn place(
        &self,
        state: &mut State,
        record: &Prepared<'_>,
        scope: Scope,
    ) -> Result<Delivery, Obstacle> {
        if state.is_closed {
            return Err(Obstacle::Closed);
        }
        if scope == Scope::Plain && self.settings.transactional_id.is_some() {
            return Err(Obstacle::OutsideTransaction);
        }
        let topic = match &state.last_topic {
            Some((name, key)) if name == record.topic => *key,
            _ => self.look_up(state, record.topic).ok_or(Obstacle::NoMetadata)?,
        };
        let partition = self.choose(record, state.accumulator.partition_count(topic));
        let now = || self.cluster.now();
        match state.accumulator.append(topic, partition, &record.entry, now, Ticket::new) {
            Ok(appended) => {
                if appended.has_opened {
                    state.transaction.iter_mut().for_each(|open| open.is_used = true);
                    self.wake_sender();
                }
                Ok(Delivery::new(appended.ticket, appended.position, record.entry.timestamp))
            }
            Err(refusal) => {
                // Lingering batches hold the memory that this record waits for.
                if refusal == Refusal::MemoryFull && state.accumulator.hurry() {
                    self.work.notify_one();
                }
                Err(Obstacle::Refused(refusal))
            }
        }
    }

    /// `None` is the sticky partition.
    #[inline]
    pub(super) fn choose(&self, record: &Prepared<'_>, count: usize) -> Option<PartitionIndex> {
        if record.partition.is_some() {
            return record.partition;
        }
        let layout = Layout { name: record.topic, partition_count: count as u32 };
        let choice = match &self.partitioner {
            Some(partitioner) => partitioner.choose(&layout, record.entry.key),
            None => layout.default_choice(record.entry.key.filter(|_| !self.settings.ignores_keys)),
        };
        match choice {
            Choice::Partition(partition) => Some(partition),
            Choice::Sticky => None,
        }
    }

    /// Waits for a topic's metadata and gives its number of partitions.
    pub(super) async fn await_topic(&self, name: &TopicName) -> Result<usize, Error> {
        let known = || {
            let mut state = self.state.lock();
            if state.is_closed {
                return Err(closed());
            }
            Ok(self.look_up(&mut state, name).map(|key| state.accumulator.partition_count(key)))
        };
        let attempt = || async {
            if let Some(count) = known()? {
                return Ok(count);
            }
            self.cluster.refresh().await?;
            known()?.ok_or_else(|| self.missing_topic(name))
        };
        retry(self.cluster.backoff(), self.settings.block_max, attempt).await.map_err(|error| {
            self.state.lock().forget_if_unknown(name);
            error.during(Operation::Produce).with_outcome(Outcome::NotApplied)
        })
    }

    #[cold]
    pub(super) fn explain(&self, obstacle: Obstacle, topic: &TopicName) -> Error {
        let at = |partition| TopicPartition { topic: topic.clone(), partition };
        match obstacle {
            Obstacle::Closed => closed(),
            Obstacle::OutsideTransaction => error(
                ErrorKind::InvalidState,
                "a producer with a transactional.id sends through the transaction that begin() gives",
            ),
            Obstacle::NoMetadata => {
                self.cluster.refresh_soon();
                self.missing_topic(topic)
            }
            Obstacle::Refused(Refusal::MemoryFull) => {
                let message =
                    format!("buffer.memory is full ({} bytes)", self.settings.memory_bytes);
                error(ErrorKind::MemoryFull, message)
            }
            Obstacle::Refused(Refusal::NoSuchPartition(partition)) => {
                self.cluster.refresh_soon();
                error(ErrorKind::UnknownTopic, "the topic has no such partition").at(at(partition))
            }
            Obstacle::Refused(Refusal::Held(partition)) => held().at(at(partition)),
            Obstacle::Refused(Refusal::Doomed) => {
                doomed(self.state.lock().transaction.as_ref().and_then(|it| it.failure.as_ref()))
            }
        }
    }

    async fn wait_and_place(&self, parked: &Parked, scope: Scope) -> Result<Delivery, Error> {
        let deadline = Instant::now() + self.settings.block_max;
        let mut has_refreshed = false;
        loop {
            let room = self.room.notified();
            let obstacle = match parked.with(|it| self.place(&mut self.state.lock(), it, scope)) {
                Ok(delivery) => return Ok(delivery),
                Err(obstacle) => obstacle,
            };
            match obstacle {
                Obstacle::NoMetadata => _ = Box::pin(self.await_topic(&parked.topic)).await?,
                Obstacle::Refused(Refusal::MemoryFull)
                    if Instant::now() < deadline && timeout_at(deadline, room).await.is_ok() => {}
                // The topic may have grown.
                Obstacle::Refused(Refusal::NoSuchPartition(_)) if !has_refreshed => {
                    has_refreshed = true;
                    let _ = timeout_at(deadline, self.cluster.refresh()).await;
                    self.state.lock().adopt(&self.cluster.metadata());
                }
                _ => return Err(self.explain(obstacle, &parked.topic)),
            }
        }
    }

    fn look_up(&self, state: &mut State, name: &TopicName) -> Option<TopicKey> {
        let key = state.accumulator.topic(name.as_str()).or_else(|| self.add_topic(state, name))?;
        state.last_topic = Some((name.clone(), key));
        Some(key)
    }

    #[cold]
    fn add_topic(&self, state: &mut State, name: &TopicName) -> Option<TopicKey> {
        let State { topics, accumulator, .. } = state;
        if !topics.contains_key(name) {
            if topics.len() % PRUNING_STEP == 0 {
                topics.retain(|name, _| accumulator.topic(name.as_str()).is_some());
            }
            topics.insert(name.clone(), self.cluster.track(name, self.settings.creates_topics));
        }
        let metadata = self.cluster.metadata();
        let leaders = metadata.topic(name.as_str())?.partitions.iter().map(|it| it.leader);
        Some(accumulator.set_leaders(name, leaders))
    }

    fn missing_topic(&self, name: &TopicName) -> Error {
        match self.cluster.metadata().topics.get(name) {
            Some(Err(code)) if *code != ErrorCode::LeaderNotAvailable => {
                let error = Error::refused(Operation::Produce, *code);
                error.with_outcome(Outcome::NotApplied).because(format_args!("topic {name}"))
            }
            _ => {
                error(ErrorKind::NotReady, format!("the metadata of topic {name} has not arrived"))
            }
        }
    }

    fn wake_sender(&self) {
        self.should_yield.store(true, Ordering::Relaxed);
        self.work.notify_one();
    }
}

impl State {
    fn forget_if_unknown(&mut self, name: &TopicName) {
        if self.accumulator.topic(name.as_str()).is_none() {
            self.topics.remove(name);
        }
    }
}

pub(super) fn closed() -> Error {
    error(ErrorKind::Closed, "the producer is closed")
}

pub(super) fn held() -> Error {
    error(ErrorKind::Held, "an earlier record failed, and the partition is held until resume()")
}

pub(super) fn doomed(failure: Option<&Error>) -> Error {
    let error = error(ErrorKind::Aborted, "the transaction has failed and can only be aborted");
    match failure {
        Some(failure) => error.caused_by(failure.clone()),
        None => error,
    }
}
