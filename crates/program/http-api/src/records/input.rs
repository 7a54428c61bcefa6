//! The records in a body. All of it is read before anything is written, so a mistake anywhere stores nothing.

use std::borrow::Cow;

use bytes::Bytes;
use http::StatusCode;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use thalweg_notation::record_json::{self, Invalid, Parsed};
use thalweg_proto::common::v1::Header;
use thalweg_proto::producer::v1::Record;

use crate::media::{self, ContentType};
use crate::problem::Problem;

/// As in a gRPC request.
pub(super) const RECORDS_MAX: usize = 100_000;

/// The limit on the total size of the query's key and headers, which are repeated for every line.
const REPEATED_BYTES_MAX: usize = 16 << 20;

/// It begins each text of a JSON sequence (RFC 7464).
const RECORD_SEPARATOR: u8 = 0x1e;

const BYTE_ORDER_MARK: char = '\u{feff}';

const NOT_TEXT: &str = "the body is not text in UTF-8, and its lines are stored byte for byte; to convert them, name the charset";

pub(super) const SHAPES: [(&str, Shape); 4] = [
    ("record", Shape::Record),
    ("value", Shape::Value),
    ("lines", Shape::Lines),
    ("whole", Shape::Whole),
];

/// What the parameter `as` says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// Each piece of JSON is a record that has a value.
    Record,
    /// Each piece of JSON is a value.
    Value,
    /// Each line is a value, whatever the type.
    Lines,
    /// The body is one value, whatever the type.
    Whole,
}

pub(super) struct Input {
    pub(super) content_type: ContentType,
    pub(super) shape: Option<Shape>,
    /// The key and the headers of the query, for each value.
    pub(super) template: Record,
}

/// The records, and a warning if the sender probably meant something else.
type Read = (Vec<Record>, Option<String>);

#[derive(Deserialize)]
struct HasRecords {
    #[serde(rename = "records")]
    _records: IgnoredAny,
}

/// What a GET returns. Clients of Confluent's REST Proxy send the same, and some name the schemas that they do not have.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Page<'a> {
    #[serde(borrow)]
    records: &'a RawValue,
    #[serde(rename = "next")]
    _next: Option<IgnoredAny>,
    #[serde(rename = "at_end")]
    _at_end: Option<IgnoredAny>,
    key_schema: Option<IgnoredAny>,
    key_schema_id: Option<IgnoredAny>,
    value_schema: Option<IgnoredAny>,
    value_schema_id: Option<IgnoredAny>,
}

impl Input {
    pub(super) fn records(&self, body: &Bytes) -> Result<Read, Problem> {
        let media_type = self.content_type.media_type.as_str();
        let is_lines =
            media::JSON_LINES_NAMES.contains(&media_type) || media_type == media::JSON_SEQUENCE;
        let whole = || vec![self.with_value(body.clone())];
        match (self.shape, is_lines || media_type == media::JSON) {
            (Some(Shape::Whole), _) => Ok((whole(), None)),
            (Some(Shape::Lines), _) => self.of_lines(body),
            (Some(Shape::Record), false) => Err(Problem::media(
                "as=record needs Content-Type: application/json or application/x-ndjson",
            )),
            (_, false) => Ok((whole(), doubt_about_whole(media_type, body))),
            (None | Some(Shape::Record), true) if self.template != Record::default() => {
                Err(Problem::input(
                    "key and header go with as=value; a record in JSON has its own `key` and `headers`",
                ))
            }
            (_, true) => self.of_json(is_lines, &self.content_type.decode(body)?, body),
        }
    }

    fn of_lines(&self, body: &Bytes) -> Result<Read, Problem> {
        let (text, doubt) = match self.content_type.decode(body) {
            Ok(text) => (Some(text), None),
            // A shipper would lose its whole batch for one line of a log that is not UTF-8.
            Err(problem)
                if problem.status == StatusCode::BAD_REQUEST && self.content_type.is_utf8(body) =>
            {
                (None, Some(NOT_TEXT.to_owned()))
            }
            Err(problem) => return Err(problem),
        };
        let lines = lines(text.as_ref().map_or(&body[..], |text| text.as_bytes()), b'\n');
        let lines = self.counted(lines.map(|(_, line)| line))?.into_iter();
        Ok((lines.map(|line| self.with_value(kept(line.into(), body))).collect(), doubt))
    }

    fn of_json(&self, is_lines: bool, text: &str, body: &Bytes) -> Result<Read, Problem> {
        let (unit, pieces) = if is_lines {
            let is_sequence = text.as_bytes().first() == Some(&RECORD_SEPARATOR);
            let (text, unit, end) = if is_sequence {
                (&text[1..], "record", RECORD_SEPARATOR)
            } else {
                (text, "line", b'\n')
            };
            // Text is cut only at ASCII here, so each line is UTF-8.
            let lines = lines(text.as_bytes(), end).map(|(number, line)| {
                (number, str::from_utf8(line.trim_ascii()).unwrap_or_default())
            });
            (unit, self.counted(lines)?)
        } else {
            ("record", self.counted((1..).zip(self.documents(text)?))?)
        };
        let (mut records, mut doubt) = (Vec::with_capacity(pieces.len()), None);
        for (number, piece) in pieces {
            let (record, ignored) = self.record(piece, body).map_err(|invalid| {
                let advice = match invalid {
                    Invalid::UnknownField(_) => "; to store the JSON itself, add ?as=value",
                    Invalid::Other(_) => "",
                };
                Problem::input(format!("{unit} {number}: {invalid}{advice}; nothing was stored"))
            })?;
            records.push(record);
            if let (None, Some(name)) = (&doubt, ignored) {
                doubt = Some(format!(
                    "{unit} {number}: `{name}` is ignored; the path names the topic, and the \
                     parameter partition or the key chooses the partition"
                ));
            }
        }
        Ok((records, doubt))
    }

    /// Refuses a body with no piece, or with too many.
    fn counted<T>(&self, pieces: impl Iterator<Item = T>) -> Result<Vec<T>, Problem> {
        let pieces: Vec<_> = pieces.take(RECORDS_MAX + 1).collect();
        let headers_bytes = self.template.headers.len() * size_of::<Header>();
        let repeated_bytes = prost::Message::encoded_len(&self.template) + headers_bytes;
        match pieces.len() {
            0 => Err(Problem::input("the body has no record")),
            count if count > RECORDS_MAX => {
                Err(Problem::too_large(format!("the body has more than {RECORDS_MAX} records")))
            }
            count if repeated_bytes.saturating_mul(count) > REPEATED_BYTES_MAX => {
                Err(Problem::too_large("key and header are too large for so many lines"))
            }
            _ => Ok(pieces),
        }
    }

    /// One document, the items of a list, or the records of a page. Values may also be objects that follow each other.
    fn documents<'a>(&self, text: &'a str) -> Result<Vec<&'a str>, Problem> {
        let is_value = self.shape == Some(Shape::Value);
        let whole = match serde_json::from_str::<&RawValue>(text) {
            Ok(whole) => whole.get(),
            Err(error) if is_value && is_trailing(&error) => return objects(text, &error),
            Err(error) => return Err(unreadable(&error)),
        };
        let list = match whole.starts_with('[') {
            true => whole,
            false if is_value || serde_json::from_str::<HasRecords>(whole).is_err() => {
                return Ok(vec![whole]);
            }
            false => records_of_page(whole)?,
        };
        record_json::items(list, RECORDS_MAX).map_err(|error| unreadable(&error))
    }

    /// With the name of a field that has no effect.
    fn record(&self, json: &str, body: &Bytes) -> Result<(Record, Option<&'static str>), Invalid> {
        let keep = |bytes| kept(bytes, body);
        if self.shape == Some(Shape::Value) {
            let value = serde_json::from_str::<&RawValue>(json).map_err(|error| {
                let reason = error.to_string().replace(" at line 1 ", " at ");
                format!("not JSON: {reason}; lines of text need ?as=lines")
            })?;
            return Ok((self.with_value(keep(value.get().as_bytes().into())), None));
        }
        let (Parsed { timestamp, key, value, headers }, ignored) =
            record_json::parse_with_place(json)?;
        let headers = headers.into_iter().map(|(key, value)| {
            let key = String::from_utf8(key.into_owned());
            Ok(Header {
                key: key.map_err(|_| "a header's key is not UTF-8")?,
                value: value.map(keep),
            })
        });
        let record = Record {
            key: key.map(keep),
            value: value.map(keep),
            headers: headers.collect::<Result<_, Invalid>>()?,
            timestamp_ms: timestamp.map(|time| time.0),
        };
        Ok((record, ignored))
    }

    fn with_value(&self, value: Bytes) -> Record {
        Record { value: Some(value), ..self.template.clone() }
    }
}

/// Parts that lie in `body` are not copied.
fn kept(bytes: Cow<'_, [u8]>, body: &Bytes) -> Bytes {
    match bytes {
        Cow::Borrowed(part) if body.as_ptr_range().contains(&part.as_ptr()) => body.slice_ref(part),
        other => other.into_owned().into(),
    }
}

fn records_of_page(json: &str) -> Result<&str, Problem> {
    let page: Page<'_> = serde_json::from_str(json).map_err(|error| {
        let reason = error.to_string();
        let reason = reason.split(", expected").next().unwrap_or_default();
        Problem::input(format!(
            "{reason:.140} beside `records`; to store the JSON itself, add ?as=value; nothing was stored"
        ))
    })?;
    let schemas = [
        ("key_schema", page.key_schema),
        ("key_schema_id", page.key_schema_id),
        ("value_schema", page.value_schema),
        ("value_schema_id", page.value_schema_id),
    ];
    match schemas.iter().find(|(_, given)| given.is_some()) {
        Some((name, _)) => Err(Problem::input(format!(
            "`{name}` needs a Content-Type such as application/vnd.kafka.avro.v2+json; nothing was stored"
        ))),
        None => Ok(page.records.get()),
    }
}

/// Several lists could mean a value for each list or for each item, so they keep `refusal`.
fn objects<'a>(text: &'a str, refusal: &serde_json::Error) -> Result<Vec<&'a str>, Problem> {
    let object = |read: serde_json::Result<&'a RawValue>| {
        let json = read.map_err(|error| unreadable(&error))?.get();
        json.starts_with('{').then_some(json).ok_or_else(|| unreadable(refusal))
    };
    serde_json::Deserializer::from_str(text).into_iter().take(RECORDS_MAX + 1).map(object).collect()
}

fn is_trailing(error: &serde_json::Error) -> bool {
    error.to_string().starts_with("trailing characters")
}

fn unreadable(error: &serde_json::Error) -> Problem {
    let advice = if is_trailing(error) {
        "; JSON lines need Content-Type: application/x-ndjson"
    } else {
        ""
    };
    let reason = error.to_string();
    Problem::input(format!("cannot read the JSON: {reason:.200}{advice}; nothing was stored"))
}

/// A log shipper that sends no JSON content type would otherwise not learn that its batch has become one record.
fn doubt_about_whole(media_type: &str, body: &[u8]) -> Option<String> {
    let text = str::from_utf8(body).unwrap_or_default().trim_start_matches(BYTE_ORDER_MARK).trim();
    let (what, cure) = if media_type.starts_with("multipart/") {
        ("a form", "send only its file")
    } else if text.starts_with('[') && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        ("a JSON list", "for a record of each item, send application/json with as=value")
    } else if text.contains(['\n', '\r']) {
        ("several lines", "for a record of each line, add as=lines")
    } else {
        return None;
    };
    Some(format!(
        "the body is {what}, and all of it is one record; {cure}, or confirm with as=whole"
    ))
}

/// Those that are not blank, with their numbers. Files that were joined have a byte-order mark before each part.
fn lines(text: &[u8], end: u8) -> impl Iterator<Item = (usize, &[u8])> {
    // One line of a log may have a carriage return within it, but it does not end with one.
    let end = if text.ends_with(b"\r") && !text.contains(&end) { b'\r' } else { end };
    let lines = text.split(move |byte| *byte == end).map(|line| {
        let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line);
        line.strip_suffix(b"\r").unwrap_or(line)
    });
    (1..).zip(lines).filter(|(_, line)| !line.trim_ascii().is_empty())
}
