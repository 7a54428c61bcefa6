//! Records as bytes on standard output.

use std::io::{self, Write};

use jiff::Timestamp as Instant;
use thalweg_notation::hidden;
use thalweg_notation::record_json::{Style, Written};
use thalweg_proto::consumer::v1::Decoded;
use thalweg_proto::registry::v1::DecodedRecord;
use thalweg_record::{Record, RecordHeader};
use thalweg_types::{Offset, Timestamp};

use super::arguments::{Consume, RecordFormat};
use super::format::{Format, Piece};

/// Characters of a key in the table; the value, which stands last, is never cut.
const KEY_COLUMN: usize = 16;
const TOPIC_COLUMN: usize = 20;

/// Writes one record after another in the form asked for.
#[derive(Debug)]
pub(super) enum Renderer {
    /// Value and delimiter, with the key in front if a separator is given. Null is written as nothing.
    Raw {
        key_separator: Option<Vec<u8>>,
        delimiter: Vec<u8>,
    },
    /// One object for each line. Bytes that are not UTF-8 are written in base64, in a field whose name ends with `_base64`.
    Json,
    Table {
        names_topics: bool,
    },
    Format(Format),
}

/// What is shown of a record, from the client, from a search or straight from a batch.
pub(crate) struct Shown<'a> {
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(super) headers: Vec<RecordHeader<'a>>,
    decoded: Option<&'a DecodedRecord>,
}

impl<'a> From<&Record<'a>> for Shown<'a> {
    fn from(record: &Record<'a>) -> Self {
        let Record { offset, timestamp, key, value, ref headers } = *record;
        Self { offset, timestamp, key, value, headers: headers.clone().collect(), decoded: None }
    }
}

impl<'a> From<&'a thalweg_client::Record> for Shown<'a> {
    fn from(record: &'a thalweg_client::Record) -> Self {
        let headers =
            record.headers.iter().map(|it| RecordHeader { key: it.name, value: it.value });
        Self {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: headers.collect(),
            decoded: None,
        }
    }
}

impl<'a> From<&'a thalweg_proto::consumer::v1::Record> for Shown<'a> {
    fn from(record: &'a thalweg_proto::consumer::v1::Record) -> Self {
        let headers = record.headers.iter();
        let headers =
            headers.map(|it| RecordHeader { key: it.key.as_bytes(), value: it.value.as_deref() });
        Self {
            offset: Offset(record.offset),
            timestamp: Timestamp(record.timestamp_ms),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: headers.collect(),
            decoded: None,
        }
    }
}

impl Renderer {
    pub(super) fn new(arguments: &Consume) -> Self {
        if let Some(format) = &arguments.format {
            return Self::Format(format.clone());
        }
        match arguments.output {
            RecordFormat::Raw => Self::Raw {
                key_separator: arguments.key_separator.clone().map(|text| text.0),
                delimiter: if arguments.no_delimiter {
                    Vec::new()
                } else {
                    arguments.delimiter.0.clone()
                },
            },
            RecordFormat::Json => Self::Json,
            RecordFormat::Table => Self::Table { names_topics: arguments.topics.len() != 1 },
        }
    }

    /// Writes the heading above the first record.
    pub(super) fn begin(&self, out: &mut impl Write) -> io::Result<()> {
        let Self::Table { names_topics } = self else { return Ok(()) };
        if *names_topics {
            write!(out, "{:<TOPIC_COLUMN$}  ", "TOPIC")?;
        }
        writeln!(
            out,
            "{:<9}  {:>12}  {:<24}  {:<KEY_COLUMN$}  VALUE",
            "PARTITION", "OFFSET", "TIMESTAMP", "KEY"
        )
    }

    pub(super) fn record(
        &self,
        out: &mut impl Write,
        (topic, partition): (&str, i32),
        record: &Shown<'_>,
    ) -> io::Result<()> {
        match self {
            Self::Raw { key_separator, delimiter } => {
                if let Some(separator) = key_separator {
                    out.write_all(record.key.unwrap_or_default())?;
                    out.write_all(separator)?;
                }
                out.write_all(record.value.unwrap_or_default())?;
                out.write_all(delimiter)
            }
            Self::Format(Format(pieces)) => pieces
                .iter()
                .try_for_each(|piece| record.write_piece(out, (topic, partition), piece)),
            Self::Json => {
                serde_json::to_writer(&mut *out, &record.as_json(topic, partition))?;
                out.write_all(b"\n")
            }
            Self::Table { names_topics } => {
                if *names_topics {
                    write!(out, "{topic:<TOPIC_COLUMN$}  ")?;
                }
                writeln!(
                    out,
                    "{partition:<9}  {:>12}  {:<24}  {:<KEY_COLUMN$}  {}",
                    record.offset,
                    time(record.timestamp),
                    shortened(&text(record.key)),
                    text(record.value)
                )?;
                record.headers.iter().try_for_each(|header| {
                    writeln!(out, "    header {}: {}", text(Some(header.key)), text(header.value))
                })
            }
        }
    }
}

impl<'a> Shown<'a> {
    /// With JSON in place of the bytes that were decoded.
    pub(crate) fn with(self, decoded: &'a DecodedRecord) -> Self {
        let json = |part: &'a Option<Decoded>| {
            part.as_ref().map(|it| it.json.as_bytes()).filter(|it| !it.is_empty())
        };
        let (key, value) = (json(&decoded.key).or(self.key), json(&decoded.value).or(self.value));
        Self { key, value, decoded: Some(decoded), ..self }
    }

    fn write_piece(
        &self,
        out: &mut impl Write,
        (topic, partition): (&str, i32),
        piece: &Piece,
    ) -> io::Result<()> {
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len().cast_signed());
        match piece {
            Piece::Bytes(bytes) => out.write_all(bytes),
            Piece::Topic => out.write_all(topic.as_bytes()),
            Piece::Partition => write!(out, "{partition}"),
            Piece::Offset => write!(out, "{}", self.offset.0),
            Piece::Timestamp => write!(out, "{}", self.timestamp.0),
            Piece::Key => out.write_all(self.key.unwrap_or_default()),
            Piece::KeyLength => write!(out, "{}", length(self.key)),
            Piece::Value => out.write_all(self.value.unwrap_or_default()),
            Piece::ValueLength => write!(out, "{}", length(self.value)),
            Piece::Headers => {
                let pair =
                    |it: &RecordHeader<'_>| [it.key, b"=", it.value.unwrap_or_default()].concat();
                out.write_all(&self.headers.iter().map(pair).collect::<Vec<_>>().join(&b','))
            }
        }
    }

    pub(crate) fn as_json(&self, topic: &'a str, partition: i32) -> Written<'a> {
        Written {
            topic,
            partition,
            offset: self.offset.0,
            timestamp_ms: self.timestamp.0,
            key: self.key,
            value: self.value,
            headers: self.headers.iter().map(|header| (header.key, header.value)).collect(),
            style: Style::Text,
            decoded: self.decoded,
        }
    }
}

/// Text that cannot upset a terminal: hidden characters are shown as escapes, and bytes that are not UTF-8 in hexadecimal.
pub(crate) fn text(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "(null)".to_owned() };
    match str::from_utf8(bytes) {
        Ok(text) => hidden::escaped(text, &[]),
        Err(_) => format!("0x{}", hex::encode(bytes)),
    }
}

pub(crate) fn shortened(text: &str) -> String {
    cut(text, KEY_COLUMN)
}

pub(crate) fn cut(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max - 3).chain("...".chars()).collect()
}

pub(crate) fn time(timestamp: Timestamp) -> String {
    match Instant::from_millisecond(timestamp.0) {
        Ok(instant) if timestamp != Timestamp::NONE => format!("{instant:.3}"),
        _ => "none".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use thalweg_record::{BatchBuilder, DecompressLimits, records};
    use thalweg_types::CompressionType;

    use super::*;

    fn rendered(renderer: &Renderer, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
        let header = RecordHeader { key: b"h", value: Some(b"\xff\x00") };
        let mut builder = BatchBuilder::new(CompressionType::None);
        builder.push(Timestamp(1500), key, value, &[header]).unwrap();
        let batch = builder.finish().unwrap();
        let decoded = records(&batch, &DecompressLimits::default()).unwrap();
        let record = decoded.iter().next().unwrap().unwrap();
        let mut out = Vec::new();
        renderer.begin(&mut out).unwrap();
        renderer.record(&mut out, ("t", 2), &Shown::from(&record)).unwrap();
        out
    }

    #[test]
    fn raw_output_is_the_value_byte_for_byte() {
        let raw = Renderer::Raw { key_separator: None, delimiter: b"\n".to_vec() };
        assert_eq!(rendered(&raw, Some(b"k"), Some(b"\x00\xffv\r")), b"\x00\xffv\r\n");
        assert_eq!(rendered(&raw, None, None), b"\n");
        let keyed = Renderer::Raw { key_separator: Some(b"=".to_vec()), delimiter: Vec::new() };
        assert_eq!(rendered(&keyed, Some(b"k"), Some(b"v")), b"k=v");
    }

    #[test]
    fn json_output_tells_null_from_empty_and_keeps_bytes_that_are_no_text() {
        let line = rendered(&Renderer::Json, None, Some(b"\xfe"));
        let facts: Value = serde_json::from_slice(&line).unwrap();
        assert_eq!(
            facts,
            json!({
                "topic": "t", "partition": 2, "offset": 0, "timestamp_ms": 1500,
                "key": null, "value_base64": "/g==",
                "headers": [{ "key": "h", "value_base64": "/wA=" }],
            })
        );
        let line = rendered(&Renderer::Json, Some(b""), Some(b"\"\n"));
        assert!(String::from_utf8(line).unwrap().contains(r#""key":"","value":"\"\n""#));
    }

    #[test]
    fn the_table_shows_control_characters_instead_of_sending_them() {
        let text = rendered(
            &Renderer::Table { names_topics: false },
            Some(&[b'k'; 40]),
            Some(b"a\x1b[2J\nb"),
        );
        let text = String::from_utf8(text).unwrap();
        let row = text.lines().nth(1).unwrap();
        assert_eq!(
            row,
            "2                     0  1970-01-01T00:00:01.500Z  kkkkkkkkkkkkk...  a\\u{1b}[2J\\nb"
        );
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), ["    header h: 0xff00"]);
    }
}
