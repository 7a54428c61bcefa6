//! The records in a body. All of it is read before anything is written, so a mistake anywhere stores nothing.

use std::borrow::Cow;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use thalweg_notation::record_json::{self, Invalid, Parsed};
use thalweg_proto::common::v1::Header;
use thalweg_proto::producer::v1::Record;

use crate::media::{self, ContentType};
use crate::problem::Problem;

/// As in a gRPC request.
const RECORDS_MAX: usize = 100_000;

/// What the key and the headers of the query may come to when every line has them.
const REPEATED_BYTES_MAX: usize = 16 << 20;

pub(super) struct Input {
    pub(super) content_type: ContentType,
    /// JSON is the value itself, and not a record that has one.
    pub(super) is_value: bool,
    /// The key and the headers of the query, for each value.
    pub(super) template: Record,
}

/// What a GET returns.
#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    records: &'a RawValue,
}

impl Input {
    pub(super) fn records(&self, body: &Bytes) -> Result<Vec<Record>, Problem> {
        let media_type = self.content_type.media_type.as_str();
        let is_lines = media::JSON_LINES_NAMES.contains(&media_type);
        if !is_lines && media_type != media::JSON {
            return Ok(vec![Record { value: Some(body.clone()), ..self.template.clone() }]);
        }
        if !self.is_value && self.template != Record::default() {
            return Err(Problem::input(
                "key and header go with as=value; a record in JSON has its own `key` and `headers`",
            ));
        }
        self.of_text(is_lines, &self.content_type.decode(body)?, body)
    }

    /// Parts of `text` that lie in `body` are not copied.
    fn of_text(&self, is_lines: bool, text: &str, body: &Bytes) -> Result<Vec<Record>, Problem> {
        let (unit, pieces) = match is_lines {
            true => ("line", lines(text)?),
            false => ("record", (1..).zip(self.documents(text)?).collect()),
        };
        if pieces.is_empty() {
            return Err(Problem::input("the body has no record"));
        }
        let headers_bytes = self.template.headers.len() * size_of::<Header>();
        let repeated_bytes = prost::Message::encoded_len(&self.template) + headers_bytes;
        if repeated_bytes.saturating_mul(pieces.len()) > REPEATED_BYTES_MAX {
            return Err(Problem::too_large("key and header are too large for so many lines"));
        }
        let record = |(number, piece)| {
            self.record(piece, body).map_err(|invalid| {
                let advice = match invalid {
                    Invalid::UnknownField(_) => "; to store the JSON itself, add ?as=value",
                    Invalid::Other(_) => "",
                };
                Problem::input(format!("{unit} {number}: {invalid}{advice}; nothing was stored"))
            })
        };
        pieces.into_iter().map(record).collect()
    }

    /// One object, the items of a list, or the records of a page.
    fn documents<'a>(&self, text: &'a str) -> Result<Vec<&'a str>, Problem> {
        let refuse = |error: serde_json::Error| {
            let advice = match error.to_string().starts_with("trailing characters") {
                true => "; JSON lines need Content-Type: application/x-ndjson",
                false => "",
            };
            Problem::input(format!("cannot read the JSON: {error}{advice}; nothing was stored"))
        };
        let whole = serde_json::from_str::<&RawValue>(text).map_err(refuse)?.get();
        let list = match whole.starts_with('[') {
            _ if self.is_value => None,
            true => Some(whole),
            false => serde_json::from_str::<Page<'_>>(whole).ok().map(|page| page.records.get()),
        };
        match list {
            Some(list) => record_json::items(list, RECORDS_MAX).map_err(refuse),
            None => Ok(vec![whole]),
        }
    }

    fn record(&self, json: &str, body: &Bytes) -> Result<Record, Invalid> {
        let keep = |bytes: Cow<'_, [u8]>| match bytes {
            Cow::Borrowed(part) if body.as_ptr_range().contains(&part.as_ptr()) => {
                body.slice_ref(part)
            }
            other => other.into_owned().into(),
        };
        if self.is_value {
            let value = serde_json::from_str::<&RawValue>(json).map_err(|error| {
                format!("not JSON: {}", error.to_string().replace(" at line 1 ", " at "))
            })?;
            let value = Some(keep(value.get().as_bytes().into()));
            return Ok(Record { value, ..self.template.clone() });
        }
        let Parsed { timestamp, key, value, headers } = record_json::parse(json)?;
        let headers = headers.into_iter().map(|(key, value)| {
            let key = String::from_utf8(key.into_owned());
            Ok(Header {
                key: key.map_err(|_| "a header's key is not UTF-8")?,
                value: value.map(keep),
            })
        });
        Ok(Record {
            key: key.map(keep),
            value: value.map(keep),
            headers: headers.collect::<Result<_, Invalid>>()?,
            timestamp_ms: timestamp.map(|time| time.0),
        })
    }
}

/// Those that are not blank, with their numbers. Files that were joined have a byte-order mark before each part.
fn lines(text: &str) -> Result<Vec<(usize, &str)>, Problem> {
    let trimmed = text.split('\n').map(|line| line.trim_start_matches('\u{feff}').trim_ascii());
    let filled = (1..).zip(trimmed).filter(|(_, line)| !line.is_empty());
    let lines: Vec<_> = filled.take(RECORDS_MAX + 1).collect();
    match lines.len() > RECORDS_MAX {
        true => Err(Problem::too_large(format!("the body has more than {RECORDS_MAX} records"))),
        false => Ok(lines),
    }
}
