//! The entry point: one cluster, and how to reach it.

use std::fmt;
use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::Error;
use crate::cluster::{Address, Cluster, Connector, Dialer, Stream};
use crate::security::{Security, Token, TokenProvider};
use crate::settings::{ClientSettings, Table as _};

/// One cluster: its connections and its metadata. Cheap to clone.
///
/// Its tasks run on the Tokio runtime of the caller. They end when the client and everything made from it are dropped.
///
/// The client reconnects by itself, and returns to the bootstrap servers if no known node responds. It negotiates API versions with
/// each node. With Apache Kafka before 2.4, it cannot notice that a new leader has a shorter log, and gets no errors for single records
/// of a batch.
#[derive(Clone)]
pub struct Client {
    pub(crate) cluster: Cluster,
}

/// The settings of a [`Client`] before it connects.
///
/// Certificate and key files are read once, when the client connects. Without `ssl.ca.*`, it trusts the CA bundle in `SSL_CERT_FILE`,
/// or else the system's. A certificate or password that `security.protocol` would leave unused is an error.
///
/// With SCRAM, the client verifies the server's signature and accepts 4,096 to 16,384 iterations. If the server limits the length of a
/// session, the client authenticates again on the same connection before the session ends.
#[derive(Clone, derive_more::Debug)]
#[must_use]
#[debug("ClientBuilder {{ bootstrap: {bootstrap:?}, settings: {settings:?}, .. }}")]
pub struct ClientBuilder {
    bootstrap: String,
    settings: ClientSettings,
    connector: Option<Connector>,
    tokens: Option<TokenProvider>,
}

impl Client {
    /// Connects with default settings. `bootstrap` is one or more `host:port`, separated by commas.
    ///
    /// # Errors
    /// As [`ClientBuilder::connect`].
    pub async fn connect(bootstrap: &str) -> Result<Self, Error> {
        Self::builder(bootstrap).connect().await
    }

    /// Begins a client with other settings, such as TLS or authentication.
    pub fn builder(bootstrap: &str) -> ClientBuilder {
        ClientBuilder {
            bootstrap: bootstrap.to_owned(),
            settings: ClientSettings::default(),
            connector: None,
            tokens: None,
        }
    }
}

impl ClientBuilder {
    /// Changes one setting, by its name in Kafka.
    ///
    /// # Errors
    /// If the name is unknown or the value is malformed.
    pub fn set(mut self, name: &str, value: &str) -> Result<Self, Error> {
        self.settings.set(name, value)?;
        Ok(self)
    }

    /// Opens connections with `connect` instead of TCP, for example through a tunnel or a pipe. It
    /// gets the node's `host:port`. TLS and authentication run on the stream that it returns.
    pub fn connector<F, R, S>(mut self, connect: F) -> Self
    where
        F: Fn(String) -> R + Send + Sync + 'static,
        R: Future<Output = io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        self.connector = Some(Arc::new(move |address| {
            let opening = connect(address);
            Box::pin(async move { Ok(Box::new(opening.await?) as Box<dyn Stream>) })
        }));
        self
    }

    /// Authenticates with OAUTHBEARER. `provide` is called for every authentication, so it should cache a token while it is valid.
    pub fn token_provider<F, R, E>(mut self, provide: F) -> Self
    where
        F: Fn() -> R + Send + Sync + 'static,
        R: Future<Output = Result<Token, E>> + Send + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.tokens = Some(Arc::new(move || {
            let token = provide();
            Box::pin(async move { token.await.map_err(Into::into) })
        }));
        self
    }

    /// Reaches one of the bootstrap servers and reads the list of nodes.
    ///
    /// # Errors
    /// If the settings contradict each other, or if no server accepts the client. Each server is tried once.
    pub async fn connect(self) -> Result<Client, Error> {
        let bootstrap = Address::parse_list(&self.bootstrap)?;
        let security = Security::new(&self.settings, self.tokens)?;
        let cluster = Cluster::new(bootstrap, Dialer::new(self.settings, security, self.connector));
        cluster.refresh().await?;
        Ok(Client { cluster })
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster_id = &self.cluster.metadata().cluster_id;
        f.debug_struct("Client").field("cluster_id", cluster_id).finish_non_exhaustive()
    }
}
