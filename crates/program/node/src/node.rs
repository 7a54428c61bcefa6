//! A running node of any kind, without what belongs to the process: it reads no signal, sets up no log and prints nothing.

use std::io;
use std::net::SocketAddr;

use async_trait::async_trait;
use futures_util::future::LocalBoxFuture;
use parking_lot::Mutex;
use thalweg_kafka::faults::Faults;
use thalweg_settings::{Loaded, Service};

use super::error::StartError;
use super::standalone::Standalone;
use super::{broker, controller, coordinator, edge, gateway};

/// Gets each listener's name and address as soon as it is bound, which can be long before the node is ready. An error ends the start.
pub type Announce<'a> = &'a dyn Fn(&str, SocketAddr) -> io::Result<()>;

/// The services of one kind of node.
#[async_trait(?Send)]
pub(super) trait Composition {
    async fn start(loaded: &Loaded, announce: Announce<'_>) -> Result<Self, StartError>
    where
        Self: Sized;

    async fn stop_requested(&self) -> &'static str {
        std::future::pending().await
    }

    async fn failed(&self) -> String {
        std::future::pending().await
    }

    async fn unregistered(&self) {
        std::future::pending().await
    }

    async fn wait_for_turn(&self) {}

    async fn wait_for_moves(&self) {}

    async fn shutdown(self: Box<Self>);
}

/// A node that is ready. Dropping it stops it without waiting.
pub struct Node {
    services: Box<dyn Composition>,
    listeners: Vec<(String, SocketAddr)>,
}

impl Node {
    /// Returns when the node is ready. Dropping the future stops what has started so far. The current tokio runtime does the work.
    pub async fn start(
        service: Service,
        loaded: &Loaded,
        announce: Announce<'_>,
    ) -> Result<Self, StartError> {
        Self::compose(announce, async |announce| {
            Ok(match service {
                Service::Standalone => Box::new(Standalone::start(loaded, announce).await?) as _,
                Service::Controller => {
                    Box::new(controller::Controller::start(loaded, announce).await?) as _
                }
                Service::Broker => Box::new(broker::Broker::start(loaded, announce).await?) as _,
                Service::Coordinator => {
                    Box::new(coordinator::Coordinator::start(loaded, announce).await?) as _
                }
                Service::Gateway => Box::new(gateway::Gateway::start(loaded, announce).await?) as _,
                Service::Edge => Box::new(edge::Edge::start(loaded, announce).await?) as _,
            })
        })
        .await
    }

    /// Like [`start`](Self::start), for a standalone node that takes orders for faults at `/dev/faults`.
    /// If its data directory `is_temporary`, it stops without writing out its logs.
    #[inline(never)]
    pub fn start_dev<'a>(
        loaded: &'a Loaded,
        is_temporary: bool,
        announce: Announce<'a>,
    ) -> LocalBoxFuture<'a, Result<Self, StartError>> {
        Box::pin(Self::compose(announce, async move |announce| {
            let faults = Some(Faults::default());
            let mut node = Standalone::start_with(loaded, announce, faults).await?;
            node.is_temporary = is_temporary;
            Ok(Box::new(node) as _)
        }))
    }

    async fn compose(
        announce: Announce<'_>,
        start: impl AsyncFnOnce(Announce<'_>) -> Result<Box<dyn Composition>, StartError>,
    ) -> Result<Self, StartError> {
        let listeners = Mutex::new(Vec::new());
        let services = start(&|name: &str, address| {
            listeners.lock().push((name.to_owned(), address));
            announce(name, address)
        })
        .await?;
        Ok(Self { services, listeners: listeners.into_inner() })
    }

    /// The address of the listener with this name, such as `kafka`, `grpc`, `internal` or `http`.
    pub fn address(&self, listener: &str) -> Option<SocketAddr> {
        self.listeners.iter().find(|(name, _)| name == listener).map(|(_, address)| *address)
    }

    /// Resolves when the cluster asks this node to stop, with the reason.
    pub async fn stop_requested(&self) -> &'static str {
        self.services.stop_requested().await
    }

    /// Resolves when the node cannot go on, with the reason. It must then be shut down.
    pub async fn failed(&self) -> String {
        tokio::select! {
            // A service's own failure also ends some tasks, and says more.
            biased;
            failure = self.services.failed() => failure,
            task = thalweg_panics::ended() => format!("{task} has ended unexpectedly"),
        }
    }

    /// Resolves when the cluster has removed this broker while it was out of reach. To join again, it must be shut down and started anew.
    pub async fn unregistered(&self) {
        self.services.unregistered().await;
    }

    /// Resolves when the node can stop without disturbing clients. It serves meanwhile.
    pub async fn wait_for_turn(&self) {
        self.services.wait_for_turn().await;
    }

    /// Resolves when the partitions that would take no writes without this node have moved. It serves meanwhile.
    pub async fn wait_for_moves(&self) {
        self.services.wait_for_moves().await;
    }

    /// Stops accepting requests, finishes those it has accepted, then closes its files. Health and metrics are served to the end.
    pub async fn shutdown(self) {
        self.services.shutdown().await;
    }
}
