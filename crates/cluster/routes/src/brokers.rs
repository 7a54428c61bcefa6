//! Presents all brokers of a cluster as one: every call goes to the leader that the metadata names.
//!
//! ```text
//!  produce ──► lane (a partition's batches, in order) ──► link (one stream of appends to a broker) ──► broker
//!                 ▲                                          │
//!                 └── refused, not applied: waits for newer metadata, then all of them go again, in order
//!  fetch ────► split by broker ──► one fetch stream to each ──► merged in the order of the call
//!  marker ───► one stream of markers to each broker, sent again after a leader change
//! ```
//!
//! A batch is resent only if it was certainly not applied, or if its producer is idempotent. Any other batch without an answer has an
//! unknown outcome. A coordinator's appends ([`LeaderLog`]) use the same links but no lane, and are never resent. A broker that is
//! slow, frozen or gone delays only its own partitions.

mod appends;
mod fetch;
mod keys;
mod log;
mod markers;
mod nodes;
mod producers;
mod pulse;
mod reads;
mod share;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use thalweg_kafka::fetch::FetchMemory;
use thalweg_metadata_core::ConfigTarget;
use thalweg_metadata_core::config::{Entry, describe_all_brokers};
use thalweg_metadata_feed::Feed;
use thalweg_proto::admin::v1::ReplicaStatus;
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_rpc::{Dialer, Error};
use thalweg_types::{
    IsolationLevel, LeaderEpoch, LogIndex, Marker, NodeId, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, TopicId, TopicName, TopicPartition,
};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::calls::{
    BrokerStorage, EpochEnd, FetchCall, FetchedPartition, ListedOffset, OffsetQuery, ProduceCall,
    Produced,
};
use crate::errors;
use crate::maintenance::MaintenanceCall;
use crate::port::BrokerPort;
use crate::transactions::{MarkerAuthor, PartitionProducers, ProducerFilter};
use appends::Appends;
use fetch::Counted;
pub use fetch::{Origin, Resting};
pub use keys::KeysCall;
pub use log::LeaderLog;
use markers::Markers;
use nodes::Nodes;
pub(crate) use nodes::internal_endpoint;
use reads::Reads;
pub use share::Impatient;

/// Longest wait for brokers to apply new metadata.
const SERVED_WAIT_MAX: Duration = Duration::from_secs(5);

/// How brokers are called.
#[derive(Debug, Clone)]
pub struct RoutedOptions {
    pub dialer: Dialer,
    /// See [`BrokerPort::rack`].
    pub rack: Option<String>,
    /// Limit on the unanswered batches of all producers. One broker's batches may use half of what the other brokers leave free.
    pub append_bytes_max: usize,
    /// A partition's appends always take the same link, and a broker reads each on one core.
    pub links_per_broker: u32,
    /// Limit on the records that calls of [`BrokerPort::fetch`] have gathered and not returned yet.
    pub gathered_bytes_max: Option<usize>,
    /// Limit on the records that are kept for the next fetch.
    pub kept_bytes_max: usize,
    /// How long to wait for a former leader's responses to the batches in flight. After that their outcome is unknown, or they are resent
    /// to the new leader if they are idempotent.
    pub drain_time_max: Duration,
    /// How long a marker, or a call that only reads, looks for a leader.
    pub leader_wait_max: Duration,
}

impl Default for RoutedOptions {
    fn default() -> Self {
        Self {
            dialer: Dialer::default(),
            rack: None,
            append_bytes_max: 256 * 1024 * 1024,
            links_per_broker: 1,
            gathered_bytes_max: None,
            kept_bytes_max: 64 << 20,
            drain_time_max: Duration::from_secs(1),
            leader_wait_max: Duration::from_secs(10),
        }
    }
}

/// All brokers of a cluster. Dropping it closes its connections, and calls in flight end with an unknown outcome.
#[derive(Debug)]
pub struct RoutedBrokers {
    feed: Feed,
    appends: Appends,
    markers: Markers,
    reads: Reads,
    /// When the replicas of a topic were last told to keep its key index.
    reminded: Mutex<HashMap<TopicId, Instant>>,
    crowds: keys::Crowds,
    gathered: Option<FetchMemory>,
    rack: Option<String>,
}

impl RoutedBrokers {
    /// Routes by the metadata of `feed`. Must be called within a tokio runtime.
    pub fn new(feed: Feed, options: RoutedOptions) -> Self {
        Self::with_nodes(feed, Nodes::new(&options, None), &options)
    }

    /// For a cluster whose only broker is behind `channel`, whatever address it has registered.
    pub fn local(feed: Feed, channel: Channel, options: RoutedOptions) -> Self {
        Self::with_nodes(feed, Nodes::new(&options, Some(channel)), &options)
    }

    fn with_nodes(feed: Feed, nodes: Nodes, options: &RoutedOptions) -> Self {
        let nodes = Arc::new(nodes);
        let appends = Appends::start(feed.clone(), Arc::clone(&nodes), options);
        let reads = Reads::new(feed.clone(), nodes, options.leader_wait_max);
        let (markers, gathered) =
            (Markers::default(), options.gathered_bytes_max.map(FetchMemory::new));
        let (reminded, crowds) = Default::default();
        Self {
            feed,
            appends,
            markers,
            reads,
            reminded,
            crowds,
            gathered,
            rack: options.rack.clone(),
        }
    }

    /// Like [`BrokerPort::produce`]. With a topic id, it never appends to another topic of the same name.
    pub async fn produce_to(
        &self,
        topic_id: Option<TopicId>,
        call: ProduceCall,
    ) -> Result<Produced, Error> {
        self.appends.produce(topic_id, call).await.map_err(errors::for_clients)
    }

    /// Fetches for a Kafka client, and charges unsent records to `memory`. `topic_ids` has one entry for each partition. With an id, the
    /// partition is never read from another topic of the same name.
    ///
    /// As in Kafka, a limit of 0 still brings a first batch, and the high watermark may be behind.
    pub async fn fetch_within(
        &self,
        mut call: FetchCall,
        topic_ids: Vec<Option<TopicId>>,
        memory: &FetchMemory,
    ) -> Vec<FetchedPartition> {
        for asked in &mut call.partitions {
            asked.wanted.max_bytes = asked.wanted.max_bytes.max(1);
        }
        fetch::fetch(&self.reads, call, topic_ids, Counted::UntilSent(memory)).await
    }

    /// Finds an offset for a reader that expects the leader epoch `reader_epoch`.
    pub async fn find_offset(
        &self,
        at: TopicPartition,
        query: OffsetQuery,
        isolation: IsolationLevel,
        reader_epoch: LeaderEpoch,
    ) -> Result<Option<ListedOffset>, Error> {
        self.reads.find_offset(at, query, isolation, reader_epoch).await
    }

    /// Where a leader epoch ends; `None` if the leader's log knows nothing of it. It does not look into a remote log.
    pub async fn find_epoch_end(
        &self,
        at: TopicPartition,
        epoch: LeaderEpoch,
        reader_epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, Error> {
        self.reads.find_epoch_end(at, epoch, reader_epoch, false).await
    }

    /// See [`BrokerPort::epoch_end`].
    pub(crate) async fn search_epoch_end(
        &self,
        at: TopicPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, Error> {
        let found = self.reads.find_epoch_end(at, epoch, LeaderEpoch::NONE, true);
        found.await.map_err(errors::for_clients)
    }

    /// For a call that concerns one broker, whatever it leads. Nothing is retried.
    pub fn client(&self, broker: NodeId) -> Result<BrokerClient<Channel>, Error> {
        self.reads.nodes.reads(&self.feed.image(), broker)
    }

    /// Moves the log start up to `before`; [`Offset::NONE`] asks for everything that is committed. Returns the log start once every live
    /// replica has it, for which the leader `wait`s at most so long.
    pub async fn delete_records(
        &self,
        at: TopicPartition,
        before: Offset,
        wait: Duration,
    ) -> Result<Offset, Error> {
        self.reads.delete_records(at, before, wait).await.map_err(errors::for_clients)
    }
}

#[async_trait]
impl BrokerPort for RoutedBrokers {
    async fn produce(&self, call: ProduceCall) -> Result<Produced, Error> {
        self.produce_to(None, call).await
    }

    async fn fetch(&self, call: FetchCall) -> Result<Vec<FetchedPartition>, Error> {
        let topic_ids = vec![None; call.partitions.len()];
        let counted = self.gathered.as_ref().map_or(Counted::Nowhere, Counted::WhileGathered);
        Ok(fetch::fetch(&self.reads, call, topic_ids, counted).await)
    }

    fn has_room(&self, topic: &TopicName, partition: PartitionIndex, bytes: usize) -> bool {
        let leader =
            self.feed.with_image(|image| image.partition(topic.as_str(), partition)?.leader);
        self.appends.has_room(leader.unwrap_or(NodeId::NONE), bytes)
    }

    fn give_back(&self, fetched: FetchedPartition, next: Offset) {
        if let (Ok(mut rest), Some(origin)) = (fetched.result, fetched.origin) {
            rest.advance(next);
            self.reads.nodes.kept.put_back((origin.log, next), rest, origin.arrivals);
        }
    }

    fn rack(&self) -> Option<&str> {
        self.rack.as_deref()
    }

    async fn list_offset(
        &self,
        topic: TopicName,
        partition: PartitionIndex,
        at: OffsetQuery,
        isolation: IsolationLevel,
    ) -> Result<Option<ListedOffset>, Error> {
        let name = TopicPartition { topic, partition };
        self.reads
            .find_offset(name, at, isolation, LeaderEpoch::NONE)
            .await
            .map_err(errors::for_clients)
    }

    async fn write_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        author: MarkerAuthor,
    ) -> Result<(), Error> {
        self.markers.write(&self.reads, &at, marker, author).await
    }

    async fn describe_producers(
        &self,
        partitions: Vec<TopicPartition>,
        filter: ProducerFilter,
    ) -> Vec<Result<PartitionProducers, Error>> {
        producers::describe(&self.reads, &partitions, filter).await
    }

    async fn describe_configs(&self, target: ConfigTarget) -> Result<Vec<Entry>, Error> {
        match target {
            ConfigTarget::Cluster => Ok(describe_all_brokers(&self.feed.image())),
            target => self.reads.describe_configs(target).await,
        }
    }

    async fn served(&self, index: LogIndex) {
        let waiting = async {
            // The feed has ended: nothing will change any more.
            let Ok(image) = self.feed.wait_for(index).await else { return };
            let brokers = image.live_brokers().map(|node| node.id);
            join_all(brokers.map(|id| self.reads.await_metadata(id, index))).await;
        };
        if tokio::time::timeout(SERVED_WAIT_MAX, waiting).await.is_err() {
            tracing::warn!(%index, "timed out waiting for brokers to apply a metadata change");
        }
    }

    async fn describe_storage(&self, broker: NodeId, sizes: bool) -> Result<BrokerStorage, Error> {
        self.reads.describe_storage(broker, sizes).await
    }

    async fn maintain_replicas(
        &self,
        broker: NodeId,
        call: MaintenanceCall,
    ) -> Result<Vec<ReplicaStatus>, Error> {
        self.reads.maintain_replicas(broker, call).await
    }

    async fn init_producer(&self) -> Result<(ProducerId, ProducerEpoch), Error> {
        self.reads.init_producer().await
    }

    fn routed(&self) -> &Self {
        self
    }
}
