//! How keys and values become bytes, and back.

#[cfg(feature = "schema-registry")]
mod avro;
#[cfg(feature = "json")]
mod json;
#[cfg(feature = "protobuf")]
mod protobuf;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

#[cfg(feature = "schema-registry")]
pub use avro::{Avro, SchemaRegistry, SchemaRegistryBuilder};
#[cfg(feature = "json")]
pub use json::Json;
#[cfg(feature = "protobuf")]
pub use protobuf::Protobuf;

/// Writes and reads the keys or the values of a [`Topic`](crate::Topic).
///
/// Neither `encode` nor `decode` may wait: they run on the task that sends or reads.
pub trait Codec<T>: Send + Sync + 'static {
    /// Appends `value` to `into`. The buffer is reused, and may hold earlier bytes that must stay.
    fn encode(&self, value: &T, into: &mut BytesMut) -> Result<(), CodecError>;

    /// Reads one whole key or value. `bytes` is a slice of the record's batch, and a clone of it keeps the batch in memory.
    fn decode(&self, bytes: &Bytes) -> Result<T, CodecError>;

    /// The encoding of `value`, if `value` already holds it. This saves the copy that `encode` makes.
    fn as_encoded<'a>(&self, _value: &'a T) -> Option<&'a [u8]> {
        None
    }

    /// What must be fetched before `bytes` can be decoded, such as its schema. `None` if nothing is missing.
    fn prepare<'a>(&'a self, _bytes: &'a Bytes) -> Option<Preparation<'a>> {
        None
    }
}

/// A fetch that [`Codec::prepare`] asks for. If it fails, the record is undecodable.
pub type Preparation<'a> = Pin<Box<dyn Future<Output = Result<(), CodecError>> + Send + 'a>>;

/// Bytes as they are.
#[derive(Debug, Clone, Copy, Default)]
pub struct Raw;

/// Text in UTF-8, like Java's `StringSerializer`. Invalid bytes are an error, and are never replaced.
#[derive(Debug, Clone, Copy, Default)]
pub struct Utf8;

/// Why a codec could not write or read a key or value.
#[derive(Debug, Clone, derive_more::Display)]
pub struct CodecError(Arc<dyn std::error::Error + Send + Sync>);

impl CodecError {
    /// Wraps another error, or a message.
    pub fn new(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(cause.into().into())
    }

    /// The wrapped error, for `downcast_ref`.
    pub fn inner(&self) -> &(dyn std::error::Error + Send + Sync + 'static) {
        &*self.0
    }
}

impl std::error::Error for CodecError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}

impl Codec<Bytes> for Raw {
    fn encode(&self, value: &Bytes, into: &mut BytesMut) -> Result<(), CodecError> {
        into.extend_from_slice(value);
        Ok(())
    }

    fn decode(&self, bytes: &Bytes) -> Result<Bytes, CodecError> {
        Ok(bytes.clone())
    }

    fn as_encoded<'a>(&self, value: &'a Bytes) -> Option<&'a [u8]> {
        Some(value)
    }
}

impl Codec<String> for Utf8 {
    fn encode(&self, value: &String, into: &mut BytesMut) -> Result<(), CodecError> {
        into.extend_from_slice(value.as_bytes());
        Ok(())
    }

    fn decode(&self, bytes: &Bytes) -> Result<String, CodecError> {
        std::str::from_utf8(bytes).map(str::to_owned).map_err(CodecError::new)
    }

    fn as_encoded<'a>(&self, value: &'a String) -> Option<&'a [u8]> {
        Some(value.as_bytes())
    }
}
