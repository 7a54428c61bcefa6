//! JSON, through serde.

use std::marker::PhantomData;

use bytes::{BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, CodecError};

/// Some editors and .NET writers put this before UTF-8. RFC 8259 lets a reader skip it.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// One JSON document in UTF-8, without white space. Needs the feature `json`.
#[derive(derive_more::Debug)]
#[debug("Json")]
pub struct Json<T>(PhantomData<fn() -> T>);

impl<T> Json<T> {
    /// The codec for `T`.
    pub fn new() -> Self {
        Self(PhantomData)
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Codec<T> for Json<T> {
    fn encode(&self, value: &T, into: &mut BytesMut) -> Result<(), CodecError> {
        serde_json::to_writer(into.writer(), value).map_err(CodecError::new)
    }

    fn decode(&self, bytes: &Bytes) -> Result<T, CodecError> {
        let document = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
        serde_json::from_slice(document).map_err(CodecError::new)
    }
}

impl<T> Default for Json<T> {
    fn default() -> Self {
        Self::new()
    }
}
