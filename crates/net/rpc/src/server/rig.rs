//! A server whose calls the test answers by hand, and bare HTTP/2 clients for it. Everything is in memory, so the clock can be paused.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Ready, ready};
use h2::client::{Builder, SendRequest};
use h2::{RecvStream, SendStream};
use http::{Request, Response};
use http_body::Frame;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use crate::simulation::Io;
use crate::unsent::Outlet;
use crate::{MemoryConnector, Routes, Server, ServerHandle, ServerOptions, StreamLimit};

pub(crate) const PATH: &str = "/test.ByHand/Call";

/// On a paused clock, what has not happened by then waits for the test.
pub(crate) const QUIET: Duration = Duration::from_secs(1);

pub(crate) struct Rig {
    pub(crate) connector: MemoryConnector,
    calls: mpsc::UnboundedReceiver<Served>,
    _server: ServerHandle,
}

/// The server's end of a call.
pub(crate) struct Served {
    pub(crate) request: Request<Body>,
    pub(crate) outlet: Outlet,
    pub(crate) response: mpsc::Sender<Bytes>,
}

/// Both ends of a call.
pub(crate) struct Call {
    pub(crate) sent: SendStream<Bytes>,
    pub(crate) received: RecvStream,
    pub(crate) served: Served,
}

#[derive(Clone)]
struct ByHand(mpsc::UnboundedSender<Served>);

struct Pieces(mpsc::Receiver<Bytes>);

impl Rig {
    pub(crate) fn new(options: ServerOptions) -> Self {
        let (sender, calls) = mpsc::unbounded_channel();
        let streams = Some(StreamLimit { paths: &[PATH], count_max: usize::MAX, name: "streams" });
        let server = Server::new(ServerOptions { streams, ..options });
        let (server, connector) = server.serve_in_memory(Routes::new().with(ByHand(sender)));
        Self { connector, calls, _server: server }
    }

    /// A client that gives each stream this window, and the connection as much as it may.
    pub(crate) async fn client(&self, window_bytes: u32) -> SendRequest<Bytes> {
        client_on(self.connector.connect().await.unwrap(), window_bytes).await
    }

    pub(crate) async fn call(&mut self, client: &SendRequest<Bytes>) -> Call {
        let mut client = client.clone().ready().await.unwrap();
        let (response, sent) = client.send_request(request(()), false).unwrap();
        Call { sent, received: response.await.unwrap().into_body(), served: self.served().await }
    }

    pub(crate) async fn served(&mut self) -> Served {
        self.calls.recv().await.unwrap()
    }
}

pub(crate) fn request<B>(body: B) -> Request<B> {
    let request = Request::post(format!("http://test{PATH}"));
    request.header("content-type", "application/grpc").body(body).unwrap()
}

pub(crate) async fn client_on(io: impl Io, window_bytes: u32) -> SendRequest<Bytes> {
    let mut builder = Builder::new();
    builder.initial_window_size(window_bytes).initial_connection_window_size(i32::MAX as u32);
    let (client, connection) = builder.handshake(io).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Sends up to `count` frames as fast as the windows allow. Returns how many had gone when it had to wait.
pub(crate) async fn flood(sent: &mut SendStream<Bytes>, frame: &Bytes, count: usize) -> usize {
    for done in 0..count {
        sent.reserve_capacity(frame.len());
        while sent.capacity() < frame.len() {
            let more = std::future::poll_fn(|context| sent.poll_capacity(context));
            let Ok(more) = timeout(QUIET, more).await else { return done };
            more.expect("the stream is open").unwrap();
        }
        sent.send_data(frame.clone(), false).unwrap();
    }
    count
}

/// Reads at least so many bytes, as a program does that keeps up.
pub(crate) async fn read(received: &mut RecvStream, bytes: usize) -> Result<(), h2::Error> {
    let mut read_bytes = 0;
    while read_bytes < bytes {
        let data = received.data().await.expect("the stream goes on")?;
        received.flow_control().release_capacity(data.len())?;
        read_bytes += data.len();
    }
    Ok(())
}

impl NamedService for ByHand {
    const NAME: &'static str = "test.ByHand";
}

impl Service<Request<Body>> for ByHand {
    type Response = Response<Body>;
    type Error = !;
    type Future = Ready<Result<Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (response, pieces) = mpsc::channel(1);
        let outlet = request.extensions().get::<Outlet>().unwrap().clone();
        assert!(self.0.send(Served { request, outlet, response }).is_ok());
        ready(Ok(Response::new(Body::new(Pieces(pieces)))))
    }
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.0.poll_recv(context).map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
    }
}
