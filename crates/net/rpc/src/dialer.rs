//! How a node opens connections to other nodes.

use std::io;

use thalweg_tls::Role;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tower::BoxError;

use crate::channel::{InvalidEndpoint, address_of, channel, connected_by, tuned, uri};
use crate::nodes::NodeTls;
use crate::simulation::{self, Io};

/// Opens connections to other nodes. The default opens plain ones, which a [`simulation`] takes over. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Dialer(Option<NodeTls>);

impl Dialer {
    /// With mutual TLS, or plain without it.
    pub fn new(tls: Option<NodeTls>) -> Self {
        Self(tls)
    }

    /// A channel to `host:port`, as from [`channel`](crate::channel()). With TLS, the node there must prove that it has `role`.
    pub fn channel(&self, endpoint: &str, role: Role) -> Result<Channel, InvalidEndpoint> {
        if self.0.is_none() {
            return channel(endpoint);
        }
        let dialer = self.clone();
        Ok(connected_by(&tuned(Endpoint::from(uri(endpoint, "http")?)), move |uri| {
            let dialer = dialer.clone();
            async move { dialer.connect(address_of(&uri), role).await }
        }))
    }

    pub(crate) async fn connect(&self, address: &str, role: Role) -> Result<Box<dyn Io>, BoxError> {
        match &self.0 {
            None => Ok(plain(address).await?),
            Some(tls) => Box::pin(tls.connect(address, role)).await,
        }
    }
}

/// A connection to `host:port`, on the real network or the simulated one.
pub(crate) async fn plain(address: &str) -> io::Result<Box<dyn Io>> {
    if let Some(dial) = simulation::dial() {
        return dial(address.to_owned()).await;
    }
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    Ok(Box::new(socket))
}
