//! Keeps the copy in step with the log.
//!
//! After an unclean leader election or a recovery, a log may differ below its end. So a copy is tied to one leader
//! epoch: under a new one the log is read again from its start, while the old copy goes on serving known ids (E5).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_metadata_core::SCHEMAS_TOPIC;
use thalweg_panics::contained;
use thalweg_record::{BatchError, Batches, DecompressLimits, records};
use thalweg_registry_core::Entry;
use thalweg_routes::{Bounds, FetchCall, FetchPartition, Wanted};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, TopicId};
use tokio::time::sleep;

use crate::{PARTITION, Progress, RETRY_PAUSE, RegistryFeed, Replayed, topic};

/// Applying this much holds up readers, and the thread, for a few milliseconds.
const FETCH_BYTES: usize = 512 << 10;
/// A leader that shuts down waits for open fetches, so this wait is short.
const FETCH_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A log, and one of its leaders.
type Source = (TopicId, LeaderEpoch);

impl RegistryFeed {
    /// Runs until it is dropped.
    pub async fn follow(&self) -> ! {
        loop {
            let source = self.source_such_that(|source| source.is_some()).await;
            let Some((_, epoch)) = source else { continue };
            tokio::select! {
                never = self.follow_leader(epoch) => return never,
                _ = self.source_such_that(|now| now != source) => {}
            }
        }
    }

    async fn source_such_that(&self, is_wanted: impl Fn(Option<Source>) -> bool) -> Option<Source> {
        let mut changes = self.parts.feed.changed();
        loop {
            let source = self.parts.feed.with_image(|image| {
                let topic = image.topic(SCHEMAS_TOPIC)?;
                let partition =
                    topic.partitions.get(&PARTITION).filter(|it| it.leader.is_some())?;
                Some((topic.id, partition.leader_epoch))
            });
            if is_wanted(source) {
                return source;
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    async fn follow_leader(&self, epoch: LeaderEpoch) -> ! {
        let (mut is_loaded, mut pause) = (false, RETRY_PAUSE);
        loop {
            let step = async move {
                if is_loaded { self.read_on(epoch).await } else { self.load(epoch).await }
            };
            // Every node reads the same schemas, so one that ended a node would end them all.
            let step = contained(Box::pin(step)).await.unwrap_or_else(|panicked| {
                is_loaded = false;
                Err(panicked.into())
            });
            let Err(error) = step else {
                (is_loaded, pause) = (true, RETRY_PAUSE);
                let end = self.copy().end;
                self.progress.send_replace(Progress { epoch, end, is_stalled: false });
                continue;
            };
            is_loaded &= error.code != ErrorCode::OffsetOutOfRange;
            // The first failures are usual while a leader starts.
            if pause < RETRY_PAUSE_MAX && 2 * pause >= RETRY_PAUSE_MAX {
                tracing::warn!(%error, "cannot read the schema registry's topic; retrying");
            }
            sleep(pause).await;
            pause = RETRY_PAUSE_MAX.min(2 * pause);
        }
    }

    async fn load(&self, epoch: LeaderEpoch) -> Result<(), Error> {
        let ((_, end), mut copy) = (self.log_end().await?, Replayed::default());
        while copy.end < end {
            let (entries, next) = self.read(copy.end, epoch).await?;
            copy.take(entries, next);
            // A broker in this process answers without ever waiting.
            tokio::task::yield_now().await;
        }
        // The old copy is freed after the lock is released.
        std::mem::swap(&mut *self.copy.write(), &mut copy);
        Ok(())
    }

    async fn read_on(&self, epoch: LeaderEpoch) -> Result<(), Error> {
        let from = self.copy().end;
        let (entries, next) = self.read(from, epoch).await?;
        self.copy.write().take(entries, next);
        Ok(())
    }

    /// Reads the entries of some whole batches, and returns them with the next offset.
    async fn read(&self, from: Offset, epoch: LeaderEpoch) -> Result<(Vec<Entry>, Offset), Error> {
        let wanted = Wanted { offset: from, max_bytes: FETCH_BYTES, reader_epoch: epoch };
        let isolation = IsolationLevel::ReadUncommitted;
        let call = FetchCall {
            partitions: vec![FetchPartition { topic: topic(), partition: PARTITION, wanted }],
            bounds: Bounds {
                min_bytes: 1,
                max_bytes: FETCH_BYTES,
                max_wait: FETCH_WAIT,
                isolation,
            },
            rack: String::new(),
        };
        let fetched = self
            .parts
            .brokers
            .fetch(call)
            .await?
            .pop()
            .ok_or(ErrorCode::UnknownServerError)?
            .result?;
        let entries = self.decode(&fetched.batches, from);
        let entries = entries.map_err(|error| Error::new(error.code(), error.to_string()))?;
        Ok((entries, fetched.end_offset().unwrap_or(from)))
    }

    fn decode(&self, batches: &[Bytes], from: Offset) -> Result<Vec<Entry>, BatchError> {
        let mut entries = Vec::new();
        for batch in batches.iter().flat_map(|bytes| Batches::new(bytes)) {
            for record in &records(batch?.1, &DecompressLimits::default())? {
                let record = record?;
                let entry = record
                    .key
                    .filter(|_| record.offset >= from)
                    .and_then(|key| Entry::decode(key, record.value));
                entries.extend(entry.map(|entry| match entry {
                    Entry::Schema(id, it) if !self.parts.keeps_texts => {
                        Entry::Schema(id, Arc::new(it.without_text()))
                    }
                    other => other,
                }));
            }
        }
        Ok(entries)
    }
}

impl Replayed {
    fn take(&mut self, entries: Vec<Entry>, end: Offset) {
        entries.into_iter().for_each(|entry| self.state.apply(entry));
        self.end = end;
    }
}
