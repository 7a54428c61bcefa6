//! The body of a request. A byte's place in the client's window is given back when the service takes that byte, so a fast sender waits.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use http_body::Frame;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::link::Link;

/// A smaller frame would keep a whole buffer of the socket alive, so it is copied. Copies are joined up to this size.
const JOINED_BYTES: usize = 8 << 10;

/// How long a request may stay open after its response has ended.
const LINGER_TIME: Duration = Duration::from_secs(10);

/// The bytes of one request that have come, and that the service has not taken yet.
pub(super) struct Inbound {
    stream: RecvStream,
    /// These come before `joined`, and that comes before what `stream` has.
    pieces: VecDeque<Bytes>,
    joined: BytesMut,
    reader: Waker,
}

#[derive(Clone)]
pub(super) struct RequestBody {
    pub(super) inbound: Arc<Mutex<Inbound>>,
    link: Arc<Link>,
}

impl RequestBody {
    pub(super) fn new(stream: RecvStream, link: Arc<Link>) -> Self {
        let (pieces, joined, reader) = (VecDeque::new(), BytesMut::new(), Waker::noop().clone());
        Self { inbound: Arc::new(Mutex::new(Inbound { stream, pieces, joined, reader })), link }
    }

    /// Discards the rest of the request. If it were dropped before its end, the HTTP/2 library would reset the stream.
    pub(super) async fn linger(mut self) {
        let rest = async { while let Some(Ok(_)) = self.frame().await {} };
        let _ = timeout(LINGER_TIME, rest).await;
    }
}

impl Inbound {
    /// Takes the frames out of the HTTP/2 library, where each has a cost of its own. Returns the number of unread bytes.
    pub(super) fn join_frames(&mut self) -> usize {
        // The library remembers one waker, which must stay the reader's. An end or an error is there again when the reader asks.
        let context = &mut Context::from_waker(&self.reader);
        while let Poll::Ready(Some(Ok(data))) = self.stream.poll_data(context) {
            if !self.joined.is_empty() && self.joined.len() + data.len() > JOINED_BYTES {
                self.pieces.push_back(std::mem::take(&mut self.joined).freeze());
            }
            if data.len() >= JOINED_BYTES {
                self.pieces.push_back(data);
            } else {
                self.joined.extend_from_slice(&data);
            }
        }
        self.stream.flow_control().used_capacity()
    }

    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        if let Some(piece) = self.pieces.pop_front() {
            return Poll::Ready(Some(Ok(piece)));
        }
        if !self.joined.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.joined).freeze())));
        }
        let polled = self.stream.poll_data(context);
        if polled.is_pending() {
            self.reader.clone_from(context.waker());
        }
        polled
    }
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut inbound = self.inbound.lock();
        let data = ready!(inbound.poll_data(context));
        if let Some(Ok(data)) = &data {
            // This fails only for more bytes than have come.
            let _ = inbound.stream.flow_control().release_capacity(data.len());
            self.link.taken_bytes.fetch_add(data.len(), Relaxed);
        }
        Poll::Ready(data.map(|data| data.map(Frame::data).map_err(broken)))
    }
}

/// tonic reports most of HTTP/2's reasons as `Internal`, which is logged as a fault of this server. But a client may reset a call with any.
fn broken(error: h2::Error) -> Status {
    let status = Status::from_error(Box::new(error));
    if status.code() != Code::Internal {
        return status;
    }
    let mut unknown = Status::unknown(status.message());
    unknown.set_source(Arc::new(status));
    unknown
}
