//! Passes a client's calls on to coordinators.
//!
//! If no coordinator responds, the client gets `COORDINATOR_NOT_AVAILABLE`, so it looks up the coordinator and retries. That code does not
//! say whether the call was applied.

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::stream::{self, StreamExt as _};
use thalweg_kafka::{KafkaString, Reply, Request, RequestContext, Response};
use thalweg_rpc::Error;
use thalweg_types::{CoordinatorKey, ErrorCode, NodeId};

use super::Relay;
use crate::port::ClientRef;

/// Keys of one request that are asked for at a time.
const ASKED_AT_ONCE: usize = 64;

/// Each coordinator's response to a list request.
pub(super) type Listings = Vec<(NodeId, Result<Response, Error>)>;

/// Forwards calls on behalf of one client, in its request version.
pub(super) struct Forwarder<'a> {
    pub(super) relay: &'a Relay,
    pub(super) version: i16,
    client: ClientRef,
}

impl<'a> Forwarder<'a> {
    pub(super) fn new(relay: &'a Relay, context: &RequestContext) -> Self {
        let client = ClientRef {
            id: context.client_id.clone().unwrap_or_default(),
            // As Kafka shows it.
            host: KafkaString::from(format!("/{}", context.peer.ip().to_canonical())),
            caller: Arc::clone(&context.caller),
            claim: None,
        };
        Self { relay, version: context.api_version, client }
    }

    /// Passes on a call about one group or transactional id.
    pub(super) async fn forward(&self, key: CoordinatorKey<'_>, request: Request) -> Reply {
        let unanswered = self.unanswered(&request);
        let coordinators = &self.relay.coordinators;
        match coordinators.call(key, self.client.clone(), request, self.version).await {
            Ok(response) => Reply::Response(response),
            Err(error) => {
                tracing::debug!(%error, %key, "failed to forward a request to the coordinator");
                unanswered
            }
        }
    }

    /// The reply when no coordinator answers.
    pub(super) fn unanswered(&self, request: &Request) -> Reply {
        let code = match request {
            // Java consumers before 3.9 look for another coordinator on this code, and give up on any other.
            Request::OffsetFetch(_) => ErrorCode::NotCoordinator,
            _ => ErrorCode::CoordinatorNotAvailable,
        };
        request.refuse(code, self.version).map_or(Reply::Close, Reply::Response)
    }

    pub(super) async fn ask_all(&self, request: Request) -> Listings {
        self.relay.coordinators.call_each(self.client.clone(), request, self.version).await
    }
}

/// Asks for every item, and puts the answers together in the order of the items.
pub(super) async fn each<T, R, F>(items: Vec<T>, ask: impl Fn(T) -> F) -> Vec<R>
where
    F: Future<Output = Vec<R>>,
{
    stream::iter(items.into_iter().map(ask)).buffered(ASKED_AT_ONCE).concat().await
}

/// Removes duplicate names, so that a name that is repeated many times is described only once.
pub(super) fn each_once(mut names: Vec<KafkaString>) -> Vec<KafkaString> {
    let mut known = HashSet::new();
    names.retain(|name| known.insert(name.clone()));
    names
}
