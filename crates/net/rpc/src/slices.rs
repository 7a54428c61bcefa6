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

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use futures_util::Stream;
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderValue, Method, Request, Response, Uri, Version};
use http_body_util::{BodyExt as _, Full};
use prost::Message;
use thalweg_proto::stubs::slices::put_prefix;
use thalweg_proto::stubs::{self, Decode};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{BoxError, Service, ServiceExt as _};

use crate::limits::{MESSAGE_BYTES_MAX, REQUEST_BYTES_MAX};

pub use thalweg_proto::stubs::slices::Slices;
pub(crate) use thalweg_proto::stubs::slices::{MESSAGE, PREFIX_BYTES};

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

// ---- Sending -----------------------------------------------------------------------------------------------------------------------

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
    stubs::slices::response(messages, MESSAGE_BYTES_MAX)
}

// ---- Receiving ---------------------------------------------------------------------------------------------------------------------

/// Calls `path`, such as `/package.Service/Method`, with one message; the answer's are read where they lie.
pub async fn call<M: Message + Default>(
    channel: impl Service<Request<Body>, Response = Response<Body>, Error: Into<BoxError>>,
    path: &'static str,
    message: &impl Message,
) -> Result<Messages<M>, Status> {
    let bytes = message.encoded_len();
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + bytes);
    put_prefix(MESSAGE, bytes, &mut framed);
    message.encode(&mut framed).expect("the buffer grows");
    let mut request = Request::new(Body::new(Full::new(framed.freeze())));
    *request.method_mut() = Method::POST;
    *request.version_mut() = Version::HTTP_2;
    *request.uri_mut() = Uri::from_static(path);
    request.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
    request.headers_mut().insert(CONTENT_TYPE, GRPC);
    let response = channel.oneshot(request).await.map_err(|it| Status::from_error(it.into()))?;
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
            let Some(frame) = self.body.frame().await.transpose()? else {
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
