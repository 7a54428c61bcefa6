//! TLS and authentication on the operations listener.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::serve::{IncomingStream, Listener};
use thalweg_login::{Failure, HttpSession, Policy, Room, Taken};
use thalweg_tls::Acceptor;
use thalweg_types::{Caller, Proof};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, copy, duplex, sink, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::PROBE;

/// The listener's name in every [`Caller`].
const NAME: &str = "http";

/// The first byte of a TLS handshake. No HTTP method begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

const FIRST_BYTE_TIME_MAX: Duration = Duration::from_secs(10);

const PIPE_BYTES: usize = 16 * 1024;

/// How long a client may still send after the last response. Closing with unread bytes resets the connection, which can destroy that response.
const LINGER: Duration = Duration::from_secs(1);

/// `Err` gives the reason why a caller may not see metrics.
pub type MayWatch = dyn Fn(&Caller) -> Result<(), String> + Send + Sync;

/// Who may use the listener.
#[derive(Clone, derive_more::Debug)]
#[debug("Security {{ tls: {tls:?}, .. }}")]
pub struct Security {
    /// With it, plain HTTP is only for health checks: those of this machine, and an edge's [`PROBE`].
    pub tls: Option<Acceptor>,
    pub policy: Policy,
    pub may_watch: Arc<MayWatch>,
}

/// The other end of a connection. Handlers get it as axum's `ConnectInfo`.
#[derive(Debug, Clone)]
pub struct Client {
    /// Anonymous, or the subject of its certificate.
    pub connected: Arc<Caller>,
    pub is_encrypted: bool,
    /// `None` on a listener without [`Security`].
    pub session: Option<Arc<HttpSession>>,
    /// axum keeps one client for as long as the connection.
    pub memory: Taken,
}

/// Why a client may not see metrics.
pub(super) enum Refusal {
    Cleartext,
    Login(Failure),
    Forbidden(String),
}

pub(super) trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

/// Accepts connections. Each handshake has a task of its own, so a slow one delays no other.
pub(super) struct Connections {
    socket: TcpListener,
    security: Option<Security>,
    room: Room,
    opening: JoinSet<Option<(Box<dyn Io>, Client)>>,
}

impl Security {
    pub(super) async fn admit(
        &self,
        client: &Client,
        headers: &HeaderMap,
    ) -> Result<Arc<Caller>, Refusal> {
        let (Some(session), false) = (&client.session, self.tls.is_some() && !client.is_encrypted)
        else {
            return Err(Refusal::Cleartext);
        };
        let header = headers.get(header::AUTHORIZATION).map(|value| value.as_bytes());
        let caller = session.caller(&client.connected, header).await.map_err(Refusal::Login)?;
        (self.may_watch)(&caller).map_err(Refusal::Forbidden)?;
        Ok(caller)
    }

    /// Whether the client may know why the process is not ready. A probe without credentials is not a failed authentication.
    pub(super) async fn tells_reasons(&self, client: &Client, headers: &HeaderMap) -> bool {
        if self.tls.is_some()
            && !client.is_encrypted
            && !client.connected.peer.is_some_and(is_loopback)
        {
            return false;
        }
        let has_credentials = headers.contains_key(header::AUTHORIZATION)
            || client.connected.identity.proof == Proof::Certificate;
        if self.policy.is_login_required() {
            has_credentials && self.admit(client, headers).await.is_ok()
        } else {
            (self.may_watch)(&client.connected).is_ok()
        }
    }

    async fn open(
        self,
        mut socket: TcpStream,
        peer: SocketAddr,
        memory: Taken,
    ) -> Option<(Box<dyn Io>, Client)> {
        let peer = self.policy.client_address(&mut socket, peer).await?;
        let stranger = self.policy.admit(Some(peer)).ok()?;
        let session = Arc::new(HttpSession::new(&self.policy, stranger));
        let mut connected = Caller::anonymous(NAME, Some(peer));
        let tls = match self.tls {
            Some(_) if is_plain_health_check(&socket, peer).await? => None,
            tls => tls,
        };
        let stream: Box<dyn Io> = match &tls {
            Some(tls) => {
                let stream = tls.accept(socket, Some(peer)).await?;
                connected.identity = stream.identity().clone();
                Box::new(stream)
            }
            None => Box::new(socket),
        };
        // axum cannot close a connection at a deadline, so it gets a pipe, and this task keeps the stream.
        let ((served, kept), watched) = (duplex(PIPE_BYTES), Arc::clone(&session));
        tokio::spawn(async move {
            tokio::select! {
                () = relay(stream, kept) => {}
                () = watched.overdue() => {}
            }
        });
        let (connected, session) = (Arc::new(connected), Some(session));
        Some((Box::new(served), Client { connected, is_encrypted: tls.is_some(), session, memory }))
    }
}

/// Copies both ways. A server may refuse a request and close before the body arrives, and its response must still reach the client.
async fn relay(client: impl Io, server: impl Io) {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_server, mut to_server) = split(server);
    // An error ends only its own direction.
    let requests = async {
        copy(&mut from_client, &mut to_server).await.ok();
        to_server.shutdown().await.ok();
        copy(&mut from_client, &mut sink()).await.ok();
    };
    let responses = async {
        copy(&mut from_server, &mut to_client).await.ok();
        to_client.shutdown().await.ok();
    };
    tokio::pin!(requests, responses);
    tokio::select! {
        () = &mut requests => responses.await,
        () = &mut responses => drop(timeout(LINGER, requests).await),
    }
}

/// `None` if the client sends nothing.
async fn is_plain_health_check(socket: &TcpStream, peer: SocketAddr) -> Option<bool> {
    let mut first = [TLS_HANDSHAKE; PROBE.len()];
    timeout(FIRST_BYTE_TIME_MAX, socket.peek(&mut first)).await.ok()?.ok()?;
    Some(first == PROBE.as_bytes() || (is_loopback(peer) && first[0] != TLS_HANDSHAKE))
}

fn is_loopback(peer: SocketAddr) -> bool {
    peer.ip().to_canonical().is_loopback()
}

impl Connections {
    pub(super) fn new(socket: TcpListener, security: Option<Security>, room: Room) -> Self {
        Self { socket, security, room, opening: JoinSet::new() }
    }
}

impl Listener for Connections {
    type Io = Box<dyn Io>;
    type Addr = Client;

    async fn accept(&mut self) -> (Self::Io, Client) {
        loop {
            tokio::select! {
                (socket, peer) = Listener::accept(&mut self.socket) => {
                    let has_tls = self.security.as_ref().is_some_and(|it| it.tls.is_some());
                    let Some(memory) = self.room.take_connection("HTTP connections", has_tls) else {
                        continue;
                    };
                    // An event must not wait for the acknowledgement of the one before. A socket that refuses is closed already.
                    let _ = socket.set_nodelay(true);
                    // Otherwise the kernel would keep megabytes for each slow reader, which no budget counts.
                    #[cfg(target_os = "linux")]
                    let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(128 << 10);
                    match self.security.clone() {
                        Some(it) => drop(self.opening.spawn(it.open(socket, peer, memory))),
                        None => return (Box::new(socket), Client::plain(peer, memory)),
                    }
                }
                Some(opened) = self.opening.join_next() => {
                    if let Ok(Some(opened)) = opened {
                        return opened;
                    }
                }
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Client> {
        self.socket.local_addr().map(|address| Client::plain(address, Taken::default()))
    }
}

impl Client {
    fn plain(peer: SocketAddr, memory: Taken) -> Self {
        let connected = Arc::new(Caller::anonymous(NAME, Some(peer)));
        Self { connected, is_encrypted: false, session: None, memory }
    }
}

impl Connected<IncomingStream<'_, Connections>> for Client {
    fn connect_info(stream: IncomingStream<'_, Connections>) -> Self {
        stream.remote_addr().clone()
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let (status, reason) = match self {
            Self::Cleartext => (StatusCode::FORBIDDEN, "use https".to_owned()),
            Self::Forbidden(reason) => (StatusCode::FORBIDDEN, reason),
            Self::Login(failure @ Failure::Unavailable(_)) => {
                (StatusCode::SERVICE_UNAVAILABLE, failure.to_string())
            }
            Self::Login(failure) => (StatusCode::UNAUTHORIZED, failure.to_string()),
        };
        let challenge = [(header::WWW_AUTHENTICATE, r#"Basic realm="thalweg", charset="UTF-8""#)];
        let challenge = (status == StatusCode::UNAUTHORIZED).then_some(challenge);
        (status, challenge, reason + "\n").into_response()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn a_refusal_reaches_a_client_whose_body_comes_after_the_server_has_closed() {
        let ((mut client, outer), (mut server, inner)) = (duplex(64), duplex(64));
        server.write_all(b"401").await.unwrap();
        drop(server);
        client.write_all(b"body").await.unwrap();
        // It ends although the client stays connected.
        relay(outer, inner).await;
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert_eq!(response, "401");
    }

    #[tokio::test]
    async fn the_server_learns_that_its_client_has_gone() {
        let ((client, outer), (mut server, inner)) = (duplex(64), duplex(64));
        let relaying = tokio::spawn(relay(outer, inner));
        drop(client);
        assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
        drop(server);
        relaying.await.unwrap();
    }
}
