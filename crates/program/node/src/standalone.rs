//! The whole system in one process.
//!
//! The services are wired as in a cluster, with shorter paths: controller and broker talk gRPC over a pipe in
//! memory instead of TCP, and the gateway calls the broker directly. The services cannot tell the difference.
//!
//! ```text
//!   addresses bound ─► log directory opened (recovery), controller ─► metadata feed ─► broker registered, unfenced
//!                                                                                          ├─► Kafka listener
//!                                                                                          └─► gateway
//! ```
//!
//! All addresses are bound first: a port that is in use ends the start before anything has been written, the broker can
//! register the port it will really have, and clients that connect early wait instead of being refused.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use thalweg_audit::Writer;
use thalweg_broker::{Broker, BrokerOptions, InternalService, InternalStreams, LogEvents, Parts};
use thalweg_console::Console;
use thalweg_controller::{Controller, ControllerOptions};
use thalweg_controller_client::NodeSession;
use thalweg_coordinator::{Coordinator, KafkaBackend};
use thalweg_gateway::GatewayHandle;
use thalweg_kafka::faults::{Faults, Faulty};
use thalweg_kafka::listener::{Bound, ListenerHandle, ListenerOptions};
use thalweg_login::Roster;
use thalweg_metadata_core::{Endpoint, StaticConfigs};
use thalweg_metadata_feed::{Feed, FeedOptions};
use thalweg_routes::{RoutedBrokers, RoutedOptions, RoutedVerifier};
use thalweg_rpc::{Routes, Server, ServerHandle, ServerOptions, channel_in_memory};
use thalweg_settings::{Loaded, Service, Settings};
use thalweg_storage::LogDir;
use tokio::net::TcpListener;

use super::audit;
use super::broker_port::LocalBroker;
use super::coordination::{self, BothBackends, LocalCoordinator, Node};
use super::data_dir::StandaloneDir;
use super::error::StartError;
use super::machine::{DEV_DRAIN_TIME_MAX, Machine};
use super::node::{Announce, Composition};
use super::operations::Operations;
use super::{broker, bucket, console, controller, gateway, http_api, kafka, log_dir, nodes};

/// Acknowledgements are awaited for this part of the time that a shutdown may take. By default, the broker can then still close its logs
/// within the ten seconds that `docker stop` allows.
const DRAIN_DIVISOR: u32 = 6;

/// Everything that runs.
pub(super) struct Standalone {
    console: Option<Console>,
    gateway: GatewayHandle,
    drain_time_max: Duration,
    kafka: ListenerHandle,
    faults: Option<Faults>,
    /// The data directory is removed after the shutdown.
    pub(super) is_temporary: bool,
    coordination: Coordination,
    broker: Arc<Broker>,
    /// Serves the controller's calls in memory.
    internal: ServerHandle,
    controller: thalweg_controller::Handle,
    audit: Writer,
    operations: Operations,
}

struct Coordination {
    coordinator: Arc<Coordinator>,
    session: Arc<NodeSession>,
    /// From the coordinator to the broker.
    streams: InternalStreams,
    between: ServerHandle,
}

/// Addresses that are bound, but not served yet.
struct Addresses {
    kafka: kafka::Listeners,
    grpc: TcpListener,
}

const SERVICE: Service = Service::Standalone;

impl Standalone {
    /// With `faults`, clients' calls pass them, and the HTTP listener takes orders for them.
    pub(super) async fn start_with(
        loaded: &Loaded,
        announce: Announce<'_>,
        faults: Option<Faults>,
    ) -> Result<Self, StartError> {
        let settings = &loaded.settings;
        let mut machine = Machine::new(settings, SERVICE)?;
        machine.faults = faults;
        nodes::report_open_listeners(settings, SERVICE, &machine.registry);
        let bucket = bucket::open(settings, SERVICE)?;
        let data_dir = StandaloneDir::examine(&*machine.fs, &settings.standalone.data_dir)?;
        let (addresses, operations) = listen(settings, &machine, announce).await?;

        let configs = StaticConfigs::new(loaded.broker_configs())?;
        let events = LogEvents::new();
        let (controller, log_dir) =
            open_data_dir(loaded, &data_dir, &machine, &configs, &events).await?;
        machine.check_metadata_log(controller.standing());
        let (internal, connector) = Server::new(ServerOptions::default())
            .serve_in_memory(Routes::new().with(controller.service()));
        let channel = channel_in_memory(connector);
        let feed = Feed::start(channel.clone(), FeedOptions::default());
        machine.check_metadata(&feed);
        machine.know_users(&feed);
        let client = audit::controller(&machine, channel.clone());

        let endpoints = endpoints(settings, &addresses)?;
        let identity = coordination::identity_beside(log_dir.meta().dir_id);
        let coordinators = Arc::new(LocalCoordinator::default());
        let broker = Broker::start(Parts {
            options: BrokerOptions {
                recovers_alone: true,
                ..broker::options(settings, configs.clone(), endpoints, bucket, &machine)
            },
            log_dir,
            events,
            feed: feed.clone(),
            controller: client.clone(),
            verifier: Arc::new(RoutedVerifier::new(Arc::clone(&coordinators) as _)),
            metrics: machine.registry.register(thalweg_broker::Metrics::register),
            clock: machine.clock.clone(),
        })
        .await?;
        machine.check_broker(&broker);

        // The coordinator reaches its partitions as it would in a cluster, and clients reach it where they reach the broker.
        let (service, streams) = InternalService::new(Arc::clone(&broker));
        let (between, connector) =
            Server::new(ServerOptions::default()).serve_in_memory(Routes::new().with(service));
        let to_broker = channel_in_memory(connector);
        controller.connect_own_broker(to_broker.clone());
        let routed =
            || RoutedBrokers::local(feed.clone(), to_broker.clone(), RoutedOptions::default());
        let (coordinator, session) = coordination::start(
            settings,
            &machine,
            &feed,
            // The broker reports the clients of the listeners that they share.
            &client.clone().reporting(Roster::default()),
            routed(),
            Node { configs, identity, endpoints: addresses.kafka.endpoints() },
        );
        coordinators.connect(&coordinator);
        broker.connect(Arc::clone(&coordinators) as _, Arc::new(routed()));
        session.registered().await.map_err(StartError::Registration)?;
        let backend = BothBackends::new(
            kafka::backend(&broker, Arc::clone(&coordinators) as _, &machine),
            KafkaBackend::new(Arc::clone(&coordinator)),
        );
        let options = kafka::options(&settings.broker.kafka);
        let kafka = match machine.faults.clone() {
            Some(faults) => {
                let backend = Faulty::new(Arc::new(backend), faults);
                let options = ListenerOptions { drain_timeout: DEV_DRAIN_TIME_MAX, ..options };
                addresses.kafka.serve(options, backend, &feed, &machine)?
            }
            None => addresses.kafka.serve(options, backend, &feed, &machine)?,
        };
        let port = Arc::new(LocalBroker::new(Arc::clone(&broker), routed()));
        let audit =
            audit::start(&machine, "standalone".into(), &feed, &client, Arc::clone(&port) as _);
        let cluster = gateway::Cluster {
            controller: channel.into(),
            feed: feed.clone(),
            broker: port,
            coordinators,
            session: Arc::clone(&session),
        };
        let gateway = gateway::serve(settings, addresses.grpc, cluster, &machine).await?;
        http_api::open(&gateway, &feed, &machine, &operations);
        let console = console::start(settings, &gateway, &feed, client, &machine, &operations)?;
        Operations::started(&machine);
        let coordination = Coordination { coordinator, session, streams, between };
        // A node for tests does not wait for clients that a test has left behind.
        let drain_time_max = match machine.faults {
            Some(_) => Duration::ZERO,
            None => Duration::from_millis(settings.operations.shutdown_timeout_ms) / DRAIN_DIVISOR,
        };
        Ok(Self {
            drain_time_max,
            console,
            gateway,
            kafka,
            faults: machine.faults,
            is_temporary: false,
            coordination,
            broker,
            internal,
            controller,
            audit,
            operations,
        })
    }
}

#[async_trait(?Send)]
impl Composition for Standalone {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError> {
        Self::start_with(loaded, announce, None).await
    }

    async fn shutdown(self: Box<Self>) {
        self.operations.stopping();
        drop(self.console);
        self.faults.inspect(Faults::stop);
        self.gateway.drain(self.drain_time_max).await;
        self.gateway.shutdown().await;
        tracing::debug!("gateway stopped");
        self.kafka.shutdown().await;
        tracing::debug!("Kafka listener stopped");
        self.audit.close().await;
        let Coordination { coordinator, session, streams, between } = self.coordination;
        coordinator.stop();
        drop(coordinator);
        streams.close();
        between.shutdown().await;
        tracing::debug!("coordinator stopped");
        if self.is_temporary {
            self.broker.abandon().await;
        } else {
            self.broker.shutdown().await;
        }
        tracing::debug!("broker stopped");
        drop(self.broker);
        session.abandon();
        // Ends the streams that the server would otherwise wait for.
        self.controller.shutdown().await;
        self.internal.shutdown().await;
        tracing::debug!("controller stopped");
        self.operations.shutdown().await;
    }
}

/// Binds all addresses and announces them.
async fn listen(
    settings: &Settings,
    machine: &Machine,
    announce: Announce<'_>,
) -> Result<(Addresses, Operations), StartError> {
    let kafka = kafka::Listeners::bind(settings, Service::Standalone, Bound::new)?;
    let grpc = gateway::listen(settings, gateway::bind(settings)?)?;
    let operations = Operations::serve(settings, machine).await?;
    kafka.announce(announce)?;
    announce("grpc", grpc.local_addr()?)?;
    operations.announce(announce)?;
    Ok((Addresses { kafka, grpc }, operations))
}

fn endpoints(settings: &Settings, addresses: &Addresses) -> Result<Vec<Endpoint>, StartError> {
    let mut endpoints = addresses.kafka.endpoints();
    endpoints.push(Endpoint {
        listener: Endpoint::PUBLIC.to_owned(),
        host: settings.broker.kafka.advertised_host.clone(),
        port: addresses.grpc.local_addr()?.port(),
    });
    Ok(endpoints)
}

/// Opens the controller and the log directory. The metadata's cluster id is checked before any records are touched, as they may
/// be another cluster's. In a new directory the logs are created first, so metadata without logs can only mean a loss.
async fn open_data_dir(
    loaded: &Loaded,
    data_dir: &StandaloneDir,
    machine: &Machine,
    configs: &StaticConfigs,
    events: &Arc<LogEvents>,
) -> Result<(thalweg_controller::Handle, Arc<LogDir>), StartError> {
    let settings = &loaded.settings;
    let options = controller::options(loaded, data_dir.metadata.clone(), machine, configs.clone())?;
    // The controller is reached only in memory.
    let options = ControllerOptions { accepts_credentials: true, ..options };
    let open_logs = || log_dir::open(settings, &data_dir.logs, machine, Arc::clone(events));
    if !data_dir.is_adopted() {
        let log_dir = open_logs().await?;
        return Ok((Controller::start(options).await?, log_dir));
    }
    let controller = Controller::start(options).await?;
    let opened = match data_dir.require_cluster(controller.cluster_id()) {
        Ok(()) => open_logs().await,
        Err(foreign) => Err(foreign.into()),
    };
    match opened {
        Ok(log_dir) => Ok((controller, log_dir)),
        Err(error) => {
            controller.shutdown().await;
            Err(error)
        }
    }
}
