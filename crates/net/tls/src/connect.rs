//! The client's handshake, and why it failed.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{AlertDescription, CertificateError, ClientConfig, Error, InvalidMessage};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::pem::{FileError, Pem};
use crate::{Application, Role};

/// Where systems keep their CA bundle: Debian, Red Hat, SUSE, and the others.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// How long to wait for a gRPC server's first bytes. Ours send them at once; some proxies wait for the client's.
const GREETING_TIME_MAX: Duration = Duration::from_secs(1);

/// Where a client's certificates are.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientFiles {
    /// The bundle of CAs that may sign the server's certificate. `None`: the system's.
    pub roots: Option<PathBuf>,
    /// The client's own certificate and its key, which may be the same file.
    pub certificate_and_key: Option<(PathBuf, PathBuf)>,
}

/// Opens TLS connections. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Connector {{ application: {application:?}, .. }}")]
pub struct Connector {
    config: Arc<ClientConfig>,
    application: Application,
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("the server does not speak TLS on this port")]
    NotTls,
    #[error("the server closed the connection during the TLS handshake")]
    Closed,
    #[error("the server does not speak gRPC on this port")]
    OtherApplication,
    #[error("the server's certificate is not signed by a trusted CA")]
    Untrusted,
    #[error("the server's certificate is for another host: {0}")]
    OtherHost(String),
    #[error("the server requires a client certificate")]
    CertificateRequired,
    #[error("the server rejected the client certificate ({0})")]
    CertificateRejected(String),
    #[error("the node at this address is a {found}, not a {wanted}")]
    OtherRole { wanted: Role, found: Role },
    #[error("TLS handshake failed: {0}")]
    Other(String),
}

impl Connector {
    /// # Errors
    /// If a file cannot be used, or the client's certificate is not valid now.
    pub fn load(files: &ClientFiles, application: Application) -> Result<Self, FileError> {
        let system = || SYSTEM_ROOTS.iter().map(Path::new).find(|path| path.exists());
        let roots = match files.roots.as_deref().or_else(system) {
            Some(path) => Pem::read(path)?.roots()?,
            None => rustls::RootCertStore::empty(),
        };
        let builder = ClientConfig::builder_with_provider(crate::client_provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .with_root_certificates(roots);
        let mut config = match &files.certificate_and_key {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let certificate = Pem::read(certificate)?;
                let (pair, _) = certificate.with_key(&Pem::read(key)?, Timestamp::now())?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)))
            }
        };
        config.alpn_protocols = application.names();
        Ok(Self { config: Arc::new(config), application })
    }

    /// For a library that runs the handshake itself.
    pub fn config(&self) -> ClientConfig {
        ClientConfig::clone(&self.config)
    }

    /// Runs the handshake on `io`. The server's certificate must name `host`, which is a name or an IP address without brackets.
    pub async fn connect<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        io: IO,
    ) -> Result<TlsStream<IO>, ConnectError> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| ConnectError::Other(format!("{host:?} is not a valid host name")))?;
        let connector = TlsConnector::from(Arc::clone(&self.config));
        let mut stream = Box::pin(connector.connect(name, io)).await?;
        if stream.get_ref().1.alpn_protocol() != self.application.name() {
            return Err(ConnectError::OtherApplication);
        }
        // In TLS 1.3 the server checks the client's certificate after the client has finished. A write could cause a reset that hides a
        // refusal.
        if self.application == Application::Grpc
            && let Ok(Err(error)) = tokio::time::timeout(GREETING_TIME_MAX, stream.fill_buf()).await
        {
            return Err(error.into());
        }
        Ok(stream)
    }
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        use AlertDescription as Alert;
        let Some(error) = crate::tls_error(&error) else { return Self::Closed };
        match error {
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => Self::NotTls,
            Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => Self::Untrusted,
            Error::InvalidCertificate(error @ CertificateError::NotValidForNameContext { .. }) => {
                Self::OtherHost(error.to_string())
            }
            Error::InvalidCertificate(error) if let Some(cause) = crate::unverifiable(error) => {
                Self::Other(format!("the server's certificate {cause}"))
            }
            Error::AlertReceived(Alert::CertificateRequired) => Self::CertificateRequired,
            Error::AlertReceived(
                alert @ (Alert::UnknownCA
                | Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateUnknown
                | Alert::DecryptError
                | Alert::UnsupportedCertificate),
            ) => Self::CertificateRejected(format!("{alert:?}")),
            other => Self::Other(other.to_string()),
        }
    }
}
