//! What the bytes of a key or value say. Text needs no decoder; each binary format has one, which turns it into JSON.

mod message_pack;

use std::sync::Arc;

use message_pack::MessagePack;

/// Recognises one binary format.
pub trait Decoder: Send + Sync {
    /// `None` unless all of `bytes` is in this format. Time and output must be bounded by their length.
    fn decode(&self, bytes: &[u8]) -> Option<Decoded>;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// As people are told it.
    pub format: String,
    pub json: String,
}

/// Asked in their order. Cheap to clone.
#[derive(Clone)]
pub struct Decoders(Arc<[Box<dyn Decoder>]>);

/// As Kafka's `IntegerSerializer` and `LongSerializer` write them.
struct BigEndianInteger;

impl Decoders {
    /// `first` come before the built-in ones, which can only guess from the bytes.
    pub fn new(mut first: Vec<Box<dyn Decoder>>) -> Self {
        first.push(Box::new(MessagePack));
        first.push(Box::new(BigEndianInteger));
        Self(first.into())
    }

    /// `None` for text, and for bytes of an unknown format.
    pub fn decode(&self, bytes: &[u8]) -> Option<Decoded> {
        match as_text(bytes) {
            Some(_) => None,
            None => self.0.iter().find_map(|decoder| decoder.decode(bytes)),
        }
    }
}

impl Default for Decoders {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl Decoder for BigEndianInteger {
    fn decode(&self, bytes: &[u8]) -> Option<Decoded> {
        let number = match bytes.len() {
            4 => i32::from_be_bytes(bytes.try_into().ok()?).into(),
            _ => i64::from_be_bytes(bytes.try_into().ok()?),
        };
        let format = format!("{}-bit integer", 8 * bytes.len());
        Some(Decoded { format, json: number.to_string() })
    }
}

/// UTF-8 that does not begin with a control character, as small integers and most framed formats do.
pub(crate) fn as_text(bytes: &[u8]) -> Option<&str> {
    let is_control =
        |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace() && *byte != 0x1b;
    str::from_utf8(bytes).ok().filter(|_| !bytes.iter().take(8).any(is_control))
}
