//! A gateway on loopback, with everything it needs behind it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_access::Authorizer;
use thalweg_controller_client::ControllerClient;
use thalweg_env::{Clock as _, SimClock, SystemClock};
use thalweg_gateway::{Gateway, GatewayHandle, GatewayOptions, Metrics, Parts};
use thalweg_metadata_core::{Image, Record};
use thalweg_metadata_feed::Feed;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::producer::v1 as producer;
use thalweg_routes::{CoordinatorPort, RoutedBrokers, RoutedCoordinators, RoutedOptions};
use thalweg_rpc::{Error, MESSAGE_BYTES_MAX, ServerHandle, channel};
use thalweg_telemetry::Registry;
use thalweg_types::{CompressionType, ErrorCode, NodeId, Outcome, Timestamp};
use tonic::transport::Channel;
use tonic::{Response, Streaming};

use crate::edge::faults::Coordinators;
use crate::nodes::{Nodes, until};
use crate::tap::Tap;
use admin::admin_client::AdminClient;
use consumer::consumer_client::ConsumerClient;
use producer::producer_client::ProducerClient;

pub(crate) const NOW_MS: i64 = 1_700_000_000_000;

pub(crate) struct Rig {
    /// Every call of the gateway to a broker goes through this to broker 1.
    pub(crate) broker: Tap,
    pub(crate) coordinator: Arc<Coordinators>,
    pub(crate) registry: Registry,
    pub(crate) gateway: GatewayHandle,
    pub(crate) channel: Channel,
    pub(crate) nodes: Nodes,
    _tap: ServerHandle,
}

/// The responses of a streaming call. A refusal reads like an error after the headers, as it does in most libraries.
pub(crate) struct Responses<T>(pub(crate) tonic::Result<Response<Streaming<T>>>);

impl<T> Responses<T> {
    pub(crate) async fn message(&mut self) -> tonic::Result<Option<T>> {
        self.0.as_mut().map_err(|refusal| refusal.clone())?.get_mut().message().await
    }
}

impl Rig {
    /// With the topics given, of so many partitions each, and without a coordinator.
    pub(crate) async fn start(topics: &[(&str, u32)]) -> Self {
        let rig = Self::with_brokers(1).await;
        rig.create(topics).await;
        // A test that holds the broker's answers back would otherwise hold back a refusal, and so the retry.
        rig.nodes.served().await;
        rig
    }

    pub(crate) async fn with_brokers(count: usize) -> Self {
        let nodes = Nodes::start(count).await;
        Self::serve(nodes.feed.clone(), nodes).await
    }

    pub(crate) async fn with_coordinator(topics: &[(&str, u32)]) -> Self {
        let mut rig = Self::start(topics).await;
        rig.nodes.add_coordinator().await;
        rig
    }

    /// With a topic `orders` of two partitions. Broker 2 has taken the `foreign` one over, so broker 1 refuses it.
    pub(crate) async fn with_foreign_partition(foreign: i32) -> Self {
        let rig = Self::with_brokers(2).await;
        rig.create_on("orders", std::iter::repeat_n(vec![1, 2], 2)).await;
        rig.elect("orders", foreign, vec![2, 1]).await;
        rig
    }

    /// Replaces the gateway by one whose metadata has these facts too, and never changes.
    pub(crate) async fn pretend(self, facts: &[Record]) -> Self {
        let mut image = Image::clone(&self.nodes.feed.image());
        for fact in facts {
            image.apply(image.position(), fact);
        }
        Self::serve(Feed::manual(image).0, self.nodes).await
    }

    async fn serve(feed: Feed, nodes: Nodes) -> Self {
        let broker = Tap::new(nodes.brokers[0]);
        let tap = broker.serve();
        let to_tap = channel(&tap.local_addr().unwrap().to_string()).unwrap();
        let controller = ControllerClient::new(nodes.controller.clone());
        let coordinator = RoutedCoordinators::new(feed.clone(), controller);
        let coordinator = Arc::new(Coordinators::new(coordinator));
        let port = Arc::new(RoutedBrokers::local(feed.clone(), to_tap, RoutedOptions::default()));
        let mut options = GatewayOptions::default();
        if nodes.brokers.len() > 1 {
            // Broker 1 will never lead a partition that it does not lead now.
            options.leader_wait_max = Duration::ZERO;
        }
        let (gateway, channel, registry) =
            gateway(&nodes, feed, port, coordinator.clone(), options).await;
        Self { broker, coordinator, registry, gateway, channel, nodes, _tap: tap }
    }

    pub(crate) async fn create(&self, topics: &[(&str, u32)]) {
        if topics.is_empty() {
            return;
        }
        let topics = topics.iter().map(|(name, partition_count)| admin::NewTopic {
            name: (*name).to_owned(),
            partition_count: *partition_count,
            ..Default::default()
        });
        self.create_as(topics.collect()).await;
    }

    /// With these replicas for each partition.
    pub(crate) async fn create_on(&self, topic: &str, replicas: impl Iterator<Item = Vec<i32>>) {
        let assign = |(partition, replicas)| admin::ReplicaAssignment { partition, replicas };
        let (name, assignments) = (topic.to_owned(), (0..).zip(replicas).map(assign).collect());
        self.create_as(vec![admin::NewTopic { name, assignments, ..Default::default() }]).await;
        self.nodes.served().await;
    }

    /// Makes the first of `replicas` the leader.
    pub(crate) async fn elect(&self, topic: &str, partition: i32, replicas: Vec<i32>) {
        let leader = Some(NodeId(replicas[0]));
        let at = admin::TopicPartition { topic: topic.to_owned(), partition };
        let reassignments = vec![admin::Reassignment { partition: Some(at.clone()), replicas }];
        self.admin().reassign(admin::ReassignRequest { reassignments }).await.unwrap();
        let election = admin::ElectPreferredLeadersRequest { partitions: vec![at] };
        until(async || {
            self.admin().elect_preferred_leaders(election.clone()).await.unwrap();
            self.nodes.state(topic, partition).leader == leader
        })
        .await;
        self.nodes.served().await;
    }

    pub(crate) async fn create_as(&self, topics: Vec<admin::NewTopic>) {
        let request = admin::CreateTopicsRequest { topics, validate_only: false };
        let answer = self.admin().create_topics(request).await.unwrap().into_inner();
        assert!(answer.topics.iter().all(|topic| topic.error.is_none()), "{answer:?}");
    }

    pub(crate) fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel.clone())
    }

    pub(crate) fn producer(&self) -> ProducerClient<Channel> {
        ProducerClient::new(self.channel.clone()).max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn consumer(&self) -> ConsumerClient<Channel> {
        ConsumerClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Produces and expects success.
    pub(crate) async fn produce(
        &self,
        request: producer::ProduceRequest,
    ) -> producer::ProduceResponse {
        self.producer().produce(request).await.unwrap().into_inner()
    }

    /// Produces and expects a refusal.
    pub(crate) async fn refused(&self, request: producer::ProduceRequest) -> Error {
        Error::from(self.producer().produce(request).await.unwrap_err())
    }
}

/// A gateway whose clock stands at [`NOW_MS`], a channel to it, and its metrics.
pub(crate) async fn gateway(
    nodes: &Nodes,
    feed: Feed,
    broker: Arc<RoutedBrokers>,
    coordinators: Arc<dyn CoordinatorPort>,
    options: GatewayOptions,
) -> (GatewayHandle, Channel, Registry) {
    let (registry, clock) = (Registry::new(), Arc::new(SimClock::new(Timestamp(NOW_MS))));
    let parts = Parts {
        session: None,
        audit: thalweg_audit::Recorder::new(clock.clone()),
        broker,
        coordinators,
        authorizer: Authorizer::new(feed.clone(), clock.clone()),
        feed,
        controller: nodes.controller.clone(),
        clock,
        metrics: Arc::new(Metrics::register(&registry)),
    };
    // The brokers go by the real time, so a request id must last until then.
    let request_id_window_ms = options.request_id_window_ms + SystemClock::new().now().0 - NOW_MS;
    let options = GatewayOptions { request_id_window_ms, ..options };
    let gateway = Gateway::serve("127.0.0.1:0".parse().unwrap(), options, parts).await.unwrap();
    let channel = channel(&gateway.local_addr().to_string()).unwrap();
    (gateway, channel, registry)
}

// ------------------------------------------------------------------- Builders

pub(crate) fn record(key: Option<&str>, value: &str) -> producer::Record {
    producer::Record {
        key: key.map(|key| Bytes::copy_from_slice(key.as_bytes())),
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
        ..Default::default()
    }
}

/// To partition 0.
pub(crate) fn values(topic: &str, values: &[&str]) -> producer::ProduceRequest {
    let records = values.iter().map(|value| record(None, value)).collect();
    producer::ProduceRequest { partition: Some(0), ..records_to(topic, records) }
}

pub(crate) fn records_to(topic: &str, records: Vec<producer::Record>) -> producer::ProduceRequest {
    producer::ProduceRequest {
        topic: topic.to_owned(),
        payload: Some(producer::produce_request::Payload::Records(producer::Records { records })),
        ..Default::default()
    }
}

pub(crate) fn batch_to(topic: &str, batch: Bytes) -> producer::ProduceRequest {
    producer::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(0),
        payload: Some(producer::produce_request::Payload::Batch(batch)),
        ..Default::default()
    }
}

pub(crate) fn batch(compression: CompressionType, values: &[&str]) -> Bytes {
    let mut builder = thalweg_record::BatchBuilder::new(compression);
    for value in values {
        builder.push(Timestamp(NOW_MS), None, Some(value.as_bytes()), &[]).unwrap();
    }
    builder.finish().unwrap().freeze()
}

pub(crate) fn from(topic: &str, partition: i32, offset: i64) -> consumer::FetchPartition {
    consumer::FetchPartition { topic: topic.to_owned(), partition, offset, ..Default::default() }
}

pub(crate) fn texts(partition: &consumer::FetchedPartition) -> Vec<String> {
    let text = |record: &consumer::Record| {
        String::from_utf8(record.value.as_ref().unwrap().to_vec()).unwrap()
    };
    partition.records.iter().map(text).collect()
}

pub(crate) fn assert_refused(error: &Error, code: ErrorCode) {
    assert_eq!((error.code, error.outcome), (code, Outcome::NotApplied), "{error}");
}
