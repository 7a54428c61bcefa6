//! Forwards connections: chooses a gateway, and then copies bytes in both directions.

mod carry;
mod serving;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thalweg_auth::proxy;
use thalweg_panics::essential;
use thalweg_settings::HostPort;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use carry::{Pipes, carry_both};
pub(super) use serving::Serving;

/// Gateways are on the same network, so one that does not connect quickly is down.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(1);

/// Time a client waits while no gateway takes connections, such as while the only one is restarted.
const NO_GATEWAY_TIME_MAX: Duration = Duration::from_secs(5);
const NO_GATEWAY_PAUSE: Duration = Duration::from_millis(100);

/// How long a half-closed connection may be idle. Listeners go on answering such a client's requests for ten seconds.
const SILENCE_TIME_MAX: Duration = Duration::from_secs(15);

/// The pause after a failed accept, which usually means that the file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The metrics, by listener.
#[derive(Debug, Clone, Default)]
pub(super) struct Metrics {
    open: Family<Listener, Gauge>,
    unreachable: Family<Listener, Counter>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Listener {
    listener: &'static str,
}

impl Metrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "edge_connections_open",
            "Open connections forwarded to gateways",
            metrics.open.clone(),
        );
        registry.register(
            "edge_connections_unreachable",
            "Connections closed because no gateway accepted them",
            metrics.unreachable.clone(),
        );
        metrics
    }
}

/// The gateways behind one listener.
#[derive(Debug)]
pub(super) struct Gateways {
    listener: Listener,
    hosts: Vec<HostPort>,
    serving: Serving,
    /// Each connection begins with a PROXY header.
    names_client: bool,
    /// Connections to each, those being made included.
    open: Mutex<HashMap<SocketAddr, usize>>,
    are_reached: Arc<AtomicBool>,
    pipes: Pipes,
    metrics: Metrics,
}

/// One connection to a gateway, counted for as long as it lives.
struct Counted {
    gateways: Arc<Gateways>,
    address: SocketAddr,
}

impl Gateways {
    /// `hosts` are looked up for every connection: each stands for as many gateways as it has addresses.
    pub(super) fn new(
        name: &'static str,
        hosts: Vec<HostPort>,
        serving: Serving,
        names_client: bool,
        metrics: Metrics,
    ) -> Arc<Self> {
        let are_reached = Arc::new(AtomicBool::new(true));
        let (listener, open) = (Listener { listener: name }, Mutex::default());
        Arc::new(Self {
            listener,
            hosts,
            serving,
            names_client,
            open,
            are_reached,
            pipes: Pipes::default(),
            metrics,
        })
    }

    /// Whether the last client reached a gateway.
    pub(super) fn are_reached(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.are_reached)
    }

    /// Connects to the one with the fewest connections that answers.
    async fn connect(self: &Arc<Self>) -> io::Result<(TcpStream, Counted)> {
        let deadline = Instant::now() + NO_GATEWAY_TIME_MAX;
        loop {
            let error = match self.connect_once().await {
                Ok(connected) => {
                    self.are_reached.store(true, Ordering::Relaxed);
                    return Ok(connected);
                }
                Err(error) => error,
            };
            if Instant::now() >= deadline {
                self.are_reached.store(false, Ordering::Relaxed);
                self.metrics.unreachable.get_or_create(&self.listener).inc();
                return Err(error);
            }
            sleep(NO_GATEWAY_PAUSE).await;
        }
    }

    async fn connect_once(self: &Arc<Self>) -> io::Result<(TcpStream, Counted)> {
        let mut last =
            io::Error::new(io::ErrorKind::NotFound, "no gateway address could be resolved");
        let mut unready = Vec::new();
        for (host, address) in self.by_connections(self.addresses().await?) {
            if !self.serving.includes(host, address).await {
                unready.push(address);
                continue;
            }
            match self.connect_to(address).await {
                Ok(connected) => return Ok(connected),
                Err(error) => last = error,
            }
        }
        // If no gateway is ready, one of them can at least say why.
        for address in unready {
            match self.connect_to(address).await {
                Ok(connected) => return Ok(connected),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn connect_to(self: &Arc<Self>, address: SocketAddr) -> io::Result<(TcpStream, Counted)> {
        let counted = self.count(address);
        Ok((timeout(CONNECT_TIME_MAX, TcpStream::connect(address)).await??, counted))
    }

    /// The addresses of all hosts. A host that cannot be resolved does not keep the others from being used.
    async fn addresses(&self) -> io::Result<Vec<(&HostPort, SocketAddr)>> {
        let (mut found, mut failed) = (Vec::new(), None);
        for host in &self.hosts {
            match lookup_host((host.host.as_str(), host.port)).await {
                Ok(addresses) => found.extend(addresses.map(|address| (host, address))),
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            Some(error) if found.is_empty() => Err(error),
            _ => Ok(found),
        }
    }

    fn by_connections<T>(&self, mut addresses: Vec<(T, SocketAddr)>) -> Vec<(T, SocketAddr)> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.sort_by_key(|(_, address)| open.get(address).copied().unwrap_or(0));
        addresses.dedup_by_key(|(_, address)| *address);
        addresses
    }

    fn count(self: &Arc<Self>, address: SocketAddr) -> Counted {
        *self.open.lock().unwrap_or_else(PoisonError::into_inner).entry(address).or_default() += 1;
        self.metrics.open.get_or_create(&self.listener).inc();
        Counted { gateways: Arc::clone(self), address }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut open = self.gateways.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
            }
        }
        self.gateways.metrics.open.get_or_create(&self.gateways.listener).dec();
    }
}

/// A listener whose connections are passed on, until it is shut down.
pub(super) struct Forwarder {
    stop: oneshot::Sender<()>,
    /// The task returns the connections that are still open.
    accepting: JoinHandle<JoinSet<()>>,
}

impl Forwarder {
    /// Beyond `connections_max` open connections, further ones wait to be accepted.
    pub(super) fn start(
        listener: TcpListener,
        gateways: Arc<Gateways>,
        connections_max: usize,
    ) -> Self {
        let (stop, stopped) = oneshot::channel();
        let accepting = tokio::spawn(essential("the edge's listener", async move {
            let mut connections = JoinSet::new();
            let forever = accept(&listener, &gateways, connections_max, &mut connections);
            tokio::select! {
                () = forever => {}
                _ = stopped => {}
            }
            connections
        }));
        Self { stop, accepting }
    }

    /// Stops accepting connections, and gives the open ones `patience` to end.
    pub(super) async fn shutdown(self, patience: Duration) {
        let _ = self.stop.send(());
        let Ok(mut connections) = self.accepting.await else { return };
        let _ = timeout(patience, async { while connections.join_next().await.is_some() {} }).await;
    }
}

async fn accept(
    listener: &TcpListener,
    gateways: &Arc<Gateways>,
    connections_max: usize,
    connections: &mut JoinSet<()>,
) {
    let room = Arc::new(Semaphore::new(connections_max));
    loop {
        // Never closed.
        let Ok(permit) = Arc::clone(&room).acquire_owned().await else { return };
        let client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(error) => {
                tracing::warn!(%error, listener = gateways.listener.listener, "edge failed to \
                                                                               accept \
                                                                               a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        let gateways = Arc::clone(gateways);
        connections.spawn(async move {
            if let Err(error) = pass_on(client, &gateways).await {
                tracing::debug!(%error, listener = gateways.listener.listener, "forwarded \
                                                                                connection failed");
            }
            drop(permit);
        });
    }
}

async fn pass_on(client: TcpStream, gateways: &Arc<Gateways>) -> io::Result<()> {
    let (mut gateway, _counted) = gateways.connect().await?;
    // Both ends write whole messages.
    client.set_nodelay(true)?;
    gateway.set_nodelay(true)?;
    if gateways.names_client {
        gateway.write_all(&proxy::header(client.peer_addr()?, client.local_addr()?)).await?;
    }
    carry_both(&client, &gateway, &gateways.pipes, SILENCE_TIME_MAX).await
}

#[cfg(test)]
mod tests;
