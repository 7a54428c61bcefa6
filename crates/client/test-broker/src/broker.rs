//! The test's handle on the cluster. It creates clients, injects faults and inspects the contents.

use std::io;
use std::sync::Arc;

use thalweg_client::{Client, ClientBuilder};
use thalweg_group_core::request::{FetchOffsets, TopicPartitions, TopicRef};
use thalweg_group_core::{Request, Response};
use thalweg_kafka::faults::{Fault, Order, Target};
use thalweg_log_core::LogConfig;
use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, IsolationLevel, MemberEpoch, NodeId, Offset, PartitionIndex};
use tokio::task::JoinHandle;

use crate::call::Call;
use crate::network::{Network, PIPE_PORT, pipe_host};
use crate::options::Options;
use crate::shared::Shared;
use crate::state::{Log, State, StoredRecord, TopicKey};

/// A cluster inside the test process. Dropping it stops the cluster.
///
/// Its methods panic on a mistake of the test, such as a topic or node that does not exist.
#[derive(derive_more::Debug)]
#[debug("TestBroker {{ options: {:?}, .. }}", self.shared.options)]
pub struct TestBroker {
    shared: Arc<Shared>,
    network: Arc<Network>,
    timer: JoinHandle<()>,
}

impl TestBroker {
    /// Starts a cluster with the default [`Options`].
    pub async fn start() -> Self {
        Self::start_with(Options::default()).await
    }

    /// Starts a cluster. Its tasks run on the caller's runtime.
    pub async fn start_with(options: Options) -> Self {
        Self::start_with_versions(options, &[]).await
    }

    /// Starts a cluster that offers each of these calls only up to the given version, as an older Kafka does.
    /// A call that has no such version is not offered.
    pub async fn start_with_versions(options: Options, versions_max: &[(Call, i16)]) -> Self {
        assert!(options.nodes > 0, "a cluster needs at least one node, not {}", options.nodes);
        let shared = Shared::new(options, versions_max.to_vec());
        let timer = tokio::spawn(Arc::clone(&shared).meet_deadlines());
        Self { network: Network::start(&shared), shared, timer }
    }

    // ---- Clients ----

    /// A new client with the default settings, connected through pipes.
    pub async fn client(&self) -> Client {
        let connected = self.client_builder().connect().await;
        connected.unwrap_or_else(|error| panic!("cannot connect to the test broker: {error}"))
    }

    /// Like [`client`](Self::client), for a test that changes settings first.
    pub fn client_builder(&self) -> ClientBuilder {
        let address = |id| format!("{}:{PIPE_PORT}", pipe_host(NodeId(id)));
        let bootstrap: Vec<_> = (1..=self.shared.options.nodes).map(address).collect();
        let network = Arc::downgrade(&self.network);
        Client::builder(&bootstrap.join(",")).connector(move |address: String| {
            std::future::ready(match network.upgrade() {
                Some(network) => network.connect(&address),
                None => Err(io::ErrorKind::ConnectionRefused.into()),
            })
        })
    }

    /// `bootstrap.servers` for any Kafka client. The first call opens a port for each node on 127.0.0.1.
    ///
    /// Do not pause the clock then: tokio would skip ahead to the next timeout while bytes are in a socket.
    pub fn address(&self) -> String {
        let addresses = self.network.bind();
        let addresses = addresses.unwrap_or_else(|error| panic!("cannot open a port: {error}"));
        addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    // ---- Contents ----

    /// Creates a topic with the default settings. Its partitions are dealt to the nodes in turn.
    #[track_caller]
    pub fn create_topic(&self, name: &str, partitions: i32) {
        let created =
            self.shared.change(|state| state.create_topic(name, partitions, LogConfig::default()));
        if let Err((_, message)) = created {
            panic!("cannot create topic {name:?}: {message}");
        }
    }

    /// Sets a config of a share group, such as `share.auto.offset.reset`, `thalweg.share.order` or `errors.deadletterqueue.topic.name`.
    ///
    /// Nothing is checked, so a lock may be shorter than a cluster allows. An unknown name has no effect. A dead-letter topic must exist.
    pub fn set_group_config(&self, group: &str, name: &str, value: &str) {
        let mut state = self.shared.state();
        state.group_configs.entry(group.into()).or_default().insert(name.into(), value.into());
    }

    /// Appends one record without a client, and returns its offset.
    #[track_caller]
    pub fn append(
        &self,
        topic: &str,
        partition: i32,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Offset {
        self.shared.change(|state| {
            let now = state.clock.wall();
            let mut builder = BatchBuilder::new(CompressionType::None);
            let batch = builder.push(now, key, value, &[]).and_then(|()| builder.finish());
            let batch = batch.expect("the record fits into a batch");
            match log(state, topic, partition).append_own(&batch, now) {
                Ok(appended) => appended.base_offset,
                Err(error) => panic!("cannot append to {topic}-{partition}: {error}"),
            }
        })
    }

    /// All records that a `read_committed` consumer would get, by partition and offset. Empty if the topic does not exist.
    pub fn records(&self, topic: &str) -> Vec<StoredRecord> {
        let mut state = self.shared.state();
        let logs =
            state.topics.get(TopicKey::Name(topic)).into_iter().flat_map(|topic| &topic.logs);
        logs.zip(0..)
            .flat_map(|(log, index)| log.records(index, IsolationLevel::ReadCommitted))
            .collect()
    }

    /// The offset that a group has committed for a partition.
    pub fn committed(&self, group: &str, topic: &str, partition: i32) -> Option<Offset> {
        let partitions = vec![PartitionIndex(partition)];
        let request = Request::FetchOffsets(FetchOffsets {
            group: group.into(),
            member: None,
            member_epoch: MemberEpoch(-1),
            topics: Some(vec![TopicPartitions { topic: TopicRef::Name(topic.into()), partitions }]),
            require_stable: false,
        });
        let response = self.shared.state().ask_groups_now(request);
        let Response::FetchOffsets(fetched) = response else { return None };
        Some(fetched.topics.first()?.partitions.first()?.offset).filter(|it| *it != Offset::NONE)
    }

    /// How many calls of this kind have arrived, with or without a fault.
    pub fn calls(&self, call: Call) -> u64 {
        self.shared.faults.received(call.key())
    }

    // ---- Faults ----

    /// The next call of this kind gets the fault. Several such faults apply in the order in which they were given.
    pub fn once(&self, call: Call, fault: Fault) {
        self.times(1, call, fault);
    }

    /// Like [`once`](Self::once), for the next `count` calls.
    pub fn times(&self, count: u32, call: Call, fault: Fault) {
        self.shared.faults.place(Order {
            call: Target::Kafka(call.key()),
            fault,
            count: Some(count),
            client_id: None,
        });
    }

    /// Every call of this kind gets the fault, until [`heal`](Self::heal). Counted faults come first.
    pub fn from_now(&self, call: Call, fault: Fault) {
        self.shared.faults.place(Order {
            call: Target::Kafka(call.key()),
            fault,
            count: None,
            client_id: None,
        });
    }

    /// Removes all faults of calls. A call that was silenced stays unanswered.
    pub fn heal(&self) {
        self.shared.faults.clear(None);
    }

    /// Closes all connections. Clients may connect again at once.
    pub fn disconnect(&self) {
        self.network.disconnect(None);
    }

    /// The id of the node that leads a partition.
    #[track_caller]
    pub fn leader(&self, topic: &str, partition: i32) -> i32 {
        log(&mut self.shared.state(), topic, partition).leader().0
    }

    /// The next running node leads the partition, in a new leader epoch. No record is lost.
    pub fn move_leader(&self, topic: &str, partition: i32) {
        self.shared.change(|state| {
            let leader = log(state, topic, partition).leader();
            let successor = state.node_after(leader);
            log(state, topic, partition).elect(successor);
        });
    }

    /// The next running node coordinates all groups and transactions. Their state is kept.
    pub fn move_coordinator(&self) {
        self.shared.change(|state| state.coordinator = state.node_after(state.coordinator));
    }

    /// The node closes its connections, refuses new ones and leaves the metadata. Another running node takes over its work.
    pub fn stop_node(&self, node: i32) {
        self.set_stopped(NodeId(node), true);
        self.network.disconnect(Some(NodeId(node)));
    }

    /// A stopped node serves again. It leads nothing unless it is the only running one.
    pub fn start_node(&self, node: i32) {
        self.set_stopped(NodeId(node), false);
    }

    fn set_stopped(&self, id: NodeId, is_stopped: bool) {
        self.shared.change(|state| {
            let Some(node) = state.nodes.get_mut(&id) else { panic!("there is no node {id}") };
            node.is_stopped = is_stopped;
            state.replace_stopped_nodes();
        });
    }
}

#[track_caller]
fn log<'a>(state: &'a mut State, topic: &str, partition: i32) -> &'a mut Log {
    match state.topics.log(TopicKey::Name(topic), partition) {
        Ok(log) => log,
        Err(_) => panic!("there is no partition {topic}-{partition}"),
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        self.timer.abort();
        // The tasks of share groups end when their node leads nothing.
        self.shared
            .change(|state| state.nodes.values_mut().for_each(|node| node.is_stopped = true));
    }
}
