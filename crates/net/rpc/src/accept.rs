//! Accepts connections, limits their number, and ends them when the server stops.
//!
//! An accept that fails (out of file descriptors, a peer that is gone again) never ends the loop; it pauses it, because such an
//! error is there again at once.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::select;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use http::header::USER_AGENT;
use parking_lot::Mutex;
use thalweg_login::{HttpSession, RosterEntry, Taken};
use thalweg_tls::{Acceptor, NodeIdentity};
use thalweg_types::{Caller, Proof};
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};
use tokio::sync::watch;
use tokio::time::Sleep;

use crate::context::ClientId;
use crate::nodes::NodeTls;
use crate::server::ServerOptions;
use crate::simulation::Io;
use crate::watched::{Watched, Watcher};

/// Pause after a failed accept: long enough not to burn a processor, short enough not to be felt.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long a connection may stay open without sending a single byte. Every real client sends something at once.
pub(crate) const FIRST_BYTE_TIME_MAX: Duration = Duration::from_secs(10);

/// New connections, each with its client's address if it comes over the network.
pub(crate) type Incoming<IO> = BoxStream<'static, io::Result<(IO, Option<SocketAddr>)>>;

/// Those that are let in.
pub(crate) type Admitted<IO> = BoxStream<'static, Connection<IO>>;

/// What the connections of one server share.
pub(crate) struct Gate {
    options: ServerOptions,
    open: Arc<Mutex<Open>>,
    /// True once connections that are still open shall break off.
    closing: watch::Receiver<bool>,
}

/// Connections that are open now.
#[derive(Debug, Default)]
struct Open {
    total: usize,
    /// An address without any is not in it.
    by_ip: HashMap<IpAddr, usize>,
}

/// Counts one connection for as long as it lives.
#[derive(Debug)]
struct Admission {
    open: Arc<Mutex<Open>>,
    ip: Option<IpAddr>,
    closing: watch::Receiver<bool>,
    _memory: Taken,
    /// Counts the connection as unauthenticated until it has authenticated. `None` without a policy.
    session: Option<Arc<HttpSession>>,
    /// `None` without a policy too.
    listed: Option<Arc<RosterEntry>>,
}

impl Gate {
    /// Limits the connections, in total and from one address. Further ones are closed at once, because a connection that queued behind idle
    /// ones might never get a place.
    pub(crate) fn new(mut options: ServerOptions, closing: watch::Receiver<bool>) -> Self {
        options.connections_max = options.connections_max.max(1);
        options.connections_per_ip_max = options.connections_per_ip_max.max(1);
        Self { options, open: Arc::default(), closing }
    }

    pub(crate) fn admit<IO: Io>(self, incoming: Incoming<IO>) -> Admitted<IO> {
        let places = self.with_places(incoming);
        places.map(|(io, caller, place)| Connection::new(io, caller, place)).boxed()
    }

    /// The same after their TLS handshakes.
    pub(crate) fn admit_tls<IO: Io>(
        self,
        incoming: Incoming<IO>,
        tls: Acceptor,
    ) -> Admitted<Box<dyn Io>> {
        after_handshakes(self.with_places(incoming).map(move |(io, mut caller, place)| {
            let tls = tls.clone();
            async move {
                let stream = tls.accept(io, caller.peer).await?;
                caller.identity = stream.identity().clone();
                Some(Connection::new(Box::new(stream) as Box<dyn Io>, caller, place))
            }
        }))
    }

    /// The same for a listener between nodes.
    pub(crate) fn admit_nodes<IO: Io>(
        self,
        incoming: Incoming<IO>,
        nodes: &NodeTls,
    ) -> Admitted<Box<dyn Io>> {
        let acceptor = nodes.acceptor(self.options.connections_max);
        after_handshakes(self.with_places(incoming).map(move |(io, caller, place)| {
            let acceptor = acceptor.clone();
            async move {
                let (io, node) = acceptor.accept(io, caller.peer).await?;
                let mut connection = Connection::new(io, caller, place);
                connection.watcher.node = node;
                Some(connection)
            }
        }))
    }

    fn with_places<IO: Io>(
        self,
        incoming: Incoming<IO>,
    ) -> impl Stream<Item = (IO, Caller, Admission)> + Send {
        futures_util::stream::unfold((self, incoming), |(gate, mut incoming)| async move {
            loop {
                match incoming.next().await? {
                    Ok((io, peer)) => {
                        // An IPv4 address counts the same when it is mapped to IPv6.
                        let ip = peer.map(|peer| peer.ip().to_canonical());
                        // Dropped without a place, and so closed.
                        let Some(mut place) = gate.place(ip) else { continue };
                        let caller = Caller::anonymous(&gate.options.name, peer);
                        if let Some(policy) = &gate.options.policy {
                            let Ok(stranger) = policy.admit(peer) else { continue };
                            place.session = Some(Arc::new(HttpSession::new(policy, stranger)));
                            place.listed = Some(Arc::new(policy.roster().enter("gRPC", &caller)));
                        }
                        return Some(((io, caller, place), (gate, incoming)));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a gRPC connection");
                        tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
                    }
                }
            }
        })
    }

    fn place(&self, ip: Option<IpAddr>) -> Option<Admission> {
        let ServerOptions { connections_max, connections_per_ip_max, room, tls, .. } =
            &self.options;
        let _memory = room.take_connection("gRPC connections", tls.is_some())?;
        let mut open = self.open.lock();
        if open.total >= *connections_max {
            return None;
        }
        if let Some(ip) = ip {
            let of_ip = open.by_ip.entry(ip).or_default();
            if *of_ip >= *connections_per_ip_max {
                return None;
            }
            *of_ip += 1;
        }
        open.total += 1;
        let (open, closing) = (Arc::clone(&self.open), self.closing.clone());
        Some(Admission { open, ip, closing, _memory, session: None, listed: None })
    }
}

/// Each handshake has a task of its own, and holds its place meanwhile.
fn after_handshakes<IO: Io, F: Future<Output = Option<Connection<IO>>> + Send + 'static>(
    handshakes: impl Stream<Item = F> + Send + 'static,
) -> Admitted<IO> {
    let ended = handshakes.map(tokio::spawn).buffer_unordered(usize::MAX);
    ended.filter_map(|ended| std::future::ready(ended.ok().flatten())).boxed()
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut open = self.open.lock();
        open.total -= 1;
        let Some(ip) = self.ip else { return };
        if let Some(count) = open.by_ip.get_mut(&ip) {
            *count -= 1;
            if *count == 0 {
                open.by_ip.remove(&ip);
            }
        }
    }
}

/// One admitted connection.
pub(crate) type Connection<IO> = Watched<IO, Client>;

pub(crate) struct Client {
    caller: Arc<Caller>,
    /// The node that has authenticated on this connection.
    pub(crate) node: Option<NodeIdentity>,
    closing: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// The deadline for the first byte; `None` once it has arrived.
    first_byte_due: Option<Pin<Box<Sleep>>>,
    /// Was read already, and is the next byte to be read again.
    peeked: Option<u8>,
    place: Admission,
}

impl<IO: Io> Connection<IO> {
    fn new(io: IO, caller: Caller, place: Admission) -> Self {
        let mut closing = place.closing.clone();
        let stranger = place.session.clone().filter(|session| session.is_stranger());
        let closing = Box::pin(async move {
            // A server that is gone without a word (its sender dropped) ends its connections as well.
            let closed = closing.wait_for(|closing| *closing);
            match stranger {
                Some(stranger) => drop(select(pin!(closed), pin!(stranger.overdue())).await),
                None => drop(closed.await),
            }
        });
        let first_byte_due = Some(Box::pin(tokio::time::sleep(FIRST_BYTE_TIME_MAX)));
        let caller = Arc::new(caller);
        let watcher = Client { caller, node: None, closing, first_byte_due, peeked: None, place };
        Self { io, watcher }
    }

    /// Waits for the next byte, and leaves it to be read again.
    pub(crate) async fn peek(&mut self) -> io::Result<u8> {
        let byte = self.read_u8().await?;
        Ok(*self.watcher.peeked.insert(byte))
    }
}

impl Client {
    pub(crate) fn arrival(&self) -> Arrival {
        // Most connections have nothing to find out, and their calls need not pay for it.
        let has_certificate = self.caller.identity.proof == Proof::Certificate;
        let session = self.place.session.clone().filter(|it| has_certificate || it.is_stranger());
        let listed = self.place.listed.clone();
        Arrival { caller: Arc::clone(&self.caller), node: self.node, session, listed }
    }
}

impl Watcher for Client {
    fn poll_read(
        &mut self,
        io: Pin<&mut impl AsyncRead>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Every connection is always being read, so this one place is enough to break it off.
        if self.closing.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if let Some(byte) = self.peeked.take_if(|_| buffer.remaining() > 0) {
            buffer.put_slice(&[byte]);
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let read = io.poll_read(cx, buffer);
        self.place.listed.iter().for_each(|listed| listed.count_in(buffer.filled().len() - before));
        if let Some(due) = &mut self.first_byte_due {
            if buffer.filled().len() > before {
                self.first_byte_due = None;
            } else if read.is_pending() && due.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        read
    }

    fn note_written(&self, bytes: usize) {
        self.place.listed.iter().for_each(|listed| listed.count_out(bytes));
    }
}

/// What every request of a connection learns about it.
pub(crate) struct Arrival {
    caller: Arc<Caller>,
    node: Option<NodeIdentity>,
    session: Option<Arc<HttpSession>>,
    listed: Option<Arc<RosterEntry>>,
}

impl Arrival {
    /// Makes each part an extension of its own, as layers and services read them.
    pub(crate) fn attach<B>(&self, mut request: http::Request<B>) -> http::Request<B> {
        let Self { caller, node, session, listed } = self;
        if let Some(listed) = listed {
            let agent = request.headers().get(USER_AGENT).and_then(|agent| agent.to_str().ok());
            listed.name_software(agent.unwrap_or_default());
            match session {
                // The authentication will identify the client.
                Some(_) => drop(request.extensions_mut().insert(Arc::clone(listed))),
                None => listed.name(caller, ClientId::of(request.headers()).as_str()),
            }
        }
        let extensions = request.extensions_mut();
        extensions.insert(Arc::clone(caller));
        if let Some(node) = node {
            extensions.insert(*node);
        }
        if let Some(session) = session {
            extensions.insert(Arc::clone(session));
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate(connections_max: usize, connections_per_ip_max: usize) -> Gate {
        let options =
            ServerOptions { connections_max, connections_per_ip_max, ..Default::default() };
        Gate::new(options, watch::channel(false).1)
    }

    #[test]
    fn an_address_has_its_share_of_all_places_and_leaves_nothing_behind() {
        let gate = gate(3, 2);
        let ip = |text: &str| Some(text.parse::<IpAddr>().unwrap());
        let first = gate.place(ip("10.0.0.1")).unwrap();
        let second = gate.place(ip("10.0.0.1")).unwrap();
        assert!(gate.place(ip("10.0.0.1")).is_none());
        let other = gate.place(ip("10.0.0.2")).unwrap();
        assert!(gate.place(ip("10.0.0.3")).is_none(), "all are taken");
        assert!(gate.place(None).is_none());
        drop(first);
        let again = gate.place(ip("10.0.0.1")).unwrap();
        drop((second, other, again));
        let open = gate.open.lock();
        assert_eq!((open.total, open.by_ip.len()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn who_says_nothing_is_not_listened_to_for_ever() {
        let (_close, closing) = watch::channel(false);
        let gate = Gate { closing, ..gate(1, 1) };
        let (silent, _other) = tokio::io::duplex(16);
        let mut silent = Connection::new(silent, Caller::local(), gate.place(None).unwrap());
        let error = silent.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(silent);
        let (spoken, mut other) = tokio::io::duplex(16);
        let mut spoken = Connection::new(spoken, Caller::local(), gate.place(None).unwrap());
        tokio::io::AsyncWriteExt::write_all(&mut other, b"x").await.unwrap();
        assert_eq!(spoken.read_u8().await.unwrap(), b'x');
        let more = spoken.read_u8();
        let waiting = tokio::time::timeout(5 * FIRST_BYTE_TIME_MAX, more).await;
        assert!(waiting.is_err(), "it may be silent from then on: it is asked whether it lives");
    }
}
