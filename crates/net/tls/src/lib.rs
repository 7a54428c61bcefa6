//! TLS 1.2 and 1.3 for listeners, clients and nodes, from PEM files.
//!
//! | type | job |
//! |---|---|
//! | [`Server`] | a process's certificate and the roots of its clients; reloads them when the files change |
//! | [`Acceptor`] | the server's handshake, limited in time and number |
//! | [`HandshakeThreads`] | where a process computes its clients' handshakes |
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
mod threads;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group;

pub use accept::Acceptor;
pub use authority::{Authority, IssueError, Issued, Usage};
pub use certificate::hosts_in;
pub use connect::{ClientFiles, ConnectError, Connector};
pub use handshakes::{Handshake, Handshakes};
pub use node::{
    Node, NodeAcceptor, NodeFiles, NodeIdentity, NodeStream, Role, labelled_root, roles_in,
};
pub use pem::{FileError, FileProblem};
pub use reloads::Figures;
pub use server::{ClientCertificates, Server, ServerFiles};
pub use stream::ServerStream;
pub use threads::HandshakeThreads;

/// The usual recipe for Kafka's certificates names no extension, and OpenSSL before 3.2 then makes version 1.
const MAKE_VERSION_3: &str =
    "add `-extfile <(echo basicConstraints=CA:FALSE)` to the `openssl x509 -req` that signs it";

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
fn provider() -> Arc<CryptoProvider> {
    // P-384 costs each side several times the CPU time of the others. rustls would choose it for every client that lists it, and spend a round
    // trip on asking for it. TLS 1.3 requires P-256 of all clients.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1];
    Arc::new(CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() })
}

/// For clients, which also list P-384: in TLS 1.2, a server with such a certificate needs that.
pub fn client_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.push(kx_group::SECP384R1);
    Arc::new(provider)
}

/// The TLS error inside an I/O error, if there is one.
fn tls_error(error: &std::io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Why a peer's certificate is refused although Kafka would take it, and the fix. It completes "the certificate ...".
fn unverifiable(error: &rustls::CertificateError) -> Option<String> {
    // rustls passes most of these on as opaque errors of its verifier.
    let name = format!("{error:?}");
    Some(match () {
        () if name.contains("UnsupportedCertVersion") => {
            format!("is X.509 version 1, and version 3 is needed; {MAKE_VERSION_3}")
        }
        () if name.contains("CaUsedAsEndEntity") => {
            "is marked as a CA; make it with `openssl req -x509 -addext \
             basicConstraints=CA:FALSE`"
                .to_owned()
        }
        () if name.contains("UnsupportedSignatureAlgorithm") => "has a signature that cannot be \
             verified; sign it with RSA, Ed25519, or P-256 or P-384 and `-sha256` or `-sha384`"
            .to_owned(),
        () => return None,
    })
}
