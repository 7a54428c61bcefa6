//! How a record names the schema of its key or value.
//!
//! ```text
//!  0, id (4 bytes, big-endian) │ data
//!  1, guid (16 bytes)          │ data
//! ```
//!
//! The part before the bar stands in front of the data, or else in the header `__key_schema_id` or `__value_schema_id`. Protobuf's message
//! indexes follow it directly in either place.

use std::borrow::Cow;
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, derive_more::Display)]
pub enum SchemaId {
    Number(i32),
    Guid(Guid),
}

/// Written as a UUID in lower case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Guid(pub [u8; 16]);

/// A key or value that names a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// What follows the id in its header.
    indexes: &'a [u8],
    data: &'a [u8],
    /// Kafka's `LongSerializer` writes the same eight bytes for a number below 2^56.
    pub may_be_long: bool,
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The subject that serializers use by default.
    pub fn subject_of(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    fn header_name(self) -> &'static [u8] {
        match self {
            Self::Key => b"__key_schema_id",
            Self::Value => b"__value_schema_id",
        }
    }
}

impl<'a> Framed<'a> {
    /// `None` if neither a header nor `bytes` names a schema.
    #[inline]
    pub fn of(
        part: Part,
        bytes: &'a [u8],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<Self> {
        match headers.filter(|(name, _)| *name == part.header_name()).last().and_then(|it| it.1) {
            Some(header) => split(header).map(|(id, indexes)| Self {
                id,
                indexes,
                data: bytes,
                may_be_long: false,
            }),
            None => split(bytes).map(|(id, data)| Self {
                id,
                indexes: &[],
                data,
                may_be_long: bytes.len() == 8,
            }),
        }
    }

    /// What [`Schema::decode`](crate::Schema::decode) takes.
    pub fn data(&self) -> Cow<'a, [u8]> {
        match self.indexes {
            [] => self.data.into(),
            indexes => [indexes, self.data].concat().into(),
        }
    }
}

/// `data` with `id` in front.
pub fn frame(id: i32, data: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), data].concat()
}

#[inline]
fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest)),
        (1, rest) => {
            rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest))
        }
        _ => None,
    }
}

impl Guid {
    /// In any letter case, with or without hyphens.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.replace('-', "");
        let is_hex = digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        u128::from_str_radix(&digits, 16).ok().filter(|_| is_hex).map(|it| Self(it.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(
            out,
            "{}-{}-{}-{}-{}",
            &hex[..8],
            &hex[8..12],
            &hex[12..16],
            &hex[16..20],
            &hex[20..]
        )
    }
}
