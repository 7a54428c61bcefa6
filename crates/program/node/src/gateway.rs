//! The gateway. Beside a broker it serves gRPC, and in a process of its own it serves gRPC and the Kafka protocol.
//!
//! ```text
//!   addresses taken ─► a controller found: the metadata is known ─► registered ─► listening: clients served
//! ```
//!
//! It keeps no state, so any number of gateways can serve one cluster. Without the metadata it waits, and its
//! readiness check says why. Clients are refused meanwhile, so that they or the edge try another gateway.
//! Kafka clients see the gateways that are registered, so a stopping gateway unregisters as soon as its consumers have finished.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use thalweg_audit::Writer;
use thalweg_console::Console;
use thalweg_controller_client::{NodeSession, SessionOptions};
use thalweg_gateway::{
    Advertised, GatewayHandle, GatewayOptions, KafkaBackend, KafkaOptions, KafkaParts, Metrics,
    Parts, ShareSessions, register_cluster_metrics, stream_limit,
};
use thalweg_kafka::listener::{Bound, ListenerHandle, ListenerOptions};
use thalweg_metadata_core::{Endpoint, NodeRole, StaticConfigs};
use thalweg_metadata_feed::{Feed, FeedOptions, controllers_through};
use thalweg_routes::{
    BrokerPort, CoordinatorPort, RoutedBrokers, RoutedCoordinators, RoutedOptions,
};
use thalweg_rpc::{LeaderChannel, ServerOptions};
use thalweg_settings::{Loaded, Service, Settings};
use thalweg_tls::Application;
use thalweg_types::{DirId, IncarnationId, LogIndex, Uuid};
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::audit;
use super::broker::endpoints;
use super::console;
use super::error::StartError;
use super::gateway_memory::Shares;
use super::http_api;
use super::kafka;
use super::machine::{DEV_DRAIN_TIME_MAX, Machine};
use super::node::{Announce, Composition};
use super::nodes;
use super::operations::Operations;
use super::rack_metrics;
use super::unwritable::{check_leaders, watch_partitions};

/// How long a stopping gateway waits for the controllers to unregister it. Otherwise its session expires by itself.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(3);

/// Acknowledgements are awaited for this part of the time that a shutdown may take. The limits of the later steps fit into the rest.
const DRAIN_DIVISOR: u32 = 3;

/// How long HTTP is served after the Kafka port has closed. The edge notices that meanwhile, and busy clients move to another gateway.
const HTTP_LINGER: Duration = Duration::from_millis(300);

/// Connections that wait in the kernel for being accepted.
const ACCEPT_BACKLOG: u32 = 1024;

pub(super) struct Gateway {
    session: Arc<NodeSession>,
    kafka: ListenerHandle,
    console: Option<Console>,
    gateway: GatewayHandle,
    audit: Writer,
    operations: Operations,
    share_sessions: ShareSessions,
    stop_delay: Duration,
    drain_time_max: Duration,
    _watching: JoinSet<()>,
}

const SERVICE: Service = Service::Gateway;

#[async_trait(?Send)]
impl Composition for Gateway {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError> {
        let settings = &loaded.settings;
        let machine = Machine::new(settings, SERVICE)?;
        nodes::report_open_listeners(settings, SERVICE, &machine.registry);
        let nodes = nodes::start(settings, SERVICE, None, &machine.registry)?;
        let kafka = kafka::Listeners::bind(settings, SERVICE, Bound::refusing)?;
        let grpc = bind(settings)?;
        let operations = Operations::serve(settings, &machine).await?;
        kafka.announce(announce)?;
        announce("grpc", grpc.local_addr()?)?;
        operations.announce(announce)?;

        let dialer = rack_metrics::dialer(nodes, &settings.gateway.rack, &machine.registry);
        let controllers = controllers_through(dialer, endpoints(settings))?;
        let feed = Feed::start(controllers.clone(), FeedOptions::default());
        machine.check_metadata(&feed);
        machine.know_users(&feed);
        // This cannot fail, because the feed runs as long as it is held here.
        let _ = feed.wait_for(LogIndex(1)).await;

        let shares = Shares::of(settings, SERVICE);
        let routed = RoutedOptions {
            dialer: controllers.dialer(),
            rack: rack(settings),
            append_bytes_max: shares.appends,
            links_per_broker: links_per_broker(),
            gathered_bytes_max: Some(shares.gathered),
            kept_bytes_max: shares.kept,
            ..RoutedOptions::default()
        };
        let brokers = Arc::new(RoutedBrokers::new(feed.clone(), routed));
        let client = audit::controller(&machine, controllers.clone());
        let coordinators = Arc::new(RoutedCoordinators::new(feed.clone(), client.clone()));
        let options = session_options(settings, kafka.endpoints(), &machine);
        let session = Arc::new(NodeSession::start(client.clone(), feed.clone(), options));
        let registered = session.registered().await.map_err(StartError::Registration)?;
        let node = format!("gateway-{}", registered.node_id);
        let audit = audit::start(&machine, node, &feed, &client, Arc::clone(&brokers) as _)
            .with_history(registered.node_id, &feed, audit::outage(&session));
        machine.check_metadata_unless(&feed, session.without_quorum());
        check_leaders(&machine.readiness, &feed, &session);
        machine.check_session(&session);
        let _watching = watch_partitions(&machine.readiness, &feed, Arc::clone(&brokers) as _);
        super::clock::check_gateway(&machine, &feed);
        machine.authorizer(&feed).require_contact(session.contact());
        let parts = KafkaParts {
            brokers: Arc::clone(&brokers),
            coordinators: Arc::clone(&coordinators) as _,
            feed: feed.clone(),
            controller: client.clone(),
            standing: session.standing(),
            advertised: Advertised { endpoints: kafka.endpoints(), rack: rack(settings) },
            clock: machine.clock.clone(),
            random: Arc::clone(&machine.random),
        };
        let configs = StaticConfigs::new(loaded.broker_configs())?;
        let backend = KafkaBackend::new(parts, kafka_options(settings, &shares, configs));
        kafka::count_share_sessions(&machine, backend.share_session_count());
        let share_sessions = backend.share_sessions();
        let grpc = listen(settings, grpc)?;
        let cluster = Cluster {
            controller: controllers,
            feed: feed.clone(),
            broker: brokers,
            coordinators,
            session: Arc::clone(&session),
        };
        let gateway = serve(settings, grpc, cluster, &machine).await?;
        http_api::open(&gateway, &feed, &machine, &operations);
        let console = console::start(settings, &gateway, &feed, client, &machine, &operations)?;
        // This comes last, because the edge sends HTTP clients only to a gateway whose Kafka port is open.
        let options = kafka::options(&settings.gateway.kafka);
        let options = ListenerOptions { room: machine.room.clone(), ..options };
        let kafka = kafka.serve(options, backend, &feed, &machine)?;
        Operations::started(&machine);
        let stop_delay = Duration::from_millis(settings.gateway.stop_delay_ms);
        let drain_time_max =
            Duration::from_millis(settings.operations.shutdown_timeout_ms) / DRAIN_DIVISOR;
        Ok(Self {
            session,
            kafka,
            console,
            gateway,
            audit,
            operations,
            share_sessions,
            stop_delay,
            drain_time_max,
            _watching,
        })
    }

    async fn failed(&self) -> String {
        self.session.lost().await.message
    }

    async fn wait_for_turn(&self) {
        self.operations.stopping();
        tokio::time::sleep(self.stop_delay).await;
    }

    async fn shutdown(self: Box<Self>) {
        self.operations.stopping();
        // The members of gRPC clients live only as long as the registration, so they finish first.
        let share_sessions = timeout(self.drain_time_max, self.share_sessions.drain());
        // Kafka's share sessions are told first, because the other drain shows the stop to clients.
        let _ = tokio::join!(share_sessions, self.gateway.drain(self.drain_time_max));
        tracing::debug!("consumers drained");
        // From now on, Kafka clients see only the other gateways.
        if timeout(LEAVE_TIME_MAX, self.session.leave()).await.is_err() {
            tracing::warn!("controller did not confirm the gateway's shutdown in time");
        }
        self.kafka.shutdown().await;
        tracing::debug!("Kafka listener stopped");
        tokio::time::sleep(HTTP_LINGER).await;
        self.operations.listener().stop_accepting();
        drop(self.console);
        self.gateway.shutdown().await;
        self.audit.close().await;
        self.operations.shutdown().await;
    }
}

fn session_options(
    settings: &Settings,
    endpoints: Vec<Endpoint>,
    machine: &Machine,
) -> SessionOptions {
    let gateway = &settings.gateway;
    let random = || Uuid::from_random_bits(machine.random.next_u128());
    SessionOptions {
        role: NodeRole::Gateway,
        // Nothing is stored under this identity, so every process is a new node.
        identity: DirId(random()),
        incarnation: IncarnationId(random()),
        endpoints,
        rack: rack(settings),
        heartbeat_interval: Duration::from_millis(gateway.heartbeat_interval_ms),
        session_timeout: Duration::from_millis(gateway.session_timeout_ms),
        return_timeout: Duration::from_millis(settings.broker.return_timeout_ms),
        clock: machine.clock.clone(),
    }
}

fn kafka_options(
    settings: &Settings,
    shares: &Shares,
    static_configs: StaticConfigs,
) -> KafkaOptions {
    let gateway = &settings.gateway;
    KafkaOptions {
        auto_create_topics: gateway.auto_create_topics,
        static_configs,
        fetch_bytes_max: gateway.fetch_bytes_max,
        // The rest of the budget is for other responses.
        fetch_memory_bytes_max: gateway.kafka.unsent_bytes_max / 4 * 3,
        fetch_sessions_max: gateway.fetch_sessions_max,
        fetch_sessions_bytes_max: shares.fetch_sessions,
    }
}

fn rack(settings: &Settings) -> Option<String> {
    Some(settings.gateway.rack.clone()).filter(|rack| !rack.is_empty())
}

/// Binds the address. Clients are refused until the socket listens.
pub(super) fn bind(settings: &Settings) -> Result<TcpSocket, StartError> {
    let address = settings.gateway.grpc.address;
    let bound = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        // A restart must not wait for connections of the previous process to time out.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        Ok(socket)
    };
    bound().map_err(|source| StartError::Listen { what: "gRPC", address, source })
}

/// Clients that connect from now on wait until they are served.
pub(super) fn listen(settings: &Settings, bound: TcpSocket) -> Result<TcpListener, StartError> {
    let address = settings.gateway.grpc.address;
    let failed = |source| StartError::Listen { what: "gRPC", address, source };
    bound.listen(ACCEPT_BACKLOG).map_err(failed)
}

/// How the gRPC services reach the cluster.
pub(super) struct Cluster {
    pub(super) controller: LeaderChannel,
    pub(super) feed: Feed,
    pub(super) broker: Arc<dyn BrokerPort>,
    pub(super) coordinators: Arc<dyn CoordinatorPort>,
    /// A registration that ends with this process.
    pub(super) session: Arc<NodeSession>,
}

/// Serves the brokers behind a port over gRPC.
pub(super) async fn serve(
    settings: &Settings,
    listener: TcpListener,
    cluster: Cluster,
    machine: &Machine,
) -> Result<GatewayHandle, StartError> {
    let Cluster { controller, feed, broker, coordinators, session } = cluster;
    let (grpc, shares) = (&settings.gateway.grpc, Shares::of(settings, machine.service));
    shares.log();
    let mut server = ServerOptions {
        name: Endpoint::PUBLIC.to_owned(),
        tls: machine
            .tls_acceptor(Application::Grpc, grpc.connections_max)
            .filter(|_| grpc.protocol.has_tls()),
        policy: Some(if grpc.protocol.has_sasl() {
            machine.policy.clone().with_login(grpc.connections_max)
        } else {
            machine.policy.clone()
        }),
        connections_max: grpc.connections_max,
        connections_per_ip_max: grpc.connections_per_ip_max,
        room: machine.room.clone(),
        calls_max: grpc.calls_max,
        streams: Some(stream_limit(grpc.streams_max)),
        request_bytes_max: grpc.request_bytes_max,
        ..ServerOptions::default()
    };
    if machine.faults.is_some() {
        server.drain_time_max = DEV_DRAIN_TIME_MAX;
    }
    register_cluster_metrics(&machine.registry, feed.clone());
    let parts = Parts {
        broker,
        coordinators,
        authorizer: machine.authorizer(&feed),
        feed,
        controller,
        session: Some(session),
        clock: machine.clock.clone(),
        audit: machine.audit.clone(),
        metrics: Arc::new(Metrics::register(&machine.registry)),
    };
    let options = GatewayOptions {
        server,
        unsent_bytes_max: grpc.unsent_bytes_max,
        fetched_bytes_max: Some(shares.fetched),
        calls: machine.calls.clone(),
        lag_interval: Duration::from_millis(settings.gateway.group_lag_interval_ms),
        request_id_window_ms: settings.gateway.request_id_window_ms,
        faults: machine.faults.clone(),
        ..GatewayOptions::default()
    };
    Ok(thalweg_gateway::Gateway::serve_on(listener, options, parts).await?)
}

/// More links mean smaller frames, so there are only as many as the gateway's cores can fill.
fn links_per_broker() -> u32 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores / 4).clamp(1, 4) as u32
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use thalweg_settings::Layers;
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn clients_are_refused_while_no_controller_is_found() {
        // Free a moment ago.
        let ports = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [kafka, grpc, http] = ports.map(|port| port.local_addr().unwrap().to_string());
        let loaded = Layers::new()
            .flag("cluster.controllers", "--controllers", Some("127.0.0.1:1"))
            .flag("gateway.kafka.address", "--kafka-address", Some(&*kafka))
            .flag("gateway.grpc.address", "--grpc-address", Some(&*grpc))
            .flag("operations.address", "--http-address", Some(&*http))
            .load(Service::Gateway)
            .unwrap();
        let look = async {
            // Served once all addresses are taken.
            while TcpStream::connect(&http).await.is_err() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            for address in [kafka, grpc] {
                let refused = TcpStream::connect(&address).await.unwrap_err();
                assert_eq!(refused.kind(), ErrorKind::ConnectionRefused, "{address}");
            }
        };
        tokio::select! {
            started = Gateway::start(&loaded, &|_, _| Ok(())) => panic!("it ended: {:?}", started.err()),
            () = look => {}
        }
    }
}
