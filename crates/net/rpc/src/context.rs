//! The caller and the deadline of a call, as a service reads them from its request.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue};
use thalweg_types::Caller;

use crate::deadline::{Deadline, deadline_of};

/// The header in which a client names its application, as Kafka's `client.id` does.
pub const CLIENT_ID_HEADER: &str = "thalweg-client-id";

/// The headers that stand for a produce request's `request_id`: the standard's, and those that other systems have taught their users.
pub const REQUEST_ID_HEADERS: [&str; 3] = ["idempotency-key", "x-idempotency-key", "nats-msg-id"];

/// The trailer in which the schema registry gives the error code of its REST API.
pub const REGISTRY_CODE_HEADER: &str = "thalweg-registry-code";

/// The caller and its deadline. Cheap to clone.
#[derive(Debug, Clone)]
pub struct CallContext {
    /// The connection's, or that of this call's own authentication.
    pub caller: Arc<Caller>,
    pub deadline: Deadline,
    pub client_id: ClientId,
}

/// What a client calls itself. Empty by default.
#[derive(Debug, Clone, Default)]
pub struct ClientId(Option<HeaderValue>);

impl CallContext {
    /// For a call that a service makes by itself.
    pub fn new(caller: Arc<Caller>, deadline: Deadline) -> Self {
        Self { caller, deadline, client_id: ClientId::default() }
    }
}

impl ClientId {
    pub fn of(headers: &HeaderMap) -> Self {
        Self(headers.get(CLIENT_ID_HEADER).cloned())
    }

    /// Empty if it is not UTF-8.
    pub fn as_str(&self) -> &str {
        self.0.as_ref().and_then(|value| str::from_utf8(value.as_bytes()).ok()).unwrap_or_default()
    }
}

/// The context that the server gave a request. A request that passed no server has [`Caller::local`] and no deadline.
pub fn context_of<T>(request: &tonic::Request<T>) -> CallContext {
    let caller = request.extensions().get::<Arc<Caller>>().cloned();
    let caller = caller.unwrap_or_else(|| Arc::new(Caller::local()));
    let client_id = ClientId::of(request.metadata().as_ref());
    CallContext { caller, deadline: deadline_of(request), client_id }
}
