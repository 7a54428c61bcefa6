//! Holds gRPC clients to their quotas, and charges their unsent responses to their user. A client's id is in the metadata
//! `thalweg-client-id`.
//!
//! A stream flows more slowly: its bytes are counted as they pass, and while the client owes time, the service neither reads nor makes
//! another message ([`turn`]). A single call waits before it begins, or is refused if that would take longer than [`PAUSE_MAX`].

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use thalweg_access::{Account, Meters, Mutation, NamedTopic, PAUSE_MAX};
use thalweg_metadata_core::access::QuotaKind;
use thalweg_rpc::stack::CallService;
use thalweg_rpc::unsent::{Budget, Outlet};
use thalweg_rpc::{CallContext, ClientId, Error};
use thalweg_types::{Caller, ErrorCode};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use crate::shared::Shared;

/// A search charges the bytes that it reads, and so its response is not charged again.
const SEARCH_PATH: &str = "/thalweg.consumer.v1.Consumer/Search";

/// A service whose calls are metered.
#[derive(Clone)]
pub(crate) struct Throttled<S> {
    inner: S,
    meters: Meters,
    unsent: Budget,
}

/// A change of topics that is charged when it is done.
pub(crate) struct Changing(Account, Mutation);

/// The records that a method moves.
#[derive(Clone, Copy)]
struct Flow {
    kind: QuotaKind,
    is_stream: bool,
}

pub(crate) fn throttled<S>(inner: S, shared: &Shared) -> Throttled<S> {
    let (meters, unsent) = (shared.authorizer.meters().clone(), shared.budgets.unsent.clone());
    Throttled { inner, meters, unsent }
}

impl<S: NamedService> NamedService for Throttled<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: CallService> Service<Request<Body>> for Throttled<S> {
    type Response = Response<Body>;
    type Error = !;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, !>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Some(caller) = request.extensions().get::<Arc<Caller>>().cloned() else {
            return Either::Left(self.inner.call(request));
        };
        let flow = Flow::of(request.uri().path());
        let charged_flow = flow.filter(|_| request.uri().path() != SEARCH_PATH);
        let outlet = request.extensions_mut().get_or_insert_default::<Outlet>();
        outlet.charge_to(&self.unsent, &caller.identity.principal);
        // The calls that move records look after their memory themselves.
        let outlet = charged_flow.is_none().then(|| outlet.clone());
        // A stream may outlive the time without quotas.
        let is_metered = flow.is_some_and(|flow| flow.is_stream) || self.meters.is_any();
        if !is_metered && outlet.is_none() {
            return Either::Left(self.inner.call(request));
        }
        let client_id = ClientId::of(request.headers());
        let account =
            is_metered.then(|| Arc::new(self.meters.account(&caller, client_id.as_str())));
        let mut inner = self.inner.clone();
        Either::Right(Box::pin(async move {
            if let Some(outlet) = outlet {
                outlet.wait_while_full().await;
            }
            let Some(account) = account else { return inner.call(request).await };
            if let Err(refusal) = wait_for_turn(&account, flow).await {
                return Ok(Status::from(refusal).into_http());
            }
            let charged = |kind, body: Body| {
                if charged_flow.is_none_or(|flow| flow.kind != kind) {
                    return body;
                }
                let account = Arc::clone(&account);
                Body::new(body.inspect_frame(move |frame| {
                    account.charge(kind, frame.data_ref().map_or(0, Bytes::len));
                }))
            };
            request.extensions_mut().insert(Arc::clone(&account));
            let request = request.map(|body| charged(QuotaKind::ProducerBytes, body));
            let response = account.timing(Box::pin(inner.call(request))).await?;
            Ok(response.map(|body| charged(QuotaKind::ConsumerBytes, body)))
        }))
    }
}

/// Waits until a stream owes no time. The steps are short, so that a raised quota takes effect soon.
pub(crate) async fn turn(account: &Account, kind: QuotaKind) {
    loop {
        match account.owed(kind) {
            Duration::ZERO => return,
            owed => tokio::time::sleep(owed.min(PAUSE_MAX)).await,
        }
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
            | "/thalweg.consumer.v1.Consumer/Get"
            | "/thalweg.queue.v1.Queue/Take"
            | SEARCH_PATH => (QuotaKind::ConsumerBytes, false),
            "/thalweg.consumer.v1.Consumer/Read"
            | "/thalweg.consumer.v1.Consumer/FetchStream"
            | "/thalweg.consumer.v1.Consumer/Subscribe"
            | "/thalweg.queue.v1.Queue/Receive" => (QuotaKind::ConsumerBytes, true),
            _ => return None,
        };
        Some(Self { kind, is_stream })
    }
}
