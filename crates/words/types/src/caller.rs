//! The origin of a request: who sent it, and to which listener.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::{ScramCredential, ScramMechanism, Timestamp};

/// The client of one connection. A listener makes it once, and all requests of the connection share it behind an [`Arc`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// The name of the listener it reached, as nodes register their endpoints. Empty if there is none, or it is not known.
    pub listener: Arc<str>,
    /// `None` if it did not connect over TCP.
    pub peer: Option<SocketAddr>,
    pub identity: Identity,
}

/// The result of authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// In Kafka's notation, `Type:name`.
    pub principal: Arc<str>,
    /// Further principals from a token's claims, each `Group:name`.
    pub groups: Vec<Arc<str>>,
    pub proof: Proof,
    /// When the certificate, token or session expires.
    pub end: Option<Timestamp>,
}

/// How a client authenticated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proof {
    /// The client is anonymous, or another node has checked it and passed on its name (S7).
    None,
    Certificate,
    /// The identity holds only while the user still has this credential (S4).
    Password {
        mechanism: ScramMechanism,
        credential: Arc<ScramCredential>,
    },
    Token,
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
        Self::named("User:ANONYMOUS")
    }

    pub fn user(name: &str) -> Self {
        Self::named(&format!("User:{name}"))
    }

    /// A principal without groups, proof or end.
    pub fn named(principal: &str) -> Self {
        Self { principal: principal.into(), groups: Vec::new(), proof: Proof::None, end: None }
    }
}
