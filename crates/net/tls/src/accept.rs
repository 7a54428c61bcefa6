//! The server's handshake. The connection's own task waits for it, so a slow client delays nobody else.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::Application;
use crate::handshakes::Handshakes;
use crate::server::Server;
use crate::stream::ServerStream;
use crate::threads::HandshakeThreads;

/// For the whole handshake, however steadily its bytes arrive.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// rustls reads 4 KiB at a time. A buffer before it saves most of these system calls.
pub(crate) const READ_BUFFER_BYTES: usize = 32 * 1024;

/// Failed handshakes are logged this far apart, so that clients cannot fill the log.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Accepts TLS connections. Clones share the limits on unfinished handshakes.
#[derive(Debug, Clone)]
pub struct Acceptor {
    shared: Arc<Shared>,
    threads: Option<Arc<HandshakeThreads>>,
}

#[derive(Debug)]
struct Shared {
    server: Arc<Server>,
    application: Application,
    limits: Limits,
}

/// Keeps the handshakes of one listener within their limits, and logs those that fail.
#[derive(Debug)]
pub(crate) struct Limits {
    handshakes: Handshakes,
    /// When the last line was logged, and how many were left out since.
    logged: Mutex<(Option<Instant>, u64)>,
}

/// Handshakes that did not succeed, of all listeners that share a certificate.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    pub(crate) failed: AtomicU64,
    pub(crate) refused: AtomicU64,
}

impl Acceptor {
    /// A quarter of `connections_max` may be in their handshake, and a quarter of those may come from one address.
    pub fn new(server: Arc<Server>, application: Application, connections_max: usize) -> Self {
        let limits = Limits::new(connections_max);
        Self { shared: Arc::new(Shared { server, application, limits }), threads: None }
    }

    /// Computes handshakes on `threads` instead of the caller's.
    #[must_use]
    pub fn on(self, threads: Arc<HandshakeThreads>) -> Self {
        Self { threads: Some(threads), ..self }
    }

    /// `None` if the handshake fails, takes over 10 s or is one too many. That is counted and logged here.
    pub async fn accept<IO: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        &self,
        io: IO,
        peer: Option<SocketAddr>,
    ) -> Option<ServerStream<IO>> {
        let Shared { server, application, limits } = &*self.shared;
        let handshake = handshake(server.config(*application), io);
        let handshake = async {
            match &self.threads {
                Some(threads) => threads.run(handshake).await,
                None => handshake.await,
            }
        };
        limits.accept(handshake, peer, &server.failures, ServerStream::new).await
    }
}

impl Limits {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self { handshakes: Handshakes::new(connections_max), logged: Mutex::default() }
    }

    /// Runs a handshake. `identify` reads the client's certificate, and gives `None` if it cannot.
    pub(crate) async fn accept<Stream, T>(
        &self,
        handshake: impl Future<Output = io::Result<Stream>>,
        peer: Option<SocketAddr>,
        failures: &Failures,
        identify: impl FnOnce(Stream) -> Option<T>,
    ) -> Option<T> {
        let Some(_handshake) = self.handshakes.begin(peer.map(|peer| peer.ip())) else {
            failures.refused.fetch_add(1, Ordering::Relaxed);
            self.log(peer, "too many handshakes are unfinished");
            return None;
        };
        let reason = match timeout(HANDSHAKE_TIME_MAX, handshake).await {
            Ok(Ok(stream)) => match identify(stream) {
                Some(stream) => return Some(stream),
                None => "cannot read the subject of the client's certificate".to_owned(),
            },
            // Load balancers connect and leave all the time, to see whether the port is open.
            Ok(Err(error)) => reason(&error)?,
            Err(_) => format!("not finished within {HANDSHAKE_TIME_MAX:?}"),
        };
        failures.failed.fetch_add(1, Ordering::Relaxed);
        self.log(peer, &reason);
        None
    }

    fn log(&self, peer: Option<SocketAddr>, reason: &str) {
        let mut logged = self.logged.lock();
        if logged.0.is_some_and(|last| last.elapsed() < LOG_INTERVAL) {
            logged.1 += 1;
            return;
        }
        let (_, suppressed) = std::mem::replace(&mut *logged, (Some(Instant::now()), 0));
        drop(logged);
        let peer = peer.map(tracing::field::display);
        tracing::warn!(peer, suppressed, reason, "TLS handshake failed");
    }
}

/// Takes no memory for the connection until it is polled.
pub(crate) async fn handshake<IO: AsyncRead + AsyncWrite + Unpin>(
    config: Arc<ServerConfig>,
    io: IO,
) -> io::Result<TlsStream<BufReader<IO>>> {
    let io = BufReader::with_capacity(READ_BUFFER_BYTES, io);
    Box::pin(TlsAcceptor::from(config).accept(io)).await
}

/// `None` if the client only went away.
fn reason(error: &io::Error) -> Option<String> {
    let reason = match crate::tls_error(error)? {
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "the client does not speak TLS",
        Error::NoCertificatesPresented => {
            "the client sent no certificate, and one is required; a client with a P-521 key sends none"
        }
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "the client's certificate is not signed by a trusted CA",
        Error::AlertReceived(AlertDescription::UnknownCA) => {
            "the client does not trust this server's certificate"
        }
        Error::InvalidCertificate(error) if let Some(cause) = crate::unverifiable(error) => {
            return Some(format!("the client's certificate {cause}"));
        }
        other => return Some(other.to_string()),
    };
    Some(reason.to_owned())
}
