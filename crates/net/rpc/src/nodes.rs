//! Mutual TLS on the connections between nodes (S6), and the migration to it from a cluster without TLS.
//!
//! | a node that | accepts | dials |
//! |---|---|---|
//! | has no [`NodeTls`] | plain | plain |
//! | is [`NodeTls::migrating`] | both, told apart by the first byte | TLS; plain if the other node speaks no TLS |
//! | is [`NodeTls::required`] | TLS | TLS |
//!
//! Neighbouring rows work together, so rolling restarts lead from the first to the last and back. A refused certificate is never a reason
//! to dial plain: the fault would stay hidden until it locks the node out.

pub mod permissions;

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use thalweg_tls::{ConnectError, Node, NodeAcceptor, NodeIdentity, Role};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tower::BoxError;

use crate::accept::FIRST_BYTE_TIME_MAX;
use crate::dialer::plain;
use crate::simulation::Io;
use crate::watched::{Watched, Watcher};

/// The first byte of a TLS handshake.
const TLS_RECORD: u8 = 0x16;

/// A node's certificate, and whether it still has plain connections. Cheap to clone.
#[derive(Debug, Clone)]
pub struct NodeTls {
    node: Arc<Node>,
    /// `None` if they are refused.
    plain: Option<Count>,
}

/// Each open connection holds a weak reference, so their number is that of the connections.
type Count = Arc<()>;

impl Watcher for Weak<()> {}

/// The listening side of a [`NodeTls`].
#[derive(Clone)]
pub(crate) struct Acceptor {
    tls: NodeAcceptor,
    plain: Option<Count>,
}

/// The node that made a call. `None` if it came over a plain connection or in memory, where nobody is checked.
pub fn node_of<T>(request: &tonic::Request<T>) -> Option<NodeIdentity> {
    request.extensions().get().copied()
}

/// The role of that node.
pub fn role_of<T>(request: &tonic::Request<T>) -> Option<Role> {
    node_of(request).map(|node| node.role)
}

impl NodeTls {
    pub fn required(node: Arc<Node>) -> Self {
        Self { node, plain: None }
    }

    pub fn migrating(node: Arc<Node>) -> Self {
        Self { node, plain: Some(Count::default()) }
    }

    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Plain connections that are open now, accepted or dialled.
    pub fn plain_connections(&self) -> usize {
        self.plain.as_ref().map_or(0, Arc::weak_count)
    }

    pub(crate) fn acceptor(&self, connections_max: usize) -> Acceptor {
        let tls = NodeAcceptor::new(Arc::clone(&self.node), connections_max);
        Acceptor { tls, plain: self.plain.clone() }
    }

    pub(crate) async fn connect(&self, address: &str, role: Role) -> Result<Box<dyn Io>, BoxError> {
        let mut handshake = self.node.connect(role, plain(address).await?).await;
        if let Some(count) = &self.plain
            && handshake.as_ref().is_err_and(may_lack_tls)
        {
            // A node with TLS also closes a handshake that is late, and a node without may have been replaced meanwhile. A plain connection
            // stays for good, so it is kept only if a handshake that began after it fails too.
            let fallback = plain(address).await?;
            handshake = self.node.connect(role, plain(address).await?).await;
            if handshake.as_ref().is_err_and(may_lack_tls) {
                return Ok(counted(fallback, count));
            }
        }
        Ok(Box::new(handshake?))
    }
}

fn counted(io: impl Io, count: &Count) -> Box<dyn Io> {
    Box::new(Watched { io, watcher: Arc::downgrade(count) })
}

fn may_lack_tls(error: &ConnectError) -> bool {
    matches!(error, ConnectError::NotTls | ConnectError::Closed)
}

impl Acceptor {
    /// `None` if the connection is refused.
    pub(crate) async fn accept(
        &self,
        io: impl Io,
        peer: Option<SocketAddr>,
    ) -> Option<(Box<dyn Io>, Option<NodeIdentity>)> {
        // All later reads are larger than this buffer, and go past it.
        let mut io = BufReader::with_capacity(1, io);
        if let Some(count) = &self.plain {
            let first =
                tokio::time::timeout(FIRST_BYTE_TIME_MAX, io.fill_buf()).await.ok()?.ok()?;
            if *first.first()? != TLS_RECORD {
                return Some((counted(io, count), None));
            }
        }
        let stream = self.tls.accept(io, peer).await?;
        let node = stream.peer();
        Some((Box::new(stream), Some(node)))
    }
}

#[cfg(test)]
mod tests;
