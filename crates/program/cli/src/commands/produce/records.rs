//! Lines to records, by the format of the input.

use std::ops::Range;

use memchr::memmem;
use serde::Deserialize;
use serde::de::IgnoredAny;
use thalweg_client::Header;
use thalweg_notation::record_json::{self, Invalid, Parsed};

use super::arguments::{InputFormat, Produce};
use super::encoder::Encoder;
use super::outlet::{Line, Outlet, Stopped};
use super::text::Text;
use crate::arguments::values;

/// As seconds, these are the years from 1973 on. As milliseconds, they are the first months of 1970.
const LIKELY_SECONDS: Range<i64> = 100_000_000..10_000_000_000;

pub(super) struct Records {
    format: InputFormat,
    key_separator: Option<memmem::Finder<'static>>,
    key: Option<String>,
    is_tombstone: bool,
    /// Headers that are added to every record, after its own.
    headers: Vec<values::Header>,
    text: Text,
    line_number: u64,
    has_warned_of_seconds: bool,
    has_warned_of_separator: bool,
    /// Set until a warning is given, if records can land in another partition than their line names.
    partition_member: Option<memmem::Finder<'static>>,
    outlet: Outlet,
    encoder: Option<Encoder>,
}

impl Records {
    pub(super) fn new(
        arguments: &Produce,
        partition_count: usize,
        outlet: Outlet,
        encoder: Option<Encoder>,
    ) -> Self {
        let separator = arguments.key_separator.as_ref();
        Self {
            format: if arguments.tombstone && arguments.record_key.is_some() {
                InputFormat::Whole
            } else {
                arguments.input
            },
            key: arguments.record_key.clone(),
            is_tombstone: arguments.tombstone,
            key_separator: separator.map(|text| memmem::Finder::new(&text.0).into_owned()),
            headers: arguments.headers.clone(),
            text: Text::default(),
            line_number: 1,
            has_warned_of_seconds: false,
            has_warned_of_separator: false,
            partition_member: (arguments.partition.is_none() && partition_count > 1)
                .then(|| memmem::Finder::new(r#""partition""#)),
            outlet,
            encoder,
        }
    }

    /// Whether all of the input makes one record, even if it is empty.
    pub(super) fn is_one(&self) -> bool {
        self.format == InputFormat::Whole
    }

    /// Takes a line without its newline, which the last one may lack.
    pub(super) fn push(&mut self, bytes: &[u8], had_newline: bool) -> Result<(), Stopped> {
        let number = self.line_number;
        let content = match self.format {
            InputFormat::Raw | InputFormat::Whole => bytes,
            InputFormat::Text | InputFormat::Json => {
                self.text.content(number, bytes).map_err(Stopped::BadLine)?
            }
        };
        let common = self.headers.iter().map(|header| Header {
            name: header.name.as_bytes(),
            value: Some(header.value.as_bytes()),
        });
        let input_bytes = bytes.len() as u64 + u64::from(had_newline);
        let line = Line { number, input_bytes, ..Line::default() };
        match self.format {
            InputFormat::Json if content.trim_ascii().is_empty() => {}
            InputFormat::Json => {
                let Parsed { timestamp, key, value, headers } =
                    parse_json(content).map_err(Stopped::BadLine)?;
                let is_seconds = timestamp.is_some_and(|time| LIKELY_SECONDS.contains(&time.0));
                if is_seconds && !std::mem::replace(&mut self.has_warned_of_seconds, true) {
                    eprintln!(
                        "thalweg: line {number} has a `timestamp_ms` that looks like seconds; it \
                         is sent as a time in 1970, so retention may delete the record at once"
                    );
                }
                if self
                    .partition_member
                    .take_if(|member| names_partition(member, content))
                    .is_some()
                {
                    eprintln!(
                        "thalweg: line {number} has a `partition`, which is ignored; a record's key \
                         or --partition chooses its partition"
                    );
                }
                let own =
                    headers.iter().map(|(name, value)| Header { name, value: value.as_deref() });
                let headers: Vec<_> = own.chain(common).collect();
                send(
                    &mut self.encoder,
                    &mut self.outlet,
                    &Line {
                        timestamp,
                        key: key.as_deref(),
                        value: value.as_deref(),
                        headers: &headers,
                        ..line
                    },
                )?;
            }
            // An empty file, saved with a byte-order mark.
            InputFormat::Text if content.is_empty() && !had_newline => {}
            // A blank line is no JSON.
            InputFormat::Text if content.trim_ascii().is_empty() && self.encoder.is_some() => {}
            // A blank line is no key.
            InputFormat::Text if content.is_empty() && self.is_tombstone => {}
            InputFormat::Text | InputFormat::Raw | InputFormat::Whole => {
                if self.format == InputFormat::Text {
                    self.text.warn_if_odd(number, content);
                }
                let (key, value) = match (self.key.as_deref(), self.is_tombstone) {
                    (Some(key), is_null) => (Some(key.as_bytes()), (!is_null).then_some(content)),
                    (None, true) => (Some(content), None),
                    (None, false) => {
                        let (key, value) = self.split_key(content);
                        (key, Some(value))
                    }
                };
                if key.is_none()
                    && self.key_separator.is_some()
                    && !std::mem::replace(&mut self.has_warned_of_separator, true)
                {
                    eprintln!(
                        "thalweg: line {number} lacks the --key-separator, so it is sent without a key"
                    );
                }
                let headers: Vec<_> = common.collect();
                send(
                    &mut self.encoder,
                    &mut self.outlet,
                    &Line { key, value, headers: &headers, ..line },
                )?;
            }
        }
        self.line_number += 1;
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Result<(), Stopped> {
        let encoded =
            self.encoder.as_mut().map_or(Ok(()), |encoder| encoder.flush(&mut self.outlet));
        self.outlet.flush().and(encoded)
    }

    /// Of the line that is being read, counted from 1.
    pub(super) fn line_number(&self) -> u64 {
        self.line_number
    }

    fn split_key<'a>(&self, line: &'a [u8]) -> (Option<&'a [u8]>, &'a [u8]) {
        let Some(separator) = &self.key_separator else { return (None, line) };
        let Some(end) = separator.find(line) else { return (None, line) };
        let (key, rest) = line.split_at(end);
        (Some(key), rest.get(separator.needle().len()..).unwrap_or_default())
    }
}

fn send(
    encoder: &mut Option<Encoder>,
    outlet: &mut Outlet,
    line: &Line<'_>,
) -> Result<(), Stopped> {
    match encoder {
        Some(encoder) => encoder.push(line, outlet),
        None => outlet.push(line),
    }
}

/// The search spares most lines a second parse.
fn names_partition(member: &memmem::Finder<'_>, line: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Place {
        partition: Option<IgnoredAny>,
    }
    member.find(line).is_some()
        && serde_json::from_slice(line).is_ok_and(|it: Place| it.partition.is_some())
}

fn parse_json(line: &[u8]) -> Result<Parsed<'_>, String> {
    let line = str::from_utf8(line).map_err(|_| "not UTF-8")?;
    record_json::parse(line).map_err(|invalid| match invalid {
        Invalid::UnknownField(_) => {
            format!("{invalid}; to send each line as a value, leave out --input json")
        }
        Invalid::Other(reason) => reason,
    })
}
