//! Between messages and the bytes of a call.

use std::marker::PhantomData;

use bytes::{Buf as _, Bytes};
use tonic::Status;
use tonic::codec::{DecodeBuf, Decoder, EncodeBuf, Encoder};

/// A message that a call can send.
pub(crate) trait Encode: Send + Sync + 'static {
    fn encode(&self, buffer: &mut EncodeBuf<'_>);
}

/// A message that a call can receive. Its `bytes` fields are slices of what it is decoded from.
pub(crate) trait Decode: Sized + Send + Sync + 'static {
    fn decode(bytes: Bytes) -> Result<Self, Status>;
}

/// Implements both for a generated message. The functions are not generic, so no other crate compiles them again.
macro_rules! implement {
    ($message:ty) => {
        const _: () = {
            use crate::stubs::codec::{Decode, Encode, undecodable};

            impl Encode for $message {
                fn encode(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
                    prost::Message::encode_raw(self, buffer);
                }
            }

            impl Decode for $message {
                fn decode(bytes: bytes::Bytes) -> Result<Self, tonic::Status> {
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
    fn decode(bytes: Bytes) -> Result<Self, Status> {
        Ok(bytes)
    }
}

/// Sends `E` and receives `D`.
pub(super) struct Codec<E, D>(PhantomData<(E, D)>);

impl<E, D> Codec<E, D> {
    pub(super) const NEW: Self = Self(PhantomData);
}

impl<E: Encode, D: Decode> tonic::codec::Codec for Codec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::NEW
    }

    fn decoder(&mut self) -> Self {
        Self::NEW
    }
}

impl<E: Encode, D> Encoder for Codec<E, D> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, message: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(buffer);
        Ok(())
    }
}

impl<E, D: Decode> Decoder for Codec<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        D::decode(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }
}
