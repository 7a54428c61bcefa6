//! Gives our typed detail to errors that the gRPC library makes itself: an undecodable, oversized or unknown message never reaches
//! a service, and its caller should still learn code and outcome the same way as always. A call that panics gets a typed error too.

use std::pin::pin;

use http::{Request, Response};
use thalweg_panics::{contain, contained, planted};
use tonic::body::Body;
use tonic::{Code, Status};

use super::{Answer, CallService, refusal};
use crate::error::Error;

pub(super) fn call(inner: &mut impl CallService, request: Request<Body>) -> Answer {
    let uri = request.uri().clone();
    let begun = contain(|| {
        planted(uri.path());
        inner.call(request)
    });
    Box::pin(async move {
        let response = match async { contained(pin!(begun?)).await }.await {
            Ok(response) => response?,
            Err(panicked) => return Ok(refusal(panicked.into())),
        };
        let Some(error) = library_error(&response, uri.path()) else { return Ok(response) };
        // The library's other headers stay, such as the encodings that it would have accepted.
        let (mut head, _) = response.into_parts();
        head.headers.extend(refusal(error).into_parts().0.headers);
        Ok(Response::from_parts(head, Body::empty()))
    })
}

/// The error behind an answer that consists of nothing else and carries no detail, if the library refused the request.
fn library_error(response: &Response<Body>, path: &str) -> Option<Error> {
    if !response.headers().contains_key("grpc-status") {
        return None;
    }
    let mut status = Status::from_header_map(response.headers())?;
    if status.code() == Code::Unimplemented && status.message().is_empty() {
        status = Status::unimplemented(format!("unknown gRPC method: {path}"));
    }
    Error::refused_by_library(&status)
}
