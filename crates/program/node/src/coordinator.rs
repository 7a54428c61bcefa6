//! A coordinator in a process of its own.
//!
//! ```text
//!   addresses bound ─► a controller found: the metadata is known ─► registered ─► Kafka, internal gRPC ─► partitions, as they are given
//! ```
//!
//! It keeps nothing on disk. Its state is in the partitions that are assigned to it, and any other coordinator can take them over.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use thalweg_audit::Writer;
use thalweg_controller_client::NodeSession;
use thalweg_coordinator::{CALLS_MAX, InternalService, KafkaBackend};
use thalweg_kafka::listener::{Bound, ListenerHandle, ListenerOptions};
use thalweg_metadata_core::{Endpoint, StaticConfigs};
use thalweg_metadata_feed::{Feed, FeedOptions, controllers_through};
use thalweg_routes::{RoutedBrokers, RoutedOptions};
use thalweg_rpc::{Routes, Server, ServerHandle, ServerOptions};
use thalweg_settings::{Loaded, Service, Settings};
use thalweg_types::{DirId, LogIndex, Uuid};
use tokio::net::TcpListener;

use super::audit;
use super::broker::endpoints;
use super::coordination::{self, Node};
use super::error::StartError;
use super::kafka::Listeners;
use super::machine::Machine;
use super::node::{Announce, Composition};
use super::nodes;
use super::operations::Operations;
use super::rack_metrics;

/// How long a stopping coordinator waits for others to take over its partitions.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) struct Coordinator {
    kafka: ListenerHandle,
    internal: ServerHandle,
    coordinator: Arc<thalweg_coordinator::Coordinator>,
    session: Arc<NodeSession>,
    audit: Writer,
    operations: Operations,
}

const SERVICE: Service = Service::Coordinator;

#[async_trait(?Send)]
impl Composition for Coordinator {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError> {
        let settings = &loaded.settings;
        let machine = Machine::new(settings, SERVICE)?;
        nodes::report_open_listeners(settings, SERVICE, &machine.registry);
        let nodes = nodes::start(settings, SERVICE, None, &machine.registry)?;
        let own = &settings.coordinator;
        let kafka = Listeners::bind(settings, SERVICE, Bound::new)?;
        let address = own.internal.address;
        let listen = |source| StartError::Listen { what: "internal gRPC", address, source };
        let listener = TcpListener::bind(address).await.map_err(listen)?;
        let operations = Operations::serve(settings, &machine).await?;
        kafka.announce(announce)?;
        announce("internal", listener.local_addr()?)?;
        operations.announce(announce)?;

        let dialer =
            rack_metrics::dialer(nodes.clone(), &settings.coordinator.rack, &machine.registry);
        let controllers = controllers_through(dialer, self::endpoints(settings))?;
        let feed = Feed::start(controllers.clone(), FeedOptions::default());
        machine.check_metadata(&feed);
        machine.know_users(&feed);
        // This cannot fail, because the feed runs as long as it is held here.
        let _ = feed.wait_for(LogIndex(1)).await;
        let node = Node {
            configs: StaticConfigs::new(loaded.broker_configs())?,
            identity: DirId(Uuid::from_random_bits(machine.random.next_u128())),
            endpoints: advertised(settings, &kafka, listener.local_addr()?.port()),
        };
        let controller = audit::controller(&machine, controllers);
        let routed =
            RoutedOptions { dialer: controller.dialer().clone(), ..RoutedOptions::default() };
        let brokers = RoutedBrokers::new(feed.clone(), routed);
        let (coordinator, session) =
            coordination::start(settings, &machine, &feed, &controller, brokers, node);
        // No call arrives before the metadata names this node, which the other nodes learn at about this time.
        let routes = InternalService::new(Arc::clone(&coordinator)).add_to(Routes::new());
        let options = ServerOptions { nodes, calls_max: CALLS_MAX, ..ServerOptions::default() };
        let internal = Server::new(options).serve_on(listener, routes)?;
        let backend = KafkaBackend::new(Arc::clone(&coordinator));
        let kafka = kafka.serve(kafka_options(settings), backend, &feed, &machine)?;
        let registered = session.registered().await.map_err(StartError::Registration)?;
        machine.check_session(&session);
        let node = format!("coordinator-{}", registered.node_id);
        let audit = audit::start(
            &machine,
            node,
            &feed,
            &controller,
            audit::routed_brokers(&feed, &controller),
        )
        .with_history(registered.node_id, &feed, audit::outage(&session));
        machine.check_metadata_unless(&feed, session.without_quorum());
        Operations::started(&machine);
        Ok(Self { kafka, internal, coordinator, session, audit, operations })
    }

    async fn failed(&self) -> String {
        self.session.lost().await.message
    }

    async fn shutdown(self: Box<Self>) {
        self.operations.stopping();
        // The listeners stay open meanwhile, so that clients can learn the new coordinators.
        if tokio::time::timeout(HAND_OVER_TIME_MAX, self.coordinator.leave()).await.is_err() {
            tracing::warn!("controller did not confirm the coordinator's shutdown in time");
        }
        self.coordinator.stop();
        tracing::debug!("coordinator released its partitions");
        self.internal.shutdown().await;
        self.kafka.shutdown().await;
        tracing::debug!("coordinator listeners stopped");
        self.audit.close().await;
        self.operations.shutdown().await;
    }
}

fn kafka_options(settings: &Settings) -> ListenerOptions {
    let mut options = ListenerOptions::new(settings.coordinator.kafka.address);
    // It has no settings for these; they follow the memory as a broker's defaults do.
    if let Some(memory_bytes) = thalweg_settings::memory_limit() {
        let share = usize::try_from(memory_bytes / 8).unwrap_or(usize::MAX);
        for limit in [
            &mut options.frame_bytes_max,
            &mut options.request_bytes_max,
            &mut options.unsent_bytes_max,
        ] {
            *limit = share.min(*limit);
        }
    }
    options
}

/// The addresses that are advertised to clients and gateways.
fn advertised(settings: &Settings, kafka: &Listeners, internal_port: u16) -> Vec<Endpoint> {
    let internal = &settings.coordinator.internal;
    let mut endpoints = kafka.endpoints();
    endpoints.push(Endpoint {
        listener: Endpoint::INTERNAL.to_owned(),
        host: internal.advertised_host.clone(),
        port: if internal.advertised_port == 0 { internal_port } else { internal.advertised_port },
    });
    endpoints
}
