//! Both sides of the handshake between two nodes.
//!
//! ```text
//!   caller ─► TLS 1.3 with a certificate            gRPC or frames ...
//!   server ─►   TLS 1.3 with a certificate   0x06
//! ```
//!
//! In TLS 1.3 the server judges the caller's certificate after the caller has finished. The caller waits for the byte, so a refusal is an
//! error of connecting, with its cause, and no request has an unknown outcome.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio_rustls::TlsConnector;

use super::{Node, NodeStream, Role};
use crate::ConnectError;
use crate::accept::{Limits, READ_BUFFER_BYTES, handshake};

const ACCEPTED: u8 = 0x06;

/// Accepts other nodes on one listener. Clones share the limits on unfinished handshakes.
#[derive(Debug, Clone)]
pub struct NodeAcceptor {
    node: Arc<Node>,
    limits: Arc<Limits>,
}

impl NodeAcceptor {
    /// With the limits of an [`Acceptor`](crate::Acceptor).
    pub fn new(node: Arc<Node>, connections_max: usize) -> Self {
        Self { node, limits: Arc::new(Limits::new(connections_max)) }
    }

    /// `None` if the handshake fails, takes over 10 s or is one too many. That is counted and logged here.
    pub async fn accept<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        io: IO,
        peer: Option<SocketAddr>,
    ) -> Option<NodeStream<IO>> {
        let (node, config) = (&self.node, Arc::clone(&self.node.current().server));
        let identify =
            |stream: tokio_rustls::server::TlsStream<_>| NodeStream::new(stream.into(), node).ok();
        let mut stream =
            self.limits.accept(handshake(config, io), peer, &node.failures, identify).await?;
        stream.write_u8(ACCEPTED).await.ok()?;
        stream.flush().await.ok()?;
        Some(stream)
    }
}

impl Node {
    /// Runs the handshake on `io`, with a node that must have the role `wanted`.
    pub async fn connect<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        wanted: Role,
        io: IO,
    ) -> Result<NodeStream<IO>, ConnectError> {
        // An address is not sent to the server, and nothing compares it.
        let name = ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED));
        let connector = TlsConnector::from(Arc::clone(&self.current().client));
        let io = BufReader::with_capacity(READ_BUFFER_BYTES, io);
        let stream = Box::pin(connector.connect(name, io)).await?;
        let mut stream = NodeStream::new(stream.into(), self)
            .map_err(|error| ConnectError::Other(error.to_string()))?;
        let found = stream.peer().role;
        if found != wanted {
            return Err(ConnectError::OtherRole { wanted, found });
        }
        match stream.read_u8().await? {
            ACCEPTED => Ok(stream),
            _ => Err(ConnectError::OtherApplication),
        }
    }
}
