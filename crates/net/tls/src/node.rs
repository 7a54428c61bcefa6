//! Mutual TLS between the nodes of a cluster (S6).
//!
//! Every node has the CA certificates of all roles. A peer's role is that of the CA in which its chain ends; host names do not matter. A
//! node's own certificate file holds one of two things:
//!
//! | file | the node | other nodes know it by |
//! |---|---|---|
//! | its role's root, with the key | makes a key, and signs a certificate for it every day | that key |
//! | a certificate that an operator made for it | presents that | the certificate's names, so a renewal may change the key |
//!
//! The first needs no quorum and no authority that is online, and all processes of a scaled service can share the file.

mod handshake;
mod key;
mod roots;
mod stream;
mod verifier;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use rcgen::KeyPair;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ServerConfig};
use tokio::sync::watch;

use crate::accept::Failures;
use crate::authority::{Authority, Usage};
use crate::certificate::Summary;
use crate::pem::{FileError, FileProblem, Pem};
use crate::reloads::{Figures, Reloads};
pub use handshake::NodeAcceptor;
use roots::Roots;
pub use roots::{labelled_root, roles_in};
pub use stream::NodeStream;

/// A certificate that a node signs for itself is valid for this long before and after. With the daily renewal, clocks may differ by six
/// days.
const VALIDITY: SignedDuration = SignedDuration::from_hours(7 * 24);
const RENEWAL_INTERVAL: SignedDuration = SignedDuration::from_hours(24);

/// The common name of every certificate that a node signs for itself.
const OWN_NAME: &str = "Thalweg node";

/// A node's role, as its certificate proves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}", self.name())]
pub enum Role {
    Controller,
    Broker,
    Coordinator,
    Gateway,
}

/// What a node has proved in a handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeIdentity {
    pub role: Role,
    /// Tells it from the other nodes of its role, and outlives renewals: a SHA-256 hash of its key or its names.
    pub fingerprint: [u8; 32],
}

/// Where a node's certificates are.
#[derive(Debug, Clone)]
pub struct NodeFiles {
    /// The CA certificates of all roles, each after a line such as `role: broker`.
    pub roots: PathBuf,
    /// The CA certificate of the node's role, or the node's own certificate followed by any intermediates.
    pub certificate: PathBuf,
    /// The key of `certificate`. May be the same file.
    pub key: PathBuf,
    /// Where a node that signs its own certificate keeps its key; made if missing. `None`: the key lasts as long as the process.
    pub kept_key: Option<PathBuf>,
}

type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// Both ends of a process's connections to other nodes.
#[derive(derive_more::Debug)]
#[debug("Node {{ files: {files:?}, .. }}")]
pub struct Node {
    role: Role,
    files: NodeFiles,
    clock: Clock,
    /// Open connections watch it, because they must end when their peer is no longer trusted.
    loaded: watch::Sender<Arc<Loaded>>,
    reloads: Mutex<Reloads>,
    failures: Failures,
}

struct Loaded {
    contents: Contents,
    /// Of the certificate in the file.
    summary: Summary,
    /// `None` if the file's certificate is presented as it is.
    signed: Option<Signed>,
    identity: NodeIdentity,
    roots: Arc<Roots>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

/// The node's own key, and when it last signed a certificate for it.
struct Signed {
    key: Arc<KeyPair>,
    at: Timestamp,
}

#[derive(Clone, PartialEq, Eq)]
struct Contents {
    roots: Pem,
    certificate: Pem,
    key: Pem,
}

impl Role {
    pub const ALL: [Self; 4] = [Self::Controller, Self::Broker, Self::Coordinator, Self::Gateway];

    pub fn name(self) -> &'static str {
        match self {
            Self::Controller => "controller",
            Self::Broker => "broker",
            Self::Coordinator => "coordinator",
            Self::Gateway => "gateway",
        }
    }
}

impl Node {
    /// Blocks on the disk.
    ///
    /// # Errors
    /// If a file cannot be used, or other nodes with the same roots would not accept this one in its role.
    pub fn load(role: Role, files: NodeFiles) -> Result<Arc<Self>, FileError> {
        Self::load_with_clock(role, files, Timestamp::now)
    }

    /// The same with a shifted clock, as on a machine whose time of day differs.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_with_clock(
        role: Role,
        files: NodeFiles,
        clock: impl Fn() -> Timestamp + Send + Sync + 'static,
    ) -> Result<Arc<Self>, FileError> {
        let clock: Clock = Arc::new(clock);
        let loaded = Loaded::new(role, &files, Contents::read(&files)?, None, &clock)?;
        let reloads = Mutex::new(Reloads::new("node", &loaded.summary, clock()));
        let loaded = watch::Sender::new(Arc::new(loaded));
        Ok(Arc::new(Self { role, files, clock, loaded, reloads, failures: Failures::default() }))
    }

    /// Reloads after every `interval`, until it is dropped.
    pub async fn watch(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let node = Arc::clone(&self);
            // It fails only when the runtime shuts down.
            let _ = tokio::task::spawn_blocking(move || node.reload()).await;
        }
    }

    /// Reads the files, uses them if they have changed and are valid, and renews the certificate if that is due. Logs the outcome. Blocks.
    pub fn reload(&self) {
        let (now, old) = ((self.clock)(), self.current());
        let changed = Contents::read(&self.files).and_then(|contents| {
            (contents != old.contents).then(|| self.replace(&old, contents)).transpose()
        });
        let new = self.reloads.lock().note(changed, |loaded| &loaded.summary, now);
        // Renew from the contents in use, so that damaged files cannot let the certificate expire.
        let renewed = || match self.replace(&old, old.contents.clone()) {
            Ok(renewed) => Some(renewed),
            Err(error) => {
                tracing::error!(%error, "cannot renew the node's certificate");
                None
            }
        };
        if let Some(new) = new.or_else(|| old.is_due(now).then(renewed).flatten()) {
            self.loaded.send_replace(Arc::new(new));
        }
    }

    /// As other nodes see it. It never changes.
    pub fn identity(&self) -> NodeIdentity {
        self.loaded.borrow().identity
    }

    pub fn figures(&self) -> Figures {
        self.reloads.lock().figures(&self.failures)
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.borrow())
    }

    fn replace(&self, old: &Loaded, contents: Contents) -> Result<Loaded, FileError> {
        let key = old.signed.as_ref().map(|signed| Arc::clone(&signed.key));
        let new = Loaded::new(self.role, &self.files, contents, key, &self.clock)?;
        // The controllers would refuse its heartbeats.
        if new.identity != old.identity {
            return Err(new.contents.certificate.error(FileProblem::OtherNode));
        }
        Ok(new)
    }
}

impl Loaded {
    fn new(
        role: Role,
        files: &NodeFiles,
        contents: Contents,
        own_key: Option<Arc<KeyPair>>,
        clock: &Clock,
    ) -> Result<Self, FileError> {
        let now = clock();
        let roots = Arc::new(Roots::read(&contents.roots)?);
        let (pair, summary) = contents.certificate.with_key(&contents.key, now)?;
        let (pair, signed) = if summary.is_root {
            let key = match own_key {
                Some(key) => key,
                None => Arc::new(key::obtain(files)?),
            };
            (contents.sign(&key, now)?, Some(Signed { key, at: now }))
        } else {
            (pair, None)
        };
        let refused = |problem| contents.certificate.error(problem);
        let trust = roots.verify(&pair.cert, now).map_err(|error| {
            let reason = roots::reason(&error);
            refused(FileProblem::NotAccepted { roots: files.roots.clone(), reason })
        })?;
        let identity = trust.identity;
        if identity.role != role {
            return Err(refused(FileProblem::OtherRole { wanted: role, found: identity.role }));
        }
        let (server, client) = verifier::configs(pair, Arc::clone(&roots), Arc::clone(clock));
        Ok(Self { contents, summary, signed, identity, roots, server, client })
    }

    /// Also after the clock was set back.
    fn is_due(&self, now: Timestamp) -> bool {
        let age = |signed: &Signed| now.duration_since(signed.at).abs();
        self.signed.as_ref().is_some_and(|signed| age(signed) >= RENEWAL_INTERVAL)
    }
}

impl Contents {
    fn read(files: &NodeFiles) -> Result<Self, FileError> {
        Ok(Self {
            roots: Pem::read(&files.roots)?,
            certificate: Pem::read(&files.certificate)?,
            key: Pem::read(&files.key)?,
        })
    }

    /// A certificate for `key`, signed by the CA in these files.
    fn sign(&self, key: &KeyPair, now: Timestamp) -> Result<CertifiedKey, FileError> {
        let root = Authority::read(&self.certificate, &self.key, now)?;
        let signed = root.sign(OWN_NAME, Usage::Node, now - VALIDITY..now + VALIDITY, key);
        let signed = signed.map_err(|error| self.certificate.error(FileProblem::Issue(error)))?;
        let key = rustls::pki_types::PrivateKeyDer::Pkcs8(key.serialize_der().into());
        CertifiedKey::from_der(vec![signed], key, &crate::provider())
            .map_err(|_| self.key.error(FileProblem::UnsupportedKey))
    }
}
