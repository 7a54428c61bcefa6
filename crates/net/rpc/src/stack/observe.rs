//! Observes every call: wraps it in a tracing span, and reports its start and end for metrics.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use http::{HeaderMap, Request, Uri};
use thalweg_types::Caller;
use tokio::time::Instant;
use tonic::Code;
use tonic::body::Body;
use tracing::{Instrument as _, Span};

use super::{Answer, CallService, body};

/// Stands for every method that does not exist: callers can invent any number of names.
pub const UNKNOWN_METHOD: &str = "unknown";

/// Longest path shown in a span.
const PATH_CHARS_MAX: usize = 128;

/// Receives the start and end of calls, for metrics. It is called on the serving threads, so it must be quick.
pub trait CallObserver: Send + Sync + 'static {
    /// A call arrived. Each one is followed by one `finished`.
    fn started(&self);

    /// `method` is the full path, `/package.Service/Method`, or `unknown` for a call that ended as `Unimplemented`. A call that was
    /// refused or cancelled earlier can have any path. A call whose caller went away before its end is `Cancelled`.
    /// `elapsed` of a stream is its whole life.
    fn finished(&self, method: &str, code: Code, elapsed: Duration);
}

/// Counts nothing.
#[derive(Debug, Clone, Copy)]
pub struct NoObserver;

impl CallObserver for NoObserver {
    fn started(&self) {}
    fn finished(&self, _: &str, _: Code, _: Duration) {}
}

pub(super) fn call<S: CallService>(
    observer: &Arc<dyn CallObserver>,
    inner: &mut S,
    request: Request<Body>,
) -> impl Answer + use<S> {
    let mut call = Call::begin(&request, Arc::clone(observer));
    let span = call.span.clone();
    let answer = span.in_scope(|| inner.call(request)).map_ok(|response| {
        // Answers without a body have their status in the head.
        call.code = grpc_status(response.headers());
        body::guard(response, call)
    });
    answer.instrument(span)
}

/// One call on its way; reports when it is dropped.
struct Call {
    observer: Arc<dyn CallObserver>,
    uri: Uri,
    started: Instant,
    span: Span,
    /// `None` until the answer's status is known.
    code: Option<Code>,
}

impl Call {
    fn begin(request: &Request<Body>, observer: Arc<dyn CallObserver>) -> Self {
        observer.started();
        let method = request.uri().path();
        let caller = request.extensions().get::<Arc<Caller>>();
        let span = tracing::debug_span!(
            "grpc",
            method = %method.chars().take(PATH_CHARS_MAX).collect::<String>().escape_debug(),
            peer = caller.and_then(|caller| caller.peer).map(tracing::field::display),
            listener = caller.map(|caller| &*caller.listener),
            principal = caller.map(|caller| &*caller.identity.principal),
        );
        Self { observer, uri: request.uri().clone(), started: Instant::now(), span, code: None }
    }
}

impl body::Guard for Call {
    fn trailers(&mut self, trailers: &HeaderMap) {
        self.code = grpc_status(trailers);
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let code = self.code.unwrap_or(Code::Cancelled);
        let method = if code == Code::Unimplemented { UNKNOWN_METHOD } else { self.uri.path() };
        let elapsed = self.started.elapsed();
        self.observer.finished(method, code, elapsed);
        let _inside = self.span.enter();
        match code {
            // No service answers with `Unknown`. It means that the caller's connection broke, and any client could fill the log with that.
            Code::Internal | Code::DataLoss => {
                tracing::warn!(?method, ?code, ?elapsed, "gRPC request failed");
            }
            _ => tracing::debug!(?code, ?elapsed, "gRPC request finished"),
        }
    }
}

fn grpc_status(headers: &HeaderMap) -> Option<Code> {
    headers.get("grpc-status").map(|value| Code::from_bytes(value.as_bytes()))
}
