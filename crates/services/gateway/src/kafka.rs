//! The backend of the gateway's Kafka listener. A client that reaches only gateways can do everything that a client of the brokers can.
//!
//! ```text
//!  Produce, Fetch, ListOffsets, ... ──► RoutedBrokers ──────► the leaders
//!  JoinGroup, OffsetCommit, ...     ──► Relay ──────────────► the group's coordinator
//!  InitProducerId, EndTxn, ...      ──► Relay ──────────────► the transactional id's coordinator
//!  Metadata, CreateTopics, ...      ──► kafka_cluster ──────► image and controller; the nodes shown are gateways
//! ```
//!
//! Batches pass through unchanged in both directions. Leader changes are hidden as long as the outcome of a request is known. Otherwise the
//! client gets the error that a Kafka broker would return, and reacts as it does with Kafka. Clients can switch to another gateway at any
//! time: they lose only their fetch and share sessions, which they then open again.

mod errors;
mod fetch;
mod log_dirs;
mod member;
mod offsets;
mod produce;
mod producers;

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use thalweg_controller_client::{ControllerClient, Standing};
use thalweg_env::{Clock, Random};
use thalweg_kafka::fetch::{FetchMemory, Sessions};
use thalweg_kafka::{
    ApiKey, ApiTable, Backend, Features, Reply, Request, RequestContext, served_by,
};
use thalweg_kafka_cluster as kafka_cluster;
use thalweg_metadata_core::StaticConfigs;
use thalweg_metadata_feed::Feed;
use thalweg_routes::{CoordinatorPort, Relay, RoutedBrokers};
use thalweg_types::NodeId;
use tokio::sync::watch;

/// The limits and settings of the Kafka listener.
#[derive(Debug, Clone)]
pub struct KafkaOptions {
    /// Whether asking for the metadata of a topic may create it.
    pub auto_create_topics: bool,
    /// The settings, under the names of Kafka's broker configs.
    pub static_configs: StaticConfigs,
    /// Bound of one fetch answer.
    pub fetch_bytes_max: usize,
    /// Bytes of records in answers that consumers have not taken yet.
    pub fetch_memory_bytes_max: usize,
    /// Fetch sessions kept at a time.
    pub fetch_sessions_max: usize,
    pub fetch_sessions_bytes_max: usize,
}

/// Where Kafka clients reach this gateway, as it has registered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advertised {
    /// One for each Kafka listener.
    pub endpoints: Vec<thalweg_metadata_core::Endpoint>,
    pub rack: Option<String>,
}

/// What the listener's backend is made of.
pub struct KafkaParts {
    pub brokers: Arc<RoutedBrokers>,
    pub coordinators: Arc<dyn CoordinatorPort>,
    /// The metadata this node follows.
    pub feed: Feed,
    pub controller: ControllerClient,
    /// The state of this gateway's session with the controller, which provides its node id.
    pub standing: watch::Receiver<Standing>,
    pub advertised: Advertised,
    pub clock: Arc<dyn Clock>,
    /// For ids of fetch sessions.
    pub random: Arc<dyn Random>,
}

/// A gateway as the Kafka listener sees it.
#[derive(derive_more::Debug)]
#[debug("KafkaBackend {{ options: {options:?}, .. }}")]
pub struct KafkaBackend {
    parts: KafkaParts,
    options: KafkaOptions,
    apis: ApiTable,
    sessions: Sessions<fetch::Reading>,
    memory: FetchMemory,
    share_sessions: thalweg_share::Sessions,
    relay: Relay,
    /// The last node id that it had. Clients keep seeing this id while the gateway registers again.
    last_node_id: AtomicI32,
}

impl KafkaBackend {
    pub fn new(parts: KafkaParts, options: KafkaOptions) -> Self {
        let sessions = Sessions::new(
            options.fetch_sessions_max,
            options.fetch_sessions_bytes_max,
            Arc::clone(&parts.random),
        );
        let memory = FetchMemory::new(options.fetch_memory_bytes_max);
        let apis = ApiTable::of(ApiKey::ALL);
        let last_node_id = AtomicI32::new(NodeId::NONE.0);
        let relay = Relay::new(Arc::clone(&parts.coordinators));
        let share_sessions = thalweg_share::Sessions::new(Arc::clone(&parts.brokers) as _);
        Self { parts, options, apis, sessions, memory, share_sessions, relay, last_node_id }
    }

    pub fn share_session_count(&self) -> impl Fn() -> usize + Send + Sync + use<> {
        self.share_sessions.counter()
    }

    /// A stopping gateway drains these.
    pub fn share_sessions(&self) -> thalweg_share::Sessions {
        self.share_sessions.clone()
    }

    fn node_id(&self) -> NodeId {
        if let Standing::Held(registered) = &*self.parts.standing.borrow() {
            self.last_node_id.store(registered.node_id.0, Ordering::Relaxed);
        }
        NodeId(self.last_node_id.load(Ordering::Relaxed))
    }
}

impl Backend for KafkaBackend {
    fn apis(&self) -> &ApiTable {
        &self.apis
    }

    fn features(&self) -> Features {
        kafka_cluster::features(&self.parts.feed.image())
    }

    fn is_short_of_memory(&self) -> bool {
        self.memory.is_short()
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        match request {
            Request::Produce(request) => produce::produce(self, &context, request).await,
            Request::Fetch(request) => fetch::fetch(self, &context, request).await.into(),
            // Boxed, so that the future of every other request stays small.
            Request::ShareFetch(request) => {
                Box::pin(self.share_sessions.fetch(&context, request, &self.memory)).await.into()
            }
            Request::ShareAcknowledge(request) => {
                Box::pin(self.share_sessions.acknowledge(&context, request)).await.into()
            }
            Request::ListOffsets(request) => {
                offsets::list_offsets(self, &context, request).await.into()
            }
            Request::OffsetForLeaderEpoch(request) => {
                offsets::offset_for_leader_epoch(self, request).await.into()
            }
            Request::DescribeLogDirs(request) => {
                log_dirs::describe_log_dirs(self, &context, request).await.into()
            }
            Request::DescribeProducers(request) => {
                producers::describe_producers(self, request).await.into()
            }
            Request::DeleteRecords(request) => offsets::delete_records(self, request).await.into(),
            _ if request.served_by().is_coordinator() => {
                self.relay.answer(&**self, &context, request).await
            }
            served_by!(not Leader) => kafka_cluster::answer(&**self, &context, request).await,
        }
    }
}
