//! Avro in Confluent's wire format.
//!
//! ```text
//! 0   schema id, 4 bytes, big-endian   the Avro datum, written with that schema
//! ```
//!
//! `bare.rs` has the one exception.

mod bare;
mod http;
mod registry;

use std::fmt;
use std::marker::PhantomData;

use bytes::{BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_avro_fast::Schema;
use serde_avro_fast::de::read::SliceRead;
use serde_avro_fast::de::{DeserializerConfig, DeserializerState};
use serde_avro_fast::ser::SerializerConfig;

use self::bare::Bare;
use self::registry::Action;
pub use self::registry::{SchemaRegistry, SchemaRegistryBuilder};
use super::{Codec, CodecError, Preparation};
use crate::{Error, ErrorKind, Operation};

const MAGIC: u8 = 0;

/// Items of an array beyond the datum's bytes. Nulls take no bytes, so a few bytes could otherwise claim a billion of them.
const EMPTY_ITEMS_MAX: usize = 65_536;

/// Avro with schemas from a registry. Needs the feature `schema-registry`.
///
/// A record is read with the schema that it was written with, and serde matches its fields to those of `T` by name.
///
/// Give a new field `#[serde(default)]`, because the defaults in a schema are not used. Schemas with references can be used for
/// reading, but not for writing. The schema id must precede the datum; an id in a header is not read.
///
/// A consumer fetches an unknown schema before it decodes the record, even if that schema refers to soft-deleted ones. While the
/// registry is down or refuses the credentials, the consumer logs warnings and waits. A missing schema makes a record undecodable only
/// if the registry itself says that it has no usable schema with that id.
pub struct Avro<T> {
    registry: SchemaRegistry,
    /// The id and the schema to write with.
    own: Option<(u32, Schema)>,
    bare: Bare,
    value: PhantomData<fn() -> T>,
}

impl<T> Avro<T> {
    /// Writes with `schema`, which is added to `subject` unless it is there. By convention, the subject is `TOPIC-key` or `TOPIC-value`.
    pub async fn register(
        registry: &SchemaRegistry,
        subject: &str,
        schema: &str,
    ) -> Result<Self, Error> {
        Self::writer(registry, Action::Register, subject, schema).await
    }

    /// Writes with `schema`, which `subject` must already have.
    pub async fn look_up(
        registry: &SchemaRegistry,
        subject: &str,
        schema: &str,
    ) -> Result<Self, Error> {
        Self::writer(registry, Action::LookUp, subject, schema).await
    }

    /// Only reads. Encoding fails.
    pub fn reader(registry: &SchemaRegistry) -> Self {
        Self { registry: registry.clone(), own: None, bare: Bare::OrWithLength, value: PhantomData }
    }

    /// With the schema `"bytes"`, never takes the start of a value for its length. Use it unless the topic has such records from
    /// release 0.2.0, which wrote a length.
    ///
    /// By default, stored bytes that begin with the exact length of their remainder are read without that length. A value that happens
    /// to begin that way is therefore written with a length, which Confluent's deserializers do not expect. This affects one in 256
    /// random values of up to 64 bytes, and fewer longer ones.
    #[must_use]
    pub fn exact_bytes(self) -> Self {
        Self { bare: Bare::Always, ..self }
    }

    async fn writer(
        registry: &SchemaRegistry,
        action: Action,
        subject: &str,
        text: &str,
    ) -> Result<Self, Error> {
        let text = crate::settings::trim(text);
        let schema = text.parse::<Schema>().map_err(|error| {
            Error::new(Operation::Configure, ErrorKind::InvalidArgument, "invalid Avro schema")
                .because(error)
        })?;
        let id = registry.id_of(action, subject, text).await?;
        Ok(Self { own: Some((id, schema)), ..Self::reader(registry) })
    }

    fn own_schema(&self, wanted: u32) -> Option<&Schema> {
        self.own.as_ref().filter(|(id, _)| *id == wanted).map(|(_, schema)| schema)
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Codec<T> for Avro<T> {
    fn encode(&self, value: &T, into: &mut BytesMut) -> Result<(), CodecError> {
        let Some((id, schema)) = &self.own else {
            return Err(CodecError::new("this codec only reads: make it with Avro::register"));
        };
        into.put_u8(MAGIC);
        into.put_u32(*id);
        let start = into.len();
        serde_avro_fast::to_datum(value, into.writer(), &mut SerializerConfig::new(schema))
            .map_err(CodecError::new)?;
        self.bare.strip_length(schema, into, start);
        Ok(())
    }

    fn decode(&self, bytes: &Bytes) -> Result<T, CodecError> {
        let (id, datum) = split(bytes)?;
        if let Some(schema) = self.own_schema(id) {
            return read(&self.bare.with_length(schema, datum), schema);
        }
        let unfetched =
            || CodecError::new(format!("schema {id} is not fetched yet: use Topic::read"));
        let schema = self.registry.cached(id).ok_or_else(unfetched)?;
        read(&self.bare.with_length(&schema, datum), &schema)
    }

    fn prepare<'a>(&'a self, bytes: &'a Bytes) -> Option<Preparation<'a>> {
        let (id, _) = split(bytes).ok()?;
        let is_known = self.own_schema(id).is_some() || self.registry.cached(id).is_some();
        (!is_known).then(|| Box::pin(self.registry.fetch(id)) as _)
    }
}

impl<T> fmt::Debug for Avro<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.own.as_ref().map(|(id, _)| id);
        f.debug_struct("Avro").field("schema_id", &id).finish_non_exhaustive()
    }
}

fn split(bytes: &[u8]) -> Result<(u32, &[u8]), CodecError> {
    match *bytes {
        [MAGIC, a, b, c, d, ref datum @ ..] => Ok((u32::from_be_bytes([a, b, c, d]), datum)),
        _ => Err(CodecError::new("it does not begin with a zero byte and a schema id")),
    }
}

fn read<T: DeserializeOwned>(datum: &[u8], schema: &Schema) -> Result<T, CodecError> {
    let mut config = DeserializerConfig::new(schema);
    config.max_seq_size = datum.len() + EMPTY_ITEMS_MAX;
    let mut state = DeserializerState::with_config(SliceRead::new(datum), config);
    T::deserialize(state.deserializer()).map_err(CodecError::new)
}
