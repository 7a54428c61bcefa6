//! Refuses a node whose role may not make the call, by the table in [`permissions`]. It does nothing if the caller is not an authenticated
//! node: a listener that requires one admits no other connection.

use std::task::{Context, Poll};

use futures_util::future::{Either, ready};
use http::{Request, Response};
use thalweg_tls::NodeIdentity;
use tonic::body::Body;
use tower::{Layer, Service};

use super::{Answer, CallService, refusal};
use crate::nodes::permissions;

#[derive(Debug, Clone, Copy)]
pub struct RolesLayer;

/// Passes permitted calls to the service below.
#[derive(Debug, Clone)]
pub struct Permitted<S> {
    inner: S,
}

impl<S> Layer<S> for RolesLayer {
    type Service = Permitted<S>;

    fn layer(&self, inner: S) -> Permitted<S> {
        Permitted { inner }
    }
}

impl<S: CallService> Service<Request<Body>> for Permitted<S> {
    type Response = Response<Body>;
    type Error = !;
    type Future = Either<S::Future, Answer>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let node = request.extensions().get::<NodeIdentity>();
        match node.map_or(Ok(()), |node| permissions::check(node.role, request.uri().path())) {
            Ok(()) => Either::Left(self.inner.call(request)),
            Err(error) => Either::Right(Box::pin(ready(Ok(refusal(error))))),
        }
    }
}
