//! Gives our typed detail to errors that the gRPC library makes itself: an undecodable, oversized or unknown message never reaches
//! a service, and its caller should still learn code and outcome the same way as always. A call that panics gets a typed error too.

use futures_util::FutureExt as _;
use http::{Request, Response};
use thalweg_panics::{contain, contained, planted};
use tonic::body::Body;
use tonic::{Code, Status};

use super::{Answer, CallService, refusal};
use crate::error::Error;

pub(super) fn call<S: CallService>(inner: &mut S, request: Request<Body>) -> impl Answer + use<S> {
    let uri = request.uri().clone();
    let begun = contain(|| {
        planted(uri.path());
        // The layers below share this box, so that the task of a call moves only a pointer.
        Box::pin(inner.call(request))
    });
    let answer = match begun {
        Ok(answer) => contained(answer).left_future(),
        Err(panicked) => std::future::ready(Err(panicked)).right_future(),
    };
    answer.map(move |answer| match answer {
        Ok(Ok(response)) => Ok(detailed(response, uri.path())),
        Err(panicked) => Ok(refusal(panicked.into())),
    })
}

fn detailed(response: Response<Body>, path: &str) -> Response<Body> {
    let Some(error) = library_error(&response, path) else { return response };
    // The library's other headers stay, such as the encodings that it would have accepted.
    let (mut head, _) = response.into_parts();
    head.headers.extend(refusal(error).into_parts().0.headers);
    Response::from_parts(head, Body::empty())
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
