//! The broker as the host of share-partitions. It gives them access to its logs, to the coordinators and to dead-letter topics.

mod takeover;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BytesMut;
use thalweg_env::Clock;
use thalweg_kafka::{Request, Response};
use thalweg_metadata_core::ConfigResource;
use thalweg_metadata_core::config::queue::TAKES_LETTERS_CONFIG;
use thalweg_metadata_core::config::value_of_group;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_routes::wire::share::share_error_of;
use thalweg_routes::{
    Bounds, BrokerPort, ClientRef, CoordinatorPort, OffsetQuery, ProduceCall, Wanted,
};
use thalweg_share::{Host, View};
use thalweg_share_core::{Hidden, Read, ShareConfig, ShareError};
use thalweg_types::coordination::Now;
use thalweg_types::{
    Acks, CoordinatorKey, ErrorCode, GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex,
    Timestamp, TopicIdPartition, TopicName,
};

use crate::broker::{Broker, Peers, TopicRef};
use crate::error::{FetchError, NotCurrent, NotLeading};
use crate::fetch::{FetchCall, FetchPartition, Replicas, await_records, list_offset, readable_end};
use crate::partition::Partition;

/// The timeout is long because a dead letter that has timed out may still be committed, and the retry is then a duplicate.
const DEAD_LETTER_TIME_MAX: Duration = Duration::from_secs(300);
/// The most attempts at one remote read. Each attempt waits for `remote.fetch.max.wait.ms`.
const REMOTE_READS_MAX: usize = 10;

pub(crate) struct BrokerHost {
    /// Weak, because the broker owns its share-partitions.
    pub(crate) broker: Weak<Broker>,
    pub(crate) feed: Feed,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Broker {
    pub(crate) fn connect_share_groups(
        &self,
        coordinators: Arc<dyn CoordinatorPort>,
        brokers: Arc<dyn BrokerPort>,
    ) {
        self.peers.get_or_init(|| {
            let resuming =
                takeover::resume(self.node_id, self.feed.clone(), self.share_partitions.clone());
            Peers {
                coordinators,
                brokers,
                resuming: tokio::spawn(essential(
                    "the task that takes over share-partitions",
                    resuming,
                )),
            }
        });
        self.session.hub.queue_holds.connect(self.share_partitions.clone());
    }

    fn peers(&self) -> Result<&Peers, ShareError> {
        self.peers.get().ok_or_else(|| {
            ShareError::new(ErrorCode::CoordinatorNotAvailable, "this broker is still starting")
        })
    }
}

impl BrokerHost {
    fn broker(&self) -> Result<Arc<Broker>, ShareError> {
        self.broker.upgrade().ok_or_else(|| refused(NotLeading::ShuttingDown))
    }

    fn partition(&self, at: TopicIdPartition) -> Result<Arc<Partition>, ShareError> {
        self.broker()?.partition(&TopicRef::Id(at.topic_id), at.partition).map_err(refused)
    }
}

#[tonic::async_trait]
impl Host for BrokerHost {
    fn now(&self) -> Now {
        self.clock.read()
    }

    fn config(&self, group: &GroupId) -> ShareConfig {
        self.feed.with_image(|image| ShareConfig::of(|name| value_of_group(image, group, name)))
    }

    fn view(&self, at: TopicIdPartition, isolation: IsolationLevel) -> Result<View, ShareError> {
        let partition = self.partition(at)?;
        let view = partition.view(LeaderEpoch::NONE).map_err(refused)?;
        // A leader that has not caught up could resolve "latest" to an offset before records that were committed before the group started.
        if !view.is_current() {
            return Err(ShareError::new(ErrorCode::LeaderNotAvailable, NotCurrent.to_string()));
        }
        let topic = partition.name().topic;
        Ok(View {
            topic,
            epoch: view.epoch,
            start: view.start,
            end: readable_end(&view, isolation),
        })
    }

    fn leader_epoch(&self, at: TopicIdPartition) -> Option<LeaderEpoch> {
        Some(self.partition(at).ok()?.view(LeaderEpoch::NONE).ok()?.epoch)
    }

    fn epoch_end(
        &self,
        at: TopicIdPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, ShareError> {
        let end = self.partition(at)?.epoch_end(epoch, LeaderEpoch::NONE).map_err(refused)?;
        Ok(end.map(|end| end.end_offset))
    }

    async fn offset_at(
        &self,
        at: TopicIdPartition,
        time: Timestamp,
    ) -> Result<Option<Offset>, ShareError> {
        let (partition, query) = (self.partition(at)?, OffsetQuery::Timestamp(time));
        let found =
            list_offset(&partition, query, IsolationLevel::ReadUncommitted, LeaderEpoch::NONE)
                .await;
        Ok(found.map_err(refused)?.map(|found| found.offset))
    }

    async fn read(
        &self,
        at: TopicIdPartition,
        from: Offset,
        bytes_max: usize,
        isolation: IsolationLevel,
    ) -> Result<Read, ShareError> {
        let wanted = Wanted { offset: from, max_bytes: bytes_max, reader_epoch: LeaderEpoch::NONE };
        let call = FetchCall {
            partitions: vec![FetchPartition { target: Ok(self.partition(at)?), wanted }],
            first: 0,
            bounds: Bounds {
                min_bytes: 0,
                max_bytes: bytes_max,
                max_wait: Duration::ZERO,
                isolation,
            },
            replicas: Replicas::default(),
        };
        // An empty remote read only means that the bucket has not answered yet. Retry, or a dead letter would treat the record as deleted.
        for _ in 0..REMOTE_READS_MAX {
            let fetched = self.broker()?.fetch(&call).await.swap_remove(0).map_err(refused)?;
            if !fetched.batches.is_empty()
                || from >= self.partition(at)?.log().offsets().log_start()
            {
                return Ok(Read {
                    from,
                    batches: fetched.batches,
                    hidden: Hidden::new(fetched.aborted),
                });
            }
        }
        Err(refused(FetchError::RemoteLog("the bucket is too slow".to_owned())))
    }

    async fn await_records(&self, at: TopicIdPartition, end: Offset, isolation: IsolationLevel) {
        if let Ok(partition) = self.partition(at) {
            await_records(partition, end, isolation).await;
        }
    }

    async fn ask(&self, group: &GroupId, request: Request) -> Result<Response, ShareError> {
        let coordinators = Arc::clone(&self.broker()?.peers()?.coordinators);
        let key = CoordinatorKey::Group(group.as_str());
        coordinators
            .call(key, ClientRef::of_node("broker"), request, 0)
            .await
            .map_err(share_error_of)
    }

    async fn append_dead_letter(
        &self,
        topic: &TopicName,
        origin: PartitionIndex,
        batch: BytesMut,
    ) -> Result<(), ShareError> {
        let (brokers, image) = (Arc::clone(&self.broker()?.peers()?.brokers), self.feed.image());
        let Some(found) = image.topic(topic.as_str()) else {
            let message = format!(
                "the dead-letter topic {topic} does not exist: create it with {TAKES_LETTERS_CONFIG}=true"
            );
            return Err(ShareError::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        if image.config(&ConfigResource::Topic(found.id), TAKES_LETTERS_CONFIG) != Some("true") {
            return Err(ShareError::new(
                ErrorCode::InvalidConfig,
                format!("the dead-letter topic {topic} needs {TAKES_LETTERS_CONFIG}=true"),
            ));
        }
        let call = ProduceCall {
            topic: topic.clone(),
            partition: PartitionIndex(origin.0 % found.partition_count().max(1)),
            batch,
            acks: Acks::All,
            timeout: DEAD_LETTER_TIME_MAX,
            expected_offset: None,
            transaction: None,
            partition_count: None,
        };
        let produced = brokers.produce(call).await;
        produced.map(drop).map_err(|error| {
            ShareError::new(error.code, format!("cannot write to {topic}: {}", error.message))
        })
    }
}

fn refused(error: impl Into<FetchError>) -> ShareError {
    let error = error.into();
    ShareError::new(error.code(), error.to_string())
}
