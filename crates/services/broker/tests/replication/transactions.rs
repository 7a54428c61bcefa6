//! Transactions at real brokers, reached over sockets as gateways and coordinators reach them. The test plays the coordinators.

mod kafka;
mod markers;
mod verification;

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, poll_immediate};
use thalweg_controller_client::{ControllerClient, NewTopic, NodeSession, SessionOptions};
use thalweg_env::SystemClock;
use thalweg_metadata_core::NodeRole;
use thalweg_record::BatchBuilder;
use thalweg_routes::{
    Bounds, BrokerPort as _, FetchCall, FetchPartition, Fetched, MarkerAuthor, ProduceCall,
    RoutedBrokers, RoutedOptions, Transaction, Wanted,
};
use thalweg_rpc::Error;
use thalweg_types::{
    AbortedRange, Acks, CompressionType, CoordinatorEpoch, DirId, ErrorCode, IncarnationId,
    IsolationLevel, LeaderEpoch, Marker, Offset, Outcome, PartitionIndex, ProducerEpoch,
    ProducerId, Sequence, TRANSACTIONS_TOPIC, Timestamp, TopicIdPartition, TopicName,
    TopicPartition, TransactionProtocol, TransactionResult, Uuid,
};

use crate::rig::{PATIENCE, Rig};

const AUTHOR: MarkerAuthor = MarkerAuthor::Coordinator(PartitionIndex(0));

/// Resolves to the offset of a batch that was sent.
type Sent = BoxFuture<'static, Result<i64, Error>>;

/// Brokers with the topic `orders` on all of them, and a node that `__transaction_state` is assigned to.
struct Cluster {
    rig: Rig,
    routed: Arc<RoutedBrokers>,
    coordinator: NodeSession,
}

/// One transactional producer in one epoch.
#[derive(Debug, Clone, Copy)]
struct Producer {
    id: i64,
    epoch: i16,
    protocol: TransactionProtocol,
}

impl Cluster {
    async fn start(broker_count: usize) -> Self {
        let rig = Rig::new(broker_count).await;
        let coordinator = register_coordinator(&rig, 1).await;
        let topic = NewTopic {
            partition_count: 1,
            replication_factor: 1,
            ..NewTopic::with_defaults(TRANSACTIONS_TOPIC)
        };
        let controller = ControllerClient::new(rig.controller_channel());
        let created = controller.create_topics(vec![topic], false).await.unwrap();
        assert!(created.items.iter().all(Result::is_ok), "{created:?}");
        let replicas: Vec<_> = (1..=broker_count).collect();
        rig.create("orders", &replicas, broker_count.min(2)).await;
        let routed = Arc::new(RoutedBrokers::new(rig.feed(), RoutedOptions::default()));
        let cluster = Self { rig, routed, coordinator };
        cluster.rig.until("assigned", || cluster.coordinator_epoch().0 > 0).await;
        cluster
    }

    async fn stop(self) {
        drop((self.routed, self.coordinator));
        self.rig.stop().await;
    }

    fn coordinator_epoch(&self) -> CoordinatorEpoch {
        let image = self.rig.image();
        let topic_id = image.topic(TRANSACTIONS_TOPIC).unwrap().id;
        let assigned =
            image.coordinator_of(TopicIdPartition { topic_id, partition: PartitionIndex(0) });
        assigned.map_or(CoordinatorEpoch(0), |assigned| assigned.epoch)
    }

    /// Hands the batch over before it returns, so that batches are sent in the order of the calls.
    async fn send(&self, call: ProduceCall) -> Sent {
        let routed = Arc::clone(&self.routed);
        let mut sent = async move { Ok(routed.produce(call).await?.base_offset.0) }.boxed();
        match poll_immediate(&mut sent).await {
            Some(result) => std::future::ready(result).boxed(),
            None => sent,
        }
    }

    /// Appends the first batch of a transaction to `orders`.
    async fn begin(&self, producer: Producer, sequence: i32) -> i64 {
        let sent = self.send(producer.call("orders", sequence)).await;
        self.rig.coordinators.next().await.confirm();
        sent.await.unwrap()
    }

    /// Appends a batch that belongs to no transaction. Everything sent before it has then reached the broker.
    async fn plain(&self, topic: &str) -> i64 {
        let batch = filled(BatchBuilder::new(CompressionType::None), 1);
        self.send(call(topic, batch)).await.await.unwrap()
    }

    /// What the current coordinator writes at the end of the producer's transaction.
    fn marker(&self, producer: Producer, result: TransactionResult) -> Marker {
        let raised = i16::from(producer.protocol == TransactionProtocol::V2);
        Marker {
            producer_id: ProducerId(producer.id),
            producer_epoch: ProducerEpoch(producer.epoch + raised),
            coordinator_epoch: self.coordinator_epoch(),
            result,
            protocol: producer.protocol,
        }
    }

    async fn end(&self, producer: Producer, result: TransactionResult) -> Result<(), Error> {
        self.routed.write_marker(at("orders"), self.marker(producer, result), AUTHOR).await
    }

    /// Reads `orders` as `read_committed`.
    async fn read(&self, offset: i64, max_bytes: usize, max_wait: Duration) -> Fetched {
        let TopicPartition { topic, partition } = at("orders");
        let wanted = Wanted { offset: Offset(offset), max_bytes, reader_epoch: LeaderEpoch::NONE };
        let isolation = IsolationLevel::ReadCommitted;
        let call = FetchCall {
            partitions: vec![FetchPartition { topic, partition, wanted }],
            bounds: Bounds { min_bytes: 1, max_bytes, max_wait, isolation },
            rack: String::new(),
        };
        self.routed.fetch(call).await.unwrap().remove(0).result.unwrap()
    }

    async fn read_now(&self, offset: i64) -> Fetched {
        self.read(offset, 1 << 20, Duration::ZERO).await
    }

    fn log_end(&self, broker: usize, topic: &str) -> i64 {
        self.rig.log(broker, topic).offsets().log_end().0
    }

    /// The value of one of a broker's series.
    fn metric(&self, broker: usize, series: &str) -> f64 {
        let text = self.rig.nodes[&broker].registry.encode().unwrap();
        let prefix = format!("thalweg_broker_{series} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&prefix));
        value.unwrap_or_else(|| panic!("no {series} in {text}")).parse().unwrap()
    }
}

impl Producer {
    fn v1(id: i64) -> Self {
        Self { id, epoch: 0, protocol: TransactionProtocol::V1 }
    }

    fn v2(id: i64) -> Self {
        Self { id, epoch: 0, protocol: TransactionProtocol::V2 }
    }

    fn in_epoch(self, epoch: i16) -> Self {
        Self { epoch, ..self }
    }

    fn transactional_id(self) -> String {
        format!("producer-{}", self.id)
    }

    /// A batch of one record.
    fn batch(self, sequence: i32, value_bytes: usize) -> BytesMut {
        let (id, epoch) = (ProducerId(self.id), ProducerEpoch(self.epoch));
        let builder = BatchBuilder::new(CompressionType::None);
        filled(builder.producer(id, epoch, Sequence(sequence)).transactional(), value_bytes)
    }

    fn call(self, topic: &str, sequence: i32) -> ProduceCall {
        let transaction =
            Transaction { id: self.transactional_id().into(), protocol: self.protocol };
        ProduceCall { transaction: Some(transaction), ..call(topic, self.batch(sequence, 1)) }
    }

    fn aborted(self, first_offset: i64, last_offset: i64) -> AbortedRange {
        let [first_offset, last_offset] = [first_offset, last_offset].map(Offset);
        AbortedRange { producer_id: ProducerId(self.id), first_offset, last_offset }
    }
}

async fn register_coordinator(rig: &Rig, number: u8) -> NodeSession {
    let options = SessionOptions {
        role: NodeRole::Coordinator,
        identity: DirId(Uuid::from_bytes([number; 16])),
        incarnation: IncarnationId(Uuid::from_bytes([number; 16])),
        endpoints: Vec::new(),
        rack: None,
        heartbeat_interval: Duration::from_millis(100),
        session_timeout: Duration::from_secs(4),
        return_timeout: Duration::from_secs(1),
        clock: Arc::new(SystemClock::new()),
    };
    let controller = ControllerClient::new(rig.controller_channel());
    let session = NodeSession::start(controller, rig.feed(), options);
    let node = session.registered().await.unwrap().node_id;
    rig.until("the coordinator is live", || rig.image().is_live(node)).await;
    session
}

fn at(topic: &str) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).unwrap(), partition: PartitionIndex(0) }
}

fn call(topic: &str, batch: BytesMut) -> ProduceCall {
    let TopicPartition { topic, partition } = at(topic);
    ProduceCall {
        topic,
        partition,
        batch,
        acks: Acks::All,
        timeout: PATIENCE,
        expected_offset: None,
        transaction: None,
        partition_count: None,
    }
}

fn filled(mut builder: BatchBuilder, value_bytes: usize) -> BytesMut {
    builder.push(Timestamp(1_000), Some(b"key"), Some(&vec![7; value_bytes]), &[]).unwrap();
    builder.finish().unwrap()
}

/// The code of a refusal, which must be definite.
#[track_caller]
fn refusal<T: std::fmt::Debug>(result: Result<T, Error>) -> ErrorCode {
    let error = result.unwrap_err();
    assert_eq!(error.outcome, Outcome::NotApplied, "{error}");
    error.code
}
