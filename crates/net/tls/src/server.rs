//! A process's certificate and the CAs of its clients, kept in step with their files.
//!
//! Contents are compared, not times, so a file may be replaced in any way. All files take effect together or not at all. Open
//! connections are not affected.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;

use crate::Application;
use crate::accept::Failures;
use crate::certificate::Summary;
use crate::pem::{FileError, Pem};
use crate::reloads::{Figures, Reloads};

/// Where a server's certificates are.
#[derive(Debug, Clone)]
pub struct ServerFiles {
    /// The server's certificate, followed by any intermediates.
    pub certificate: PathBuf,
    /// May be the same file.
    pub key: PathBuf,
    /// `None`: clients are not asked for certificates.
    pub clients: Option<ClientCertificates>,
}

/// Which client certificates a server accepts.
#[derive(Debug, Clone)]
pub struct ClientCertificates {
    pub roots: PathBuf,
    /// Otherwise a client without a certificate is anonymous. A wrong certificate is always refused.
    pub is_required: bool,
}

/// The TLS side of all listeners of a process.
#[derive(derive_more::Debug)]
#[debug("Server {{ files: {files:?}, .. }}")]
pub struct Server {
    files: ServerFiles,
    state: Mutex<State>,
    pub(crate) failures: Failures,
}

struct State {
    loaded: Loaded,
    reloads: Reloads,
}

struct Loaded {
    contents: Contents,
    summary: Summary,
    kafka: Arc<ServerConfig>,
    grpc: Arc<ServerConfig>,
}

#[derive(PartialEq, Eq)]
struct Contents {
    certificate: Pem,
    key: Pem,
    client_roots: Option<Pem>,
}

impl Server {
    /// # Errors
    /// If a file cannot be used, or the certificate is not valid now.
    pub fn load(files: ServerFiles) -> Result<Arc<Self>, FileError> {
        let now = Timestamp::now();
        let loaded = Loaded::new(&files, Contents::read(&files)?, now)?;
        let reloads = Reloads::new("TLS", &loaded.summary, now);
        let state = Mutex::new(State { loaded, reloads });
        Ok(Arc::new(Self { files, state, failures: Failures::default() }))
    }

    /// Reloads after every `interval`, until it is dropped.
    pub async fn watch(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let server = Arc::clone(&self);
            // It fails only when the runtime shuts down.
            let _ = tokio::task::spawn_blocking(move || server.reload()).await;
        }
    }

    /// Reads the files, and uses them for new connections if they have changed and are valid. Logs the outcome. Blocks.
    pub fn reload(&self) {
        let now = Timestamp::now();
        let changed = Contents::read(&self.files).and_then(|contents| {
            let is_same = contents == self.state.lock().loaded.contents;
            (!is_same).then(|| Loaded::new(&self.files, contents, now)).transpose()
        });
        let mut state = self.state.lock();
        if let Some(loaded) = state.reloads.note(changed, |loaded| &loaded.summary, now) {
            state.loaded = loaded;
        }
    }

    pub fn figures(&self) -> Figures {
        self.state.lock().reloads.figures(&self.failures)
    }

    pub(crate) fn config(&self, application: Application) -> Arc<ServerConfig> {
        let loaded = &self.state.lock().loaded;
        Arc::clone(match application {
            Application::Kafka | Application::Http => &loaded.kafka,
            Application::Grpc => &loaded.grpc,
        })
    }
}

impl Contents {
    fn read(files: &ServerFiles) -> Result<Self, FileError> {
        Ok(Self {
            certificate: Pem::read(&files.certificate)?,
            key: Pem::read(&files.key)?,
            client_roots: files.clients.as_ref().map(|of| Pem::read(&of.roots)).transpose()?,
        })
    }
}

impl Loaded {
    fn new(files: &ServerFiles, contents: Contents, now: Timestamp) -> Result<Self, FileError> {
        let (pair, summary) = contents.certificate.with_key(&contents.key, now)?;
        let verifier = match files.clients.as_ref().zip(contents.client_roots.as_ref()) {
            None => WebPkiClientVerifier::no_client_auth(),
            Some((clients, roots)) => {
                let roots = Arc::new(roots.roots()?);
                let builder = WebPkiClientVerifier::builder_with_provider(roots, crate::provider());
                let builder =
                    if clients.is_required { builder } else { builder.allow_unauthenticated() };
                builder.build().expect("there is a root, and no revocation list to parse")
            }
        };
        let mut config = ServerConfig::builder_with_provider(crate::provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
        // A resumed session would skip the check of the client's certificate. Connections are long, so little is lost.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let speaking = |application: Application| {
            let mut config = config.clone();
            config.alpn_protocols = application.names();
            Arc::new(config)
        };
        let (kafka, grpc) = (speaking(Application::Kafka), speaking(Application::Grpc));
        Ok(Self { contents, summary, kafka, grpc })
    }
}
