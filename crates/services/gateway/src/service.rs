//! A running gateway: its services behind one listener, with health and reflection.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use thalweg_controller_client::ControllerClient;
use thalweg_login::Authenticator;
use thalweg_metadata_core::NodeRole;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_proto::admin::v1::admin_server::AdminServer;
use thalweg_proto::consumer::v1::consumer_server::ConsumerServer;
use thalweg_proto::mirror::v1::mirror_server::MirrorServer;
use thalweg_proto::producer::v1::producer_server::ProducerServer;
use thalweg_proto::queue::v1::queue_server::QueueServer;
use thalweg_proto::registry::v1::registry_server::RegistryServer;
use thalweg_proto::security::v1::security_server::SecurityServer;
use thalweg_rpc::{
    GrpcService, MESSAGE_BYTES_MAX, REQUEST_BYTES_MAX, Routes, Server, ServerHandle, StreamLimit,
};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::admin::AdminService;
use crate::budgets::Budgets;
use crate::consumer::ConsumerService;
use crate::drain::Drain;
use crate::faults::faulty;
use crate::groups::lag_monitor;
use crate::health::Health;
use crate::mirror::{self, MirrorService};
use crate::options::GatewayOptions;
use crate::producer::ProducerService;
use crate::queue::QueueService;
use crate::reflection::with_reflection;
use crate::registry::Registry;
use crate::registry::{self, RegistryService};
use crate::rights::guarded;
use crate::security::SecurityService;
use crate::shared::{Parts, Shared};
use crate::streams::STREAM_PATHS;
use crate::throttle::throttled;

/// Counts the streams of the public services apart from their calls.
pub fn stream_limit(count_max: usize) -> StreamLimit {
    StreamLimit { paths: STREAM_PATHS, count_max, name: "open streams (gateway.grpc.streams_max)" }
}

/// The gateway could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("gRPC listener failed: {0}")]
    Listen(#[from] io::Error),
    #[error("cannot load the gRPC service descriptors: {0}")]
    Descriptors(#[from] tonic_reflection::server::Error),
}

/// The public gRPC edge.
pub struct Gateway;

/// A running gateway. Dropping it stops it without waiting.
pub struct GatewayHandle {
    local_addr: SocketAddr,
    server: ServerHandle,
    services: Routes,
    feed: Feed,
    drain: Arc<Drain>,
    stopping: watch::Sender<bool>,
    health: Health,
}

impl Gateway {
    /// Binds `address` (port 0: any free one) and serves there. Must be called within a tokio runtime, which then does the work.
    pub async fn serve(
        address: SocketAddr,
        options: GatewayOptions,
        parts: Parts,
    ) -> Result<GatewayHandle, StartError> {
        Self::serve_on(TcpListener::bind(address).await?, options, parts).await
    }

    /// Serves on a listener that is already bound.
    #[inline(never)]
    pub fn serve_on(
        listener: TcpListener,
        options: GatewayOptions,
        parts: Parts,
    ) -> BoxFuture<'static, Result<GatewayHandle, StartError>> {
        Box::pin(Self::start_services(listener, options, parts))
    }

    async fn start_services(
        listener: TcpListener,
        options: GatewayOptions,
        parts: Parts,
    ) -> Result<GatewayHandle, StartError> {
        let local_addr = listener.local_addr()?;
        let (stopping, stopped) = watch::channel(false);
        let metrics = Arc::clone(&parts.metrics);
        let controller = ControllerClient::new(parts.controller.clone());
        let budgets = Budgets::new(&options);
        metrics.memory.show(&budgets);
        let shared = Arc::new(Shared {
            request_id_window_ms: options.request_id_window_ms,
            ..Shared::new(parts, options.leader_wait_max, budgets, stopped)
        });
        let registry = Arc::new(Registry::new(Arc::clone(&shared), controller));
        tokio::spawn(essential(
            "the task that follows the schema registry",
            registry::follow(Arc::clone(&registry)),
        ));
        if !options.lag_interval.is_zero() {
            tokio::spawn(essential(
                "the monitor of consumer lag",
                lag_monitor::run(Arc::clone(&shared), options.lag_interval),
            ));
        }
        tokio::spawn(essential(
            "the monitor of mirrors",
            mirror::monitor::run(Arc::clone(&shared)),
        ));
        let routes = services(
            &shared,
            registry,
            options.server.policy.as_ref().map(|it| it.authenticator().clone()),
        );
        let services = routes.clone();
        let routes = match &options.faults {
            Some(faults) => routes.wrapped(|service| faulty(service, faults.clone())),
            None => routes,
        };
        let health = Health::new(services.names());
        let routes = with_reflection(routes.with(health.server()), &shared.authorizer)?;
        let server = Server::new(options.server).observer(metrics).serve_on(listener, routes)?;
        let (feed, drain) = (shared.feed.clone(), Arc::clone(&shared.drain));
        Ok(GatewayHandle { local_addr, server, services, feed, drain, stopping, health })
    }
}

impl GatewayHandle {
    /// Where it listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// The public services, for calls from within the process. Each request names its `Arc<Caller>` in an extension.
    pub fn services(&self) -> Routes {
        self.services.clone()
    }

    /// The same services behind the listener's limits, authentication and metrics, for calls that arrive through another listener.
    pub fn stack(&self) -> GrpcService {
        self.server.service()
    }

    /// Lets the streams of groups and queues finish: they wait up to `wait_max` for acknowledgements, commit, and end. Call it before
    /// [`Self::shutdown`], while the gateway is still registered.
    pub async fn drain(&self, wait_max: Duration) {
        let has_successor = self.feed.with_image(|image| {
            image.nodes().filter(|node| node.role == NodeRole::Gateway && node.is_live()).count()
                > 1
        });
        let announce = async {
            // A client that has finished must not come back here while others still work. But the last gateway keeps its port open for
            // the calls that belong to such work.
            if has_successor {
                self.server.stop_accepting();
            }
            self.health.report_not_serving();
        };
        self.drain.run(wait_max, has_successor, announce).await;
    }

    /// Reports itself as not serving, ends its streams, stops accepting, lets calls finish for a while, then breaks off the rest.
    pub async fn shutdown(self) {
        self.health.report_not_serving();
        // Nobody listens if there never was a stream.
        let _ = self.stopping.send(true);
        self.server.shutdown().await;
    }
}

/// The public services, each with the limits and compressions of the edge.
fn services(
    shared: &Arc<Shared>,
    registry: Arc<Registry>,
    authenticator: Option<Authenticator>,
) -> Routes {
    let producer = ProducerServer::new(ProducerService::new(Arc::clone(shared)))
        .max_decoding_message_size(REQUEST_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let consumer = ConsumerServer::new(ConsumerService(Arc::clone(shared), Arc::clone(&registry)))
        .max_decoding_message_size(REQUEST_BYTES_MAX);
    let queue = QueueServer::new(QueueService(Arc::clone(shared)));
    let registry =
        RegistryServer::new(RegistryService(registry)).max_decoding_message_size(REQUEST_BYTES_MAX);
    let security =
        SecurityServer::new(SecurityService { shared: Arc::clone(shared), authenticator });
    let admin = AdminServer::new(AdminService(Arc::clone(shared)));
    let mirror = MirrorServer::new(MirrorService(Arc::clone(shared)))
        .max_decoding_message_size(REQUEST_BYTES_MAX);
    // The Security service is not throttled, so that a quota can always be lifted.
    Routes::new()
        .with(guarded(throttled(producer.with_compression(), shared), &shared.authorizer))
        .with(guarded(throttled(consumer.with_compression(), shared), &shared.authorizer))
        .with(guarded(throttled(queue.with_compression(), shared), &shared.authorizer))
        .with(guarded(throttled(registry.with_compression(), shared), &shared.authorizer))
        .with(guarded(throttled(admin.with_compression(), shared), &shared.authorizer))
        .with(guarded(throttled(mirror.with_compression(), shared), &shared.authorizer))
        .with(guarded(security.with_compression(), &shared.authorizer))
}
