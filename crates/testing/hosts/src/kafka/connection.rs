//! A client's connection to one Kafka listener, with pipelined requests.
//!
//! The first timeout or I/O error closes it and fails all unanswered requests. A response that is malformed or out of order panics, which
//! fails the run.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_env::simulation::entropy;
use thalweg_kafka::messages::{RequestHeader, ResponseHeader};
use thalweg_kafka::{ApiKey, EncodeError, Message, Reader, Request, Writer};
use thalweg_types::ErrorCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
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
    response: oneshot::Sender<Reader>,
}

/// A call that has been written.
struct Sent {
    correlation_id: i32,
    header_version: i16,
    response: oneshot::Sender<Reader>,
}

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
        let mut reader = received.await.map_err(|_| ErrorCode::NetworkException)?;
        let response = R::decode(version, &mut reader).expect("a Kafka response decodes");
        reader.finish().expect("a Kafka response fills its frame");
        Ok(response)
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
    sent: UnboundedSender<Sent>,
) -> io::Result<()> {
    let mut correlation_id = 0;
    while let Some(Call { request, version, response }) = queued.recv().await {
        correlation_id += 1;
        let header_version = i16::from(version >= request.api_key().response_flexible_from());
        let frame = encode(request, version, correlation_id).expect("a Kafka request encodes");
        // Two segments with their own delays: the listener sees frames cut anywhere, and a fault may strike between the two.
        let (first, second) = frame.split_at(entropy() as usize % frame.len());
        stream.write_all(first).await?;
        stream.write_all(second).await?;
        sent.send(Sent { correlation_id, header_version, response })
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
    }
    Ok(())
}

fn encode(request: Request, version: i16, correlation_id: i32) -> Result<Bytes, EncodeError> {
    let key = request.api_key();
    let is_padded = key == ApiKey::Produce && entropy().is_multiple_of(2);
    let header = RequestHeader {
        request_api_key: key as i16,
        request_api_version: version,
        correlation_id,
        client_id: Some(if is_padded { "x".repeat(PADDING_BYTES).into() } else { "hosts".into() }),
    };
    let mut writer = Writer::frame();
    header.encode(if version >= key.request_flexible_from() { 2 } else { 1 }, &mut writer)?;
    request.encode(version, &mut writer)?;
    Ok(writer.finish_frame()?.to_bytes())
}

async fn read(
    mut stream: OwnedReadHalf,
    mut unanswered: UnboundedReceiver<Sent>,
) -> io::Result<()> {
    while let Some(sent) = unanswered.recv().await {
        let mut reader = Reader::new(timeout(RESPONSE_TIME_MAX, read_frame(&mut stream)).await??);
        let header = ResponseHeader::decode(sent.header_version, &mut reader);
        let header = header.expect("a Kafka response header decodes");
        assert_eq!(header.correlation_id, sent.correlation_id, "Kafka response out of order");
        // The caller may have stopped waiting.
        let _ = sent.response.send(reader);
    }
    Ok(())
}

async fn read_frame(stream: &mut OwnedReadHalf) -> io::Result<BytesMut> {
    let mut frame = BytesMut::zeroed(stream.read_u32().await? as usize);
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}
