//! Single requests of the Kafka protocol, for Thalweg's own tools. This module is not part of the client's stable interface.
//!
//! Every call makes one attempt, and the caller checks the error codes in the response.

use std::time::Duration;

use thalweg_types::{CoordinatorKey, NodeId};

use crate::cluster;
pub use crate::cluster::call::Call;
use crate::{Client, Error};

/// An open, authenticated connection. Cheap to clone.
#[derive(Clone)]
pub struct Connection(cluster::Connection);

/// The node that a connection leads to.
#[derive(Debug, Clone, Copy)]
pub enum To<'a> {
    /// Any node.
    Any,
    /// This node, over the connection that all short calls share.
    Node(NodeId),
    /// This node, over a new connection. A server answers in order, so calls that wait need one of their own.
    NodeAlone(NodeId),
    /// The coordinator of this group, which is remembered until [`forget_coordinator`].
    Coordinator(&'a str),
}

/// Opens a connection, or finds an open one.
pub async fn connect(client: &Client, to: To<'_>) -> Result<Connection, Error> {
    let cluster = &client.cluster;
    let connection = match to {
        To::Any => cluster.any().await,
        To::Node(node) => cluster.connection(node).await,
        To::NodeAlone(node) => cluster.dedicated(node).await,
        To::Coordinator(group) => {
            cluster.connection(cluster.coordinator(&CoordinatorKey::Group(group)).await?).await
        }
    };
    connection.map(Connection)
}

/// Call this after any error of a group's coordinator.
pub fn forget_coordinator(client: &Client, group: &str) {
    client.cluster.forget_coordinator(&CoordinatorKey::Group(group));
}

impl Connection {
    /// The highest version of a call that both sides have.
    pub fn version<R: Call>(&self) -> Result<i16, Error> {
        self.0.version::<R>()
    }

    /// Sends `request` in that version.
    pub async fn call<R: Call>(&self, request: R) -> Result<R::Response, Error> {
        self.0.call(request).await
    }

    /// Like [`Self::call`], in a version of at most `version_max`.
    pub async fn call_up_to<R: Call>(
        &self,
        version_max: i16,
        request: R,
    ) -> Result<R::Response, Error> {
        self.0.call_at(self.version::<R>()?.min(version_max), request, Duration::ZERO).await
    }

    /// A closed connection never opens again.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}
