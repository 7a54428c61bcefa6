//! Protocol Buffers, through prost.

use std::marker::PhantomData;

use bytes::{Bytes, BytesMut};

use super::{Codec, CodecError};

/// One message, without a length or a schema id before it. Needs the feature `protobuf`.
#[derive(derive_more::Debug)]
#[debug("Protobuf")]
pub struct Protobuf<T>(PhantomData<fn() -> T>);

impl<T> Protobuf<T> {
    /// The codec for `T`.
    pub fn new() -> Self {
        Self(PhantomData)
    }
}

impl<T: prost::Message + Default + 'static> Codec<T> for Protobuf<T> {
    fn encode(&self, value: &T, into: &mut BytesMut) -> Result<(), CodecError> {
        value.encode(into).map_err(CodecError::new)
    }

    fn decode(&self, bytes: &Bytes) -> Result<T, CodecError> {
        T::decode(bytes.clone()).map_err(CodecError::new)
    }
}

impl<T> Default for Protobuf<T> {
    fn default() -> Self {
        Self::new()
    }
}
