//! The layers that every call passes on its way to a service, from the outside in:
//!
//! 1. [`observe`]: a span around everything below, so that refusals are seen and counted like answers;
//! 2. [`detail`]: panics, and errors the gRPC library makes itself, get our typed detail. Inside it, [`roles`] refuses a node whose role may not
//!    make the call, and [`identify`] a client that has not authenticated;
//! 3. [`admission`]: at most so many calls at a time; the next one is refused at once instead of queueing (load shedding). A stream
//!    counts until its last message. Services may be counted apart;
//! 4. [`deadline`]: the caller's `grpc-timeout`, capped. Inside admission, so that a refused call costs no timer;
//! 5. [`intake`]: memory for large messages of all calls is bounded. Inside admission and deadline, which end what holds it;
//! 6. the routes to the services.
//!
//! No layer fails: each answers with a typed [`Error`] instead of calling the one below. No layer or service waits to become ready
//! either, so a layer calls the next one directly. Cloning it for each call would touch counters that all threads share.

pub mod admission;
mod body;
pub mod deadline;
pub mod detail;
pub mod identify;
mod inflate;
pub mod intake;
pub mod observe;
pub mod roles;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use tonic::body::Body;
use tower::{Service, ServiceBuilder};

use crate::error::Error;
use crate::routes::Routes;
use admission::AdmissionLayer;
use deadline::DeadlineLayer;
use detail::DetailLayer;
use identify::IdentifyLayer;
use intake::IntakeLayer;
use observe::{CallObserver, ObserveLayer};
use roles::RolesLayer;

/// Health checks are answered even by a server that refuses everything else, or it would be restarted for being busy.
const HEALTH_PATH: &str = "/grpc.health.v1.Health/";

/// The shape all layers and the routes have in common.
pub trait CallService:
    Service<
        Request<Body>,
        Response = Response<Body>,
        Error = !,
        Future: Future<Output = Result<Response<Body>, !>> + Send,
    > + Clone
    + Send
    + 'static
{
}

impl<S> CallService for S where
    S: Service<
            Request<Body>,
            Response = Response<Body>,
            Error = !,
            Future: Future<Output = Result<Response<Body>, !>> + Send,
        > + Clone
        + Send
        + 'static
{
}

/// What a layer's call returns.
type Answer = Pin<Box<dyn Future<Output = Result<Response<Body>, !>> + Send>>;

/// The limits of the stack.
#[derive(Debug, Clone)]
pub(crate) struct StackOptions {
    pub(crate) calls_max: usize,
    pub(crate) streams: Option<admission::StreamLimit>,
    pub(crate) call_time_max: Duration,
    pub(crate) request_bytes_max: usize,
}

/// The whole stack around the routes.
pub(crate) fn around(
    routes: Routes,
    options: &StackOptions,
    observer: Arc<dyn CallObserver>,
) -> impl CallService + Sync + use<> {
    ServiceBuilder::new()
        .layer(ObserveLayer::new(observer))
        .layer(DetailLayer)
        .layer(RolesLayer)
        .layer(IdentifyLayer)
        .layer(AdmissionLayer::new(options.calls_max, routes.apart()).with_streams(options.streams))
        .layer(DeadlineLayer::new(options.call_time_max))
        .layer(IntakeLayer::new(options.request_bytes_max).with_streams(options.streams))
        .service(routes)
}

/// An error as the whole answer to a call.
fn refusal(error: Error) -> Response<Body> {
    tonic::Status::from(error).into_http()
}

#[cfg(test)]
mod tests;
