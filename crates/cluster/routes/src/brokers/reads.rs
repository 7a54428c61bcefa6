//! Calls that are safe to retry, also at another broker: reads, and deletions up to an offset.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use thalweg_metadata_core::config::Entry;
use thalweg_metadata_core::{ConfigTarget, Image};
use thalweg_metadata_feed::Feed;
use thalweg_proto::admin::v1::ReplicaStatus;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{
    ErrorCode, IsolationLevel, LeaderEpoch, LogIndex, NodeId, Offset, Outcome, ProducerEpoch,
    ProducerId, TopicPartition,
};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Response, Status};

use super::nodes::{Client, Nodes};
use crate::calls::{BrokerStorage, EpochEnd, ListedOffset, OffsetQuery};
use crate::maintenance::MaintenanceCall;
use crate::target::Target;
use crate::{errors, wire};

/// Wait before a call is made again when the metadata says nothing new; doubled every time.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(250);

/// Timeout for a request that a broker answers from memory.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// Routes the calls to brokers that change nothing.
#[derive(Debug)]
pub(super) struct Reads {
    pub(super) feed: Feed,
    pub(super) nodes: Arc<Nodes>,
    pub(super) leader_wait_max: Duration,
    /// Which broker is asked next when any will do.
    turn: AtomicUsize,
}

impl Reads {
    pub(super) fn new(feed: Feed, nodes: Arc<Nodes>, leader_wait_max: Duration) -> Self {
        Self { feed, nodes, leader_wait_max, turn: AtomicUsize::new(0) }
    }

    /// Finds an offset at the leader, for a reader that expects the leader epoch `reader_epoch`.
    pub(super) async fn find_offset(
        &self,
        at: TopicPartition,
        query: OffsetQuery,
        isolation: IsolationLevel,
        reader_epoch: LeaderEpoch,
    ) -> Result<Option<ListedOffset>, Error> {
        let found = self.look_up(&at, |mut client, target| {
            let request = wire::offsets::encode_request(&target, query, isolation, reader_epoch);
            async move { Ok(client.find_offset(request).await?.into_inner()) }.boxed()
        });
        Ok(wire::offsets::decode_response(&found.await?))
    }

    /// Where a leader epoch ends; `None` if the leader's log knows nothing of it.
    pub(super) async fn find_epoch_end(
        &self,
        at: TopicPartition,
        epoch: LeaderEpoch,
        reader_epoch: LeaderEpoch,
        searches_remote_log: bool,
    ) -> Result<Option<EpochEnd>, Error> {
        let found = self.look_up(&at, |mut client, target| {
            let query = proto::EpochQuery {
                topic: target.at.topic.to_string(),
                topic_id: target.wire_topic_id(),
                partition: target.at.partition.0,
                epoch: epoch.0,
                leader_epoch: reader_epoch.0,
                searches_remote_log,
            };
            let request = proto::FindEpochEndsRequest { partitions: vec![query] };
            let asked = async move { client.find_epoch_ends(request).await };
            asked.map(|answer| wire::decode_epoch_end(answer?.into_inner())).boxed()
        });
        found.await
    }

    /// Asks the leader by topic id, so that the answer is of a topic that this node knows by that name, even if the broker's metadata is
    /// older or newer.
    async fn look_up<T>(
        &self,
        at: &TopicPartition,
        ask: impl Fn(Client, Target) -> BoxFuture<'static, Result<T, Error>>,
    ) -> Result<T, Error> {
        let ask = |image: &Image, node| {
            let topic_id = image.topic(at.topic.as_str()).map(|topic| topic.id);
            Ok(ask(self.nodes.reads(image, node)?, Target { at: at.clone(), topic_id }))
        };
        let found = self.until_led((at, self.leader_wait_max), errors::is_read_elsewhere, ask);
        found.await.map_err(|error| match error.code {
            // The caller has named no id.
            ErrorCode::UnknownTopicId => errors::unknown_partition(at),
            _ => error.not_applied(),
        })
    }

    /// See [`super::RoutedBrokers::delete_records`].
    pub(super) async fn delete_records(
        &self,
        at: TopicPartition,
        before: Offset,
        wait: Duration,
    ) -> Result<Offset, Error> {
        let deletion = proto::Deletion {
            topic: at.topic.to_string(),
            partition: at.partition.0,
            before_offset: before.0,
        };
        // A retry of "delete everything" could delete records that were committed after the first attempt.
        let is_retried = |error: &Error| {
            let is_same_again = before != Offset::NONE || error.outcome == Outcome::NotApplied;
            // The leader has already waited for the other replicas for the caller's whole timeout.
            let is_over = error.code == ErrorCode::RequestTimedOut;
            errors::is_read_elsewhere(error) && is_same_again && !is_over
        };
        let timeout_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let time_max = self.leader_wait_max.max(wait);
        let deleted = self.ask_until_led((&at, time_max), is_retried, |mut client| {
            let partitions = vec![deletion.clone()];
            let request = proto::DeleteRecordsRequest { partitions, timeout_ms };
            let asked = async move { client.delete_records(request).await };
            asked.map(|answer| wire::decode_deleted(answer?.into_inner())).boxed()
        });
        deleted.await
    }

    /// [`Self::until_led`] for a call on one of the connections for reads.
    pub(super) async fn ask_until_led<T>(
        &self,
        limits: (&TopicPartition, Duration),
        is_retried: impl Fn(&Error) -> bool,
        ask: impl Fn(Client) -> BoxFuture<'static, Result<T, Error>>,
    ) -> Result<T, Error> {
        let ask = move |image: &Image, node| Ok(ask(self.nodes.reads(image, node)?));
        self.until_led(limits, is_retried, ask).await
    }

    /// Calls the current leader of a partition, and retries for at most `time_max` while the error `is_retried`. The last error says
    /// whether any attempt may have been applied.
    pub(super) async fn until_led<T, F: Future<Output = Result<T, Error>>>(
        &self,
        (at, time_max): (&TopicPartition, Duration),
        is_retried: impl Fn(&Error) -> bool,
        ask: impl Fn(&Image, NodeId) -> Result<F, Error>,
    ) -> Result<T, Error> {
        let end = Instant::now() + time_max;
        let mut pause = RETRY_PAUSE_FIRST;
        let mut is_in_doubt = false;
        loop {
            let mut changed = self.feed.changed();
            changed.mark_unchanged();
            if !exists(&self.feed.image(), at) {
                return Err(errors::unknown_partition(at));
            }
            let answer = timeout_at(end, self.ask_leader(at, &ask)).await;
            let error = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => error,
                Err(_) => Error::timed_out(time_max),
            };
            is_in_doubt |= error.outcome == Outcome::Unknown;
            if !is_retried(&error) || Instant::now() + pause >= end {
                return Err(if is_in_doubt { error.outcome_unknown() } else { error });
            }
            // Retry after the pause even if the metadata has not changed.
            let _ = timeout(pause, changed.changed()).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    async fn ask_leader<T, F: Future<Output = Result<T, Error>>>(
        &self,
        at: &TopicPartition,
        ask: &impl Fn(&Image, NodeId) -> Result<F, Error>,
    ) -> Result<T, Error> {
        let image = self.feed.image();
        let node = leader(&image, at)?;
        let asked = ask(&image, node)?;
        tokio::select! {
            answer = asked => answer,
            // The former leader may still have applied the call.
            () = self.moved(at, node) => Err(errors::leaderless(at).outcome_unknown()),
        }
    }

    /// Resolves when `node` is no longer the leader.
    pub(super) async fn moved(&self, at: &TopicPartition, node: NodeId) {
        let mut changed = self.feed.changed();
        let has_moved = |_: &LogIndex| leader(&self.feed.image(), at).ok() != Some(node);
        if changed.wait_for(has_moved).await.is_err() {
            // The feed has ended, so the leader will never change.
            std::future::pending::<()>().await;
        }
    }

    /// Asks any live broker for the configs of a topic or group. A broker's own configs are requested from that broker.
    pub(super) async fn describe_configs(&self, target: ConfigTarget) -> Result<Vec<Entry>, Error> {
        use proto::describe_configs_request::Target;
        let (wire_target, only) = match &target {
            ConfigTarget::Topic(name) => (Target::Topic(name.clone()), None),
            ConfigTarget::Group(group) => (Target::Group(group.to_string()), None),
            ConfigTarget::Broker(id) => (Target::Broker(id.0), Some(*id)),
            ConfigTarget::Cluster => {
                return Err(Error::invalid_request(
                    "cluster-wide defaults cannot be requested from a single broker",
                ));
            }
        };
        if let Some(id) = only.filter(|id| self.feed.image().node(*id).is_none()) {
            return Err(Error::invalid_request(format!("there is no broker {id}")));
        }
        let request = proto::DescribeConfigsRequest { target: Some(wire_target) };
        let answer = self
            .ask_any(only, |mut client| {
                let request = request.clone();
                async move { client.describe_configs(request).await }.boxed()
            })
            .await?;
        Ok(thalweg_kafka_cluster::entries_told(&target, answer.configs))
    }

    /// Describes a broker's log directory.
    pub(super) async fn describe_storage(
        &self,
        id: NodeId,
        sizes: bool,
    ) -> Result<BrokerStorage, Error> {
        let request = proto::DescribeStorageRequest { sizes };
        let answer = self
            .ask_any(Some(id), |mut client| {
                async move { client.describe_storage(request).await }.boxed()
            })
            .await?;
        wire::decode_storage(answer)
    }

    /// See [`crate::BrokerPort::maintain_replicas`]. Without an answer the outcome is unknown.
    pub(super) async fn maintain_replicas(
        &self,
        broker: NodeId,
        call: MaintenanceCall,
    ) -> Result<Vec<ReplicaStatus>, Error> {
        let mut client = self.nodes.reads(&self.feed.image(), broker)?;
        let request = wire::maintenance::encode_request(&call);
        let answer = timeout(ANSWER_TIME_MAX, client.maintain_replicas(request)).await;
        Ok(answer.map_err(|_| Error::timed_out(ANSWER_TIME_MAX))??.into_inner().replicas)
    }

    /// Asks any live broker.
    pub(super) async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), Error> {
        let answer = self
            .ask_any(None, |mut client| {
                async move { client.init_producer(proto::InitProducerRequest {}).await }.boxed()
            })
            .await?;
        let epoch = i16::try_from(answer.producer_epoch).ok().filter(|epoch| *epoch >= 0);
        match epoch {
            Some(epoch) if answer.producer_id >= 0 => {
                Ok((ProducerId(answer.producer_id), ProducerEpoch(epoch)))
            }
            _ => Err(Error::new(
                ErrorCode::UnknownServerError,
                format!(
                    "a broker returned an invalid producer id or epoch: id {}, epoch {}",
                    answer.producer_id, answer.producer_epoch
                ),
            )),
        }
    }

    /// Waits until a broker has applied the metadata up to `index`. A failure is only logged: the change stands in any case.
    pub(super) async fn await_metadata(&self, id: NodeId, index: LogIndex) {
        let request = proto::AwaitMetadataRequest { index: index.0 };
        let answer = match self.nodes.reads(&self.feed.image(), id) {
            Ok(mut client) => client.await_metadata(request).await.map_err(Error::from),
            Err(error) => Err(error),
        };
        if let Err(error) = answer {
            tracing::debug!(
                broker = %id, %error,
                "failed to confirm that a broker has applied a metadata change"
            );
        }
    }

    /// Asks one broker after the other, or only the one named, until one answers.
    async fn ask_any<T>(
        &self,
        only: Option<NodeId>,
        ask: impl Fn(Client) -> BoxFuture<'static, Result<Response<T>, Status>>,
    ) -> Result<T, Error> {
        let image = self.feed.image();
        let mut brokers: Vec<NodeId> = match only {
            Some(id) => vec![id],
            None => image.live_brokers().map(|node| node.id).collect(),
        };
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % brokers.len().max(1);
        brokers.rotate_left(turn);
        let mut error = errors::unavailable("no live broker is available");
        for id in brokers {
            let answer = match self.nodes.reads(&image, id) {
                Ok(client) => timeout(ANSWER_TIME_MAX, ask(client)).await,
                Err(unreachable) => {
                    error = unreachable;
                    continue;
                }
            };
            error = match answer {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status)) => Error::from(status),
                Err(_) => Error::timed_out(ANSWER_TIME_MAX),
            };
            if !errors::is_read_elsewhere(&error) {
                break;
            }
        }
        Err(error.not_applied())
    }
}

pub(super) fn exists(image: &Image, at: &TopicPartition) -> bool {
    image.partition(at.topic.as_str(), at.partition).is_some()
}

/// The broker to read from: an in-sync replica in the reader's rack, or else the leader.
pub(super) fn nearest(image: &Image, at: &TopicPartition, rack: &str) -> Result<NodeId, Error> {
    let leader = leader(image, at)?;
    let is_there =
        |id: &NodeId| image.node(*id).and_then(|node| node.rack.as_deref()) == Some(rack);
    if rack.is_empty() || is_there(&leader) {
        return Ok(leader);
    }
    let in_sync = image.partition(at.topic.as_str(), at.partition).map(|state| &state.isr);
    let mut nearer = in_sync.into_iter().flatten().filter(|id| image.is_live(**id) && is_there(id));
    Ok(nearer.next().copied().unwrap_or(leader))
}

/// The current leader of a partition.
pub(super) fn leader(image: &Image, at: &TopicPartition) -> Result<NodeId, Error> {
    let partition = image
        .partition(at.topic.as_str(), at.partition)
        .ok_or_else(|| errors::unknown_partition(at))?;
    partition.leader.ok_or_else(|| errors::leaderless(at))
}
