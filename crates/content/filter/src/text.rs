//! Finds text in a record in linear time. It ignores letter case, and also matches text that JSON has escaped.

use memchr::memchr;
use regex::bytes::{Regex, RegexBuilder};
use thalweg_record::Record;
use thalweg_schema::framing::Part;

use crate::escapes::unescaped;
use crate::{Decoders, Invalid};

const TEXT_BYTES_MAX: usize = 256;

/// A log shipper puts a line of JSON into a string, which escapes it once more.
const ESCAPE_LEVELS_MAX: u32 = 3;

pub(crate) struct Text(Regex);

impl Text {
    pub(crate) fn new(text: &str) -> Result<Self, Invalid> {
        Invalid::check_length("text", text, TEXT_BYTES_MAX)?;
        // Patterns are compiled without Unicode tables, so other letters than ASCII's are spelled out.
        let any_case = |letter: char| {
            if letter.is_ascii() {
                regex::escape(&letter.to_string())
            } else {
                format!("(?:{letter}|{}|{})", letter.to_lowercase(), letter.to_uppercase())
            }
        };
        let pattern = format!("(?i){}", text.chars().map(any_case).collect::<String>());
        let built = RegexBuilder::new(&pattern).unicode(false).build();
        built.map(Self).map_err(|error| Invalid::Pattern { pattern, reason: error.to_string() })
    }

    pub(crate) fn is_in(&self, record: &Record<'_>, decoders: &Decoders) -> bool {
        let headers = record.headers.clone().flat_map(|header| [Some(header.key), header.value]);
        [record.key, record.value]
            .into_iter()
            .chain(headers)
            .flatten()
            .any(|it| self.is_within(it, ESCAPE_LEVELS_MAX))
            || [Part::Key, Part::Value]
                .into_iter()
                .filter_map(|part| decoders.by_schema(part, record)?.ok())
                .any(|decoded| self.is_within(decoded.json.as_bytes(), ESCAPE_LEVELS_MAX))
    }

    fn is_within(&self, bytes: &[u8], levels: u32) -> bool {
        if self.0.is_match(bytes) {
            return true;
        }
        let plain = (levels > 0 && memchr(b'\\', bytes).is_some()).then(|| unescaped(bytes));
        plain.is_some_and(|plain| plain.len() < bytes.len() && self.is_within(&plain, levels - 1))
    }
}
