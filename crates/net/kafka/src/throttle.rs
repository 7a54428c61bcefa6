//! What a listener needs to enforce quotas (KIP-219). It only stops reading; how much a client may use is decided elsewhere.

use std::fmt::Debug;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::{Reply, RequestContext};
use crate::messages::Request;

/// The work of answering a request.
pub type Answering = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// Passes a request to the backend.
pub type Handle = Box<dyn FnOnce(RequestContext, Request) -> Answering + Send>;

/// The quotas of a node.
pub trait Quotas: Debug + Send + Sync {
    /// Asked for every request. While it is false, nothing is metered.
    fn is_any(&self) -> bool;

    /// How long a new connection must wait. `None` closes it.
    fn admit(&self, address: IpAddr) -> Option<Duration>;

    /// For a connection's requests, as long as they have this one's client id.
    fn throttle(&self, context: &RequestContext) -> Arc<dyn Throttle>;
}

/// Meters one connection.
pub trait Throttle: Send + Sync {
    /// Answers a request, usually through `handle`. The first poll must reach the backend, which takes the order of requests from it.
    fn answer(
        self: Arc<Self>,
        context: RequestContext,
        request: Request,
        request_bytes: usize,
        handle: Handle,
    ) -> Answering;

    /// Whether its quota is so low that a full socket buffer would take many seconds to read.
    fn is_slow_producer(&self) -> bool;

    /// For how long nothing is to be read, given the API key of the next request if that has arrived. Asked again afterwards.
    fn pause(&self, next: Option<i16>) -> Duration;
}
