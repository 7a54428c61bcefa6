//! Messages that are sent as the slices they consist of. The generated encoder would copy every byte into one buffer.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use http_body::{Body as _, Frame, SizeHint};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{CompressionEncoding, EncodeBody, EncodeBuf};
use tonic::codegen::http::header::CONTENT_TYPE;
use tonic::codegen::http::{HeaderMap, Response};
use tonic::metadata::GRPC_CONTENT_TYPE;

use super::codec::{Codec, Encode};

/// Before each message: whether it is compressed (0 or 1), and its length.
pub const PREFIX_BYTES: usize = 5;

/// The first byte of the prefix of an uncompressed message.
pub const MESSAGE: u8 = 0;

/// A payload below this is copied: a frame and a write of its own would cost more.
const COPIED_BYTES_MAX: usize = 8 * 1024;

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

    /// Appends fields that are encoded already.
    pub fn put_slice(&mut self, slice: Bytes) {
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

    pub fn len(&self) -> usize {
        self.done_bytes + self.open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn into_slices(mut self) -> Vec<Bytes> {
        self.close();
        self.done
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.done.iter().map(|slice| &slice[..]).chain([&self.open[..]])
    }

    /// Prepends the kind and the length, which tells the reader where the message ends.
    pub fn framed(self, kind: u8) -> Vec<Bytes> {
        let mut framed = Self::default();
        put_prefix(kind, self.len(), &mut framed.open);
        for slice in self.into_slices() {
            framed.put_slice(slice);
        }
        framed.into_slices()
    }
}

impl Encode for Slices {
    fn encode(&self, buffer: &mut EncodeBuf<'_>) {
        buffer.reserve(self.len());
        self.iter().for_each(|slice| buffer.put_slice(slice));
    }
}

/// Writes what comes before a message of this length.
pub fn put_prefix(kind: u8, bytes: usize, target: &mut BytesMut) {
    target.put_u8(kind);
    target.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
}

/// The response with these messages, each made when the one before has left.
pub fn response<S>(messages: S, bytes_max: usize) -> Response<Body>
where
    S: Stream<Item = Result<Slices, Status>> + Send + 'static,
{
    let frame = move |message| Ok(within(message, bytes_max)?.framed(MESSAGE));
    framed_response(messages.map(move |message| message.and_then(frame)).boxed())
}

/// The same with compressed messages.
pub(super) fn compressed_response<S>(
    messages: S,
    encoding: CompressionEncoding,
    bytes_max: usize,
) -> Response<Body>
where
    S: Stream<Item = Result<Slices, Status>> + Send + 'static,
{
    let frame = move |message| async move {
        let one = stream::iter([Ok(within(message, bytes_max)?)]);
        let codec = Codec::<Slices, Bytes>::CLIENT;
        let mut body = pin!(EncodeBody::new_client(codec, one, Some(encoding), None));
        let frame = poll_fn(|context| body.as_mut().poll_frame(context)).await.transpose()?;
        // The frame's own buffer has the size of the uncompressed message.
        Ok(frame.iter().filter_map(Frame::data_ref).map(|it| Bytes::copy_from_slice(it)).collect())
    };
    framed_response(messages.and_then(frame).boxed())
}

fn within(message: Slices, bytes_max: usize) -> Result<Slices, Status> {
    match message.len() {
        bytes if bytes <= bytes_max => Ok(message),
        bytes => {
            Err(Status::out_of_range(format!("the message is too large to send: {bytes} bytes")))
        }
    }
}

fn framed_response(messages: BoxStream<'static, Result<Vec<Bytes>, Status>>) -> Response<Body> {
    let body = Sending { messages, present: VecDeque::new(), present_bytes: 0, is_over: false };
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

struct Sending {
    /// Each with its prefix.
    messages: BoxStream<'static, Result<Vec<Bytes>, Status>>,
    present: VecDeque<Bytes>,
    present_bytes: usize,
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
                self.present_bytes -= slice.len();
                return Poll::Ready(Some(Ok(Frame::data(slice))));
            }
            if self.is_over {
                return Poll::Ready(None);
            }
            let status = match ready!(self.messages.poll_next_unpin(cx)) {
                Some(Ok(message)) => {
                    self.present_bytes = message.iter().map(Bytes::len).sum();
                    self.present = message.into();
                    continue;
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

    /// The lower bound is the rest of the present message, by which a server knows what the response still holds.
    fn size_hint(&self) -> SizeHint {
        let mut hint = SizeHint::new();
        hint.set_lower(self.present_bytes as u64);
        hint
    }
}
