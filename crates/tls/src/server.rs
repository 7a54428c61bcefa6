//! A process's certificate and the roots of its clients, kept in step with their files.
//!
//! Contents are compared, not times, so a file may be replaced in any way. All files take effect together or not at all. Open
//! connections are not affected.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;

use crate::Application;
use crate::certificate::Summary;
use crate::pem::{FileError, Pem};

/// A warning is logged when the certificate has less than each of these left. The last one is its expiry.
const WARNING_DAYS: [i64; 3] = [30, 7, 0];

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
pub struct Server {
    files: ServerFiles,
    state: Mutex<State>,
    pub(crate) handshakes_failed: AtomicU64,
    pub(crate) handshakes_refused: AtomicU64,
}

/// What a server reports as metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Figures {
    /// When the certificate in use expires.
    pub expires_at: Timestamp,
    /// The files cannot be used as they are now.
    pub is_reload_failing: bool,
    pub handshakes_failed: u64,
    /// Connections closed because too many handshakes were unfinished.
    pub handshakes_refused: u64,
}

struct State {
    loaded: Loaded,
    /// Why the last reload failed. The same reason is logged once.
    failure: Option<String>,
    /// How many of [`WARNING_DAYS`] were reported for this certificate.
    warnings: usize,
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
        let mut state = State { loaded, failure: None, warnings: 0 };
        state.warn_of_expiry(now);
        Ok(Arc::new(Self {
            files,
            state: Mutex::new(state),
            handshakes_failed: AtomicU64::new(0),
            handshakes_refused: AtomicU64::new(0),
        }))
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
        match changed {
            Ok(None) => state.failure = None,
            Ok(Some(loaded)) => {
                let Summary { subject, not_after, .. } = &loaded.summary;
                tracing::info!(subject, expires_at = %not_after, "TLS files reloaded");
                *state = State { loaded, failure: None, warnings: 0 };
            }
            Err(error) => {
                let failure = Some(error.to_string());
                if state.failure != failure {
                    tracing::error!(%error, "cannot reload the TLS files; keeping the previous ones");
                }
                state.failure = failure;
            }
        }
        state.warn_of_expiry(now);
    }

    pub fn figures(&self) -> Figures {
        let state = self.state.lock();
        Figures {
            expires_at: state.loaded.summary.not_after,
            is_reload_failing: state.failure.is_some(),
            handshakes_failed: self.handshakes_failed.load(Ordering::Relaxed),
            handshakes_refused: self.handshakes_refused.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn config(&self, application: Application) -> Arc<ServerConfig> {
        let loaded = &self.state.lock().loaded;
        Arc::clone(match application {
            Application::Kafka => &loaded.kafka,
            Application::Grpc => &loaded.grpc,
        })
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("files", &self.files).finish_non_exhaustive()
    }
}

impl State {
    fn warn_of_expiry(&mut self, now: Timestamp) {
        let expires_at = self.loaded.summary.not_after;
        let left = expires_at.duration_since(now);
        let due = warnings_due(left);
        if due <= self.warnings {
            return;
        }
        self.warnings = due;
        if left.is_negative() {
            tracing::error!(%expires_at, "the TLS certificate has expired; clients reject it");
        } else {
            let days_left = left.as_hours() / 24;
            tracing::warn!(%expires_at, days_left, "the TLS certificate expires soon; replace it");
        }
    }
}

fn warnings_due(left: SignedDuration) -> usize {
    WARNING_DAYS.iter().filter(|days| left < SignedDuration::from_hours(24 * **days)).count()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_due_at_30_days_at_7_days_and_at_expiry() {
        let due = |hours| warnings_due(SignedDuration::from_hours(hours));
        assert_eq!([721, 719, 169, 167, 1, -1].map(due), [0, 1, 1, 2, 2, 3]);
    }
}
