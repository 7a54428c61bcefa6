//! Identifies the caller, and refuses the call if the listener requires authentication and there is none (S1).
//!
//! Services get the result as their [`Caller`], and never see the `authorization` header. A stream ends when its identity does.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::Either;
use http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body::{Frame, SizeHint};
use thalweg_login::{Authenticator, Failure, HttpSession, RosterEntry};
use thalweg_types::{Caller, ErrorCode, Proof};
use tokio::time::Sleep;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::{Answer, CallService, HEALTH_PATH, at_once, refusal};
use crate::context::ClientId;
use crate::error::Error;
use crate::limits::HEADER_LIST_BYTES_MAX;

/// What HTTP/2 counts for a header besides its name and value (RFC 9113, 6.5.2).
const HEADER_OVERHEAD_BYTES: usize = 32;

/// An answer that is broken off when the caller's identity ends.
struct Expiring {
    inner: Body,
    /// `None` once it has been broken off.
    end: Option<Pin<Box<Sleep>>>,
    caller: Arc<Caller>,
    authenticator: Authenticator,
}

pub(super) fn call<S: CallService>(
    inner: &mut S,
    mut request: Request<Body>,
) -> impl Answer + use<S> {
    // Refuse without the failure delay, so that an unauthenticated client cannot make the server hold large headers.
    if let Some(response) = oversized(&request).map(refusal).or_else(|| not_grpc(&request)) {
        return Either::Right(at_once(response).boxed());
    }
    let header = request.headers_mut().remove(AUTHORIZATION);
    let session = request.extensions_mut().remove::<Arc<HttpSession>>();
    let session = session.filter(|_| !request.uri().path().starts_with(HEALTH_PATH));
    let Some((session, connected)) = session.zip(request.extensions().get().cloned()) else {
        return Either::Left(inner.call(request));
    };
    let inner = inner.clone();
    Either::Right(FutureExt::boxed(async move {
        let header = header.as_ref().map(HeaderValue::as_bytes);
        let caller = match session.caller(&connected, header).await {
            Ok(caller) => caller,
            Err(failure) => return Ok(refusal(refused(&failure))),
        };
        tracing::Span::current().record("principal", &*caller.identity.principal);
        if let Some(listed) = request.extensions_mut().remove::<Arc<RosterEntry>>() {
            listed.name(&caller, ClientId::of(request.headers()).as_str());
        }
        request.extensions_mut().insert(Arc::clone(&caller));
        Ok(expiring(inner.oneshot(request).await?, caller, session.authenticator()))
    }))
}

/// The refusal of a call whose headers are too large. The usual cause is a token with many groups.
fn oversized(request: &Request<Body>) -> Option<Error> {
    let (headers, uri) = (request.headers(), request.uri());
    let listed = headers.iter().map(|(name, value)| name.as_str().len() + value.len());
    let target =
        [uri.authority().map(|it| it.as_str()), uri.path_and_query().map(|it| it.as_str())];
    let sizes = listed.chain(target.into_iter().flatten().map(str::len));
    let bytes: usize = sizes.map(|bytes| bytes + HEADER_OVERHEAD_BYTES).sum();
    if bytes <= HEADER_LIST_BYTES_MAX as usize {
        return None;
    }
    let cause = format!("the headers have {bytes} bytes, and the limit is {HEADER_LIST_BYTES_MAX}");
    let error = if headers.get(AUTHORIZATION).is_some_and(|login| login.len() > bytes / 2) {
        Error::new(
            ErrorCode::SaslAuthenticationFailed,
            format!("the token is too large for gRPC: {cause}; have its issuer send fewer claims"),
        )
    } else {
        Error::invalid_request(cause)
    };
    Some(error.not_applied())
}

/// The refusal of a request that is no gRPC call. It has an HTTP status too, because another client would take 200 for a success.
///
/// This also keeps web pages out. Any page can make a browser send a POST here, with the user's certificate and from the user's network. It
/// cannot give it gRPC's content type without asking first, and that question is refused.
fn not_grpc(request: &Request<Body>) -> Option<Response<Body>> {
    let is_grpc = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/grpc");
    let status = if !request.headers().get(CONTENT_TYPE).is_some_and(is_grpc) {
        StatusCode::UNSUPPORTED_MEDIA_TYPE
    } else if request.method() != Method::POST {
        StatusCode::METHOD_NOT_ALLOWED
    } else {
        return None;
    };
    let message = "a call must be a POST with the content-type application/grpc";
    let mut response = refusal(Error::invalid_request(message).not_applied());
    *response.status_mut() = status;
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    Some(response)
}

/// A failed authentication as the error of its call.
pub fn refused(failure: &Failure) -> Error {
    let error = Error::new(ErrorCode::SaslAuthenticationFailed, failure.to_string()).not_applied();
    match failure {
        Failure::Unavailable(_) => {
            Error { retriable: true, status: Some(Code::Unavailable), ..error }
        }
        _ => error,
    }
}

/// A certificate needs no timer here: its connection ends with it.
fn expiring(
    response: Response<Body>,
    caller: Arc<Caller>,
    authenticator: &Authenticator,
) -> Response<Body> {
    let identity = &caller.identity;
    let left = (identity.proof == Proof::Token).then(|| authenticator.time_left(identity));
    let Some(left) = left.flatten() else { return response };
    let (end, authenticator) = (Some(Box::pin(tokio::time::sleep(left))), authenticator.clone());
    response.map(|inner| Body::new(Expiring { inner, end, caller, authenticator }))
}

impl http_body::Body for Expiring {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(end) = &mut self.end else { return Poll::Ready(None) };
        if end.as_mut().poll(context).is_pending() {
            let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
            // The service checks the identity too, and may see its end a moment before the timer does.
            let is_last = frame.as_ref().is_some_and(|it| !it.as_ref().is_ok_and(Frame::is_data));
            if !is_last
                || self.authenticator.time_left(&self.caller.identity) != Some(Duration::ZERO)
            {
                return Poll::Ready(frame);
            }
        }
        (self.end, self.inner) = (None, Body::empty());
        self.authenticator.count_expired_session();
        // The service may have applied what it had already received.
        let error = Error::new(ErrorCode::SaslAuthenticationFailed, "the token has expired");
        let mut trailers = http::HeaderMap::new();
        let added = Status::from(error.outcome_unknown()).add_header(&mut trailers);
        Poll::Ready(Some(added.map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use http_body::Body as _;
    use thalweg_env::SimClock;
    use thalweg_login::Options;
    use thalweg_types::{Identity, Timestamp};

    use super::*;

    /// A stream that its service ends at once.
    struct Refused;

    impl http_body::Body for Refused {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(Some(Ok(Frame::trailers(http::HeaderMap::new()))))
        }
    }

    #[tokio::test]
    async fn a_stream_ends_in_the_same_way_if_its_service_sees_the_end_of_the_token_first() {
        for (passed_ms, expired_count) in [(59_999, 0), (60_000, 1)] {
            let clock = Arc::new(SimClock::new(Timestamp(0)));
            let authenticator = Authenticator::new(Options::default(), clock.clone());
            let end = Some(Timestamp(60_000));
            let identity = Identity { proof: Proof::Token, end, ..Identity::user("carol") };
            let caller = Arc::new(Caller { identity, ..Caller::local() });
            let response = expiring(Response::new(Body::new(Refused)), caller, &authenticator);
            let mut body = response.into_body();
            clock.advance_ms(passed_ms);
            let last = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
            let status = Status::from_header_map(last.unwrap().unwrap().trailers_ref().unwrap());
            let says_so = status.is_some_and(|it| it.message().contains("the token has expired"));
            assert_eq!(says_so, expired_count == 1);
            assert_eq!(authenticator.figures().sessions_expired, expired_count);
        }
    }
}
