//! Finds text in a record, in any letter case and in linear time.

use regex::bytes::{Regex, RegexBuilder};
use thalweg_record::Record;
use thalweg_schema::framing::Part;

use crate::{Decoders, Invalid};

const TEXT_BYTES_MAX: usize = 256;

pub(crate) struct Text(Regex);

impl Text {
    pub(crate) fn new(text: &str) -> Result<Self, Invalid> {
        Invalid::check_length("text", text, TEXT_BYTES_MAX)?;
        // Patterns are compiled without Unicode tables, so other letters than ASCII's are spelled out.
        let any_case = |letter: char| match letter.is_ascii() {
            true => regex::escape(&letter.to_string()),
            false => format!("(?:{letter}|{}|{})", letter.to_lowercase(), letter.to_uppercase()),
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
            .any(|it| self.0.is_match(it))
            || [Part::Key, Part::Value]
                .into_iter()
                .filter_map(|part| decoders.by_schema(part, record)?.ok())
                .any(|decoded| self.0.is_match(decoded.json.as_bytes()))
    }
}
