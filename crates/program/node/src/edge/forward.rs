//! Forwards connections: chooses a gateway, and then copies bytes in both directions.

mod carry;
mod fallback;
mod names;
mod probes;
mod serving;

use std::collections::HashMap;
use std::io;
use std::iter::repeat;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use backon::Retryable as _;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thalweg_auth::proxy;
use thalweg_panics::essential;
use thalweg_settings::HostPort;
use thalweg_telemetry::Handles as _;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use carry::{Pipes, carry_both};
use fallback::Fallbacks;
pub(super) use names::Names;
pub(super) use probes::Probes;
use probes::Verdict;
pub(super) use serving::{Ports, Serving};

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
    fallback: Family<Listener, Gauge>,
    unreachable: Family<Listener, Counter>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Listener {
    listener: &'static str,
}

impl Metrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        Self {
            open: registry.add("edge_connections_open", "Open connections forwarded to gateways"),
            fallback: registry.add(
                "edge_connections_fallback",
                "Open connections forwarded to fallback gateways",
            ),
            unreachable: registry.add(
                "edge_connections_unreachable",
                "Connections closed because no gateway accepted them",
            ),
        }
    }
}

/// The names of a listener's gateways. They are looked up for every connection: each stands for as many gateways as it has addresses.
#[derive(Debug)]
pub(super) struct Hosts {
    pub(super) own: Vec<HostPort>,
    /// These may include the own ones, as a name for all gateways does.
    pub(super) fallback: Vec<HostPort>,
    pub(super) fallback_drain_time: Duration,
}

/// The gateways behind one listener.
#[derive(Debug)]
pub(super) struct Gateways {
    listener: Listener,
    hosts: Hosts,
    serving: Serving,
    /// Each connection begins with a PROXY header.
    names_client: bool,
    /// Connections to each, those being made included.
    open: Mutex<HashMap<SocketAddr, usize>>,
    fallbacks: Fallbacks,
    pipes: Pipes,
    metrics: Metrics,
}

/// Whether a listener has a gateway for its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Ready,
    NoneReady,
    /// Its names have no address.
    NoneKnown,
}

/// One connection to a gateway, counted for as long as it lives.
struct Counted {
    gateways: Arc<Gateways>,
    address: SocketAddr,
    is_fallback: bool,
}

impl Gateways {
    pub(super) fn new(
        name: &'static str,
        hosts: Hosts,
        serving: Serving,
        names_client: bool,
        metrics: Metrics,
    ) -> Arc<Self> {
        let (listener, open) = (Listener { listener: name }, Mutex::default());
        Arc::new(Self {
            listener,
            hosts,
            serving,
            names_client,
            open,
            fallbacks: Fallbacks::default(),
            pipes: Pipes::default(),
            metrics,
        })
    }

    /// A gateway's word is enough to stay ready. To become ready its port must be open too, because the setting may name a wrong one.
    pub(super) async fn reach(&self, names: &Names, before: Reach) -> Reach {
        let hosts = [&self.hosts.own[..], &self.hosts.fallback].concat();
        let found = names.addresses(&hosts).await;
        let says_ready =
            |(host, address): &(&HostPort, _)| self.serving.said(host, *address) == Verdict::Ready;
        if found.is_empty() {
            Reach::NoneKnown
        } else if (before == Reach::Ready && found.iter().any(says_ready))
            || self.is_any_ready(found).await
        {
            Reach::Ready
        } else {
            Reach::NoneReady
        }
    }

    /// Connects to the one with the fewest connections that answers.
    async fn connect(self: &Arc<Self>) -> io::Result<(TcpStream, Counted)> {
        let deadline = Instant::now() + NO_GATEWAY_TIME_MAX;
        let pauses = repeat(NO_GATEWAY_PAUSE).take_while(|_| Instant::now() < deadline);
        (|| self.connect_once()).retry(pauses).await.inspect_err(|_| {
            self.metrics.unreachable.get_or_create(&self.listener).inc();
        })
    }

    async fn connect_once(self: &Arc<Self>) -> io::Result<(TcpStream, Counted)> {
        let mut last =
            io::Error::new(io::ErrorKind::NotFound, "no gateway address could be resolved");
        let (mut tried, mut unready) = (Vec::new(), Vec::new());
        for (hosts, is_fallback) in [(&self.hosts.own, false), (&self.hosts.fallback, true)] {
            let found = addresses(hosts).await.unwrap_or_else(|error| {
                last = error;
                Vec::new()
            });
            for (host, address) in self.by_connections(found) {
                if tried.contains(&address) {
                    continue;
                }
                tried.push(address);
                let verdict = self.serving.verdict(host, address).await;
                if verdict >= Verdict::NotReady {
                    unready.push((verdict, address, is_fallback));
                    continue;
                }
                match self.count(address, is_fallback).connect().await {
                    Ok(connected) => return Ok(connected),
                    Err(error) => last = error,
                }
            }
        }
        // If no gateway is ready, one of them can at least say why.
        unready.sort_by_key(|(verdict, ..)| *verdict);
        for (_, address, is_fallback) in unready {
            match self.count(address, is_fallback).connect().await {
                Ok(connected) => return Ok(connected),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Whether a new connection would go to an own gateway.
    async fn is_own_ready(&self) -> bool {
        self.is_any_ready(addresses(&self.hosts.own).await.unwrap_or_default()).await
    }

    /// All are tried at once, because a lost one takes a second to fail.
    async fn is_any_ready(&self, gateways: Vec<(&HostPort, SocketAddr)>) -> bool {
        let mut probes = FuturesUnordered::new();
        for (host, address) in gateways {
            probes.push(async move {
                self.serving.verdict(host, address).await < Verdict::NotReady
                    && dial(address).await.is_ok()
            });
        }
        while let Some(is_ready) = probes.next().await {
            if is_ready {
                return true;
            }
        }
        false
    }

    fn by_connections<T>(&self, mut addresses: Vec<(T, SocketAddr)>) -> Vec<(T, SocketAddr)> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.sort_by_key(|(_, address)| open.get(address).copied().unwrap_or(0));
        addresses
    }

    fn count(self: &Arc<Self>, address: SocketAddr, is_fallback: bool) -> Counted {
        *self.open.lock().unwrap_or_else(PoisonError::into_inner).entry(address).or_default() += 1;
        self.metrics.open.get_or_create(&self.listener).inc();
        self.metrics.fallback.get_or_create(&self.listener).inc_by(is_fallback.into());
        Counted { gateways: Arc::clone(self), address, is_fallback }
    }
}

/// The addresses of all hosts. A host that cannot be resolved does not keep the others from being used.
async fn addresses(hosts: &[HostPort]) -> io::Result<Vec<(&HostPort, SocketAddr)>> {
    let (mut found, mut failed) = (Vec::new(), None);
    for host in hosts {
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

async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    timeout(CONNECT_TIME_MAX, TcpStream::connect(address)).await?
}

impl Counted {
    async fn connect(self) -> io::Result<(TcpStream, Self)> {
        Ok((dial(self.address).await?, self))
    }

    /// Returns when the client should connect again, to get a nearer gateway.
    async fn unwanted(&self) {
        if self.is_fallback {
            self.gateways.fallbacks.turn_to_close().await;
        } else {
            std::future::pending::<()>().await;
        }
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
        let Gateways { metrics, listener, .. } = &*self.gateways;
        metrics.open.get_or_create(listener).dec();
        metrics.fallback.get_or_create(listener).dec_by(self.is_fallback.into());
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
            let drain_time = gateways.hosts.fallback_drain_time;
            tokio::select! {
                () = forever => {}
                () = gateways.fallbacks.drain(drain_time, || gateways.is_own_ready()) => {}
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

async fn pass_on(mut client: TcpStream, gateways: &Arc<Gateways>) -> io::Result<()> {
    let (mut gateway, counted) = gateways.connect().await?;
    // Both ends write whole messages.
    client.set_nodelay(true)?;
    gateway.set_nodelay(true)?;
    if gateways.names_client {
        gateway.write_all(&proxy::header(client.peer_addr()?, client.local_addr()?)).await?;
    }
    carry_both(&mut client, &mut gateway, &gateways.pipes, SILENCE_TIME_MAX, counted.unwanted())
        .await
}

#[cfg(test)]
mod tests;
