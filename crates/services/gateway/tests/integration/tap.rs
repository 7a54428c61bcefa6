//! A proxy in front of a broker's internal listener. It records requests and holds back requests or answers.
//!
//! It passes on HTTP frames and knows no call, so a new call needs no change here. The reads and watches of a fetch stream are recorded as
//! calls of `Fetch`.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use http::{Request, Response};
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use parking_lot::Mutex;
use thalweg_proto::internal::broker::v1::broker_server::SERVICE_NAME;
use thalweg_proto::internal::broker::v1::{FetchStreamRequest, FetchStreamResponse};
use thalweg_routes::wire;
use thalweg_rpc::frames::{Connection, Protocol, connect_for};
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{
    Dialer, MESSAGE_BYTES_MAX, Role, Routes, Server, ServerHandle, ServerOptions, channel,
};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use crate::nodes::until;

type Frames = Vec<Vec<u8>>;

#[derive(Clone)]
pub(crate) struct Tap {
    address: SocketAddr,
    broker: Channel,
    passes_requests: watch::Sender<bool>,
    passes_answers: watch::Sender<bool>,
    /// The request bodies of each method, frame by frame.
    received: Arc<Mutex<HashMap<String, Frames>>>,
}

impl Tap {
    pub(crate) fn new(broker: SocketAddr) -> Self {
        Self {
            address: broker,
            broker: channel(&broker.to_string()).unwrap(),
            passes_requests: watch::Sender::new(true),
            passes_answers: watch::Sender::new(true),
            received: Arc::default(),
        }
    }

    /// Listens on a new port. Dropping the handle cuts all its connections, as a crash of the broker would.
    pub(crate) fn serve(&self) -> ServerHandle {
        self.serve_at("127.0.0.1:0".parse().unwrap(), true).unwrap()
    }

    /// Without a fetch stream, it stands for a broker that has no room for one.
    pub(crate) fn serve_at(
        &self,
        address: SocketAddr,
        has_stream: bool,
    ) -> std::io::Result<ServerHandle> {
        let (tap, mut routes) = (self.clone(), Routes::new().with(self.clone()));
        if has_stream {
            let pass = move |connection| tap.clone().pass_fetches(connection);
            routes = routes.with_frames_for(Protocol::Fetches, wire::fetch::PATH, pass);
        }
        Server::new(ServerOptions::default()).serve(address, routes)
    }

    async fn pass_fetches(self, gateway: Connection) {
        let (dialer, address) = (Dialer::default(), self.address.to_string());
        let broker = connect_for(Protocol::Fetches, &dialer, &address, Role::Broker).await;
        let Ok(Some(broker)) = broker else { return };
        let (requests, to_gateway) = gateway.split::<FetchStreamRequest>(MESSAGE_BYTES_MAX);
        let (answers, to_broker) = broker.split::<FetchStreamResponse>(MESSAGE_BYTES_MAX);
        let requests = requests.map_ok(move |message| {
            let record = |method: &str, message: Slices| {
                self.received
                    .lock()
                    .entry(method.to_owned())
                    .or_default()
                    .push(message.framed(0).concat());
            };
            let watches = message.watches.iter().flat_map(|it| &it.request);
            for request in message.reads.iter().flat_map(|it| &it.request).chain(watches) {
                record("Fetch", Slices::of(request));
            }
            record("FetchStream", Slices::of(&message));
            Slices::of(&message)
        });
        let answers = answers.map_ok(|message| Slices::of(&message));
        tokio::select! {
            () = to_broker.send_all(held(requests, self.passes_requests)) => {}
            () = to_gateway.send_all(held(answers, self.passes_answers)) => {}
        }
    }

    /// While false, the broker does what it is asked and its answers are held back.
    pub(crate) fn answer(&self, answers: bool) {
        self.passes_answers.send_replace(answers);
    }

    /// While true, nothing passes in either direction.
    pub(crate) fn freeze(&self, frozen: bool) {
        self.passes_requests.send_replace(!frozen);
        self.answer(!frozen);
    }

    /// The messages that the calls of `method` have brought so far. `()` matches any message.
    pub(crate) fn requests<M: prost::Message + Default>(&self, method: &str) -> Vec<M> {
        let received = self.received.lock().get(method).map(|frames| frames.concat());
        let mut rest = received.as_deref().unwrap_or_default();
        let mut messages = Vec::new();
        // Each message follows a flag and its length.
        while let Some(([_, length @ ..], body)) = rest.split_first_chunk::<5>()
            && let Some((message, more)) = body.split_at_checked(u32::from_be_bytes(*length) as _)
        {
            messages.push(M::decode(message).unwrap());
            rest = more;
        }
        messages
    }

    pub(crate) fn frame_count(&self, method: &str) -> usize {
        self.received.lock().get(method).map_or(0, Vec::len)
    }

    pub(crate) async fn until_requests(&self, method: &str, count: usize) {
        until(async || self.requests::<()>(method).len() >= count).await;
    }
}

impl tonic::server::NamedService for Tap {
    const NAME: &'static str = SERVICE_NAME;
}

impl tower::Service<Request<Body>> for Tap {
    type Response = Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { broker, passes_requests, passes_answers, received, .. } = self.clone();
        let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
        let record = move |frame: http_body::Frame<bytes::Bytes>| {
            let data = frame.data_ref().map_or(&[][..], |data| data);
            received.lock().entry(method.clone()).or_default().push(data.to_vec());
            frame
        };
        let request = request.map(|body| gated(Body::new(body.map_frame(record)), passes_requests));
        let answer = broker.oneshot(request).map(|answer| match answer {
            Ok(answer) => Ok(answer.map(|body| gated(body, passes_answers))),
            Err(error) => Ok(tonic::Status::unavailable(error.to_string()).into_http()),
        });
        answer.boxed()
    }
}

/// Each frame waits until `is_open` is true.
fn gated(body: Body, is_open: watch::Sender<bool>) -> Body {
    if http_body::Body::is_end_stream(&body) {
        return body;
    }
    Body::new(StreamBody::new(held(BodyStream::new(body), is_open)))
}

fn held<S: Stream>(frames: S, is_open: watch::Sender<bool>) -> impl Stream<Item = S::Item> {
    frames.then(move |frame| {
        let mut is_open = is_open.subscribe();
        async move {
            let _ = is_open.wait_for(|is_open| *is_open).await;
            frame
        }
    })
}
