//! From a record to JSON.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use memchr::{memchr, memchr2, memchr2_iter};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use thalweg_proto::consumer::v1::Decoded;
use thalweg_proto::registry::v1::DecodedRecord;

/// With fewer brackets, JSON cannot be nested too deeply for any reader.
const BRACKETS_UNCHECKED_MAX: usize = 100;

/// How keys and values are written. Bytes that are not UTF-8 are always in base64, in a field ending with `_base64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// Objects and lists stand as JSON, without their line breaks. Other text is a string.
    Json,
    /// All text is a string.
    Text,
    Base64,
}

/// A record, with its members in the order in which a reader looks for them.
pub struct Written<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
    pub style: Style,
    /// The key and the value as decoded by their schemas.
    pub decoded: Option<&'a DecodedRecord>,
}

struct Header<'a>(&'a [u8], Option<&'a [u8]>, Style);

impl Serialize for Written<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("topic", self.topic)?;
        map.serialize_entry("partition", &self.partition)?;
        map.serialize_entry("offset", &self.offset)?;
        map.serialize_entry("timestamp_ms", &self.timestamp_ms)?;
        let (key, value) =
            self.decoded.map(|it| (it.key.as_ref(), it.value.as_ref())).unwrap_or_default();
        part_entry(&mut map, ["key", "key_base64", "key_problem"], self.key, key, self.style)?;
        part_entry(
            &mut map,
            ["value", "value_base64", "value_problem"],
            self.value,
            value,
            self.style,
        )?;
        let headers = self.headers.iter().map(|(key, value)| Header(key, *value, self.style));
        map.serialize_entry("headers", &headers.collect::<Vec<_>>())?;
        map.end()
    }
}

impl Serialize for Header<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        bytes_entry(&mut map, ["key", "key_base64"], Some(self.0), Style::Text)?;
        bytes_entry(&mut map, ["value", "value_base64"], self.1, self.2)?;
        map.end()
    }
}

/// Decoded JSON is written as it is, even a number or a string. A part that could not be decoded is written as bytes, with the reason.
fn part_entry<M: SerializeMap>(
    map: &mut M,
    [name, base64_name, problem_name]: [&str; 3],
    bytes: Option<&[u8]>,
    decoded: Option<&Decoded>,
    style: Style,
) -> Result<(), M::Error> {
    if let Some(json) = decoded.and_then(|it| serde_json::from_str::<&RawValue>(&it.json).ok()) {
        return map.serialize_entry(name, json);
    }
    bytes_entry(
        map,
        [name, base64_name],
        bytes,
        if decoded.is_some() { Style::Base64 } else { style },
    )?;
    decoded.map_or(Ok(()), |it| map.serialize_entry(problem_name, &it.problem))
}

fn bytes_entry<M: SerializeMap>(
    map: &mut M,
    [name, base64_name]: [&str; 2],
    bytes: Option<&[u8]>,
    style: Style,
) -> Result<(), M::Error> {
    let Some(bytes) = bytes else { return map.serialize_entry(name, &()) };
    let Some(text) = str::from_utf8(bytes).ok().filter(|_| style != Style::Base64) else {
        return map.serialize_entry(base64_name, &BASE64_STANDARD.encode(bytes));
    };
    match (style == Style::Json).then(|| embeddable(text)).flatten() {
        Some(json) => map.serialize_entry(name, &json),
        None => map.serialize_entry(name, text),
    }
}

/// Only objects and lists, so that a topic of text does not give a number for the line `404`.
fn embeddable(text: &str) -> Option<Cow<'_, RawValue>> {
    if !text.trim_ascii_start().starts_with(['{', '[']) {
        return None;
    }
    let json: &RawValue = serde_json::from_str(text).ok()?;
    // Deep nesting or half of a surrogate pair would make many readers fail on the whole response.
    let is_deep = memchr2_iter(b'{', b'[', text.as_bytes()).nth(BRACKETS_UNCHECKED_MAX).is_some();
    if is_deep || memchr(b'\\', text.as_bytes()).is_some() && text.contains("\\u") {
        serde_json::from_str::<Value>(text).ok()?;
    }
    // In valid JSON, a line break can only stand between two tokens.
    if memchr2(b'\r', b'\n', json.get().as_bytes()).is_some() {
        RawValue::from_string(json.get().replace(['\r', '\n'], "")).ok().map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(json))
    }
}
