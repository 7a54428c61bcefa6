//! A proxy in front of a broker's internal listener. It records requests and holds back requests or answers.
//!
//! It passes on HTTP frames and knows no call, so a new call needs no change here.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _};
use http::{Request, Response};
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use parking_lot::Mutex;
use thalweg_proto::internal::broker::v1::broker_server::SERVICE_NAME;
use thalweg_rpc::{Routes, Server, ServerHandle, ServerOptions, channel};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use crate::nodes::until;

#[derive(Clone)]
pub(crate) struct Tap {
    broker: Channel,
    passes_requests: watch::Sender<bool>,
    passes_answers: watch::Sender<bool>,
    /// The request bodies of each method, back to back.
    received: Arc<Mutex<HashMap<String, Vec<u8>>>>,
}

impl Tap {
    pub(crate) fn new(broker: SocketAddr) -> Self {
        Self {
            broker: channel(&broker.to_string()).unwrap(),
            passes_requests: watch::Sender::new(true),
            passes_answers: watch::Sender::new(true),
            received: Arc::default(),
        }
    }

    /// Listens on a new port. Dropping the handle cuts all its connections, as a crash of the broker would.
    pub(crate) fn serve(&self) -> ServerHandle {
        let (address, routes) = ("127.0.0.1:0".parse().unwrap(), Routes::new().with(self.clone()));
        Server::new(ServerOptions::default()).serve(address, routes).unwrap()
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
        let received = self.received.lock();
        let mut rest = received.get(method).map_or(&[][..], Vec::as_slice);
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

    pub(crate) async fn until_requests(&self, method: &str, count: usize) {
        until(async || self.requests::<()>(method).len() >= count).await;
    }
}

impl tonic::server::NamedService for Tap {
    const NAME: &'static str = SERVICE_NAME;
}

impl tower::Service<Request<Body>> for Tap {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { broker, passes_requests, passes_answers, received } = self.clone();
        let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
        let record = move |frame: http_body::Frame<bytes::Bytes>| {
            let data = frame.data_ref().map_or(&[][..], |data| data);
            received.lock().entry(method.clone()).or_default().extend_from_slice(data);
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
    Body::new(StreamBody::new(BodyStream::new(body).then(move |frame| {
        let mut is_open = is_open.subscribe();
        async move {
            let _ = is_open.wait_for(|is_open| *is_open).await;
            frame
        }
    })))
}
