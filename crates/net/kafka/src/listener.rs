//! Serves Kafka clients on one or several addresses, which share all threads, limits and budgets.
//!
//! ```text
//!             acceptor (on the first thread) ──round robin──►  thread 0..N: one single-threaded runtime each
//!                                                                └─ one task per connection: read ─► handle ─► write
//! ```
//!
//! A connection stays on its thread for life and a request is handled where its bytes arrive, so produce and fetch cross no thread.
//! Only the response to a produce request may be written by another thread: the one that completes it.
//! Everything a client can make grow has a limit in [`ListenerOptions`].
//!
//! [`start_local`] runs the same connections on any [`ByteStream`], as tasks of the caller. Timeouts use tokio's clock, so a simulation
//! controls them.

mod accept;
mod connection;
mod counters;
mod frames;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod memory;
mod opening;
mod places;
mod requests;
mod session;
mod unsent;
mod wire;
mod write_queue;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::Stream;
use socket2::{Domain, Protocol, Socket, Type};
use thalweg_login::{LogLimit, Policy, Room};
use thalweg_panics::essential;
use thalweg_tls::Acceptor as TlsAcceptor;
use tokio::runtime::Builder;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

pub use counters::{Counters, CountersSnapshot};
pub use wire::ByteStream;

use crate::backend::{Backend, DynBackend};
use crate::throttle::Quotas;
use accept::Acceptor;
use memory::RequestMemory;
use places::Places;
use unsent::Unsent;
use wire::UnregisteredWire;

/// Connections that wait in the kernel for being accepted.
const ACCEPT_BACKLOG: i32 = 1024;

/// Accepted connections that wait for their thread to take them up. Beyond it the acceptor waits too.
const HANDOVER_MAX: usize = 64;

/// Where to listen, and how much any client may take.
#[derive(Debug, Clone)]
pub struct ListenerOptions {
    /// The name under which nodes register this listener. Clients are shown the endpoints of that name.
    pub name: String,
    /// Port 0 lets the system choose one: see [`ListenerHandle::local_addr`].
    pub address: SocketAddr,
    /// Threads, each with its own event loop; at least one. About as many as there are cores.
    pub runtimes: usize,
    /// Largest request, without its length. A longer one closes the connection before it is read.
    pub frame_bytes_max: usize,
    /// Requests of one connection that may be unanswered at a time; further ones wait in the socket.
    pub in_flight_max: usize,
    /// Bytes of unanswered requests of one connection after which no further one is read.
    pub in_flight_bytes_max: usize,
    /// Bytes of requests of all connections, read in part or unanswered, after which further ones wait in their sockets. At least
    /// `frame_bytes_max`; one request at a time may exceed it.
    pub request_bytes_max: usize,
    /// Bytes of answers not taken by the clients of all connections after which only requests with small answers are begun.
    pub unsent_bytes_max: usize,
    /// Connections at a time; further ones are closed at once.
    pub connections_max: usize,
    /// The same, of one IP address.
    pub connections_per_ip_max: usize,
    /// Memory for connections, and for the work on requests that name much. A connection that finds none is closed.
    pub room: Room,
    /// How long a connection may make no progress: no complete request (or 64 KiB of one), no answer byte taken.
    pub idle_timeout: Duration,
    /// The same for a connection that holds memory which others wait for.
    pub stall_timeout: Duration,
    /// How long a shutdown waits for requests that are being handled, and how long they go on for a client that has ended its side.
    pub drain_timeout: Duration,
    /// `None`: no client is ever throttled.
    pub quotas: Option<Arc<dyn Quotas>>,
}

impl ListenerOptions {
    pub fn new(address: SocketAddr) -> Self {
        Self {
            name: "kafka".to_owned(),
            address,
            runtimes: std::thread::available_parallelism().map_or(1, usize::from),
            // Kafka's socket.request.max.bytes.
            frame_bytes_max: 100 * 1024 * 1024,
            // Idempotent producers have five batches in flight, replaying ones somewhat more.
            in_flight_max: 16,
            in_flight_bytes_max: 32 * 1024 * 1024,
            request_bytes_max: 256 * 1024 * 1024,
            unsent_bytes_max: 256 * 1024 * 1024,
            connections_max: 16 * 1024,
            connections_per_ip_max: usize::MAX,
            room: Room::default(),
            // Kafka's connections.max.idle.ms.
            idle_timeout: Duration::from_secs(600),
            stall_timeout: Duration::from_secs(5),
            drain_timeout: Duration::from_secs(10),
            quotas: None,
        }
    }
}

/// One of the addresses of [`start_several`].
#[derive(Debug)]
pub struct Listener {
    /// As [`ListenerOptions::name`].
    pub name: String,
    pub bound: Bound,
    /// `None`: plain TCP.
    pub tls: Option<TlsAcceptor>,
    /// `None`: no SASL and no proxies, and a certificate's whole subject is its name.
    pub policy: Option<Policy>,
}

/// The listener could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot listen on {address}: {source}")]
    Bind { address: SocketAddr, source: io::Error },
    #[error("cannot start the Kafka listener's threads: {0}")]
    Threads(#[source] io::Error),
}

/// A running listener. Dropping it stops the listener without waiting for its requests.
#[derive(Debug)]
pub struct ListenerHandle {
    local_addr: SocketAddr,
    counters: Arc<Counters>,
    stop: watch::Sender<bool>,
    /// Closed when the last event loop has ended.
    ended: mpsc::Receiver<()>,
    threads: Vec<JoinHandle<()>>,
}

impl ListenerHandle {
    /// The first, if there are several.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// Stops accepting and reading, answers what has been read (for at most `drain_timeout`), closes.
    pub async fn shutdown(mut self) {
        self.stop.send_replace(true);
        while self.ended.recv().await.is_some() {}
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("Kafka listener thread panicked");
            }
        }
    }
}

/// The state that all connections of a listener share.
struct Shared {
    backend: Arc<dyn DynBackend>,
    options: ListenerOptions,
    counters: Arc<Counters>,
    log_limit: LogLimit,
    memory: Arc<RequestMemory>,
    unsent: Arc<Unsent>,
}

/// What the connections of one address share.
struct Entrance {
    name: String,
    tls: Option<TlsAcceptor>,
    policy: Option<Policy>,
}

/// A connection on its way to its thread.
struct Accepted {
    entrance: Arc<Entrance>,
    wire: UnregisteredWire,
    peer: SocketAddr,
    number: u64,
    place: places::ConnectionPermit,
}

/// Binds the address and starts the threads; returns when clients can connect.
pub fn start(
    options: ListenerOptions,
    backend: Arc<impl Backend>,
) -> Result<ListenerHandle, StartError> {
    Bound::new(options.address)?.start(options, backend)
}

/// Serves the connections of `incoming`, each with its peer's address, without threads or sockets of its own. `options.address` is only
/// reported, and `options.runtimes` is ignored.
///
/// # Panics
///
/// When called outside a tokio runtime.
pub fn start_local<S: ByteStream>(
    options: ListenerOptions,
    backend: Arc<impl Backend>,
    incoming: impl Stream<Item = (S, SocketAddr)> + Send + 'static,
) -> ListenerHandle {
    let entrance = Arc::new(Entrance { name: options.name.clone(), tls: None, policy: None });
    let (handle, acceptor, event_loops) =
        assemble(options.address, ListenerOptions { runtimes: 1, ..options }, backend);
    let mut accept = Some(acceptor.accept_streams(entrance, incoming));
    for event_loop in event_loops {
        tokio::spawn(event_loop.serve(accept.take()));
    }
    handle
}

/// An address that is taken but not served yet: for a caller that must know the port before there is anything to serve with.
#[derive(Debug)]
pub struct Bound {
    socket: Socket,
    local_addr: SocketAddr,
}

impl Bound {
    /// Clients that connect meanwhile wait.
    pub fn new(address: SocketAddr) -> Result<Self, StartError> {
        let bound = Self::refusing(address)?;
        bound.listen()?;
        Ok(bound)
    }

    /// Clients that connect meanwhile are refused: others may serve them.
    pub fn refusing(address: SocketAddr) -> Result<Self, StartError> {
        let bound = bind(address).and_then(|socket| {
            let local_addr = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::Unsupported)?;
            Ok(Self { socket, local_addr })
        });
        bound.map_err(|source| StartError::Bind { address, source })
    }

    fn listen(&self) -> Result<(), StartError> {
        let failed = |source| StartError::Bind { address: self.local_addr, source };
        self.socket.listen(ACCEPT_BACKLOG).map_err(failed)
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Starts the threads; `options.address` has been dealt with.
    pub fn start(
        self,
        options: ListenerOptions,
        backend: Arc<impl Backend>,
    ) -> Result<ListenerHandle, StartError> {
        let listener =
            Listener { name: options.name.clone(), bound: self, tls: None, policy: None };
        start_several(vec![listener], options, backend)
    }
}

/// Serves all of `listeners` on one set of threads. They replace `options.name` and `options.address`.
pub fn start_several(
    listeners: Vec<Listener>,
    options: ListenerOptions,
    backend: Arc<impl Backend>,
) -> Result<ListenerHandle, StartError> {
    start_threads(listeners, options, backend)
}

fn start_threads(
    listeners: Vec<Listener>,
    options: ListenerOptions,
    backend: Arc<dyn DynBackend>,
) -> Result<ListenerHandle, StartError> {
    let local_addr = listeners.first().map_or(options.address, |first| first.bound.local_addr);
    let mut sockets = Vec::with_capacity(listeners.len());
    for Listener { name, bound, tls, policy } in listeners {
        // One that listens already goes on as it is.
        bound.listen()?;
        sockets.push((Arc::new(Entrance { name, tls, policy }), bound.socket.into()));
    }
    let (mut handle, acceptor, event_loops) = assemble(local_addr, options, backend);
    let mut accept = Some(acceptor.accept_sockets(sockets));
    for (number, event_loop) in event_loops.into_iter().enumerate() {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(StartError::Threads)?;
        runtime.spawn(thalweg_inline::keep_spare_thread());
        let accept = accept.take();
        let spawned =
            std::thread::Builder::new().name(format!("kafka-{number}")).spawn(move || {
                runtime.block_on(essential("a Kafka listener", event_loop.serve(accept)))
            });
        handle.threads.push(spawned.map_err(StartError::Threads)?);
    }
    Ok(handle)
}

/// Connects the parts of a listener. None of them runs yet.
fn assemble(
    local_addr: SocketAddr,
    options: ListenerOptions,
    backend: Arc<dyn DynBackend>,
) -> (ListenerHandle, Acceptor, Vec<EventLoop>) {
    let (stop, stopped) = watch::channel(false);
    let (ending, ended) = mpsc::channel(1);
    let counters = Arc::new(Counters::default());
    let shared = Arc::new(Shared {
        backend,
        counters: Arc::clone(&counters),
        log_limit: LogLimit::default(),
        memory: Arc::new(RequestMemory::new(
            options.request_bytes_max.max(options.frame_bytes_max),
        )),
        unsent: Arc::new(Unsent::new(options.unsent_bytes_max)),
        options,
    });

    let runtimes = shared.options.runtimes.max(1);
    let (queues, inboxes): (Vec<_>, Vec<_>) =
        (0..runtimes).map(|_| mpsc::channel(HANDOVER_MAX)).unzip();
    let places = Places::new(shared.options.connections_max, shared.options.connections_per_ip_max);
    let acceptor = Acceptor::new(queues, Arc::clone(&counters), places);
    let event_loops = inboxes.into_iter().map(|inbox| EventLoop {
        inbox,
        shared: Arc::clone(&shared),
        stopped: stopped.clone(),
        _ending: ending.clone(),
    });
    let handle = ListenerHandle { local_addr, counters, stop, ended, threads: Vec::new() };
    (handle, acceptor, event_loops.collect())
}

fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restart must not wait for the previous process's connections to time out.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Serves a share of the connections, on a thread of its own or as a task.
struct EventLoop {
    inbox: mpsc::Receiver<Accepted>,
    shared: Arc<Shared>,
    stopped: watch::Receiver<bool>,
    /// Dropped when the loop ends.
    _ending: mpsc::Sender<()>,
}

impl EventLoop {
    /// One loop of a listener also runs `accept`.
    async fn serve(mut self, accept: Option<impl Future<Output = ()> + Send + 'static>) {
        let mut connections = JoinSet::new();
        let mut accepting = JoinSet::new();
        if let Some(accept) = accept {
            accepting.spawn(essential("the task that accepts Kafka connections", accept));
        }
        let mut stopped = self.stopped.clone();
        loop {
            tokio::select! {
                // A dropped handle reads as an error, and means the same.
                _ = stopped.wait_for(|stop| *stop) => break,
                Some(accepted) = self.inbox.recv() => {
                    let shared = Arc::clone(&self.shared);
                    connections.spawn(connection::serve(accepted, shared, self.stopped.clone()));
                }
                // A request that panics closes its connection, because responses must come in order.
                Some(_) = connections.join_next() => {}
            }
        }
        drop(accepting);
        self.inbox.close();
        let drained = async { while connections.join_next().await.is_some() {} };
        if tokio::time::timeout(self.shared.options.drain_timeout, drained).await.is_err() {
            tracing::warn!("Kafka listener shut down with requests still in progress");
        }
    }
}
