//! A record as a line of a file. No format gives a spreadsheet a formula to run.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jiff::Timestamp;
use thalweg_notation::record_json::{Style, Written};
use thalweg_proto::consumer::v1::{FoundRecord, Record};
use thalweg_proto::registry::v1::DecodedRecord;

use crate::field::{Content, Field, Part};
use crate::problem::Problem;

pub(super) enum Format {
    /// As `consume --output json` prints it, so `produce --input json` reads it.
    Raw,
    /// The same, but JSON stands as JSON, and so does what was decoded.
    JsonLines,
    /// With a column for each of these fields.
    Csv(Vec<Field>),
}

impl Format {
    pub(super) fn named(name: &str, fields: Vec<Field>) -> Result<Self, Problem> {
        match name {
            "" => Ok(Self::Raw),
            "jsonl" => Ok(Self::JsonLines),
            "csv" => {
                Ok(Self::Csv([vec![Part::Key.whole()], fields, vec![Part::Value.whole()]].concat()))
            }
            _ => Err(Problem::input(format!("{name:.40?} is not a format: expected csv or jsonl"))),
        }
    }

    /// The extension and the media type.
    pub(super) fn file_type(&self) -> (&'static str, &'static str) {
        match self {
            Self::Csv(_) => ("csv", "text/csv; charset=utf-8"),
            _ => ("jsonl", "application/jsonl"),
        }
    }

    /// Without the byte-order mark, Excel would not read UTF-8.
    pub(super) fn beginning(&self) -> String {
        let Self::Csv(fields) = self else { return String::new() };
        let names: String = fields.iter().map(|field| cell(&field.to_string()) + ",").collect();
        format!("\u{feff}partition,offset,time,{names}headers\r\n")
    }

    pub(super) fn line(&self, found: &FoundRecord) -> String {
        let Some(record) = &found.record else { return String::new() };
        let decoded =
            DecodedRecord { key: found.decoded_key.clone(), value: found.decoded_value.clone() };
        let (style, decoded) = match self {
            Self::Raw => (Style::Text, None),
            Self::JsonLines => (Style::Json, Some(&decoded)),
            Self::Csv(fields) => return csv_line(found, record, fields),
        };
        let written = Written {
            topic: &found.topic,
            partition: found.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: record
                .headers
                .iter()
                .map(|it| (it.key.as_bytes(), it.value.as_deref()))
                .collect(),
            style,
            decoded,
        };
        without_formulas(&serde_json::to_string(&written).expect("text and numbers")) + "\n"
    }
}

fn csv_line(found: &FoundRecord, record: &Record, fields: &[Field]) -> String {
    let text = |content: Option<Content<'_>>| match content {
        Some(Content::Binary(bytes)) => format!("base64:{}", BASE64_STANDARD.encode(bytes)),
        Some(content) => String::from_utf8_lossy(content.bytes()).into_owned(),
        None => String::new(),
    };
    let time = Timestamp::from_millisecond(record.timestamp_ms).map(|time| format!("{time:.3}"));
    let mut cells =
        vec![found.partition.to_string(), record.offset.to_string(), time.unwrap_or_default()];
    cells.extend(fields.iter().map(|field| match field.of(found) {
        Some(Content::Json(json)) if json.parse::<f64>().is_ok_and(f64::is_finite) => {
            json.to_owned()
        }
        content => cell(&text(content)),
    }));
    let headers = record
        .headers
        .iter()
        .map(|it| format!("{}={}", it.key, text(it.value.as_deref().map(Content::of_bytes))));
    cells.push(cell(&headers.collect::<Vec<_>>().join("\n")));
    cells.join(",") + "\r\n"
}

/// Text in quotes, with an apostrophe before whatever could begin a formula. A spreadsheet that expects semicolons or tabs does not see
/// these quotes, so for it a cell can also begin inside the text.
fn cell(text: &str) -> String {
    let (mut safe, mut begins_cell) = (String::from('"'), true);
    for character in text.chars() {
        match character {
            '"' => safe.push('"'),
            _ if begins_cell && is_sign(character) => safe.push('\''),
            _ => {}
        }
        safe.push(character);
        begins_cell = matches!(character, ';' | '\t' | '\r' | '\n')
            || (begins_cell && matches!(character, ' ' | '"'));
    }
    safe + "\""
}

/// A spreadsheet that takes JSON for CSV cuts strings at commas, semicolons or blanks, and runs a cell that begins like a formula. The
/// escape means the same to a reader of JSON.
fn without_formulas(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    let (mut begins_cell, mut is_string, mut is_escaped) = (false, false, false);
    for character in json.chars() {
        if is_string && begins_cell && is_sign(character) {
            safe += &format!("\\u{:04x}", u32::from(character));
        } else {
            safe.push(character);
        }
        is_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        begins_cell = matches!(character, ',' | ';' | ' ' | '"');
    }
    safe
}

fn is_sign(character: char) -> bool {
    matches!(character, '=' | '+' | '-' | '@')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TEXT: &str = r#"[=+\-@,; "\\\t\nx]{0,12}"#;

    #[test]
    fn a_number_stays_one_and_text_that_looks_like_one_does_not() {
        let value = r#"{"total": -1.50, "note": "-1+2", "list": [1,-2]}"#;
        let record =
            Record { key: Some(vec![0xff].into()), value: Some(value.into()), ..Record::default() };
        let found = FoundRecord { record: Some(record), ..FoundRecord::default() };
        let csv =
            Format::named("csv", Field::named_by("value.total value.note value.none")).unwrap();
        assert!(
            csv.line(&found)
                .starts_with(r#"0,0,1970-01-01T00:00:00.000Z,"base64:/w==",-1.50,"'-1+2","","{"#)
        );
        let line: serde_json::Value =
            serde_json::from_str(&Format::JsonLines.line(&found)).unwrap();
        assert_eq!(line["value"], serde_json::from_str::<serde_json::Value>(value).unwrap());
    }

    proptest! {
        #[test]
        fn no_cell_is_a_formula_and_the_json_means_the_same(text in TEXT) {
            let value = serde_json::json!({ "timestamp_ms": -1, "value": text });
            let safe = without_formulas(&value.to_string());
            prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&safe).unwrap(), value);
            let mut cells = safe.split([',', ';', ' ', '\t']).map(|cell| cell.trim_start_matches('"'));
            prop_assert!(!cells.any(|cell| cell.starts_with(is_sign)), "{safe}");
        }

        #[test]
        fn no_cell_of_csv_is_a_formula_whatever_the_separator(text in TEXT) {
            let safe = cell(&text);
            prop_assert_eq!(safe[1..safe.len() - 1].replace("\"\"", "\"").replace('\'', ""), text);
            let mut cells = safe.split([';', '\t', '\n']).map(|cell| cell.trim_start_matches(['"', ' ']));
            prop_assert!(!cells.any(|cell| cell.starts_with(is_sign)), "{safe}");
        }
    }
}
