//! A node's copy of the schema registry. It follows `__schemas`, and appends to it on the condition
//! that the log has not grown. So the registry needs no leader (ADR 34).
//!
//! ```text
//!  __schemas ─► follow ─► State ─► a decision ─► append, if the log still ends where the state does
//! ```

mod follow;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use thalweg_controller_client::{ControllerClient, NewTopic};
use thalweg_metadata_core::SCHEMAS_TOPIC;
use thalweg_metadata_feed::Feed;
use thalweg_record::BatchBuilder;
use thalweg_registry_core::{Entry, Loss, State};
use thalweg_routes::{BrokerPort, OffsetQuery, ProduceCall};
use thalweg_rpc::Error;
use thalweg_types::{
    Acks, CompressionType, ErrorCode, IsolationLevel, LeaderEpoch, Offset, Outcome, PartitionIndex,
    Timestamp, TopicName,
};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const PARTITION: PartitionIndex = PartitionIndex(0);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The wait for callers that delay records while they wait.
const BRIEF_WAIT: Duration = Duration::from_millis(500);

pub struct RegistryFeed {
    parts: Parts,
    copy: RwLock<Replayed>,
    progress: watch::Sender<Progress>,
}

pub struct Parts {
    pub feed: Feed,
    pub controller: ControllerClient,
    pub brokers: Arc<dyn BrokerPort>,
    /// A broker needs only the ids.
    pub keeps_texts: bool,
}

/// The committed entries below `end`.
#[derive(Default)]
pub struct Replayed {
    pub state: State,
    pub end: Offset,
}

#[derive(Debug, Clone, Copy)]
struct Progress {
    /// The epoch of the leader that the copy was read from.
    epoch: LeaderEpoch,
    end: Offset,
    /// A brief wait has timed out, and nothing has been read since.
    is_stalled: bool,
}

/// Why entries were not appended.
#[derive(Debug)]
pub enum NotAppended {
    /// The copy was out of date. The caller must catch up and decide again.
    Outdated,
    Failed(Error),
}

impl RegistryFeed {
    /// It stays empty unless [`follow`](Self::follow) runs.
    pub fn new(parts: Parts) -> Self {
        let progress = Progress { epoch: LeaderEpoch::NONE, end: Offset::ZERO, is_stalled: false };
        Self { parts, copy: RwLock::default(), progress: watch::Sender::new(progress) }
    }

    /// The copy may be behind the log. Hold the guard only briefly.
    pub fn copy(&self) -> RwLockReadGuard<'_, Replayed> {
        self.copy.read()
    }

    /// As far as this node knows.
    pub fn has_topic(&self) -> bool {
        self.parts.feed.with_image(|image| image.topic(SCHEMAS_TOPIC).is_some())
    }

    /// The last event that may have taken schemas from the log. A recovery that cannot prove a log complete counts as an unclean election.
    pub fn loss(&self) -> Option<Loss> {
        self.parts.feed.with_image(|image| {
            let partition = image.topic(SCHEMAS_TOPIC).and_then(|it| it.partitions.get(&PARTITION));
            let election = partition.and_then(|it| it.unclean_epoch).map(|epoch| epoch.0);
            let epoch = election.or_else(|| image.restoration().map(|_| 0))?;
            Some(Loss { cluster: image.cluster_id()?.to_string(), epoch })
        })
    }

    /// Returns once the copy has every entry that any node had confirmed when this was called (E2).
    pub async fn catch_up(&self, time_max: Duration) -> Result<(), Error> {
        let mut cause = "its leader does not respond".to_owned();
        let attempts = async {
            while let Err(error) = self.reach_end().await {
                cause = error.message;
                sleep(RETRY_PAUSE).await;
            }
        };
        timeout(time_max, attempts).await.map_err(|_| {
            let message = format!("cannot read {SCHEMAS_TOPIC} to its end: {cause}");
            Error {
                retriable: true,
                ..Error::new(ErrorCode::BrokerNotAvailable, message).not_applied()
            }
        })
    }

    /// Whether it has caught up. While the topic is down, only the first call waits.
    pub async fn catch_up_briefly(&self) -> bool {
        if self.progress.borrow().is_stalled && self.has_topic() {
            return false;
        }
        let is_current = self.catch_up(BRIEF_WAIT).await.is_ok();
        self.progress.send_if_modified(|progress| {
            progress.is_stalled = !is_current;
            false
        });
        is_current
    }

    async fn reach_end(&self) -> Result<(), Error> {
        if !self.has_topic() {
            // Another node may have created it a moment ago, and only the controller knows.
            self.create_topic(true).await?;
        }
        if self.has_topic() {
            let (epoch, end) = self.log_end().await?;
            self.reach(|progress| progress.epoch >= epoch && progress.end >= end).await;
        }
        Ok(())
    }

    /// A new leader refuses this until it knows how far its predecessors had committed (R3).
    async fn log_end(&self) -> Result<(LeaderEpoch, Offset), Error> {
        let (latest, isolation) = (OffsetQuery::Latest, IsolationLevel::ReadUncommitted);
        let listed = self.parts.brokers.list_offset(topic(), PARTITION, latest, isolation).await?;
        Ok(listed.map(|it| (it.leader_epoch, it.offset)).ok_or(ErrorCode::OffsetNotAvailable)?)
    }

    async fn reach(&self, is_reached: impl FnMut(&Progress) -> bool) {
        // The sender is ours, so it is never dropped.
        let _ = self.progress.subscribe().wait_for(is_reached).await;
    }

    /// Appends entries that were decided on a copy that ended at `end`, all or none. The first ones create the topic.
    pub async fn append(
        &self,
        entries: &[Entry],
        end: Offset,
        now: Timestamp,
        time_max: Duration,
    ) -> Result<(), NotAppended> {
        let mut batch = BatchBuilder::new(CompressionType::None);
        for entry in entries {
            let pushed =
                batch.push(now, Some(entry.key().as_bytes()), entry.value().as_deref(), &[]);
            pushed.expect("the limits of the registry keep a batch small");
        }
        let call = ProduceCall {
            topic: topic(),
            partition: PARTITION,
            batch: batch.finish().expect("a decision that is appended has entries"),
            acks: Acks::All,
            timeout: time_max,
            expected_offset: Some(end),
            transaction: None,
            partition_count: None,
        };
        let appended = timeout(time_max, async {
            if !self.has_topic() {
                self.create_topic(false).await.map_err(Error::not_applied)?;
            }
            self.parts.brokers.produce(call).await
        });
        match appended.await.unwrap_or_else(|_| Err(Error::timed_out(time_max))) {
            // Wait for the copy to include these entries. Otherwise this node's next decision would be outdated.
            Ok(_) => drop(timeout(BRIEF_WAIT, self.reach(|progress| progress.end > end)).await),
            Err(error)
                if error.code == ErrorCode::InvalidUpdateVersion
                    && error.outcome == Outcome::NotApplied =>
            {
                return Err(NotAppended::Outdated);
            }
            Err(error) => return Err(NotAppended::Failed(error)),
        }
        Ok(())
    }

    /// Returns when this node's metadata is as new as the controller's was.
    async fn create_topic(&self, validate_only: bool) -> Result<(), Error> {
        let topics = vec![NewTopic::with_defaults(SCHEMAS_TOPIC)];
        let answer = self.parts.controller.create_topics(topics, validate_only).await?;
        self.parts.feed.wait_for(answer.index).await.map_err(|_| ErrorCode::BrokerNotAvailable)?;
        match answer.items.into_iter().next() {
            Some(Err(error)) if !validate_only && !self.has_topic() => Err(error),
            _ => Ok(()),
        }
    }
}

fn topic() -> TopicName {
    TopicName::new(SCHEMAS_TOPIC).expect("the name is valid")
}
