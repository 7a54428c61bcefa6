//! Decodes the bytes of a key or value. Binary formats are turned into JSON.

mod message_pack;

use std::sync::Arc;

use thalweg_record::Record;
use thalweg_schema::framing::{Framed, Part};

/// Reads keys and values by the schemas that they name.
pub trait Schemas: Send + Sync {
    /// The error says why the bytes cannot be decoded. `None` if they only look as if they named a schema.
    fn decode(
        &self,
        topic: &str,
        part: Part,
        framed: &Framed<'_>,
    ) -> Option<Result<Decoded, String>>;

    /// For bytes that name no schema. `None` unless the topic names one for them.
    fn decode_plain(&self, _topic: &str, _: Part, _: &[u8]) -> Option<Result<Decoded, String>> {
        None
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// As people are told it.
    pub format: String,
    pub json: String,
}

/// Cheap to clone. The default knows no schemas.
#[derive(Clone, Default)]
pub struct Decoders {
    schemas: Option<Arc<dyn Schemas>>,
    topic: Arc<str>,
}

impl Decoders {
    pub fn new(schemas: Arc<dyn Schemas>) -> Self {
        Self { schemas: Some(schemas), ..Self::default() }
    }

    /// For the records of one topic.
    #[must_use]
    pub fn of_topic(&self, topic: &str) -> Self {
        Self { schemas: self.schemas.clone(), topic: topic.into() }
    }

    /// `None` for null, for text, and for bytes of an unknown format. A schema's error is returned only if no guessed format fits.
    pub fn decode(&self, part: Part, record: &Record<'_>) -> Option<Result<Decoded, String>> {
        match self.by_schema(part, record) {
            Some(Ok(decoded)) => Some(Ok(decoded)),
            failed => guess(bytes_of(part, record)?).map(Ok).or(failed),
        }
    }

    pub(crate) fn by_schema(
        &self,
        part: Part,
        record: &Record<'_>,
    ) -> Option<Result<Decoded, String>> {
        let (schemas, bytes) = (self.schemas.as_ref()?, bytes_of(part, record)?);
        let headers = record.headers.clone().map(|header| (header.key, header.value));
        match Framed::of(part, bytes, headers) {
            Some(framed) => schemas.decode(&self.topic, part, &framed),
            None => schemas.decode_plain(&self.topic, part, bytes),
        }
    }
}

pub(crate) fn bytes_of<'a>(part: Part, record: &Record<'a>) -> Option<&'a [u8]> {
    match part {
        Part::Key => record.key,
        Part::Value => record.value,
    }
}

/// The formats that can be recognised from the bytes alone. Time and output are bounded by their length.
pub(crate) fn guess(bytes: &[u8]) -> Option<Decoded> {
    match as_text(bytes) {
        Some(_) => None,
        None => message_pack::decode(bytes).or_else(|| big_endian_integer(bytes)),
    }
}

/// As Kafka's `IntegerSerializer` and `LongSerializer` write them.
fn big_endian_integer(bytes: &[u8]) -> Option<Decoded> {
    let number = match bytes.len() {
        4 => i32::from_be_bytes(bytes.try_into().ok()?).into(),
        _ => i64::from_be_bytes(bytes.try_into().ok()?),
    };
    Some(Decoded { format: format!("{}-bit integer", 8 * bytes.len()), json: number.to_string() })
}

/// UTF-8 that does not begin with a control character, as small integers and most framed formats do.
pub(crate) fn as_text(bytes: &[u8]) -> Option<&str> {
    let is_control =
        |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace() && *byte != 0x1b;
    str::from_utf8(bytes).ok().filter(|_| !bytes.iter().take(8).any(is_control))
}
