//! Handles a new connection: finds the client's address, and limits the connections that have not authenticated (S1).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use thalweg_auth::proxy::{SIGNATURE, START_BYTES, Start};
use thalweg_tls::{Handshake, Handshakes};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::{Authenticator, Roster};

/// For the TLS handshake and the authentication together. A proxy has as long for its header.
const STRANGER_TIME_MAX: Duration = Duration::from_secs(10);

/// Clones share the roster, and the limit on unauthenticated connections.
#[derive(Debug, Clone)]
pub struct Policy {
    authenticator: Authenticator,
    /// `None`: clients need not authenticate.
    strangers: Option<Handshakes>,
    proxies: Arc<[IpNet]>,
    roster: Roster,
}

/// Counts a connection as unauthenticated for as long as it lives.
#[derive(Debug)]
pub struct Stranger {
    _counted: Handshake,
    deadline: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many connections have not authenticated yet")]
pub struct TooManyStrangers;

impl Policy {
    /// Clients are anonymous, or named by their certificates.
    pub fn new(authenticator: Authenticator) -> Self {
        Self { authenticator, strangers: None, proxies: Arc::default(), roster: Roster::default() }
    }

    /// Requires authentication. A quarter of `connections_max` may be unauthenticated, and a quarter of those may come from one address.
    #[must_use]
    pub fn with_login(self, connections_max: usize) -> Self {
        Self { strangers: Some(Handshakes::new(connections_max)), ..self }
    }

    /// Peers in these networks may begin with a PROXY header.
    #[must_use]
    pub fn with_proxies(self, proxies: &[IpNet]) -> Self {
        Self { proxies: proxies.into(), ..self }
    }

    pub fn authenticator(&self) -> &Authenticator {
        &self.authenticator
    }

    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    pub fn is_login_required(&self) -> bool {
        self.strangers.is_some()
    }

    pub fn has_proxies(&self) -> bool {
        !self.proxies.is_empty()
    }

    pub fn is_proxy(&self, peer: SocketAddr) -> bool {
        self.proxies.iter().any(|network| network.contains(&peer.ip().to_canonical()))
    }

    /// The client's address: the one in a listed proxy's header, or else `peer`. Nothing is read beyond the header. `None` if the
    /// header is late or malformed.
    pub async fn client_address(
        &self,
        socket: &mut TcpStream,
        peer: SocketAddr,
    ) -> Option<SocketAddr> {
        if !self.is_proxy(peer) {
            return Some(peer);
        }
        let failed = |error: &_| tracing::debug!(%error, %peer, "cannot read a PROXY header");
        let source = timeout(STRANGER_TIME_MAX, read_header(socket)).await.ok()?;
        let source = source.inspect_err(failed).ok()?;
        // A client on the proxy's own machine must not pass for one on this machine.
        let is_local = |address: SocketAddr| address.ip().to_canonical().is_loopback();
        Some(source.filter(|source| !is_local(*source) || is_local(peer)).unwrap_or(peer))
    }

    /// `None` if the listener requires no authentication. A refusal is counted.
    pub fn admit(&self, peer: Option<SocketAddr>) -> Result<Option<Stranger>, TooManyStrangers> {
        let Some(strangers) = &self.strangers else { return Ok(None) };
        let Some(counted) = strangers.begin(peer.map(|peer| peer.ip())) else {
            self.authenticator.count_refused_stranger();
            return Err(TooManyStrangers);
        };
        Ok(Some(Stranger { _counted: counted, deadline: Instant::now() + STRANGER_TIME_MAX }))
    }
}

/// The header is optional, so that other clients in the proxy's network can connect directly.
async fn read_header(socket: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let mut start = [0; START_BYTES];
    socket.peek(&mut start).await?;
    if start[0] != SIGNATURE[0] {
        return Ok(None);
    }
    socket.read_exact(&mut start).await?;
    let start = Start::parse(&start).map_err(invalid)?;
    let mut rest = vec![0; start.rest_bytes()];
    socket.read_exact(&mut rest).await?;
    start.source(&rest).map_err(invalid)
}

impl Stranger {
    /// When the connection must have authenticated.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }
}
