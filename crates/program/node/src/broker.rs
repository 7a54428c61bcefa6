//! A broker in a process of its own.
//!
//! ```text
//!   addresses bound ─► a controller found ─► log directory opened (recovery) ─► registered, unfenced ─► Kafka, internal gRPC
//! ```
//!
//! Without a controller it waits, and its readiness check says why. Only the cluster can confirm that the records belong to it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use thalweg_audit::Writer;
use thalweg_broker::{
    BrokerOptions, InternalService, InternalStreams, LogEvents, Parts, remembered_voters,
};
use thalweg_bucket::Bucket;
use thalweg_controller_client::ControllerClient;
use thalweg_kafka::listener::{Bound, ListenerHandle};
use thalweg_metadata_core::{Endpoint, StaticConfigs};
use thalweg_metadata_feed::{Feed, FeedOptions, controllers_through};
use thalweg_routes::{RoutedCoordinators, RoutedVerifier};
use thalweg_rpc::{Dialer, Routes, Server, ServerHandle, ServerOptions};
use thalweg_settings::{Loaded, Service, Settings};
use thalweg_types::{IncarnationId, Uuid};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::audit;
use super::data_dir::{BrokerDir, Slot, free_retired_dirs, made_private, report_missing_brokers};
use super::error::StartError;
use super::machine::Machine;
use super::node::{Announce, Composition};
use super::operations::Operations;
use super::stand_in::{StandIns, cancel_leaving};
use super::{bucket, kafka, log_dir, nodes, rack_metrics};

/// How long a stopping broker waits for other brokers to take over leadership of its partitions.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(20);

pub(super) struct Broker {
    kafka: ListenerHandle,
    /// Of gateways, on the internal listener.
    streams: InternalStreams,
    internal: ServerHandle,
    broker: Arc<thalweg_broker::Broker>,
    controller: ControllerClient,
    audit: Writer,
    operations: Operations,
    turn_wait: Duration,
    /// The lock on its data directory, if that is one of several. It is held until the broker is closed.
    slot: Slot,
    stand_ins: StandIns,
    /// They look after the shared disk, if there is one.
    _tasks: [JoinSet<()>; 3],
}

const SERVICE: Service = Service::Broker;

#[async_trait(?Send)]
impl Composition for Broker {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError> {
        let settings = &loaded.settings;
        let machine = Machine::new(settings, SERVICE)?;
        nodes::report_open_listeners(settings, SERVICE, &machine.registry);
        let bucket = bucket::open(settings, SERVICE)?;
        let data_dir = &settings.broker.data_dir;
        let has_stand_ins = settings.broker.stand_in_after_ms > 0;
        let logs = BrokerDir::examine(&*machine.fs, data_dir, has_stand_ins).await?;
        // A node's own key lies in its directory, which is not settled yet.
        let visitor = Dialer::new(nodes::load_node_tls(settings, SERVICE, None)?);
        let kafka = kafka::Listeners::bind(settings, SERVICE, Bound::new)?;
        let address = settings.broker.internal.address;
        let listen = |source| StartError::Listen { what: "internal gRPC", address, source };
        let listener = TcpListener::bind(address).await.map_err(listen)?;
        let operations = Operations::serve(settings, &machine).await?;
        kafka.announce(announce)?;
        announce("internal", listener.local_addr()?)?;
        operations.announce(announce)?;

        let configs = StaticConfigs::new(loaded.broker_configs())?;
        let controllers = controllers_through(visitor, endpoints(settings))?;
        let logs = logs.or_more_needed(data_dir, controllers, &machine).await?;
        made_private(logs.path.clone())?;
        let nodes = nodes::start(settings, SERVICE, Some(&logs.path), &machine.registry)?;
        let events = LogEvents::new();
        let dialer = rack_metrics::dialer(nodes.clone(), &settings.broker.rack, &machine.registry);
        let controllers = controllers_through(dialer, endpoints(settings))?;
        controllers.learn(&remembered_voters(&*machine.fs, &logs.path));
        let feed = Feed::start(controllers.clone(), FeedOptions::default());
        machine.check_metadata(&feed);
        machine.know_users(&feed);
        logs.require_own(&feed).await?;
        let controller = audit::controller(&machine, controllers);
        // Recovery dates what it replays.
        controller.ask_time().await;
        let log_dir = log_dir::open(settings, &logs.path, &machine, Arc::clone(&events)).await?;

        let mut endpoints = kafka.endpoints();
        endpoints.push(internal_endpoint(settings, listener.local_addr()?.port()));
        let coordinators = Arc::new(RoutedCoordinators::new(feed.clone(), controller.clone()));
        let broker = thalweg_broker::Broker::start(Parts {
            options: options(settings, configs, endpoints, bucket, &machine),
            log_dir,
            events,
            feed: feed.clone(),
            controller: controller.clone(),
            verifier: Arc::new(RoutedVerifier::new(Arc::clone(&coordinators) as _)),
            metrics: machine.registry.register(thalweg_broker::Metrics::register),
            clock: machine.clock.clone(),
        })
        .await?;
        let brokers = audit::routed_brokers(&feed, &controller);
        broker.connect(Arc::clone(&coordinators) as _, Arc::clone(&brokers));
        machine.check_broker(&broker);
        machine.check_replicas(&broker);
        let (gateways, streams) = InternalService::new(Arc::clone(&broker));
        let routes = broker.replication_service().add_to(gateways.add_to(Routes::new()));
        let internal = Server::new(ServerOptions { nodes, ..ServerOptions::default() })
            .serve_on(listener, routes)?;
        let backend = kafka::backend(&broker, coordinators, &machine);
        let kafka =
            kafka.serve(kafka::options(&settings.broker.kafka), backend, &feed, &machine)?;
        let node = format!("broker-{}", broker.node_id());
        let audit = audit::start(&machine, node, &feed, &controller, brokers).with_history(
            broker.node_id(),
            &feed,
            audit::outage_of_broker(&broker),
        );
        machine.check_metadata_unless(&feed, broker.without_quorum());
        Operations::started(&machine);
        Ok(Self {
            stand_ins: StandIns::start(settings, &feed, &controller),
            _tasks: [
                cancel_leaving(&logs.slot, broker.node_id(), &controller),
                report_missing_brokers(data_dir, &feed),
                free_retired_dirs(data_dir, &feed, &controller),
            ],
            kafka,
            streams,
            internal,
            broker,
            controller,
            audit,
            operations,
            turn_wait: Duration::from_millis(settings.broker.turn_wait_ms),
            slot: logs.slot,
        })
    }

    async fn stop_requested(&self) -> &'static str {
        self.broker.shutdown_requested().await;
        "requested by an operator"
    }

    async fn failed(&self) -> String {
        self.controller.outlived().await.message
    }

    async fn unregistered(&self) {
        self.broker.unregistered().await;
    }

    async fn wait_for_turn(&self) {
        // They go first, because none of them would get a turn while this broker has it.
        self.stand_ins.stop_in_turn().await;
        if !self.turn_wait.is_zero() {
            self.broker.wait_until_spared(self.turn_wait, false).await;
        }
    }

    async fn wait_for_moves(&self) {
        let own = async {
            if !self.turn_wait.is_zero() {
                self.broker.wait_until_spared(self.turn_wait, true).await;
            }
        };
        tokio::join!(own, self.stand_ins.stop_after_moves());
    }

    async fn shutdown(self: Box<Self>) {
        self.operations.stopping();
        // The listeners stay open meanwhile, so that clients can learn the new leaders.
        tokio::join!(self.broker.hand_over(HAND_OVER_TIME_MAX), self.stand_ins.stop());
        tracing::debug!("leadership handover ended");
        // Close the audit log while this broker can still accept its own events.
        self.audit.close().await;
        // Ends the streams that the server would otherwise wait for.
        self.streams.close();
        self.internal.shutdown().await;
        tracing::debug!("internal listener stopped");
        self.kafka.shutdown().await;
        tracing::debug!("Kafka listener stopped");
        self.broker.shutdown().await;
        tracing::debug!("broker stopped");
        drop(self.broker);
        drop(self.slot);
        self.operations.shutdown().await;
    }
}

/// The controllers' addresses from the settings.
pub(super) fn endpoints(settings: &Settings) -> Vec<String> {
    settings.cluster.controllers.iter().map(ToString::to_string).collect()
}

/// What a broker needs in any process.
pub(super) fn options(
    settings: &Settings,
    configs: StaticConfigs,
    endpoints: Vec<Endpoint>,
    bucket: Option<Bucket>,
    machine: &Machine,
) -> BrokerOptions {
    let broker = &settings.broker;
    let incarnation = IncarnationId(Uuid::from_random_bits(machine.random.next_u128()));
    BrokerOptions {
        rack: Some(broker.rack.clone()).filter(|rack| !rack.is_empty()),
        accept_empty_dir: broker.accept_empty_dir,
        refusal: machine.check_registration(),
        static_configs: configs,
        auto_create_topics: broker.auto_create_topics,
        fetch_bytes_max: broker.fetch_bytes_max,
        fetch_sessions_max: broker.fetch_sessions_max,
        // The rest of the budget is for other responses.
        fetch_memory_bytes_max: broker.kafka.unsent_bytes_max / 4 * 3,
        heartbeat_interval: Duration::from_millis(broker.heartbeat_interval_ms),
        session_timeout: Duration::from_millis(broker.session_timeout_ms),
        return_timeout: Duration::from_millis(broker.return_timeout_ms),
        retention_check_interval: Duration::from_millis(broker.log.retention_check_interval_ms),
        producer_state_bytes_max: broker.producer_state_bytes_max,
        request_id_grace_ms: broker.request_id_grace_ms,
        tiered_storage: bucket
            .map(|bucket| bucket::tiered_storage(bucket, settings, &machine.registry)),
        ..BrokerOptions::new(incarnation, endpoints)
    }
}

fn internal_endpoint(settings: &Settings, port: u16) -> Endpoint {
    let internal = &settings.broker.internal;
    let port = if internal.advertised_port == 0 { port } else { internal.advertised_port };
    let host = internal.advertised_host.clone();
    Endpoint { listener: Endpoint::INTERNAL.to_owned(), host, port }
}
