//! The connections to the nodes. Each passes through a relay, so that a test can cut it.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_kafka::faults::Faulty;
use thalweg_kafka::listener::{self, ListenerHandle, ListenerOptions};
use thalweg_types::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, DuplexStream, copy_bidirectional, duplex};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::node::Node;
use crate::share;
use crate::shared::Shared;

/// Like a socket's buffer.
const PIPE_BYTES: usize = 256 * 1024;

/// The port in the address of a pipe. Only a label.
pub(crate) const PIPE_PORT: u16 = 9092;

/// How a client reaches the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    Pipe,
    Socket,
}

/// Dropping it closes every connection and socket.
pub(crate) struct Network {
    shared: Arc<Shared>,
    entrances: BTreeMap<(NodeId, Way), Entrance>,
    acceptors: Mutex<JoinSet<()>>,
}

/// One node's listener for one transport.
struct Entrance {
    /// Unbounded, as the listener takes each connection at once, or closes it at its own limit.
    incoming: mpsc::UnboundedSender<(BufReader<DuplexStream>, SocketAddr)>,
    relays: Mutex<JoinSet<()>>,
    _listener: ListenerHandle,
}

/// The name of a node for clients on pipes. No resolver knows it (RFC 2606).
pub(crate) fn pipe_host(node: NodeId) -> String {
    format!("node-{node}.test-broker.invalid")
}

impl Network {
    pub(crate) fn start(shared: &Arc<Shared>) -> Arc<Self> {
        let nodes = shared.state().running_nodes();
        let entrances = nodes.into_iter().flat_map(|id| {
            let sessions = share::sessions(shared, id);
            let node = |way| Node::new(Arc::clone(shared), id, way, sessions.clone());
            [Way::Pipe, Way::Socket].map(|way| ((id, way), Entrance::open(node(way))))
        });
        let entrances = entrances.collect();
        Arc::new(Self { shared: Arc::clone(shared), entrances, acceptors: Mutex::default() })
    }

    /// Opens a pipe to the node with this address.
    pub(crate) fn connect(&self, address: &str) -> io::Result<DuplexStream> {
        let mut running = self.shared.state().running_nodes().into_iter();
        let node = running.find(|node| address == format!("{}:{PIPE_PORT}", pipe_host(*node)));
        let node = node.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (client, server) = duplex(PIPE_BYTES);
        self.entrances[&(node, Way::Pipe)].relay(server);
        Ok(client)
    }

    /// The socket addresses of all nodes. The first call binds them, on the loopback interface.
    pub(crate) fn bind(self: &Arc<Self>) -> io::Result<Vec<SocketAddr>> {
        let mut state = self.shared.state();
        let bind_one = |id| {
            let socket = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            socket.set_nonblocking(true)?;
            let (address, socket) = (socket.local_addr()?, TcpListener::from_std(socket)?);
            self.acceptors.lock().spawn(accept(Arc::downgrade(self), id, socket));
            io::Result::Ok(address)
        };
        let addresses = state.nodes.iter_mut().map(|(id, node)| match node.socket {
            Some(address) => Ok(address),
            None => Ok(*node.socket.insert(bind_one(*id)?)),
        });
        addresses.collect()
    }

    /// Closes the connections of one node, or of all.
    pub(crate) fn disconnect(&self, node: Option<NodeId>) {
        for ((id, _), entrance) in &self.entrances {
            if node.is_none_or(|node| node == *id) {
                entrance.relays.lock().abort_all();
            }
        }
    }
}

async fn accept(network: Weak<Network>, node: NodeId, socket: TcpListener) {
    while let Ok((connection, _)) = socket.accept().await {
        let Some(network) = network.upgrade() else { return };
        let is_running = network.shared.state().running_nodes().contains(&node);
        if is_running && connection.set_nodelay(true).is_ok() {
            network.entrances[&(node, Way::Socket)].relay(connection);
        }
    }
}

impl Entrance {
    fn open(node: Arc<Node>) -> Self {
        let (incoming, connections) = mpsc::unbounded_channel();
        let options = ListenerOptions::new((Ipv4Addr::LOCALHOST, PIPE_PORT).into());
        let connections = UnboundedReceiverStream::new(connections);
        let faults = node.shared.faults.clone();
        let listener =
            listener::start_local(options, Arc::new(Faulty::new(node, faults)), connections);
        Self { incoming, relays: Mutex::default(), _listener: listener }
    }

    fn relay(&self, mut outer: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let (mut inner, served) = duplex(PIPE_BYTES);
        // If the listener has ended, the client sees its connection close.
        let _ = self.incoming.send((BufReader::new(served), (Ipv4Addr::LOCALHOST, 0).into()));
        let mut relays = self.relays.lock();
        while relays.try_join_next().is_some() {}
        relays.spawn(async move {
            // An error only means that one side has closed.
            let _ = copy_bidirectional(&mut outer, &mut inner).await;
        });
    }
}
