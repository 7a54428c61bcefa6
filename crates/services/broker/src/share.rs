//! The broker as the host of share groups' windows: its logs, its way to the coordinators, and its way to dead-letter topics.

mod takeover;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BytesMut;
use thalweg_env::Clock;
use thalweg_kafka::{Request, Response};
use thalweg_metadata_core::ConfigResource;
use thalweg_metadata_feed::Feed;
use thalweg_routes::wire::share::refusal_of;
use thalweg_routes::{
    Bounds, BrokerPort, ClientRef, CoordinatorPort, OffsetQuery, ProduceCall, Wanted,
};
use thalweg_share::{Host, View};
use thalweg_share_core::{Hidden, Read, Refusal, ShareConfig};
use thalweg_types::coordination::Now;
use thalweg_types::{
    Acks, CoordinatorKey, ErrorCode, GroupId, IsolationLevel, LeaderEpoch, Moment, Offset,
    PartitionIndex, Timestamp, TopicIdPartition, TopicName,
};

use crate::broker::{Broker, Peers, TopicRef};
use crate::error::{FetchError, NotCurrent, NotLeading};
use crate::fetch::{FetchCall, FetchPartition, Replicas, await_records, list_offset, readable_end};
use crate::partition::Partition;

/// The topic config without which no group may write its dead letters there.
const TAKES_LETTERS: &str = "errors.deadletterqueue.group.enable";
/// Long, because a letter that has timed out may still be committed, and its next try is then a second copy.
const LETTER_TIME_MAX: Duration = Duration::from_secs(300);
/// Each waits for `remote.fetch.max.wait.ms`.
const REMOTE_READS_MAX: usize = 10;

pub(crate) struct BrokerHost {
    /// Weak, because the broker owns its windows.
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
            let resuming = takeover::resume(self.node_id, self.feed.clone(), self.windows.clone());
            Peers { coordinators, brokers, resuming: tokio::spawn(resuming) }
        });
    }

    fn peers(&self) -> Result<&Peers, Refusal> {
        self.peers.get().ok_or_else(|| {
            Refusal::new(ErrorCode::CoordinatorNotAvailable, "this broker is still starting")
        })
    }
}

impl BrokerHost {
    fn broker(&self) -> Result<Arc<Broker>, Refusal> {
        self.broker.upgrade().ok_or_else(|| refused(NotLeading::ShuttingDown))
    }

    fn partition(&self, at: TopicIdPartition) -> Result<Arc<Partition>, Refusal> {
        self.broker()?.partition(&TopicRef::Id(at.topic_id), at.partition).map_err(refused)
    }
}

#[tonic::async_trait]
impl Host for BrokerHost {
    fn now(&self) -> Now {
        Now { moment: Moment(self.clock.monotonic_ns() / 1_000_000), wall: self.clock.now() }
    }

    fn config(&self, group: &GroupId) -> ShareConfig {
        let resource = ConfigResource::Group(group.clone());
        self.feed.with_image(|image| ShareConfig::of(|name| image.config(&resource, name)))
    }

    fn view(&self, at: TopicIdPartition, isolation: IsolationLevel) -> Result<View, Refusal> {
        let partition = self.partition(at)?;
        let view = partition.view(LeaderEpoch::NONE).map_err(refused)?;
        // Its "latest" could lie before records that were committed before the group began.
        if !view.is_current {
            return Err(Refusal::new(ErrorCode::LeaderNotAvailable, NotCurrent.to_string()));
        }
        let topic = partition.name().topic;
        Ok(View {
            topic,
            epoch: view.epoch,
            start: view.start,
            end: readable_end(&view, isolation),
        })
    }

    fn epoch_end(
        &self,
        at: TopicIdPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, Refusal> {
        let end = self.partition(at)?.epoch_end(epoch, LeaderEpoch::NONE).map_err(refused)?;
        Ok(end.map(|end| end.end_offset))
    }

    async fn offset_at(
        &self,
        at: TopicIdPartition,
        time: Timestamp,
    ) -> Result<Option<Offset>, Refusal> {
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
    ) -> Result<Read, Refusal> {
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
        // Nothing from a remote log means "not yet". A dead letter would take it for a record that is gone.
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

    async fn ask(&self, group: &GroupId, request: Request) -> Result<Response, Refusal> {
        let coordinators = Arc::clone(&self.broker()?.peers()?.coordinators);
        let key = CoordinatorKey::Group(group.as_str());
        coordinators.call(key, ClientRef::of_node("broker"), request, 0).await.map_err(refusal_of)
    }

    async fn append_letter(
        &self,
        topic: &TopicName,
        origin: PartitionIndex,
        batch: BytesMut,
    ) -> Result<(), Refusal> {
        let (brokers, image) = (Arc::clone(&self.broker()?.peers()?.brokers), self.feed.image());
        let Some(found) = image.topic(topic.as_str()) else {
            let message = format!(
                "the dead-letter topic {topic} does not exist: create it with {TAKES_LETTERS}=true"
            );
            return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        if image.config(&ConfigResource::Topic(found.id), TAKES_LETTERS) != Some("true") {
            return Err(Refusal::new(
                ErrorCode::InvalidConfig,
                format!("the dead-letter topic {topic} needs {TAKES_LETTERS}=true"),
            ));
        }
        let call = ProduceCall {
            topic: topic.clone(),
            partition: PartitionIndex(origin.0 % found.partition_count().max(1)),
            batch,
            acks: Acks::All,
            timeout: LETTER_TIME_MAX,
            expected_offset: None,
            transaction: None,
        };
        let produced = brokers.produce(call).await;
        produced.map(drop).map_err(|error| {
            Refusal::new(error.code, format!("cannot write to {topic}: {}", error.message))
        })
    }
}

fn refused(error: impl Into<FetchError>) -> Refusal {
    let error = error.into();
    Refusal::new(error.code(), error.to_string())
}
