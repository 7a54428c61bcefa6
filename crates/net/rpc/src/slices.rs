//! Responses whose payload is not copied: messages are sent as the slices they consist of, and decoded in the frames that arrived.
//!
//! On the wire it is gRPC like any other, so that either end may be a generated one. The usual encoder writes a message into one buffer, and the
//! usual decoder puts one together from frames; for records, each of the two is a copy of every byte. Here a message is a list of [`Slices`],
//! large ones being those of the log itself, and a rope of frames is read where it lies. A field that is spread over several frames is put
//! together; with frames as large as those of [`channel`](crate::channel()) few are.
//!
//! Nothing is compressed here. The generated code serves callers that ask for compression.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use futures_util::{Stream, StreamExt as _};
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, Version};
use http_body::{Body as _, Frame};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use thalweg_proto::stubs::{self, Decode};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::{Service as _, ServiceExt as _};

use crate::limits::{MESSAGE_BYTES_MAX, REQUEST_BYTES_MAX};

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// Before each message: whether it is compressed (0 or 1), and its length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// The first byte of the prefix of an uncompressed message.
pub(crate) const MESSAGE: u8 = 0;

/// A payload below this is copied: a frame and a write of its own would cost more.
const COPIED_BYTES_MAX: usize = 8 * 1024;

// ---- Sending -----------------------------------------------------------------------------------------------------------------------

/// The bytes of a message, in pieces.
#[derive(Debug, Default)]
pub struct Slices {
    done: Vec<Bytes>,
    done_bytes: usize,
    /// The bytes copied since the last piece that was added without a copy.
    open: BytesMut,
}

impl Slices {
    /// A copy of a message.
    pub fn of(message: &impl Message) -> Self {
        let mut slices = Self::default();
        slices.put_message(message);
        slices
    }

    /// Appends the fields of a message.
    pub fn put_message(&mut self, message: &impl Message) {
        self.open.reserve(message.encoded_len());
        message.encode(&mut self.open).expect("the buffer grows");
    }

    /// Appends a field of type `bytes`.
    pub fn put_bytes(&mut self, tag: u32, payload: Bytes) {
        self.put_head(tag, payload.len());
        self.put_slice(payload);
    }

    /// Appends a field that is a message.
    pub fn put_nested(&mut self, tag: u32, message: Self) {
        self.put_head(tag, message.len());
        for slice in message.into_slices() {
            self.put_slice(slice);
        }
    }

    fn put_head(&mut self, tag: u32, bytes: usize) {
        encode_key(tag, WireType::LengthDelimited, &mut self.open);
        encode_varint(bytes as u64, &mut self.open);
    }

    fn put_slice(&mut self, slice: Bytes) {
        if slice.len() < COPIED_BYTES_MAX {
            return self.open.extend_from_slice(&slice);
        }
        self.close();
        self.done_bytes += slice.len();
        self.done.push(slice);
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.done_bytes += self.open.len();
            self.done.push(self.open.split().freeze());
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.done_bytes + self.open.len()
    }

    fn into_slices(mut self) -> Vec<Bytes> {
        self.close();
        self.done
    }

    /// Prepends the kind and the length, which tells the reader where the message ends.
    pub(crate) fn framed(self, kind: u8) -> Vec<Bytes> {
        let mut framed = Self::default();
        put_prefix(kind, self.len(), &mut framed.open);
        for slice in self.into_slices() {
            framed.put_slice(slice);
        }
        framed.into_slices()
    }
}

fn put_prefix(kind: u8, bytes: usize, target: &mut BytesMut) {
    target.put_u8(kind);
    target.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
}

/// The one request message of a call whose answer is sliced.
pub async fn read_request<M: Decode>(request: Request<Body>) -> Result<M, Status> {
    let message = stubs::requests(request, REQUEST_BYTES_MAX).message().await?;
    message.ok_or_else(|| Status::invalid_argument("the request message is missing"))
}

/// The response with these messages, each made when the one before has left.
pub fn response<S>(messages: S) -> Response<Body>
where
    S: Stream<Item = Result<Slices, Status>> + Send + 'static,
{
    let body = Sending { messages: messages.boxed(), present: VecDeque::new(), is_over: false };
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

struct Sending {
    messages: futures_util::stream::BoxStream<'static, Result<Slices, Status>>,
    present: VecDeque<Bytes>,
    is_over: bool,
}

impl http_body::Body for Sending {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(slice) = self.present.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(slice))));
            }
            if self.is_over {
                return Poll::Ready(None);
            }
            let status = match ready!(self.messages.poll_next_unpin(cx)) {
                Some(Ok(message)) if message.len() <= MESSAGE_BYTES_MAX => {
                    self.present = message.framed(MESSAGE).into();
                    continue;
                }
                Some(Ok(message)) => {
                    let bytes = message.len();
                    Status::out_of_range(format!("the message is too large to send: {bytes} bytes"))
                }
                Some(Err(status)) => status,
                None => Status::ok(""),
            };
            self.is_over = true;
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers)?;
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
    }
}

// ---- Receiving ---------------------------------------------------------------------------------------------------------------------

/// Calls `path`, such as `/package.Service/Method`, with one message; the answer's are read where they lie.
pub async fn call<M: Message + Default>(
    mut channel: Channel,
    path: &'static str,
    message: &impl Message,
) -> Result<Messages<M>, Status> {
    let bytes = message.encoded_len();
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + bytes);
    put_prefix(MESSAGE, bytes, &mut framed);
    message.encode(&mut framed).expect("the buffer grows");
    let body = Body::new(crate::leader::Whole::new(framed.freeze()));
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.version_mut() = Version::HTTP_2;
    *request.uri_mut() = Uri::from_static(path);
    request.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
    request.headers_mut().insert(CONTENT_TYPE, GRPC);
    let channel = channel.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
    let response =
        channel.call(request).await.map_err(|error| Status::from_error(Box::new(error)))?;
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() != Code::Ok => Err(status),
        Some(_) => {
            Ok(Messages { is_ended: true, ..Messages::new(Body::empty(), MESSAGE_BYTES_MAX) })
        }
        None => Ok(Messages::new(response.into_body(), MESSAGE_BYTES_MAX)),
    }
}

/// Messages as they come.
#[derive(Debug)]
pub struct Messages<M> {
    body: Body,
    arrived: Rope,
    message_bytes_max: usize,
    /// Whether the sender has said that this is all.
    is_ended: bool,
    message: PhantomData<fn() -> M>,
}

impl<M: Message + Default> Messages<M> {
    fn new(body: Body, message_bytes_max: usize) -> Self {
        let (arrived, is_ended) = (Rope::default(), false);
        Self { body, arrived, message_bytes_max, is_ended, message: PhantomData }
    }

    /// The next one; `None` when all have come, and the sender said that this is all.
    pub async fn next(&mut self) -> Result<Option<M>, Status> {
        loop {
            if let Some(message) = self.arrived_message()? {
                return Ok(Some(message));
            }
            let frame = std::future::poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await;
            let Some(frame) = frame.transpose()? else {
                return if self.is_ended && !self.arrived.has_remaining() {
                    Ok(None)
                } else {
                    Err(Status::unknown("the response ended unexpectedly"))
                };
            };
            match frame.into_data() {
                Ok(data) => self.arrived.push(data),
                Err(frame) => match frame.trailers_ref().and_then(Status::from_header_map) {
                    Some(status) if status.code() != Code::Ok => return Err(status),
                    Some(_) => self.is_ended = true,
                    None => {}
                },
            }
        }
    }

    fn arrived_message(&mut self) -> Result<Option<M>, Status> {
        if self.arrived.remaining() < PREFIX_BYTES {
            return Ok(None);
        }
        let mut prefix = [0; PREFIX_BYTES];
        self.arrived.peek(&mut prefix);
        let [compressed, length @ ..] = prefix;
        let bytes = u32::from_be_bytes(length) as usize;
        if compressed != 0 {
            return Err(Status::unimplemented("this method does not support compressed messages"));
        }
        if bytes > self.message_bytes_max {
            return Err(Status::out_of_range(format!(
                "the message is too large: {bytes} bytes, the limit is {}",
                self.message_bytes_max
            )));
        }
        if self.arrived.remaining() < PREFIX_BYTES + bytes {
            return Ok(None);
        }
        self.arrived.advance(PREFIX_BYTES);
        let message = M::decode((&mut self.arrived).take(bytes));
        message.map(Some).map_err(|error| Status::internal(format!("malformed message: {error}")))
    }
}

/// Bytes in the pieces in which they came.
#[derive(Debug, Default)]
struct Rope {
    /// None is empty.
    pieces: VecDeque<Bytes>,
    bytes: usize,
}

impl Rope {
    fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.bytes += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Copies the first bytes, as many as there are if `to` is longer.
    fn peek(&self, to: &mut [u8]) {
        let bytes = self.pieces.iter().flatten();
        for (to, byte) in to.iter_mut().zip(bytes) {
            *to = *byte;
        }
    }
}

impl Buf for Rope {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.pieces.front().map_or(&[], |piece| piece)
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.bytes, "beyond the end");
        self.bytes -= count;
        while let Some(piece) = self.pieces.front_mut() {
            if count < piece.len() {
                return piece.advance(count);
            }
            count -= piece.len();
            self.pieces.pop_front();
        }
    }

    /// Without a copy if it is all in one piece.
    fn copy_to_bytes(&mut self, count: usize) -> Bytes {
        assert!(count <= self.bytes, "beyond the end");
        match self.pieces.front_mut() {
            Some(piece) if count < piece.len() => {
                self.bytes -= count;
                piece.split_to(count)
            }
            Some(piece) if count == piece.len() => {
                self.bytes -= count;
                self.pieces.pop_front().unwrap_or_default()
            }
            _ => {
                let mut whole = BytesMut::with_capacity(count);
                whole.put(self.take(count));
                whole.freeze()
            }
        }
    }
}

#[cfg(test)]
mod tests;
