//! From JSON to a record.

use std::borrow::Cow;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::{Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use thalweg_types::Timestamp;

/// More than a server takes. It only bounds the memory for reading them.
const HEADERS_MAX: usize = 100_000;

/// Together they say where a record was read, and nothing about where it is written.
const PLACE: [&str; 3] = ["topic", "partition", "offset"];

/// They only repeat the key and the value.
const DECODED: [&str; 2] = ["decoded_key", "decoded_value"];

/// `None` is null.
pub type Nullable<'a> = Option<Cow<'a, [u8]>>;

#[derive(Debug, PartialEq, Eq)]
pub struct Parsed<'a> {
    pub timestamp: Option<Timestamp>,
    pub key: Nullable<'a>,
    pub value: Nullable<'a>,
    pub headers: Vec<(Cow<'a, [u8]>, Nullable<'a>)>,
}

#[derive(Debug, PartialEq, Eq, derive_more::From, derive_more::Display)]
pub enum Invalid {
    /// The object was probably meant as a value. Has the field's name, shortened.
    #[display("unknown field {_0:?}")]
    UnknownField(String),
    #[from]
    Other(String),
}

/// The fields of a record or a header, not yet read.
#[derive(Default)]
struct Fields<'a> {
    key: Option<&'a RawValue>,
    key_base64: Option<&'a RawValue>,
    value: Option<&'a RawValue>,
    value_base64: Option<&'a RawValue>,
    headers: Option<&'a RawValue>,
    timestamp_ms: Option<&'a RawValue>,
    /// Which of [`PLACE`] it has.
    place: [bool; 3],
    unknown: Option<String>,
}

/// Borrowed unless it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

struct FieldsVisitor;
struct ItemsVisitor(usize);

/// A missing value is an error: it would delete its key from a compacted topic.
pub fn parse(text: &str) -> Result<Parsed<'_>, Invalid> {
    parse_with_place(text).map(|(parsed, _)| parsed)
}

/// Also names a `topic`, `partition` or `offset` that stands without the other two. Its author expects it to have an effect, and it has none.
pub fn parse_with_place(text: &str) -> Result<(Parsed<'_>, Option<&'static str>), Invalid> {
    let fields: Fields<'_> = serde_json::from_str(text).map_err(|error| {
        // The parser has seen one line and calls it the first.
        let reason = error.to_string().replace(" at line 1 ", " at ");
        format!("not one JSON object on one line: {reason:.200}")
    })?;
    let (key, value) = fields.key_and_value()?;
    let timestamp = match given(fields.timestamp_ms).map(|ms| ms.parse().map(Timestamp)) {
        Some(Err(_)) => return Err("`timestamp_ms` must be milliseconds since 1970".into()),
        parsed => parsed.and_then(Result::ok),
    };
    let headers = given(fields.headers).map_or(Ok(Vec::new()), |list| items(list, HEADERS_MAX));
    let headers =
        headers.map_err(|_| r#"`headers` must be a list such as [{"key": "a", "value": "b"}]"#)?;
    let headers = headers.into_iter().map(header).collect::<Result<_, _>>()?;
    let named = PLACE.into_iter().zip(fields.place).find_map(|(name, has)| has.then_some(name));
    Ok((Parsed { timestamp, key, value, headers }, named.filter(|_| fields.place != [true; 3])))
}

/// The items of a JSON list, each as it is written.
pub fn items(list: &str, count_max: usize) -> serde_json::Result<Vec<&str>> {
    let mut reader = serde_json::Deserializer::from_str(list);
    let items = (&mut reader).deserialize_seq(ItemsVisitor(count_max))?;
    reader.end().map(|()| items)
}

fn given(field: Option<&RawValue>) -> Option<&str> {
    field.map(RawValue::get).filter(|text| *text != "null")
}

fn header(text: &str) -> Result<(Cow<'_, [u8]>, Nullable<'_>), Invalid> {
    let fields: Fields<'_> = serde_json::from_str(text)
        .map_err(|_| "a header must be an object with each field once")?;
    if fields.headers.or(fields.timestamp_ms).is_some() || fields.place != [false; 3] {
        return Err("a header has only `key` and `value`, or their forms in base64".into());
    }
    let (key, value) = fields.key_and_value().map_err(|it| format!("in a header, {it}"))?;
    Ok((key.ok_or("a header has no `key`")?, value))
}

impl<'a> Fields<'a> {
    fn key_and_value(&self) -> Result<(Nullable<'a>, Nullable<'a>), Invalid> {
        if let Some(name) = &self.unknown {
            return Err(Invalid::UnknownField(name.clone()));
        }
        let key = bytes("key", self.key, self.key_base64)?;
        let value = bytes("value", self.value, self.value_base64)?;
        Ok((key.flatten(), value.ok_or("`value` is missing; it may be null")?))
    }
}

/// `None` if the field is there in neither form. A string gives its text, and any other JSON stays as it is written.
fn bytes<'a>(
    name: &str,
    plain: Option<&'a RawValue>,
    base64: Option<&'a RawValue>,
) -> Result<Option<Nullable<'a>>, String> {
    let text = |json| {
        let read = serde_json::from_str(json).map(|Text(text)| text);
        read.map_err(|error| format!("`{name}` is not text: {:.200}", error.to_string()))
    };
    let bytes = match (plain.map(RawValue::get), base64.map(RawValue::get)) {
        (None, None) => return Ok(None),
        (Some("null"), None) => None,
        (Some(json), None) if json.starts_with('"') => Some(match text(json)? {
            Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
            Cow::Owned(text) => Cow::Owned(text.into_bytes()),
        }),
        (Some(json), None) => Some(Cow::Borrowed(json.as_bytes())),
        (None, Some(json)) if json.starts_with('"') => {
            let decoded = BASE64_STANDARD.decode(&*text(json)?);
            Some(Cow::Owned(decoded.map_err(|error| format!("`{name}_base64`: {error}"))?))
        }
        _ => return Err(format!("expected either `{name}`, or `{name}_base64` as a string")),
    };
    Ok(Some(bytes))
}

impl<'a> Deserialize<'a> for Fields<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

impl<'a> Visitor<'a> for FieldsVisitor {
    type Value = Fields<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with a `value`")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Fields<'a>, A::Error> {
        let mut fields = Fields::default();
        while let Some(Text(name)) = map.next_key()? {
            let field = match &*name {
                "key" => &mut fields.key,
                "key_base64" => &mut fields.key_base64,
                "value" => &mut fields.value,
                "value_base64" => &mut fields.value_base64,
                "headers" => &mut fields.headers,
                "timestamp_ms" => &mut fields.timestamp_ms,
                other => {
                    if let Some(at) = PLACE.iter().position(|it| *it == other) {
                        fields.place[at] = true;
                    } else if !DECODED.contains(&other) {
                        fields.unknown.get_or_insert_with(|| other.chars().take(100).collect());
                    }
                    map.next_value::<IgnoredAny>()?;
                    continue;
                }
            };
            if field.replace(map.next_value()?).is_some() {
                return Err(A::Error::custom(format_args!("`{name}` is given twice")));
            }
        }
        Ok(fields)
    }
}

impl<'a> Visitor<'a> for ItemsVisitor {
    type Value = Vec<&'a str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut list: A) -> Result<Vec<&'a str>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element::<&RawValue>()? {
            if items.len() == self.0 {
                return Err(A::Error::custom(format_args!("more than {} items", self.0)));
            }
            items.push(item.get());
        }
        Ok(items)
    }
}

impl From<&str> for Invalid {
    fn from(reason: &str) -> Self {
        Self::Other(reason.to_owned())
    }
}
