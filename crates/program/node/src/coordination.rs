//! A coordinator as a part of any process, and the Kafka backend of a process that is broker and coordinator at once.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use thalweg_broker as broker;
use thalweg_controller_client::{ControllerClient, NodeSession, SessionOptions};
use thalweg_coordinator::{Coordinator, CoordinatorOptions, KafkaBackend, Metrics, Parts};
use thalweg_group_core::{Assignor, GroupConfig, Migration};
use thalweg_kafka::{
    ApiTable, Backend, Features, Recalls, Reply, Request, RequestContext, Response,
};
use thalweg_metadata_core::{Endpoint, NodeRole, StaticConfigs};
use thalweg_metadata_feed::Feed;
use thalweg_routes::{ClientRef, CoordinatorPort, RoutedBrokers};
use thalweg_rpc::Error;
use thalweg_settings::{GroupAssignor, GroupMigration, Groups, Settings, Transactions};
use thalweg_txn_core::TransactionConfig;
use thalweg_types::{
    CoordinatorKey, DirId, ErrorCode, IncarnationId, NodeId, ProducerEpoch, ProducerId, Uuid,
};

use super::machine::Machine;

/// The node that a coordinator registers as.
pub(super) struct Node {
    /// Either the same across restarts, or new for this process.
    pub(super) identity: DirId,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) configs: StaticConfigs,
}

/// Registers a coordinator node, and serves the partitions that are assigned to it.
pub(super) fn start(
    settings: &Settings,
    machine: &Machine,
    feed: &Feed,
    controller: &ControllerClient,
    brokers: RoutedBrokers,
    node: Node,
) -> (Arc<Coordinator>, Arc<NodeSession>) {
    let own = &settings.coordinator;
    let options = SessionOptions {
        role: NodeRole::Coordinator,
        identity: node.identity,
        incarnation: IncarnationId(Uuid::from_random_bits(machine.random.next_u128())),
        endpoints: node.endpoints,
        rack: Some(own.rack.clone()).filter(|rack| !rack.is_empty()),
        heartbeat_interval: Duration::from_millis(own.heartbeat_interval_ms),
        session_timeout: Duration::from_millis(own.session_timeout_ms),
        return_timeout: Duration::from_millis(settings.broker.return_timeout_ms),
        clock: machine.clock.clone(),
    };
    let session = NodeSession::start(controller.clone(), feed.clone(), options);
    let session = Arc::new(session);
    let coordinator = Coordinator::start(Parts {
        options: CoordinatorOptions {
            groups: group_config(&own.groups),
            transactions: transaction_config(&own.transactions),
            auto_create_topics: own.auto_create_topics,
            static_configs: node.configs,
        },
        feed: feed.clone(),
        controller: controller.clone(),
        session: Arc::clone(&session),
        brokers,
        clock: machine.clock.clone(),
        random: Arc::clone(&machine.random),
    });
    let metrics = Metrics::new(&coordinator);
    machine.registry.register(|registry| registry.register_collector(Box::new(metrics)));
    (coordinator, session)
}

/// The identity of the coordinator beside a broker. It is derived from the identity of the broker's disk, and equals no disk's.
pub(super) fn identity_beside(broker: DirId) -> DirId {
    let mut bytes = *broker.0.as_bytes();
    for byte in &mut bytes {
        *byte = !*byte;
    }
    DirId(Uuid::from_bytes(bytes))
}

fn group_config(groups: &Groups) -> GroupConfig {
    let defaults = GroupConfig::default();
    GroupConfig {
        group_members_max: groups.members_max,
        consumer_members_max: groups.members_max,
        initial_rebalance_delay_ms: groups.initial_rebalance_delay_ms,
        session_timeout_min_ms: groups.session_timeout_min_ms,
        session_timeout_max_ms: groups.session_timeout_max_ms,
        consumer_heartbeat_interval_ms: groups.consumer_heartbeat_interval_ms,
        consumer_session_timeout_ms: groups.consumer_session_timeout_ms,
        consumer_assignor: match groups.consumer_assignor {
            GroupAssignor::Uniform => Assignor::Uniform,
            GroupAssignor::Range => Assignor::Range,
        },
        consumer_migration: match groups.consumer_migration {
            GroupMigration::Disabled => Migration::Disabled,
            GroupMigration::Upgrade => Migration::Upgrade,
            GroupMigration::Downgrade => Migration::Downgrade,
            GroupMigration::Bidirectional => Migration::Bidirectional,
        },
        offsets_retention_ms: groups.offsets_retention_ms,
        idle_groups_max: groups.idle_max,
        // Otherwise abandoned groups would outlive a short retention many times over.
        offsets_check_interval_ms: groups
            .offsets_retention_ms
            .clamp(1_000, defaults.offsets_check_interval_ms),
        offset_metadata_bytes_max: groups.offset_metadata_bytes_max,
        ..defaults
    }
}

fn transaction_config(transactions: &Transactions) -> TransactionConfig {
    TransactionConfig {
        timeout_ms_max: transactions.timeout_max_ms,
        id_expiration_ms: transactions.id_expiration_ms,
        ids_max: transactions.ids_max,
        ..TransactionConfig::default()
    }
}

/// One listener for both. Calls about groups or transactions go to the coordinator, and all others go to the broker.
#[derive(Debug)]
pub(super) struct BothBackends {
    broker: Arc<broker::KafkaBackend>,
    coordinator: Arc<KafkaBackend>,
}

impl BothBackends {
    pub(super) fn new(broker: broker::KafkaBackend, coordinator: KafkaBackend) -> Self {
        Self { broker: Arc::new(broker), coordinator: Arc::new(coordinator) }
    }
}

impl Backend for BothBackends {
    fn apis(&self) -> &ApiTable {
        self.broker.apis()
    }

    fn features(&self) -> Features {
        self.broker.features()
    }

    fn is_short_of_memory(&self) -> bool {
        self.broker.is_short_of_memory()
    }

    fn recalls(&self) -> Option<&Recalls> {
        self.broker.recalls()
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        if request.served_by().is_coordinator() {
            self.coordinator.handle(context, request).await
        } else {
            self.broker.handle(context, request).await
        }
    }
}

/// The coordinator of this process, as the gateway and the broker beside it see it: it has all groups and transactions.
#[derive(Default)]
pub(super) struct LocalCoordinator(OnceLock<Weak<Coordinator>>);

impl LocalCoordinator {
    /// The broker needs this port before the coordinator can start.
    pub(super) fn connect(&self, coordinator: &Arc<Coordinator>) {
        self.0.get_or_init(|| Arc::downgrade(coordinator));
    }

    fn get(&self) -> Result<Arc<Coordinator>, Error> {
        self.0.get().and_then(Weak::upgrade).ok_or_else(|| {
            Error::new(ErrorCode::CoordinatorNotAvailable, "the coordinator is not running")
                .not_applied()
        })
    }
}

async fn answer(
    coordinator: &Coordinator,
    client: ClientRef,
    request: Request,
    version: i16,
) -> Result<Response, Error> {
    let api = request.api_key();
    let answer = coordinator.answer(&client, version, request).await;
    answer.ok_or_else(|| Error::invalid_request(format!("coordinators do not serve {api:?}")))
}

impl CoordinatorPort for LocalCoordinator {
    fn call<'a>(
        &'a self,
        key: CoordinatorKey<'a>,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'a, Result<Response, Error>> {
        Box::pin(async move {
            let coordinator = self.get()?;
            coordinator.ready(key).await;
            answer(&coordinator, client, request, version).await
        })
    }

    fn call_each(
        &self,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        Box::pin(async move {
            let coordinator = match self.get() {
                Ok(coordinator) => coordinator,
                Err(error) => return vec![(NodeId::NONE, Err(error))],
            };
            vec![(coordinator.node_id(), answer(&coordinator, client, request, version).await)]
        })
    }

    fn abort_transaction<'a>(
        &'a self,
        id: &'a str,
        seen: Option<(ProducerId, ProducerEpoch)>,
        client: ClientRef,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let coordinator = self.get()?;
            coordinator.ready(CoordinatorKey::Transaction(id)).await;
            coordinator.abort_transaction(id, seen, &client).await
        })
    }
}
