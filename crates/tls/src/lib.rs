//! TLS 1.2 and 1.3 for listeners, clients and nodes, from PEM files.
//!
//! | type | job |
//! |---|---|
//! | [`Server`] | a process's certificate and the roots of its clients; reloads them when the files change |
//! | [`Acceptor`] | the server's handshake, limited in time and number |
//! | [`ServerStream`] | an accepted connection and its client's identity; ends when the client's certificate expires |
//! | [`Connector`] | the client's handshake, with errors that name the cause |
//! | [`Node`] | mutual TLS between nodes: one root for each [`Role`], and a certificate that the node renews itself |
//! | [`Authority`] | a new root, and the certificates that it signs |
//!
//! No error, log line or `Debug` text of this crate repeats the content of a file (S8). It knows no application protocol beyond its name.

mod accept;
mod authority;
mod certificate;
mod connect;
mod handshakes;
mod node;
mod pem;
mod reloads;
mod server;
mod stream;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use accept::Acceptor;
pub use authority::{Authority, IssueError, Issued, Usage};
pub use certificate::hosts_in;
pub use connect::{ClientFiles, ConnectError, Connector};
pub use handshakes::{Handshake, Handshakes};
pub use node::{Node, NodeAcceptor, NodeFiles, NodeIdentity, NodeStream, Role, labelled_root};
pub use pem::{FileError, FileProblem};
pub use reloads::Figures;
pub use server::{ClientCertificates, Server, ServerFiles};
pub use stream::ServerStream;

/// What is spoken inside TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Application {
    Kafka,
    Grpc,
    /// HTTP/1.1.
    Http,
}

impl Application {
    /// Its name in the handshake (ALPN). Kafka's protocol has none, and HTTP/1.1 needs none.
    fn name(self) -> Option<&'static [u8]> {
        match self {
            Self::Kafka | Self::Http => None,
            Self::Grpc => Some(b"h2"),
        }
    }

    fn names(self) -> Vec<Vec<u8>> {
        self.name().into_iter().map(Vec::from).collect()
    }
}

/// Always passed explicitly: rustls panics when it must choose between two providers in one program.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but it is small and quick to build"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The TLS error inside an I/O error, if there is one.
fn tls_error(error: &std::io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}
