//! A small cluster in one process: a controller, and brokers that replicate over real sockets.
//!
//! Each broker has its own pipe to the controller, which a test may cut. A broker's data directory survives its restarts.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_broker::error::FetchError;
use thalweg_broker::fetch::{FetchCall, FetchPartition, Replicas};
use thalweg_broker::{
    Broker, BrokerOptions, InternalService, InternalStreams, LogEvents, Metrics, Partition, Parts,
    TopicRef,
};
use thalweg_controller::{Controller, ControllerOptions, Handle};
use thalweg_controller_client::ControllerClient;
use thalweg_env::{OsRandom, Random, SystemClock, fs::RealFs};
use thalweg_metadata_core::{Endpoint, Image};
use thalweg_metadata_feed::{Feed, FeedOptions};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_record::{BatchBuilder, Batches, DecompressLimits, records};
use thalweg_routes::{Bounds, Fetched, Wanted};
use thalweg_rpc::{Routes, Server, ServerHandle, ServerOptions, channel_in_memory};
use thalweg_storage::{Log, LogDir, LogDirOptions, OpenError, Reserve};
use thalweg_telemetry::Registry;
use thalweg_testkit::assert_in_time;
use thalweg_types::{
    Acks, CompressionType, IncarnationId, IsolationLevel, LeaderEpoch, NodeId, Offset,
    PartitionIndex, Timestamp, Uuid,
};

use crate::coordinators::Coordinators;

/// Far longer than any step takes, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Long enough that a busy machine seldom misses it, short enough to wait for.
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) struct Rig {
    dir: tempfile::TempDir,
    controller: Handle,
    /// The transport of brokers that are started from now on.
    pub(crate) transport: Transport,
    pub(crate) retention_check_interval: Duration,
    /// The verifier of all brokers.
    pub(crate) coordinators: Arc<Coordinators>,
    pub(crate) nodes: BTreeMap<usize, Node>,
}

/// The transport over which a leader serves its followers.
#[derive(Clone, Copy)]
pub(crate) enum Transport {
    Frames,
    Grpc,
}

/// A running broker.
pub(crate) struct Node {
    pub(crate) broker: Arc<Broker>,
    pub(crate) registry: Registry,
    log_dir: Weak<LogDir>,
    /// The server end of its pipe to the controller.
    controller: Option<ServerHandle>,
    internal: ServerHandle,
    /// Gateways' streams end when this is dropped.
    streams: InternalStreams,
}

impl Rig {
    /// Starts a controller and `count` brokers.
    pub(crate) async fn new(count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("metadata");
        std::fs::create_dir_all(&place).unwrap();
        let mut options = ControllerOptions::new(place, Arc::new(RealFs), Arc::new(OsRandom));
        options.session_timeout = SESSION_TIMEOUT;
        let controller = Controller::start(options).await.unwrap();
        let mut rig = Self {
            dir,
            controller,
            transport: Transport::Frames,
            retention_check_interval: BrokerOptions::RETENTION_CHECK_INTERVAL,
            coordinators: Arc::default(),
            nodes: BTreeMap::new(),
        };
        for number in 1..=count {
            rig.start(number).await;
        }
        rig
    }

    /// Starts a broker on its directory, for the first time or again.
    pub(crate) async fn start(&mut self, number: usize) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (controller, connector) = Server::new(ServerOptions::default())
            .serve_in_memory(Routes::new().with(self.controller.service()));
        let channel = channel_in_memory(connector);
        let events = LogEvents::new();
        let place = self.place(number);
        let log_dir = Arc::new(open(&place, &events).await);
        let kept = Arc::downgrade(&log_dir);
        let registry = Registry::new();
        let broker = Broker::start(Parts {
            options: BrokerOptions {
                retention_check_interval: self.retention_check_interval,
                ..options(address)
            },
            log_dir,
            events,
            feed: Feed::start(channel.clone(), FeedOptions::default()),
            controller: ControllerClient::new(channel),
            verifier: Arc::clone(&self.coordinators) as _,
            metrics: registry.register(Metrics::register),
            clock: Arc::new(SystemClock::new()),
        })
        .await
        .unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        let server = ServerOptions {
            drain_time_max: Duration::from_millis(100),
            ..ServerOptions::default()
        };
        let (service, streams) = InternalService::new(Arc::clone(&broker));
        let routes = match self.transport {
            Transport::Frames => broker.replication_service().add_to(Routes::new()),
            Transport::Grpc => Routes::new().with(broker.replication_service().into_server()),
        };
        let internal = Server::new(server).serve_on(listener, service.add_to(routes)).unwrap();
        let controller = Some(controller);
        let node = Node { broker, registry, log_dir: kept, controller, internal, streams };
        self.nodes.insert(number, node);
    }

    /// Where a broker keeps its logs.
    pub(crate) fn place(&self, number: usize) -> PathBuf {
        self.dir.path().join(number.to_string())
    }

    /// Stops a broker as a crash would.
    pub(crate) async fn kill(&mut self, number: usize) {
        let Node { broker, log_dir, controller, internal, streams, .. } =
            self.nodes.remove(&number).unwrap();
        drop((internal, streams, controller, broker));
        // Wait until the work in progress has released the log directory.
        self.until("dead", || log_dir.strong_count() == 0).await;
    }

    /// Cuts the broker off from the controller and its metadata.
    pub(crate) fn cut_from_controller(&mut self, number: usize) {
        self.nodes.get_mut(&number).unwrap().controller = None;
    }

    pub(crate) async fn stop_one(&mut self, number: usize) {
        let Node { broker, log_dir, controller, internal, streams, .. } =
            self.nodes.remove(&number).unwrap();
        drop(streams);
        internal.shutdown().await;
        broker.shutdown().await;
        drop((broker, controller));
        self.until("stopped", || log_dir.strong_count() == 0).await;
    }

    pub(crate) async fn stop(mut self) {
        for (_, node) in std::mem::take(&mut self.nodes) {
            node.internal.shutdown().await;
            node.broker.shutdown().await;
        }
        self.controller.shutdown().await;
    }

    /// Where other brokers call this one.
    pub(crate) fn internal(&self, number: usize) -> String {
        let endpoint = &self.nodes[&number].broker.options().endpoints[0];
        format!("{}:{}", endpoint.host, endpoint.port)
    }

    // ---- Metadata ----

    pub(crate) fn feed(&self) -> Feed {
        self.controller.feed().clone()
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.controller.feed().image()
    }

    /// A topic of one partition, with replicas on these brokers, the first as its leader.
    pub(crate) async fn create(&self, name: &str, replicas: &[usize], min_isr: usize) {
        let assignment = proto::Assignment {
            partition: 0,
            replicas: replicas.iter().map(|number| self.nodes[number].broker.node_id().0).collect(),
        };
        let topic = proto::NewTopic {
            automatic: false,
            name: name.to_owned(),
            partition_count: -1,
            replication_factor: -1,
            assignments: vec![assignment],
            configs: vec![proto::ConfigEntry {
                name: "min.insync.replicas".to_owned(),
                value: Some(min_isr.to_string()),
            }],
        };
        let request = proto::CreateTopicsRequest { topics: vec![topic], validate_only: false };
        let answer = self.controller_client().create_topics(request).await.unwrap().into_inner();
        assert_eq!(answer.topics[0].error, None);
        let created = thalweg_types::LogIndex(answer.index);
        for node in self.nodes.values() {
            node.broker.served(created).await;
        }
    }

    /// Begins to move the partition to these brokers, and returns their ids.
    pub(crate) async fn begin_move(&self, topic: &str, replicas: &[usize]) -> Vec<NodeId> {
        let wanted: Vec<_> = replicas.iter().map(|number| node_id(self, *number)).collect();
        let target = Some(proto::NodeList { node_ids: wanted.iter().map(|id| id.0).collect() });
        let moves = vec![proto::Move { topic: topic.to_owned(), partition: 0, target }];
        let answer = self.controller_client().reassign(proto::ReassignRequest { moves }).await;
        assert_eq!(answer.unwrap().into_inner().partitions[0].error, None);
        wanted
    }

    /// Moves the partition to these brokers and makes the first of them its leader.
    pub(crate) async fn move_to(&self, topic: &str, replicas: &[usize]) {
        let wanted = self.begin_move(topic, replicas).await;
        self.until("moved", || self.state(topic).replicas == wanted).await;
        self.in_sync(topic, wanted.len()).await;
        let request = proto::ElectPreferredLeadersRequest { partitions: Vec::new(), all: true };
        self.controller_client().elect_preferred_leaders(request).await.unwrap();
        assert_eq!(self.leader(topic), Some(replicas[0]));
    }

    /// Runs an unclean election.
    pub(crate) async fn elect_unclean(
        &self,
        topic: &str,
        validate_only: bool,
    ) -> proto::UncleanElection {
        let partition = proto::PartitionName { topic: topic.to_owned(), partition: 0 };
        let request =
            proto::ElectUncleanLeadersRequest { partitions: vec![partition], validate_only };
        let answer = self.controller_client().elect_unclean_leaders(request).await.unwrap();
        answer.into_inner().partitions.remove(0)
    }

    /// Sets a config of all brokers, and waits until they have applied it.
    pub(crate) async fn configure_all(&self, name: &str, value: &str) {
        let target = proto::config_target::Target::Cluster(proto::config_target::Cluster {});
        let change = proto::ConfigChange {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            edit: proto::ConfigEdit::Unspecified.into(),
        };
        let resource = proto::ConfigAlteration {
            target: Some(proto::ConfigTarget { target: Some(target) }),
            changes: vec![change],
            replace: false,
        };
        let request =
            proto::AlterConfigsRequest { resources: vec![resource], validate_only: false };
        let answer = self.controller_client().alter_configs(request).await.unwrap().into_inner();
        assert_eq!(answer.resources[0].error, None);
        for node in self.nodes.values() {
            node.broker.served(thalweg_types::LogIndex(answer.index)).await;
        }
    }

    pub(crate) fn controller_client(
        &self,
    ) -> proto::controller_client::ControllerClient<tonic::transport::Channel> {
        proto::controller_client::ControllerClient::new(self.controller_channel())
    }

    pub(crate) fn controller_channel(&self) -> tonic::transport::Channel {
        let (server, connector) = Server::new(ServerOptions::default())
            .serve_in_memory(Routes::new().with(self.controller.service()));
        // Serves to the end of the test.
        std::mem::forget(server);
        channel_in_memory(connector)
    }

    pub(crate) fn leader(&self, topic: &str) -> Option<usize> {
        let leader = self.state(topic).leader?;
        self.nodes.iter().find(|(_, node)| node.broker.node_id() == leader).map(|(at, _)| *at)
    }

    pub(crate) fn state(&self, topic: &str) -> thalweg_metadata_core::Partition {
        self.image().topic(topic).unwrap().partitions[&PartitionIndex(0)].clone()
    }

    /// Waits until `count` replicas are in sync.
    pub(crate) async fn in_sync(&self, topic: &str, count: usize) {
        self.until(&format!("{count} in sync"), || self.state(topic).isr.len() == count).await;
    }

    pub(crate) async fn until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        let began = tokio::time::Instant::now();
        while !is_so() {
            let state: Vec<_> = self.image().topics().cloned().collect();
            assert!(began.elapsed() < PATIENCE, "never: {what}; {state:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    // ---- Records ----

    pub(crate) fn partition(&self, number: usize, topic: &str) -> Arc<Partition> {
        self.nodes[&number].broker.partition(&TopicRef::Name(topic), PartitionIndex(0)).unwrap()
    }

    pub(crate) fn log(&self, number: usize, topic: &str) -> Arc<Log> {
        Arc::clone(self.partition(number, topic).log())
    }

    /// A fetch from one broker that does not wait.
    pub(crate) fn reading(
        &self,
        number: usize,
        topic: &str,
        from: i64,
        followers_too: bool,
    ) -> FetchCall {
        let wanted = FetchPartition {
            target: Ok(self.partition(number, topic)),
            wanted: Wanted {
                offset: Offset(from),
                max_bytes: 1 << 20,
                reader_epoch: LeaderEpoch::NONE,
            },
        };
        FetchCall {
            partitions: vec![wanted],
            first: 0,
            bounds: Bounds {
                min_bytes: 0,
                max_bytes: 1 << 20,
                max_wait: Duration::ZERO,
                isolation: IsolationLevel::ReadUncommitted,
            },
            replicas: Replicas { followers_too, ..Replicas::default() },
        }
    }

    pub(crate) async fn fetch(
        &self,
        number: usize,
        call: FetchCall,
    ) -> Result<Fetched, FetchError> {
        self.nodes[&number].broker.fetch(&call).await.remove(0)
    }

    /// One try. `None` without an acknowledgement.
    pub(crate) async fn try_produce(
        &self,
        number: usize,
        topic: &str,
        value: &[u8],
        acks: Acks,
    ) -> Option<Offset> {
        let broker = Arc::clone(&self.nodes[&number].broker);
        let partition = broker.partition(&TopicRef::Name(topic), PartitionIndex(0)).ok()?;
        let pending = broker.append(&partition, batch(value), acks).await.ok()?;
        let acknowledged = broker.acknowledged(pending, Duration::from_secs(5)).await;
        acknowledged.ok().map(|appended| appended.base_offset)
    }

    /// Retries until every in-sync replica has the value, and returns its offset.
    pub(crate) async fn produce(&self, topic: &str, value: &[u8]) -> Offset {
        let began = tokio::time::Instant::now();
        loop {
            if let Some(leader) = self.leader(topic)
                && let Some(offset) = self.try_produce(leader, topic, value, Acks::All).await
            {
                return offset;
            }
            assert_in_time!(
                began.elapsed() < PATIENCE,
                "never acknowledged: {:?}",
                self.state(topic)
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// As [`Self::produce`], but each try must be acknowledged or definitely refused.
    pub(crate) async fn produce_surely(&self, value: &[u8], topic: &str) -> Offset {
        let began = tokio::time::Instant::now();
        loop {
            if let Some(leader) = self.leader(topic) {
                let broker = Arc::clone(&self.nodes[&leader].broker);
                if let Ok(partition) = broker.partition(&TopicRef::Name(topic), PartitionIndex(0))
                    && let Ok(pending) = broker.append(&partition, batch(value), Acks::All).await
                {
                    let acknowledged = broker.acknowledged(pending, PATIENCE).await.unwrap();
                    return acknowledged.base_offset;
                }
            }
            assert_in_time!(began.elapsed() < PATIENCE, "never appended: {:?}", self.state(topic));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Waits until the logs of these brokers end alike and are fully committed, and checks that they are identical.
    pub(crate) async fn converged(&self, topic: &str, numbers: &[usize]) -> Vec<Bytes> {
        let logs: Vec<_> = numbers.iter().map(|number| self.log(*number, topic)).collect();
        let ends = || logs.iter().map(|log| log.offsets().log_end()).collect::<Vec<_>>();
        let committed = || logs.iter().all(|log| log.offsets().high_watermark() == ends()[0]);
        let alike = || ends().iter().all(|end| *end == ends()[0]) && committed();
        self.until("the logs end alike", alike).await;
        let batches: Vec<_> = logs.iter().map(|log| batches_of(log)).collect();
        for other in &batches {
            assert!(*other == batches[0], "the logs of {topic} differ");
        }
        batches.into_iter().next().unwrap()
    }
}

fn options(internal: SocketAddr) -> BrokerOptions {
    let endpoint = Endpoint {
        listener: Endpoint::INTERNAL.to_owned(),
        host: internal.ip().to_string(),
        port: internal.port(),
    };
    let incarnation = IncarnationId(Uuid::from_random_bits(OsRandom.next_u128()));
    BrokerOptions {
        heartbeat_interval: Duration::from_millis(200),
        session_timeout: SESSION_TIMEOUT,
        ..BrokerOptions::new(incarnation, vec![endpoint])
    }
}

/// Retries while the previous owner's threads still hold the directory.
async fn open(place: &Path, events: &Arc<LogEvents>) -> LogDir {
    let began = tokio::time::Instant::now();
    loop {
        let options = LogDirOptions {
            journal_file_bytes: 8 << 20,
            journal_bytes_max: 64 << 20,
            tail_bytes_max: 16 << 20,
            reserve: Reserve::Bytes(0),
            ..LogDirOptions::new(
                place.to_owned(),
                Arc::new(RealFs),
                Arc::new(SystemClock::new()),
                Arc::new(OsRandom),
                Arc::clone(events) as _,
            )
        };
        match tokio::task::spawn_blocking(|| LogDir::open(options)).await.unwrap() {
            Ok(log_dir) => return log_dir,
            Err(OpenError::InUse { .. }) if began.elapsed() < PATIENCE => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// A value that begins with `-` deletes the key of that value. Other values are their own key, up to 16 bytes.
fn batch(value: &[u8]) -> BytesMut {
    let (key, value) = match value.strip_prefix(b"-") {
        Some(key) => (key, None),
        None => (value.get(..16).unwrap_or(value), Some(value)),
    };
    let mut builder = BatchBuilder::new(CompressionType::None);
    builder.push(Timestamp(1_000), Some(key), value, &[]).unwrap();
    builder.finish().unwrap()
}

/// Everything a log holds, batch by batch.
pub(crate) fn batches_of(log: &Log) -> Vec<Bytes> {
    let mut batches = Vec::new();
    let offsets = log.offsets();
    let mut from = offsets.log_start();
    while from < offsets.log_end() {
        let slice = log.read(from, offsets.log_end(), 1 << 20, true).unwrap();
        for bytes in slice.load().unwrap() {
            for batch in Batches::new(&bytes) {
                let (header, batch) = batch.unwrap();
                from = header.next_offset();
                batches.push(bytes.slice_ref(batch));
            }
        }
    }
    batches
}

/// The value of a batch's only record.
pub(crate) fn value_of(batch: &[u8]) -> Vec<u8> {
    let records = records(batch, &DecompressLimits::default()).unwrap();
    records.iter().next().unwrap().unwrap().value.unwrap().to_vec()
}

pub(crate) fn node_id(rig: &Rig, number: usize) -> NodeId {
    rig.nodes[&number].broker.node_id()
}
