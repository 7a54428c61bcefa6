//! A controller, brokers and a coordinator in the test's process, on loopback and in a temporary directory.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_metadata_core::{Image, Partition};
use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_node::{Node, StartError};
use thalweg_record::Batches;
use thalweg_routes::{BrokerPort as _, LeaderLog, RoutedBrokers, RoutedOptions};
use thalweg_rpc::LeaderChannel;
use thalweg_settings::{Layers, Service};
use thalweg_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use tokio::time::{Instant, sleep};

/// Far more than anything takes on a machine that does much else.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

const ANY_PORT: &str = "127.0.0.1:0";

/// Free ports, little disk space, short waits, and sessions that outlast a busy machine.
const SETTINGS: &[(&str, &str)] = &[
    ("operations.address", ANY_PORT),
    ("broker.kafka.address", ANY_PORT),
    ("broker.internal.address", ANY_PORT),
    ("broker.heartbeat_interval_ms", "100"),
    ("broker.session_timeout_ms", "60000"),
    ("broker.return_timeout_ms", "60000"),
    ("broker.disk_reserve_bytes", "0"),
    ("broker.journal.file_bytes", "4194304"),
    ("broker.log.retention_ms", "7200000"),
    ("broker.offsets_topic_partitions", "1"),
    ("broker.offsets_topic_replication_factor", "1"),
    ("broker.transactions_topic_partitions", "3"),
    ("broker.transactions_topic_replication_factor", "1"),
    ("coordinator.kafka.address", ANY_PORT),
    ("coordinator.internal.address", ANY_PORT),
    ("coordinator.heartbeat_interval_ms", "100"),
    ("coordinator.session_timeout_ms", "60000"),
    ("coordinator.groups.initial_rebalance_delay_ms", "50"),
    ("coordinator.groups.session_timeout_min_ms", "1000"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "100"),
    ("coordinator.groups.consumer_heartbeat_interval_min_ms", "100"),
    ("coordinator.groups.offset_metadata_bytes_max", "64"),
];

pub(crate) struct Nodes {
    pub(crate) controller: LeaderChannel,
    pub(crate) feed: Feed,
    /// The internal listeners of brokers 1, 2, ...
    pub(crate) brokers: Vec<SocketAddr>,
    /// Reaches the brokers without faults.
    pub(crate) direct: Arc<RoutedBrokers>,
    controller_address: String,
    running: Vec<Node>,
    dir: TempDir,
}

impl Nodes {
    /// Broker `n` is in rack `rack-n`.
    pub(crate) async fn start(broker_count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (first, controller_address) = start_controller(&dir).await;
        let controller = controllers(vec![controller_address.clone()]).unwrap();
        let feed = Feed::start(controller.clone(), FeedOptions::default());
        let direct = RoutedBrokers::new(feed.clone(), RoutedOptions::default()).into();
        let (running, brokers) = (vec![first], Vec::new());
        let mut nodes =
            Self { controller, feed, brokers, direct, controller_address, running, dir };
        for id in 1..=broker_count {
            let data_dir = format!("{}/broker-{id}", nodes.dir.path().display());
            let own = [("broker.data_dir", &*data_dir), ("broker.rack", &*format!("rack-{id}"))];
            let address = nodes.add(Service::Broker, &own).await;
            nodes.brokers.push(address);
        }
        nodes.until_metadata(|image| image.live_brokers().count() == broker_count).await;
        nodes
    }

    pub(crate) async fn add_coordinator(&mut self) {
        self.add(Service::Coordinator, &[]).await;
        self.until_metadata(|image| image.live_coordinators().count() == 1).await;
    }

    /// Stops a broker as a crash would. It stays in the metadata, live and in sync, until its session ends.
    pub(crate) async fn crash(&mut self, id: usize) {
        let address = Some(self.brokers[id - 1]);
        self.running.retain(|node| node.address("internal") != address);
        // Its tasks are only aborted, and may still answer. The last of them lets go of the directory.
        let lock = self.dir.path().join(format!("broker-{id}/logs/.lock"));
        until(async || std::fs::File::open(&lock).unwrap().try_lock().is_ok()).await;
    }

    async fn add(&mut self, service: Service, own: &[(&'static str, &str)]) -> SocketAddr {
        let own = [own, &[("cluster.controllers", &*self.controller_address)]].concat();
        let node = start(service, &own).await.unwrap();
        let address = node.address("internal").unwrap();
        self.running.push(node);
        address
    }

    pub(crate) async fn until_metadata(&self, is_so: impl Fn(&Image) -> bool) {
        until(async || is_so(&self.feed.image())).await;
    }

    /// Waits until all brokers go by the metadata that [`Self::feed`] has now.
    pub(crate) async fn served(&self) {
        self.direct.served(self.feed.image().position().index).await;
    }

    pub(crate) fn state(&self, topic: &str, partition: i32) -> Partition {
        self.feed.image().partition(topic, PartitionIndex(partition)).unwrap().clone()
    }

    /// The committed batches of a partition, as they are in the log.
    pub(crate) async fn batches(&self, topic: &str, partition: i32) -> Vec<Bytes> {
        let log = LeaderLog::new(self.direct.clone(), at(topic, partition));
        let whole = Bytes::from(log.read(Offset::ZERO, 1 << 24).await.unwrap().concat());
        Batches::new(&whole).map(|batch| whole.slice_ref(batch.unwrap().1)).collect()
    }

    pub(crate) async fn until_batches(&self, topic: &str, partition: i32, count: usize) {
        // The leader of a new topic may not have opened its replica yet.
        let log = LeaderLog::new(self.direct.clone(), at(topic, partition));
        until(async || log.read(Offset::ZERO, 1).await.is_ok()).await;
        until(async || self.batches(topic, partition).await.len() >= count).await;
    }
}

pub(crate) async fn until(mut is_so: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !is_so().await {
        assert!(Instant::now() < end, "the condition did not come true in time");
        sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) fn at(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).unwrap(), partition: PartitionIndex(partition) }
}

/// A voter must know its port before it starts, and another test may take that port first.
async fn start_controller(dir: &TempDir) -> (Node, String) {
    loop {
        let address = TcpListener::bind(ANY_PORT).unwrap().local_addr().unwrap().to_string();
        let own = [
            ("controller.node_id", "7"),
            ("controller.voters", &*format!("7@{address}")),
            ("controller.internal.address", &*address),
            ("controller.data_dir", &*format!("{}/controller", dir.path().display())),
        ];
        match start(Service::Controller, &own).await {
            Err(StartError::Listen { .. }) => {}
            started => return (started.unwrap(), address),
        }
    }
}

async fn start(service: Service, own: &[(&'static str, &str)]) -> Result<Node, StartError> {
    let set = |layers: Layers, &(key, value): &(_, &str)| layers.flag(key, key, Some(value));
    let loaded = SETTINGS.iter().chain(own).fold(Layers::new(), set).load(service).unwrap();
    Box::pin(Node::start(service, &loaded, &|_, _| Ok(()))).await
}
