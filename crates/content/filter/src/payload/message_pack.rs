//! Converts MessagePack to JSON and keeps the order of members. Binary data becomes a hex string, and all keys become strings.

use std::fmt::{self, Write as _};
use std::io::Cursor;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use super::Decoded;

const DEPTH_MAX: usize = 64;

/// Larger values stay bytes. Their JSON can be six times as long.
const BYTES_MAX: usize = 4 << 20;

/// Appends one value.
struct Json<'a> {
    text: &'a mut String,
    /// A key must be plain, because its quotes would be escaped again at each level.
    is_key: bool,
}

pub(super) fn decode(bytes: &[u8]) -> Option<Decoded> {
    // Only maps and arrays are recognised, because almost any byte is a valid value of some other type.
    if bytes.len() > BYTES_MAX || !matches!(bytes.first()?, 0x80..=0x9f | 0xdc..=0xdf) {
        return None;
    }
    let mut reader = rmp_serde::Deserializer::new(Cursor::new(bytes));
    reader.set_max_depth(DEPTH_MAX);
    let mut json = String::new();
    Json { text: &mut json, is_key: false }.deserialize(&mut reader).ok()?;
    let is_whole = reader.position() == bytes.len() as u64;
    is_whole.then(|| Decoded { format: "MessagePack".to_owned(), json })
}

impl Json<'_> {
    fn plain<E: Error>(self, value: impl Into<Value>) -> Result<(), E> {
        match value.into() {
            value if self.is_key && !value.is_string() => write!(self.text, "\"{value}\""),
            value => write!(self.text, "{value}"),
        }
        .map_err(E::custom)
    }

    fn open<E: Error>(&mut self, bracket: char) -> Result<(), E> {
        self.text.push(bracket);
        if self.is_key { Err(E::custom("a key is a map or an array")) } else { Ok(()) }
    }

    fn inner(&mut self, is_key: bool) -> Json<'_> {
        Json { text: self.text, is_key }
    }

    fn close(self, bracket: char) {
        if self.text.ends_with(',') {
            self.text.pop();
        }
        self.text.push(bracket);
    }
}

impl<'de> DeserializeSeed<'de> for Json<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Json<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("MessagePack")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.plain(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.plain(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.plain(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.plain(value)
    }

    /// Writes the shortest decimal form, so that the float 0.1 equals the constant 0.1.
    fn visit_f32<E: Error>(self, value: f32) -> Result<(), E> {
        self.plain(value.to_string().parse::<f64>().map_err(E::custom)?)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.plain(value)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.plain(value)
    }

    fn visit_bytes<E: Error>(self, value: &[u8]) -> Result<(), E> {
        self.plain(hex::encode(value))
    }

    /// An extension, such as a timestamp: its type and its bytes.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<(), D::Error> {
        self.deserialize(inner)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        self.open('[')?;
        while items.next_element_seed(self.inner(false))?.is_some() {
            self.text.push(',');
        }
        self.close(']');
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<(), A::Error> {
        self.open('{')?;
        while members.next_key_seed(self.inner(true))?.is_some() {
            self.text.push(':');
            members.next_value_seed(self.inner(false))?;
            self.text.push(',');
        }
        self.close('}');
        Ok(())
    }
}
