//! Encodes and decodes the messages of a call.

use std::marker::PhantomData;

use bytes::{Buf as _, Bytes};
use tonic::Status;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http;

use super::cost::{self, RequestMemory};

/// Every call begins with a buffer for each direction. tonic's 8 KiB are too large for the allocator's fast path, and most messages
/// need a fraction.
const BUFFER_BYTES: usize = 512;

/// The messages of a stream that are ready together share a frame, up to this size. It is tonic's default.
const GATHERED_BYTES_MAX: usize = 32 * 1024;

/// A message that a call can send.
pub(crate) trait Encode: Send + Sync + 'static {
    fn encode(&self, buffer: &mut EncodeBuf<'_>);
}

/// A message that a call can receive. Its `bytes` fields are slices of what it is decoded from.
pub trait Decode: Sized + Send + Sync + 'static {
    /// The message's index in the table of memory costs. `None` if it is not decoded here.
    #[doc(hidden)]
    const SHAPE: Option<usize>;

    /// Decodes a response. Its memory is not checked, because it comes from a server that the caller has chosen.
    fn decode_response(bytes: Bytes) -> Result<Self, Status>;

    /// Refuses a request that would take too much memory, by itself or beside those of other calls.
    fn decode_request(bytes: Bytes, memory: Option<&RequestMemory>) -> Result<Self, Status> {
        Self::SHAPE.map_or(Ok(()), |shape| admit(shape, &bytes, memory))?;
        Self::decode_response(bytes)
    }
}

fn admit(shape: usize, message: &[u8], memory: Option<&RequestMemory>) -> Result<(), Status> {
    let bytes = cost::of(shape, message)?;
    memory.map_or(Ok(()), |RequestMemory(charge)| charge(bytes))
}

/// Implements both for a generated message. The functions are not generic, so no other crate compiles them again.
macro_rules! implement {
    ($message:ty, $shape:literal) => {
        const _: () = {
            use crate::stubs::codec::{Decode, Encode, undecodable};

            impl Encode for $message {
                fn encode(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
                    prost::Message::encode_raw(self, buffer);
                }
            }

            impl Decode for $message {
                const SHAPE: Option<usize> = Some($shape);

                fn decode_response(bytes: bytes::Bytes) -> Result<Self, tonic::Status> {
                    prost::Message::decode(bytes).map_err(undecodable)
                }
            }
        };
    };
}
pub(crate) use implement;

/// gRPC prescribes this code for a message that cannot be parsed.
pub(crate) fn undecodable(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// The message that a unary call sends, of whatever type.
pub(crate) struct Untyped(Box<dyn Encode>);

impl Untyped {
    pub(super) fn new(message: impl Encode) -> Self {
        Self(Box::new(message))
    }
}

impl Encode for Untyped {
    fn encode(&self, buffer: &mut EncodeBuf<'_>) {
        self.0.encode(buffer);
    }
}

/// A unary call receives its message as it is. The method decodes it.
impl Decode for Bytes {
    const SHAPE: Option<usize> = None;

    fn decode_response(bytes: Bytes) -> Result<Self, Status> {
        Ok(bytes)
    }
}

/// Sends `E` and receives `D`.
pub(super) struct Codec<E, D>(Side, PhantomData<(E, D)>);

#[derive(Clone)]
enum Side {
    Client,
    Server(Option<RequestMemory>),
}

impl<E, D> Codec<E, D> {
    pub(super) const CLIENT: Self = Self(Side::Client, PhantomData);

    pub(super) fn server(extensions: &http::Extensions) -> Self {
        Self(Side::Server(extensions.get().cloned()), PhantomData)
    }
}

impl<E: Encode, D: Decode> tonic::codec::Codec for Codec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self(self.0.clone(), PhantomData)
    }

    fn decoder(&mut self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<E: Encode, D> Encoder for Codec<E, D> {
    type Item = E;
    type Error = Status;

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES_MAX)
    }

    fn encode(&mut self, message: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(buffer);
        Ok(())
    }
}

impl<E, D: Decode> Decoder for Codec<E, D> {
    type Item = D;
    type Error = Status;

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES_MAX)
    }

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        match &self.0 {
            Side::Client => D::decode_response(bytes).map(Some),
            Side::Server(memory) => D::decode_request(bytes, memory.as_ref()).map(Some),
        }
    }
}
