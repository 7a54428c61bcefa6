//! A tuned server around the stack, on TCP or in memory.

mod connections;
mod pings;
mod request;
mod response;
mod windows;

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use thalweg_login::{Policy, Room};
use thalweg_panics::essential;
use thalweg_tls::Acceptor;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::server::{Connected, TcpConnectInfo, TcpIncoming};

use crate::accept::{Admitted, Gate, Incoming};
use crate::limits::UNREAD_PARTS;
use crate::memory::{MemoryConnector, memory_listener};
use crate::nodes::NodeTls;
use crate::proxied;
use crate::routes::{GrpcService, Routes};
use crate::simulation::Io;
use crate::stack;
use crate::stack::admission::StreamLimit;
use crate::stack::observe::{CallObserver, NoObserver};
use crate::unsent::Budget;

/// What a server allows.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The listener's name in every [`CallContext`](crate::CallContext). The default is that of the listener between nodes.
    pub name: String,
    /// `None`: connections are plain.
    pub tls: Option<Acceptor>,
    /// For a listener between nodes, in place of `tls`.
    pub nodes: Option<NodeTls>,
    /// `None`: no authentication and no proxies, and a certificate's whole subject is its name.
    pub policy: Option<Policy>,
    /// Connections open at a time; further ones are closed at once.
    pub connections_max: usize,
    /// The same for one IP address.
    pub connections_per_ip_max: usize,
    /// A connection that finds no memory here is closed at once too.
    pub room: Room,
    /// Calls at work at a time on all connections together. The same for each service that is counted apart.
    pub calls_max: usize,
    /// `None`: streams count as calls.
    pub streams: Option<StreamLimit>,
    /// Memory for request messages of more than a few kilobytes, of all calls together. One message may have half of what is left.
    /// Streams and unread bytes have [more](crate::request_memory_bytes).
    pub request_bytes_max: usize,
    /// Longest time until an answer must have begun.
    pub call_time_max: Duration,
    /// How long a shutdown waits for calls to end before it breaks their connections off.
    pub drain_time_max: Duration,
}

/// A server about to be started.
pub struct Server {
    options: ServerOptions,
    observer: Arc<dyn CallObserver>,
}

/// A running server. Dropping it stops the server without waiting.
#[derive(Debug)]
pub struct ServerHandle {
    local_addr: Option<SocketAddr>,
    service: GrpcService,
    drain_time_max: Duration,
    close: watch::Sender<bool>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            name: "internal".to_owned(),
            tls: None,
            nodes: None,
            policy: None,
            connections_max: 10_000,
            connections_per_ip_max: usize::MAX,
            room: Room::default(),
            calls_max: 8_192,
            streams: None,
            // Eight of the largest messages at a time, or some thousand of the usual ones.
            request_bytes_max: 256 * 1024 * 1024,
            // The longest wait a request may ask for (five minutes) and some time to answer.
            call_time_max: Duration::from_secs(330),
            drain_time_max: Duration::from_secs(5),
        }
    }
}

impl Server {
    pub fn new(options: ServerOptions) -> Self {
        Self { options, observer: Arc::new(NoObserver) }
    }

    /// Sets the observer of calls.
    #[must_use]
    pub fn observer(self, observer: Arc<dyn CallObserver>) -> Self {
        Self { observer, ..self }
    }

    /// Binds `address` (port 0: any free one) and serves there. Must be called within a tokio runtime, which then does the work.
    pub fn serve(self, address: SocketAddr, routes: Routes) -> io::Result<ServerHandle> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        self.serve_on(TcpListener::from_std(listener)?, routes)
    }

    /// Serves on a listener that is already bound.
    pub fn serve_on(self, listener: TcpListener, routes: Routes) -> io::Result<ServerHandle> {
        let local_addr = listener.local_addr()?;
        // The builder's own switch for this is ignored with a listener of ours.
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let (policy, waiting_max) = (self.options.policy.clone(), self.options.connections_max);
        let incoming = proxied::with_clients(incoming, policy, waiting_max);
        Ok(self.run(incoming, Some(local_addr), routes))
    }

    /// Serves whatever connections come in, as in a simulation.
    pub fn serve_incoming<IO: Io + Connected>(
        self,
        incoming: impl Stream<Item = io::Result<IO>> + Send + 'static,
        routes: Routes,
    ) -> ServerHandle {
        let with_peer = |io: IO| {
            let info = io.connect_info();
            (io, (&info as &dyn Any).downcast_ref().and_then(TcpConnectInfo::remote_addr))
        };
        self.run(incoming.map_ok(with_peer).boxed(), None, routes)
    }

    /// Serves callers in this process; the connector makes channels ([`crate::channel_in_memory`]).
    pub fn serve_in_memory(self, routes: Routes) -> (ServerHandle, MemoryConnector) {
        let (connector, incoming) = memory_listener();
        (self.serve_incoming(incoming, routes), connector)
    }

    fn run<IO: Io>(
        self,
        incoming: Incoming<IO>,
        address: Option<SocketAddr>,
        routes: Routes,
    ) -> ServerHandle {
        let (close, closing) = watch::channel(false);
        let gate = Gate::new(self.options.clone(), closing);
        match (self.options.nodes.clone(), self.options.tls.clone()) {
            (Some(tls), _) => self.spawn(gate.admit_nodes(incoming, &tls), close, address, routes),
            (None, Some(tls)) => self.spawn(gate.admit_tls(incoming, tls), close, address, routes),
            (None, None) => self.spawn(gate.admit(incoming), close, address, routes),
        }
    }

    fn spawn<IO: Io>(
        self,
        admitted: Admitted<IO>,
        close: watch::Sender<bool>,
        local_addr: Option<SocketAddr>,
        mut routes: Routes,
    ) -> ServerHandle {
        let frames = routes.frames.take();
        let unread = Budget::new(self.options.request_bytes_max / UNREAD_PARTS);
        let service = stack::around(routes, &self.options, self.observer);
        let kept = GrpcService::new(service.clone());
        let (stop, mut stopped) = watch::channel(false);
        let incoming = match frames.clone() {
            Some(frames) => frames.filter(admitted),
            None => admitted,
        };
        let task = tokio::spawn(essential("a gRPC listener", async move {
            let signal = async move {
                // A dropped handle is a signal, too.
                let _ = stopped.wait_for(|stop| *stop).await;
            };
            connections::serve(incoming, service, unread, local_addr.is_some(), signal).await;
            frames.unwrap_or_default().drain().await;
        }));
        let drain_time_max = self.options.drain_time_max;
        ServerHandle { local_addr, service: kept, drain_time_max, close, stop, task }
    }
}

impl ServerHandle {
    /// Where it listens; `None` for a server in memory.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.local_addr
    }

    /// The stack and its routes, for calls that came through another listener. They share this server's limits and metrics. Each request
    /// has its `Arc<Caller>` in an extension, and its `Arc<HttpSession>` if it authenticates.
    pub fn service(&self) -> GrpcService {
        self.service.clone()
    }

    /// Closes the port, and tells clients to make new calls elsewhere (GOAWAY). Open calls go on, and so does [`Self::service`].
    pub fn stop_accepting(&self) {
        let _ = self.stop.send(true);
    }

    /// Stops accepting, lets calls finish for as long as the options allow, then breaks off what is left.
    pub async fn shutdown(mut self) {
        self.stop_accepting();
        if tokio::time::timeout(self.drain_time_max, &mut self.task).await.is_err() {
            let _ = self.close.send(true);
            // Connections now fail at their next read; a second is ample.
            let _ = tokio::time::timeout(Duration::from_secs(1), &mut self.task).await;
        }
    }
}

impl Drop for ServerHandle {
    fn drop(&mut self) {
        let _ = self.stop.send(true);
        let _ = self.close.send(true);
    }
}

#[cfg(test)]
mod pace_tests;
#[cfg(test)]
pub(crate) mod rig;
#[cfg(test)]
pub(crate) mod tests;
