//! Holds gRPC clients to their quotas. Their client id is in the metadata `thalweg-client-id`.
//!
//! A stream flows more slowly: its bytes are counted as they pass, and while the client owes time, HTTP/2's flow control holds the rest
//! back. A single call waits before it begins, or is refused if that would take longer than [`PAUSE_MAX`].

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either};
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use thalweg_access::{Account, Meters, Mutation, NamedTopic, PAUSE_MAX};
use thalweg_metadata_core::access::QuotaKind;
use thalweg_rpc::stack::CallService;
use thalweg_rpc::{CallContext, ClientId, Error};
use thalweg_types::{Caller, ErrorCode};
use tokio::time::Sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

/// A search charges the bytes that it reads, and so its response is not charged again.
const SEARCH_PATH: &str = "/thalweg.consumer.v1.Consumer/Search";

/// A service whose calls are metered.
#[derive(Clone)]
pub(crate) struct Throttled<S> {
    inner: S,
    meters: Meters,
}

/// A change of topics that is charged when it is done.
pub(crate) struct Changing(Account, Mutation);

/// The records that a method moves.
#[derive(Clone, Copy)]
struct Flow {
    kind: QuotaKind,
    is_stream: bool,
}

/// A body whose bytes are charged.
struct Charged {
    inner: Body,
    account: Arc<Account>,
    flow: Flow,
    pause: Option<Pin<Box<Sleep>>>,
}

pub(crate) fn throttled<S>(inner: S, meters: &Meters) -> Throttled<S> {
    Throttled { inner, meters: meters.clone() }
}

impl<S: NamedService> NamedService for Throttled<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: CallService> Service<Request<Body>> for Throttled<S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let flow = Flow::of(request.uri().path());
        // A stream may outlive the time without quotas.
        let is_metered = flow.is_some_and(|flow| flow.is_stream) || self.meters.is_any();
        let Some(caller) = request.extensions().get::<Arc<Caller>>().filter(|_| is_metered) else {
            return Either::Left(self.inner.call(request));
        };
        let account =
            Arc::new(self.meters.account(caller, ClientId::of(request.headers()).as_str()));
        let mut inner = self.inner.clone();
        Either::Right(Box::pin(async move {
            if let Err(refusal) = wait_for_turn(&account, flow).await {
                return Ok(Status::from(refusal).into_http());
            }
            let flow = flow.filter(|_| request.uri().path() != SEARCH_PATH);
            let charged = |kind, inner| match flow.filter(|flow| flow.kind == kind) {
                Some(flow) => {
                    Body::new(Charged { inner, account: Arc::clone(&account), flow, pause: None })
                }
                None => inner,
            };
            let request = request.map(|body| charged(QuotaKind::ProducerBytes, body));
            let response = account.timing(Box::pin(inner.call(request))).await?;
            Ok(response.map(|body| charged(QuotaKind::ConsumerBytes, body)))
        }))
    }
}

/// A waiting call occupies one of the server's concurrency slots, so it waits only briefly.
async fn wait_for_turn(account: &Account, flow: Option<Flow>) -> Result<(), Error> {
    let bytes = flow.filter(|flow| !flow.is_stream).map(|flow| flow.kind);
    for kind in bytes.into_iter().chain([QuotaKind::RequestTime]) {
        match account.owed(kind) {
            Duration::ZERO => {}
            owed if owed <= PAUSE_MAX => tokio::time::sleep(owed).await,
            owed => return Err(above(kind, owed)),
        }
    }
    Ok(())
}

fn above(kind: QuotaKind, owed: Duration) -> Error {
    let message = format!("the client is above its {kind}; try again in {} ms", owed.as_millis());
    Error::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied()
}

impl Changing {
    /// Refuses a client that is above its quota of mutations.
    pub(crate) fn begin<'a>(
        meters: &Meters,
        context: &CallContext,
        topics: impl IntoIterator<Item = NamedTopic<'a>>,
    ) -> Result<Self, Error> {
        let account = meters.account(&context.caller, context.client_id.as_str());
        let kind = QuotaKind::ControllerMutations;
        let mutation = account.begin(topics);
        match account.owed(kind) {
            Duration::ZERO => Ok(Self(account, mutation)),
            owed => Err(above(kind, owed)),
        }
    }

    /// Charges the change. Call it once this node has seen the change.
    pub(crate) fn finish(self) {
        self.0.finish(&self.1);
    }
}

impl Flow {
    fn of(path: &str) -> Option<Self> {
        let (kind, is_stream) = match path {
            "/thalweg.producer.v1.Producer/Produce" | "/thalweg.mirror.v1.Mirror/Append" => {
                (QuotaKind::ProducerBytes, false)
            }
            "/thalweg.producer.v1.Producer/ProduceStream" => (QuotaKind::ProducerBytes, true),
            "/thalweg.consumer.v1.Consumer/Fetch"
            | "/thalweg.queue.v1.Queue/Take"
            | SEARCH_PATH => (QuotaKind::ConsumerBytes, false),
            "/thalweg.consumer.v1.Consumer/FetchStream"
            | "/thalweg.consumer.v1.Consumer/Subscribe"
            | "/thalweg.queue.v1.Queue/Receive" => (QuotaKind::ConsumerBytes, true),
            _ => return None,
        };
        Some(Self { kind, is_stream })
    }
}

impl Charged {
    /// Waits in short steps, so that a raised quota takes effect soon.
    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(context));
                self.pause = None;
            }
            match self.account.owed(self.flow.kind) {
                Duration::ZERO => return Poll::Ready(()),
                owed => self.pause = Some(Box::pin(tokio::time::sleep(owed.min(PAUSE_MAX)))),
            }
        }
    }
}

impl http_body::Body for Charged {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.flow.is_stream {
            ready!(self.poll_turn(context));
        }
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(Ok(frame)) = &frame {
            self.account.charge(self.flow.kind, frame.data_ref().map_or(0, Bytes::len));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
