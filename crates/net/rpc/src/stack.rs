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

pub(crate) mod admission;
mod body;
pub(crate) mod deadline;
mod detail;
pub mod identify;
mod inflate;
pub(crate) mod intake;
pub(crate) mod observe;
mod roles;

use std::sync::Arc;

use http::{Request, Response};
use tonic::body::Body;
use tower::{Service, service_fn};

use crate::error::Error;
use crate::routes::Routes;
use crate::server::ServerOptions;
use admission::Admission;
use intake::Intake;
use observe::CallObserver;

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

/// What a layer's call returns. Layers wrap it with combinators: an `async` block would hold the inner future twice, and a box costs an
/// allocation.
trait Answer: Future<Output = Result<Response<Body>, !>> + Send + 'static {}

impl<F: Future<Output = Result<Response<Body>, !>> + Send + 'static> Answer for F {}

/// The whole stack around the routes, built from the inside out.
pub(crate) fn around(
    routes: Routes,
    options: &ServerOptions,
    observer: Arc<dyn CallObserver>,
) -> impl CallService + Sync + use<> {
    let ServerOptions { calls_max, streams, call_time_max, request_bytes_max, .. } = *options;
    let admission = Admission::new(calls_max, routes.apart(), streams);
    let intake = Intake::new(request_bytes_max, streams);
    let stack = layer(routes, move |inner, request| intake.call(inner, request));
    let stack = layer(stack, move |inner, request| deadline::call(call_time_max, inner, request));
    let stack = layer(stack, move |inner, request| admission.call(inner, request));
    let stack = layer(stack, identify::call);
    let stack = layer(stack, roles::call);
    let stack = layer(stack, detail::call);
    layer(stack, move |inner, request| observe::call(&observer, inner, request))
}

/// A service that hands each request to `call`, together with the service below.
fn layer<S: CallService + Sync, A: Answer>(
    mut inner: S,
    call: impl Fn(&mut S, Request<Body>) -> A + Clone + Send + Sync + 'static,
) -> impl CallService + Sync {
    service_fn(move |request| call(&mut inner, request))
}

/// Answers a call without the service below.
fn at_once(response: Response<Body>) -> impl Answer {
    std::future::ready(Ok(response))
}

/// An error as the whole answer to a call.
pub(crate) fn refusal(error: Error) -> Response<Body> {
    tonic::Status::from(error).into_http()
}

#[cfg(test)]
mod tests;
