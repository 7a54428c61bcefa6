//! Connections to one coordinator: as many as the calls under way need.
//!
//! A connection carries a limited number of concurrent calls, and each member that waits for a rebalance occupies one. Calls that wait use
//! separate connections, so that they can never block a heartbeat or the end of a transaction.

use std::sync::Arc;

use thalweg_kafka::ApiKey;
use thalweg_proto::internal::coordinator::v1::coordinator_client::CoordinatorClient;
use thalweg_rpc::{Dialer, Error, MESSAGE_BYTES_MAX, Role, STREAMS_PER_CONNECTION_MAX};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::transport::Channel;

use super::multiplexer::Multiplexer;
use crate::errors;

/// For each kind of call. These connections can carry more waiting members than a coordinator accepts.
const CONNECTIONS_MAX: usize = 25;

/// The two ways to a coordinator.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) grpc: CoordinatorClient<Channel>,
    pub(super) multiplexer: Multiplexer,
}

/// What a call may wait for at the coordinator. Calls of one pace share connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// Only for the coordinator's log.
    Prompt,
    /// For the other members of its group.
    Rebalance,
    /// For the markers of its producer's previous transaction.
    Markers,
}

#[derive(Debug)]
pub(super) struct Connections {
    endpoint: String,
    multiplexer: Multiplexer,
    prompt: Vec<Connection>,
    rebalance: Vec<Connection>,
    markers: Vec<Connection>,
}

#[derive(Debug)]
struct Connection {
    client: CoordinatorClient<Channel>,
    /// For one call each.
    places: Arc<Semaphore>,
}

impl Pace {
    pub(super) fn of(api: ApiKey) -> Self {
        match api {
            ApiKey::JoinGroup | ApiKey::SyncGroup => Self::Rebalance,
            ApiKey::InitProducerId
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::TxnOffsetCommit => Self::Markers,
            _ => Self::Prompt,
        }
    }
}

impl Connections {
    /// Must be called within a tokio runtime.
    pub(super) fn new(dialer: &Dialer, endpoint: String) -> Self {
        let multiplexer = Multiplexer::open(dialer.clone(), endpoint.clone());
        Self {
            endpoint,
            multiplexer,
            prompt: Vec::new(),
            rebalance: Vec::new(),
            markers: Vec::new(),
        }
    }

    pub(super) fn lead_to(&self, endpoint: &str) -> bool {
        self.endpoint == endpoint
    }

    /// A connection for one call, and the place on it, to be kept until the call has ended. Must be called within a tokio runtime.
    pub(super) fn take(
        &mut self,
        dialer: &Dialer,
        pace: Pace,
    ) -> Result<(Client, OwnedSemaphorePermit), Error> {
        if self.multiplexer.is_spent() {
            self.multiplexer = Multiplexer::open(dialer.clone(), self.endpoint.clone());
        }
        let with_multiplexer =
            |(grpc, place)| (Client { grpc, multiplexer: self.multiplexer.clone() }, place);
        let connections = match pace {
            Pace::Prompt => &mut self.prompt,
            Pace::Rebalance => &mut self.rebalance,
            Pace::Markers => &mut self.markers,
        };
        if let Some(free) = connections.iter().find_map(Connection::take) {
            return Ok(with_multiplexer(free));
        }
        if connections.len() >= CONNECTIONS_MAX {
            return Err(errors::unavailable("too many requests are waiting for the coordinator"));
        }
        let connection = Connection::new(dialer, &self.endpoint)?;
        let taken = connection.take().expect("nobody else has a place on it yet");
        connections.push(connection);
        Ok(with_multiplexer(taken))
    }
}

impl Connection {
    fn new(dialer: &Dialer, endpoint: &str) -> Result<Self, Error> {
        let channel = dialer.channel(endpoint, Role::Coordinator);
        let channel = channel.map_err(|error| errors::unavailable(error.to_string()))?;
        let client = CoordinatorClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        Ok(Self { client, places: Arc::new(Semaphore::new(STREAMS_PER_CONNECTION_MAX as usize)) })
    }

    fn take(&self) -> Option<(CoordinatorClient<Channel>, OwnedSemaphorePermit)> {
        let place = Arc::clone(&self.places).try_acquire_owned().ok()?;
        Some((self.client.clone(), place))
    }
}
