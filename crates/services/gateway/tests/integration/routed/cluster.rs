//! Real brokers, each behind a [`Tap`], and a gateway's way to them. The gateway's metadata is the test's, and may be late or wrong.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_controller_client::{ControllerClient, NodeSession, SessionOptions};
use thalweg_env::SystemClock;
use thalweg_metadata_core::{
    Endpoint, Image, NodeRole, Partition, Position, Record, Registration, samples,
};
use thalweg_metadata_feed::{Feed, Publisher};
use thalweg_proto::admin::v1 as admin;
use thalweg_record::{BatchBuilder, DecompressLimits, records};
use thalweg_routes::{BrokerPort as _, ProduceCall, Produced, RoutedBrokers, RoutedOptions};
use thalweg_rpc::{Error, ServerHandle};
use thalweg_types::{
    Acks, CompressionType, ControllerEpoch, CoordinatorEpoch, DirId, IncarnationId, LeaderEpoch,
    LogIndex, NodeId, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId,
    TopicIdPartition, TopicName, Uuid,
};

use crate::edge::rig::{NOW_MS, Rig};
use crate::nodes::{PATIENCE, until};
use crate::tap::Tap;

pub(crate) struct Cluster {
    pub(crate) routed: Arc<RoutedBrokers>,
    /// The metadata that `routed` goes by.
    pub(crate) feed: Feed,
    publisher: Publisher,
    taps: Vec<Tap>,
    listeners: Mutex<BTreeMap<i32, ServerHandle>>,
    /// The nodes, and a gateway with the true metadata.
    pub(crate) real: Rig,
}

impl Cluster {
    /// Brokers 1, 2, ... and a topic `orders` on all of them, whose partition 0 is led by broker 1, partition 1 by broker 2, and so on.
    pub(crate) async fn start(brokers: i32) -> Self {
        Self::with(brokers, &["orders"], RoutedOptions::default()).await
    }

    pub(crate) async fn with(brokers: i32, topics: &[&str], options: RoutedOptions) -> Self {
        let real = Rig::with_brokers(brokers.try_into().unwrap()).await;
        for topic in topics {
            real.create_on(topic, (1..=brokers).map(|leader| led_by(leader, brokers))).await;
        }
        let (feed, publisher) = Feed::manual(Image::clone(&real.nodes.feed.image()));
        let routed = Arc::new(RoutedBrokers::new(feed.clone(), options));
        let taps = real.nodes.brokers.iter().copied().map(Tap::new).collect();
        let cluster = Self { routed, feed, publisher, taps, listeners: Mutex::default(), real };
        (1..=brokers).for_each(|id| cluster.revive(id));
        cluster
    }

    pub(crate) fn tap(&self, id: i32) -> &Tap {
        &self.taps[usize::try_from(id - 1).unwrap()]
    }

    /// Gives the gateway the true metadata, but for the brokers' ports.
    pub(crate) fn catch_up(&self) {
        self.publisher.replace(Image::clone(&self.real.nodes.feed.image()));
        (1..).take(self.taps.len()).for_each(|id| self.revive(id));
    }

    /// Cuts the gateway's connections to a broker and takes its port away.
    pub(crate) fn kill(&self, id: i32) {
        self.listeners.lock().remove(&id);
    }

    /// The broker is back at another port, and the metadata says so.
    pub(crate) fn revive(&self, id: i32) {
        self.serve(id, self.tap(id));
    }

    /// The gateway finds `tap` when it looks for broker `id`.
    pub(crate) fn serve(&self, id: i32, tap: &Tap) {
        let listener = tap.serve();
        self.register(id, listener.local_addr().unwrap().port(), NodeRole::Broker);
        self.listeners.lock().insert(id, listener);
    }

    /// Makes a broker the leader of partition 0; the gateway is not told.
    pub(crate) async fn elect(&self, topic: &str, leader: i32) {
        self.real.elect(topic, 0, led_by(leader, self.taps.len().try_into().unwrap())).await;
    }

    /// Lets the gateway's metadata say who leads partition 0, in an epoch that outranks every hint. The brokers are not told.
    pub(crate) fn announce(&self, topic: &str, leader: Option<i32>) {
        let old = self.feed.image().partition(topic, PartitionIndex(0)).unwrap().clone();
        let leader_epoch = LeaderEpoch(old.leader_epoch.0 + 100);
        self.announce_state(topic, Partition { leader: leader.map(NodeId), leader_epoch, ..old });
    }

    /// Of partition 0.
    pub(crate) fn announce_state(&self, topic: &str, state: Partition) {
        let (topic_id, partition) = (self.id_of(topic), PartitionIndex(0));
        self.publish(vec![Record::PartitionChanged { topic_id, partition, state }]);
    }

    /// Of partition 0.
    pub(crate) fn true_state(&self, topic: &str) -> Partition {
        self.real.nodes.state(topic, 0)
    }

    /// In the gateway's metadata.
    pub(crate) fn id_of(&self, topic: &str) -> TopicId {
        self.feed.image().topic(topic).unwrap().id
    }

    /// Deletes a topic; the gateway is not told.
    pub(crate) async fn delete(&self, topic: &str) {
        let request =
            admin::DeleteTopicsRequest { names: vec![topic.to_owned()], ..Default::default() };
        self.real.admin().delete_topics(request).await.unwrap();
        self.real.nodes.served().await;
    }

    pub(crate) fn announce_deletion(&self, topic: &str) {
        self.publish(vec![Record::TopicDeleted { topic_id: self.id_of(topic) }]);
    }

    /// Lets the gateway's metadata have a topic of one partition, placed as that of `orders` is.
    pub(crate) fn announce_topic(&self, topic: &str, topic_id: TopicId) {
        let (name, state) = (TopicName::new(topic).unwrap(), self.true_state("orders"));
        self.publish(vec![
            Record::TopicCreated { topic_id, name },
            Record::PartitionRegistered { topic_id, partition: PartitionIndex(0), state },
        ]);
    }

    /// Registers a coordinator at this port with the real controller, and waits until the brokers know that it has partition 0 of `topic`.
    pub(crate) async fn seat_coordinator(&self, topic: &str, port: u16) -> NodeSession {
        let (listener, host) = (Endpoint::INTERNAL.to_owned(), "127.0.0.1".to_owned());
        let options = SessionOptions {
            role: NodeRole::Coordinator,
            identity: DirId(Uuid::from_bytes([1; 16])),
            incarnation: IncarnationId(Uuid::from_bytes([2; 16])),
            endpoints: vec![Endpoint { listener, host, port }],
            rack: None,
            heartbeat_interval: Duration::from_millis(100),
            session_timeout: PATIENCE,
            return_timeout: PATIENCE,
            clock: Arc::new(SystemClock::new()),
        };
        let nodes = &self.real.nodes;
        let controller = ControllerClient::new(nodes.controller.clone());
        let session = NodeSession::start(controller, nodes.feed.clone(), options);
        until(async || self.coordinator_epoch(topic) > 0).await;
        nodes.served().await;
        session
    }

    /// The true one of partition 0, or 0 if it has no coordinator.
    pub(crate) fn coordinator_epoch(&self, topic: &str) -> i32 {
        let id = TopicIdPartition { topic_id: self.id_of(topic), partition: PartitionIndex(0) };
        self.real.nodes.feed.image().coordinator_of(id).map_or(0, |assigned| assigned.epoch.0)
    }

    /// Lets the metadata say that all groups are coordinated by a node at this port.
    pub(crate) fn coordinate(&self, id: i32, port: u16) {
        self.register(id, port, NodeRole::Coordinator);
        self.assign("__consumer_offsets", id);
    }

    /// The same for all transactions, at the node that coordinates the groups.
    pub(crate) fn coordinate_transactions(&self, id: i32) {
        self.assign("__transaction_state", id);
    }

    fn assign(&self, topic: &str, id: i32) {
        let topic_id = TopicId(Uuid::from_bytes([topic.len().try_into().unwrap(); 16]));
        let (partition, node, epoch) = (PartitionIndex(0), Some(NodeId(id)), CoordinatorEpoch(1));
        self.announce_topic(topic, topic_id);
        self.publish(vec![Record::CoordinatorAssigned { topic_id, partition, node, epoch }]);
    }

    /// Lets the metadata have a live node with only an internal listener.
    pub(crate) fn register(&self, id: i32, port: u16, role: NodeRole) {
        self.publish(vec![
            registered(id, port, role),
            Record::NodeUnfenced { node_id: NodeId(id) },
        ]);
    }

    pub(crate) fn publish(&self, facts: Vec<Record>) {
        let index = LogIndex(self.publisher.image().position().index.0 + 1);
        let position = Position { index, controller_epoch: ControllerEpoch(1) };
        self.publisher.apply(position, facts);
    }

    pub(crate) async fn produce(&self, call: ProduceCall) -> Result<Produced, Error> {
        tokio::time::timeout(PATIENCE, self.routed.produce(call)).await.expect("it takes less")
    }

    /// The numbers in a partition's log, in order.
    pub(crate) async fn numbers(&self, topic: &str, partition: i32) -> Vec<i32> {
        let number = |batch: &bytes::Bytes| {
            let records = records(batch, &DecompressLimits::default()).unwrap();
            let record = records.iter().next().unwrap().unwrap();
            String::from_utf8(record.value.unwrap().to_vec()).unwrap().parse().unwrap()
        };
        self.real.nodes.batches(topic, partition).await.iter().map(number).collect()
    }
}

/// To partition 0, with a number as its only record.
pub(crate) fn numbered(topic: &str, number: i32) -> ProduceCall {
    call(topic, BatchBuilder::new(CompressionType::None), number)
}

/// The same from an idempotent producer.
pub(crate) fn idempotent(topic: &str, number: i32) -> ProduceCall {
    let builder = BatchBuilder::new(CompressionType::None).producer(
        ProducerId(7),
        ProducerEpoch(0),
        Sequence(number),
    );
    call(topic, builder, number)
}

pub(crate) fn call(topic: &str, mut builder: BatchBuilder, number: i32) -> ProduceCall {
    builder
        .push(Timestamp(NOW_MS), Some(b"key"), Some(number.to_string().as_bytes()), &[])
        .unwrap();
    ProduceCall {
        topic: TopicName::new(topic).unwrap(),
        partition: PartitionIndex(0),
        batch: builder.finish().unwrap(),
        acks: Acks::All,
        timeout: PATIENCE,
        expected_offset: None,
        transaction: None,
        partition_count: None,
    }
}

fn registered(id: i32, port: u16, role: NodeRole) -> Record {
    let byte = u8::try_from(id).unwrap();
    Record::NodeRegistered(Registration {
        node_id: NodeId(id),
        role,
        dir_id: DirId(Uuid::from_bytes([byte; 16])),
        incarnation: IncarnationId(Uuid::from_bytes([byte + 100; 16])),
        endpoints: vec![Endpoint {
            listener: Endpoint::INTERNAL.to_owned(),
            host: "127.0.0.1".to_owned(),
            port,
        }],
        rack: Some(format!("rack-{id}")),
        fenced: true,
        ..samples::registration(1)
    })
}

/// All brokers, `leader` first.
fn led_by(leader: i32, brokers: i32) -> Vec<i32> {
    (leader..=brokers).chain(1..leader).collect()
}
