//! Lines and JSON values to records, by the format of the input.

use memchr::memmem;
use serde::Deserialize;
use serde_json::Value;
use thalweg_client::Header;
use thalweg_notation::record_json::{self, Invalid, Parsed};

use super::arguments::{InputFormat, Produce};
use super::csv::Csv;
use super::documents::{self, Document};
use super::dumps;
use super::encoder::Encoder;
use super::outlet::{InputRecord, Sink, Stopped};
use super::text::{self, Text};
use super::timestamps::Timestamps;
use super::warnings::Warnings;

const IGNORED_PARTITION: &str = "has a `partition`, which is ignored without --keep-partitions; a record's key chooses its partition";

const OTHER_FORMATS: &str = "; other JSON needs --input rpk, --input kcat or --input documents";

pub(super) struct Records<'a> {
    pub(super) format: InputFormat,
    arguments: &'a Produce,
    /// `None` if the topic may not exist yet.
    partition_count: Option<usize>,
    key_separator: Option<memmem::Finder<'a>>,
    text: Text,
    csv: Csv,
    line_number: u64,
    /// Of the input since the last record.
    input_bytes: u64,
    warnings: Warnings,
    timestamps: Timestamps,
    sink: &'a mut dyn Sink,
    encoder: Option<&'a mut Encoder>,
}

impl<'a> Records<'a> {
    pub(super) fn new(
        arguments: &'a Produce,
        partition_count: Option<usize>,
        sink: &'a mut dyn Sink,
        encoder: Option<&'a mut Encoder>,
        warnings: Warnings,
    ) -> Self {
        let has_no_input = arguments.tombstone && arguments.record_key.is_some();
        Self {
            format: if has_no_input { InputFormat::Whole } else { arguments.input },
            arguments,
            partition_count,
            key_separator: arguments.key_separator.as_ref().map(|it| memmem::Finder::new(&it.0)),
            text: Text::default(),
            csv: Csv::new(arguments),
            line_number: 1,
            input_bytes: 0,
            warnings,
            timestamps: Timestamps::default(),
            sink,
            encoder,
        }
    }

    pub(super) fn warning_of(self, timestamps: Timestamps) -> Self {
        Self { timestamps, ..self }
    }

    /// Takes a line without its newline, which the last one may lack.
    pub(super) fn push(&mut self, bytes: &[u8], had_newline: bool) -> Result<(), Stopped> {
        let number = self.line_number;
        let content = match self.format {
            InputFormat::Raw | InputFormat::Whole => bytes,
            _ => self.text.content(number, bytes).map_err(Stopped::BadLine)?,
        };
        self.input_bytes += bytes.len() as u64 + u64::from(had_newline);
        match self.format {
            InputFormat::Json if content.trim_ascii().is_empty() => {}
            InputFormat::Json => {
                let parsed = parse_json(number, content).map_err(Stopped::BadLine)?;
                let matters = self.arguments.keep_partitions || self.warns_of_partition();
                self.send_dumped((parsed, matters.then(|| partition_in(content)).flatten()))?;
            }
            InputFormat::Csv => {
                if let Some((first, object)) = self.csv.push(number, content, &mut self.warnings)? {
                    self.line_number = first;
                    self.send_json(&object)?;
                }
            }
            // An empty file, saved with a byte-order mark.
            InputFormat::Text if content.is_empty() && !had_newline => {}
            // A blank line is no JSON.
            InputFormat::Text if content.trim_ascii().is_empty() && self.encoder.is_some() => {}
            // A blank line is no key.
            InputFormat::Text if content.is_empty() && self.arguments.tombstone => {}
            InputFormat::Text => {
                text::warn_if_odd(number, content, &mut self.warnings);
                self.send_plain(content)?;
            }
            _ => self.send_plain(content)?,
        }
        self.line_number = number + 1;
        Ok(())
    }

    pub(super) fn push_document(&mut self, document: &Document<'_>) -> Result<(), Stopped> {
        (self.line_number, self.input_bytes) = (document.line_number, document.input_bytes);
        let dumped = match self.format {
            InputFormat::Kcat => dumps::kcat(document)?,
            InputFormat::Rpk => dumps::rpk(document, &mut self.warnings)?,
            _ => return self.send_json(&document.compact()?),
        };
        self.send_dumped(dumped)
    }

    /// The input has ended.
    pub(super) fn finish(&self) -> Result<(), Stopped> {
        self.csv.finish()
    }

    pub(super) fn flush(&mut self) -> Result<(), Stopped> {
        let encoded = self.encoder.as_mut().map_or(Ok(()), |encoder| encoder.flush(self.sink));
        self.sink.flush().and(encoded)
    }

    /// Of the line that is being read, counted from 1.
    pub(super) fn line_number(&self) -> u64 {
        self.line_number
    }

    fn send_plain(&mut self, content: &[u8]) -> Result<(), Stopped> {
        let fixed_key = self.arguments.record_key.as_deref().map(str::as_bytes);
        let (key, value) = match &self.key_separator {
            None if self.arguments.tombstone => (fixed_key.or(Some(content)), None),
            None => (fixed_key, Some(content)),
            Some(separator) => match separator.find(content) {
                Some(end) => (content.get(..end), content.get(end + separator.needle().len()..)),
                None => {
                    let what = "lacks the --key-separator, so it is sent without a key";
                    self.warnings.give(self.line_number, what);
                    (None, Some(content))
                }
            },
        };
        self.send(InputRecord { key, value, ..InputRecord::default() })
    }

    fn send_json(&mut self, value: &[u8]) -> Result<(), Stopped> {
        let Some(field) = &self.arguments.key_field else { return self.send_plain(value) };
        let key = documents::key_in(value, field).map_err(Stopped::BadLine)?;
        self.send(InputRecord { key: Some(&key), value: Some(value), ..InputRecord::default() })
    }

    fn send_dumped(&mut self, (parsed, named): (Parsed<'_>, Option<i32>)) -> Result<(), Stopped> {
        let Parsed { timestamp, key, value, headers } = parsed;
        if let Some(time) = timestamp {
            self.timestamps.check(self.line_number, time, &mut self.warnings);
        }
        let partition = self.kept(named).map_err(Stopped::BadLine)?;
        let headers = headers.iter().map(|(name, value)| Header { name, value: value.as_deref() });
        let (key, value, headers) = (key.as_deref(), value.as_deref(), &Vec::from_iter(headers));
        self.send(InputRecord {
            partition,
            timestamp,
            key,
            value,
            headers,
            ..InputRecord::default()
        })
    }

    /// The partition that a record names, if it is to be kept.
    fn kept(&mut self, named: Option<i32>) -> Result<Option<i32>, String> {
        if !self.arguments.keep_partitions {
            if named.is_some() && self.warns_of_partition() {
                self.warnings.give(self.line_number, IGNORED_PARTITION);
            }
            return Ok(None);
        }
        let index = named.and_then(|it| usize::try_from(it).ok());
        let index = index.ok_or("--keep-partitions needs a `partition` with a number from 0")?;
        match self.partition_count.filter(|count| index >= *count) {
            Some(count) => {
                Err(format!("the topic has no partition {index}; it has {count}, numbered from 0"))
            }
            None => Ok(named),
        }
    }

    fn warns_of_partition(&self) -> bool {
        let is_chosen = self.arguments.partition.is_some() || self.arguments.partitioner.is_some();
        !is_chosen && self.partition_count > Some(1) && self.warnings.would_give(IGNORED_PARTITION)
    }

    /// Adds the record's place in the input, and the headers of `--header` after its own.
    fn send(&mut self, line: InputRecord<'_>) -> Result<(), Stopped> {
        let common = self.arguments.headers.iter().map(|header| Header {
            name: header.name.as_bytes(),
            value: Some(header.value.as_bytes()),
        });
        let headers = &Vec::from_iter(line.headers.iter().copied().chain(common));
        let input_bytes = std::mem::take(&mut self.input_bytes);
        let line = InputRecord { number: self.line_number, input_bytes, headers, ..line };
        match &mut self.encoder {
            Some(encoder) => encoder.push(&line, self.sink),
            None => self.sink.push(&line),
        }
    }
}

/// Negative if the field is not a partition's number. The search spares most lines without the field a second parse.
fn partition_in(line: &[u8]) -> Option<i32> {
    #[derive(Deserialize)]
    struct WithPartition {
        partition: Option<Value>,
    }
    memmem::find(line, br#""partition""#)?;
    let named = serde_json::from_slice::<WithPartition>(line).ok()?.partition?;
    Some(serde_json::from_value(named).unwrap_or(-1))
}

fn parse_json(number: u64, line: &[u8]) -> Result<Parsed<'_>, String> {
    let text = str::from_utf8(line).map_err(|_| Invalid::from("not UTF-8"));
    text.and_then(record_json::parse).map_err(|invalid| {
        let advice = match invalid {
            Invalid::UnknownField(_) => "; to send each line as a value, leave out --input json",
            Invalid::Other(_) => "",
        };
        // A file of another format fails in its first line.
        format!("{invalid}{advice}{}", if number == 1 { OTHER_FORMATS } else { "" })
    })
}
