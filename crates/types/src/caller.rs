//! The origin of a request: who sent it, and to which listener.

use std::net::SocketAddr;
use std::sync::Arc;

/// The client of one connection. A listener makes it once, and all requests of the connection share it behind an [`Arc`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// The name of the listener it reached, as nodes register their endpoints. Empty if there is none, or it is not known.
    pub listener: Arc<str>,
    /// `None` if it did not connect over TCP.
    pub peer: Option<SocketAddr>,
    pub identity: Identity,
}

/// The result of authentication. A client without a TLS certificate is anonymous.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// In Kafka's notation, `Type:name`.
    pub principal: Arc<str>,
}

impl Caller {
    /// A client that has not authenticated.
    pub fn anonymous(listener: &str, peer: Option<SocketAddr>) -> Self {
        Self { listener: listener.into(), peer, identity: Identity::anonymous() }
    }

    /// A call that came through no listener, such as a node's own background work.
    pub fn local() -> Self {
        Self::anonymous("", None)
    }
}

impl Identity {
    pub fn anonymous() -> Self {
        Self { principal: "User:ANONYMOUS".into() }
    }

    pub fn user(name: &str) -> Self {
        Self { principal: format!("User:{name}").into() }
    }
}
