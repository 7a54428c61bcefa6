//! Refuses a node whose role may not make the call, by the table in [`permissions`]. It does nothing if the caller is not an authenticated
//! node: a listener that requires one admits no other connection.

use futures_util::future::Either;
use http::Request;
use thalweg_tls::NodeIdentity;
use tonic::body::Body;

use super::{Answer, CallService, at_once, refusal};
use crate::nodes::permissions;

pub(super) fn call<S: CallService>(inner: &mut S, request: Request<Body>) -> impl Answer + use<S> {
    let node = request.extensions().get::<NodeIdentity>();
    match node.map_or(Ok(()), |node| permissions::check(node.role, request.uri().path())) {
        Ok(()) => Either::Left(inner.call(request)),
        Err(error) => Either::Right(at_once(refusal(error))),
    }
}
