//! A record as `consume --output json` writes it.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value};
use thalweg_types::Timestamp;

/// Where the record was; it says nothing about where it goes.
const IGNORED: [&str; 3] = ["topic", "partition", "offset"];

/// `None` is null.
type Nullable = Option<Vec<u8>>;

#[derive(Debug)]
pub(super) struct Record {
    pub(super) timestamp: Option<Timestamp>,
    pub(super) key: Nullable,
    pub(super) value: Nullable,
    pub(super) headers: Vec<(Vec<u8>, Nullable)>,
}

/// The fields of an object that have not been read yet.
struct Fields(Map<String, Value>);

/// `Err` says what is wrong. A missing value is an error: it would delete its key from a compacted topic.
pub(super) fn parse(line: &[u8]) -> Result<Record, String> {
    let line = str::from_utf8(line).map_err(|_| "not UTF-8")?;
    let object = serde_json::from_str(line).map_err(|error| {
        // The parser has seen one line and calls it the first.
        let reason = error.to_string().replace(" at line 1 ", " at ");
        format!("not one JSON object on one line: {reason:.200}")
    })?;
    let mut fields = Fields(object);
    fields.0.retain(|name, _| !IGNORED.contains(&name.as_str()));
    let timestamp = match fields.0.remove("timestamp_ms") {
        None | Some(Value::Null) => None,
        Some(ms) => {
            Some(Timestamp(ms.as_i64().ok_or("`timestamp_ms` must be milliseconds since 1970")?))
        }
    };
    let headers = match fields.0.remove("headers") {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(headers)) => headers.into_iter().map(header).collect::<Result<_, _>>()?,
        Some(_) => return Err("`headers` must be a list".to_owned()),
    };
    let (key, value) = fields.key_and_value()?;
    Ok(Record { timestamp, key, value, headers })
}

fn header(header: Value) -> Result<(Vec<u8>, Nullable), String> {
    let Value::Object(object) = header else { return Err("a header must be an object".to_owned()) };
    let (key, value) =
        Fields(object).key_and_value().map_err(|reason| format!("in a header, {reason}"))?;
    Ok((key.ok_or("a header has no `key`")?, value))
}

impl Fields {
    fn key_and_value(mut self) -> Result<(Nullable, Nullable), String> {
        let (key, value) = (self.bytes("key")?, self.bytes("value")?);
        if let Some(name) = self.0.keys().next() {
            let name: String = name.chars().take(100).collect();
            return Err(format!(
                "unknown field {name:?}; to send each line as a value, leave out --input json"
            ));
        }
        Ok((key.flatten(), value.ok_or("`value` is missing; it may be null")?))
    }

    /// `None` if the field is there neither as text nor as base64.
    fn bytes(&mut self, name: &str) -> Result<Option<Nullable>, String> {
        let bytes = match (self.0.remove(name), self.0.remove(&format!("{name}_base64"))) {
            (None, None) => return Ok(None),
            (Some(Value::Null), None) => None,
            (Some(Value::String(text)), None) => Some(text.into_bytes()),
            (None, Some(Value::String(text))) => Some(
                BASE64_STANDARD
                    .decode(text)
                    .map_err(|error| format!("`{name}_base64`: {error}"))?,
            ),
            _ => {
                return Err(format!(
                    "expected either `{name}` as a string or null, or `{name}_base64`"
                ));
            }
        };
        Ok(Some(bytes))
    }
}
