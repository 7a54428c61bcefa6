//! gRPC on bare HTTP/2. Unlike a library's call, this one shows what has arrived, and whether it has ended, without opening its window.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{Reason, RecvStream, SendStream};
use prost::Message;
use thalweg_tls::Connector;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::{self, Runtime};
use tokio::time::timeout;
use tonic::Status;
use tonic::codegen::http::{HeaderMap, Request};

use super::PATIENCE;

/// The window with which HTTP/2 begins.
pub(super) const SMALL_WINDOW: u32 = 65_535;
pub(super) const LARGE_WINDOW: u32 = 4 << 20;

const CALLS_PER_CONNECTION: usize = 100;
const PREFIX_BYTES: usize = 5;

/// Its connections have a thread of their own, which answers pings whatever the test is doing.
pub(super) struct Client {
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) tls: Option<Connector>,
    address: SocketAddr,
    window_bytes: u32,
    runtime: Arc<Runtime>,
    connection: Option<SendRequest<Bytes>>,
    call_count: usize,
}

pub(super) struct Call {
    requests: SendStream<Bytes>,
    head: ResponseFuture,
    body: Option<RecvStream>,
    unread: BytesMut,
    runtime: Arc<Runtime>,
}

/// Why a response does not go on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum End {
    Complete,
    /// The gateway has reset the stream with ENHANCE_YOUR_CALM.
    Evicted,
    Failed(String),
}

impl Client {
    pub(super) fn new(address: SocketAddr, window_bytes: u32) -> Self {
        let runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let (runtime, headers) = (Arc::new(runtime.unwrap()), Vec::new());
        Self { headers, tls: None, address, window_bytes, runtime, connection: None, call_count: 0 }
    }

    /// `method` is such as `consumer.v1.Consumer/Fetch`.
    pub(super) fn open(&mut self, method: &str) -> Call {
        if self.call_count.is_multiple_of(CALLS_PER_CONNECTION) {
            self.connection = Some(self.runtime.block_on(self.connect()));
        }
        self.call_count += 1;
        let request = Request::post(format!("http://{}/thalweg.{method}", self.address));
        let request = request.header("content-type", "application/grpc").header("te", "trailers");
        let request =
            self.headers.iter().fold(request, |it, (name, value)| it.header(*name, value));
        let connection = self.connection.as_mut().unwrap();
        self.runtime.block_on(poll_fn(|context| connection.poll_ready(context))).unwrap();
        let (head, requests) = connection.send_request(request.body(()).unwrap(), false).unwrap();
        let runtime = Arc::clone(&self.runtime);
        Call { requests, head, body: None, unread: BytesMut::new(), runtime }
    }

    pub(super) fn stream(&mut self, method: &str, first: &impl Message) -> Call {
        let mut call = self.open(method);
        call.send(first);
        call
    }

    pub(super) fn unary(&mut self, method: &str, request: &impl Message) -> Call {
        let mut call = self.open(method);
        call.send_framed(framed(request), true);
        call
    }

    async fn connect(&self) -> SendRequest<Bytes> {
        let socket = TcpStream::connect(self.address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        match &self.tls {
            Some(tls) => self.begin(tls.connect("127.0.0.1", socket).await.unwrap()).await,
            None => self.begin(socket).await,
        }
    }

    async fn begin(
        &self,
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> SendRequest<Bytes> {
        let mut builder = Builder::new();
        // As in gRPC's own libraries, a stalled stream does not use up the window of its connection.
        builder.initial_window_size(self.window_bytes).initial_connection_window_size(1 << 30);
        let (requests, connection) = builder.handshake(socket).await.unwrap();
        tokio::spawn(connection);
        requests
    }
}

pub(super) fn framed(message: &impl Message) -> Bytes {
    let mut bytes = vec![0];
    bytes.put_u32(message.encoded_len().try_into().unwrap());
    message.encode(&mut bytes).unwrap();
    bytes.into()
}

impl Call {
    pub(super) fn send(&mut self, message: &impl Message) {
        self.send_framed(framed(message), false);
    }

    /// It never waits: the bytes leave as fast as the gateway's window admits them.
    pub(super) fn send_framed(&mut self, bytes: Bytes, is_last: bool) {
        // If the call has ended, its response says why.
        self.requests.send_data(bytes, is_last).ok();
    }

    /// The bytes that have arrived and were not read.
    pub(super) fn unread_bytes(&mut self) -> Result<usize, End> {
        loop {
            match self.poll_more(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(End::Complete)) | Poll::Pending => return Ok(self.unread.len()),
                Poll::Ready(Err(end)) => return Err(end),
            }
        }
    }

    pub(super) fn read<M: Message + Default>(&mut self) -> Result<M, End> {
        let runtime = Arc::clone(&self.runtime);
        let message = poll_fn(|context| self.poll_message(context));
        let message = runtime.block_on(async { timeout(PATIENCE, message).await });
        let message = message.map_err(|_| End::Failed(format!("no message for {PATIENCE:?}")))?;
        Ok(M::decode(message?).unwrap())
    }

    fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, End>> {
        loop {
            if let Some(window) = self.body.as_mut().map(RecvStream::flow_control) {
                window.release_capacity(window.used_capacity()).ok();
            }
            let length = self.unread.get(1..PREFIX_BYTES).map(|mut it| it.get_u32() as usize);
            if let Some(length) = length.filter(|it| self.unread.len() >= PREFIX_BYTES + it) {
                self.unread.advance(PREFIX_BYTES);
                return Poll::Ready(Ok(self.unread.split_to(length).freeze()));
            }
            ready!(self.poll_more(context))?;
        }
    }

    fn poll_more(&mut self, context: &mut Context<'_>) -> Poll<Result<(), End>> {
        let Some(body) = &mut self.body else {
            let (head, body) = ready!(Pin::new(&mut self.head).poll(context))?.into_parts();
            self.body = Some(body);
            return Poll::Ready(failure(&head.headers).map_or(Ok(()), Err));
        };
        let Some(data) = ready!(body.poll_data(context)) else {
            let trailers = ready!(body.poll_trailers(context))?;
            return Poll::Ready(Err(trailers.as_ref().and_then(failure).unwrap_or(End::Complete)));
        };
        self.unread.extend_from_slice(&data?);
        Poll::Ready(Ok(()))
    }
}

fn failure(headers: &HeaderMap) -> Option<End> {
    let status = Status::from_header_map(headers).filter(|it| it.code() != tonic::Code::Ok)?;
    Some(End::Failed(format!("{:?}: {}", status.code(), status.message())))
}

impl From<h2::Error> for End {
    fn from(error: h2::Error) -> Self {
        if error.is_reset() && error.reason() == Some(Reason::ENHANCE_YOUR_CALM) {
            Self::Evicted
        } else {
            Self::Failed(error.to_string())
        }
    }
}
