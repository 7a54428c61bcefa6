//! A client's connection to one Kafka listener, with pipelined requests.
//!
//! The first timeout or I/O error closes it and fails all unanswered requests. A response that is malformed or out of order panics, which
//! fails the run.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use thalweg_env::simulation::entropy;
use thalweg_kafka::{ApiKey, Message, Request};
use thalweg_testkit::wire::frames;
use thalweg_types::ErrorCode;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::timeout;
use turmoil::net::TcpStream;
use turmoil::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

const CONNECT_TIME_MAX: Duration = Duration::from_millis(500);

/// Longer than a rebalance may take, shorter than many faults.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(3);

/// Every other produce request has a client id this long. It then counts against the listener's memory budget without filling the log.
const PADDING_BYTES: usize = 28 << 10;

/// Clones share the connection. Its queue is bounded by its callers, which each await a few requests at most.
#[derive(Debug, Clone)]
pub(crate) struct Connection(UnboundedSender<Call>);

struct Call {
    request: Request,
    version: i16,
    response: Responder,
}

/// Takes the correlation id that the response must have, and its frame.
type Responder = oneshot::Sender<(i32, BytesMut)>;

impl Connection {
    /// Connects to `host:port` in the background.
    pub(crate) fn open(address: String) -> Self {
        let (calls, queued) = unbounded_channel();
        tokio::spawn(run(address, queued));
        Self(calls)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Requests are sent in the order in which their futures are first polled.
    pub(crate) async fn call<R: Message>(
        &self,
        version: i16,
        request: impl Into<Request>,
    ) -> Result<R, ErrorCode> {
        let (response, received) = oneshot::channel();
        let call = Call { request: request.into(), version, response };
        self.0.send(call).map_err(|_| ErrorCode::NetworkException)?;
        let (id, frame) = received.await.map_err(|_| ErrorCode::NetworkException)?;
        let key = R::API_KEY.expect("a response");
        Ok(frames::response(key, version, id, frame, R::decode).expect("a Kafka response decodes"))
    }
}

async fn run(address: String, queued: UnboundedReceiver<Call>) -> io::Result<()> {
    let stream = timeout(CONNECT_TIME_MAX, TcpStream::connect(address)).await??;
    let (reading, writing) = stream.into_split();
    let (sent, unanswered) = unbounded_channel();
    tokio::try_join!(write(writing, queued, sent), read(reading, unanswered)).map(drop)
}

async fn write(
    mut stream: OwnedWriteHalf,
    mut queued: UnboundedReceiver<Call>,
    sent: UnboundedSender<(i32, Responder)>,
) -> io::Result<()> {
    let mut correlation_id = 0;
    while let Some(Call { request, version, response }) = queued.recv().await {
        correlation_id += 1;
        let key = request.api_key();
        let is_padded = key == ApiKey::Produce && entropy().is_multiple_of(2);
        let client = if is_padded { "x".repeat(PADDING_BYTES).into() } else { "hosts".into() };
        let frame = frames::request(key as i16, version, correlation_id, client, |writer| {
            request.encode(version, writer)
        });
        let frame = frame.expect("a Kafka request encodes").to_bytes();
        // Two segments with their own delays: the listener sees frames cut anywhere, and a fault may strike between the two.
        let (first, second) = frame.split_at(entropy() as usize % frame.len());
        stream.write_all(first).await?;
        stream.write_all(second).await?;
        sent.send((correlation_id, response)).map_err(|_| io::ErrorKind::BrokenPipe)?;
    }
    Ok(())
}

async fn read(
    mut stream: OwnedReadHalf,
    mut unanswered: UnboundedReceiver<(i32, Responder)>,
) -> io::Result<()> {
    while let Some((correlation_id, response)) = unanswered.recv().await {
        let frame = timeout(RESPONSE_TIME_MAX, frames::read(&mut stream)).await??;
        // Checked here too, because the caller may have stopped waiting.
        assert!(frame.starts_with(&correlation_id.to_be_bytes()), "Kafka response out of order");
        let _ = response.send((correlation_id, frame));
    }
    Ok(())
}
