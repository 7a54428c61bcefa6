//! A blocking socket, plain or with TLS.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{CipherSuite, ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::error::Error;

/// The only cipher offered, so that all servers are measured with the same.
const CIPHER: CipherSuite = CipherSuite::TLS13_AES_128_GCM_SHA256;

/// The client's side of TLS. Sessions are not resumed: every connection costs a full handshake.
#[derive(Debug, Clone)]
pub(crate) struct Tls(Arc<ClientConfig>);

pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Tls {
    /// Trusts the CA certificate in this PEM file.
    pub(crate) fn trusting(path: &str) -> Result<Self, Error> {
        let unusable = |cause: &dyn ToString| Error::Ca(path.to_owned(), cause.to_string());
        let root = CertificateDer::from_pem_file(path).map_err(|error| unusable(&error))?;
        let mut roots = RootCertStore::empty();
        roots.add(root).map_err(|error| unusable(&error))?;
        let mut provider = Arc::unwrap_or_clone(thalweg_tls::client_provider());
        provider.cipher_suites.retain(|cipher| cipher.suite() == CIPHER);
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the cipher belongs to TLS 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(config)))
    }
}

impl Stream {
    /// The handshake runs with the first request.
    pub(super) fn new(socket: TcpStream, tls: Option<&Tls>) -> io::Result<Self> {
        let Some(Tls(config)) = tls else { return Ok(Self::Plain(socket)) };
        let server = socket.peer_addr()?.ip().into();
        let session =
            ClientConnection::new(Arc::clone(config), server).map_err(io::Error::other)?;
        Ok(Self::Tls(Box::new(StreamOwned::new(session, socket))))
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write_vectored(parts),
            Self::Tls(stream) => {
                rustls::Stream::new(&mut stream.conn, &mut stream.sock).write_vectored(parts)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}
