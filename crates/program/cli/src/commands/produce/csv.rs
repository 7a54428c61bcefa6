//! CSV with a header. Each row becomes a JSON object with the header's names.
//!
//! Nothing is guessed but the separator, and that only if the header has one kind. A cell stays text unless its column is named as typed,
//! because `007` and `1.10` would not survive as numbers.

use std::collections::BTreeSet;

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use serde::de::IgnoredAny;

use super::arguments::Produce;
use super::lines::LINE_BYTES_MAX;
use super::outlet::Stopped;
use super::warnings::Warnings;

const NOT_UTF8: &str = "not UTF-8: save the file as CSV in UTF-8";

const SEPARATORS: [u8; 4] = *b",;\t|";

#[derive(Default)]
pub(super) struct Csv {
    /// `None` until the header is read, and afterwards if it has one column.
    separator: Option<u8>,
    typed_columns: Vec<String>,
    /// Made when the header begins.
    reader: Option<Box<Reader>>,
    /// A spreadsheet may add columns without a name or content.
    names: Vec<String>,
    /// The number of columns before the first that has a name. pandas and R write their index there.
    index_count: usize,
    /// The line of the first row below the header, while it could be the real header below a title.
    other_header: Option<u64>,
    row_count: u64,
    row: Row,
}

/// The row that is being read.
#[derive(Default)]
struct Row {
    line_number: u64,
    text: String,
    cells: Vec<String>,
    begun_cell: Vec<u8>,
}

impl Csv {
    pub(super) fn new(arguments: &Produce) -> Self {
        Self {
            separator: arguments.csv_separator.as_ref().and_then(|it| it.0.first().copied()),
            typed_columns: arguments.typed_columns.clone(),
            ..Self::default()
        }
    }

    /// Takes a line without its newline. If that ends a row with content, returns the row's first line number and its object.
    pub(super) fn push(
        &mut self,
        line_number: u64,
        line: &[u8],
        warnings: &mut Warnings,
    ) -> Result<Option<(u64, Vec<u8>)>, Stopped> {
        if self.row.text.is_empty() {
            self.row.line_number = line_number;
        }
        let first = self.row.line_number;
        let object = self.read(line, warnings).map_err(|reason| Stopped::at(first, reason))?;
        Ok(object.map(|object| (first, object)))
    }

    pub(super) fn finish(&self) -> Result<(), Stopped> {
        if self.row.text.is_empty() {
            Ok(())
        } else {
            Err(Stopped::at(self.row.line_number, "a quote is never closed"))
        }
    }

    fn read(&mut self, line: &[u8], warnings: &mut Warnings) -> Result<Option<Vec<u8>>, String> {
        let line = str::from_utf8(line).map_err(|_| NOT_UTF8)?;
        let line = line.trim_end_matches('\r');
        if self.row.text.is_empty() && line.trim().is_empty() {
            return Ok(None);
        }
        if self.reader.is_none() {
            // UTF-16 without its byte-order mark passes for UTF-8.
            if line.contains('\0') {
                return Err("the header has a zero byte: save the file as CSV in UTF-8".to_owned());
            }
            // Excel reads and some programs write this line above the header.
            if let [b's', b'e', b'p', b'=', separator] = line.as_bytes() {
                self.separator.get_or_insert(*separator);
                return Ok(None);
            }
            if self.separator.is_none() {
                self.separator = separator_of(line)?;
            }
        }
        let separator = self.separator.unwrap_or(b',');
        let new = || Box::new(ReaderBuilder::new().delimiter(separator).build());
        if !self.row.read(self.reader.get_or_insert_with(new), line)? {
            return Ok(None);
        }
        let row = std::mem::take(&mut self.row);
        row.check_quotes()?;
        if row.cells.iter().all(|cell| cell.trim().is_empty()) {
            // Quotes are how a program tells a row of empty values from an empty line.
            if row.text.contains('"') {
                warnings.give(row.line_number, "has only empty cells, and is not sent");
            }
            Ok(None)
        } else if self.names.is_empty() {
            self.take_header(&row, warnings).map(|()| None)
        } else {
            self.look_for_title(&row, warnings);
            self.object(&row, warnings).map(Some)
        }
    }

    fn take_header(&mut self, row: &Row, warnings: &mut Warnings) -> Result<(), String> {
        self.names = row.cells.iter().map(|name| name.trim().to_owned()).collect();
        while self.names.pop_if(|name| name.is_empty()).is_some() {}
        self.index_count = self.names.iter().take_while(|name| name.is_empty()).count();
        for (name, number) in self.names[..self.index_count].iter_mut().zip(1..) {
            *name = format!("column_{number}");
        }
        let mut seen = BTreeSet::new();
        if let Some(name) = self.names.iter().find(|it| !it.is_empty() && !seen.insert(*it)) {
            return Err(format!("the header has two columns named {name:?}"));
        }
        if let Some(name) = self.typed_columns.iter().find(|it| !seen.contains(it)) {
            return Err(format!("the header lacks {name:?} of --typed-columns"));
        }
        if self.names.iter().any(|name| name.parse::<f64>().is_ok()) {
            warnings.give(row.line_number, "has a number, but is taken for the header");
        } else if self.names.iter().any(|name| name.ends_with(':') || has_date(name)) {
            warnings.give(row.line_number, "looks like a title, but is taken for the header");
        }
        Ok(())
    }

    /// A title can have as many cells as the table. It shows in a row of different words above the first row with a number or a date.
    fn look_for_title(&mut self, row: &Row, warnings: &mut Warnings) {
        self.row_count += 1;
        let cells = row.cells.iter().take(self.names.len()).skip(self.index_count);
        let mut cells = cells.map(|cell| cell.trim());
        if self.row_count == 1 {
            let mut seen = BTreeSet::new();
            let is_name = |cell: &str| cell.starts_with(char::is_alphabetic) && !is_missing(cell);
            let are_names = cells.all(|cell| is_name(cell) && seen.insert(cell)) && seen.len() > 1;
            self.other_header = are_names.then_some(row.line_number);
        } else if let Some(line_number) = self.other_header.take()
            && cells.any(|cell| is_figure(cell) || has_date(cell))
        {
            let what = "looks like the header, but is sent as a record; if the line above it is a title, remove that";
            warnings.give(line_number, what);
        }
    }

    fn object(&self, row: &Row, warnings: &mut Warnings) -> Result<Vec<u8>, String> {
        const HEADER_FIRST: &str = "the first row must be the header, and name every column";
        let (cells, count) = (&row.cells, self.names.len());
        if self.separator.is_none() && separator_of(&row.text) != Ok(None) {
            return Err(format!(
                "this row has a separator, and the first has none; {HEADER_FIRST}. For a single \
                 column, give --csv-separator"
            ));
        }
        if cells.len() < count {
            return Err(format!("the header has {count} columns, and this row {}", cells.len()));
        }
        // In files that were joined, a byte-order mark before a quote keeps the parser from removing it.
        let is_name = |(cell, name): (&String, &String)| {
            let bare = cell.trim_start_matches('\u{feff}').trim();
            [bare, bare.trim_matches('"')].iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        if cells.iter().zip(&self.names).skip(self.index_count).all(is_name) {
            warnings.give(row.line_number, "repeats the header, and is sent as a record");
        }
        let mut object = Vec::with_capacity(2 * row.text.len());
        for (index, cell) in cells.iter().enumerate() {
            let is_index = index < self.index_count;
            let name = self.names.get(index).filter(|name| !name.is_empty());
            let name = name.filter(|_| !is_index || !cell.trim().is_empty());
            if let Some(name) = name.filter(|_| is_index) {
                let what = "has a cell in a column without a name, so its field is called ";
                warnings.give_with(row.line_number, what, name);
            }
            match name {
                Some(name) if self.typed_columns.contains(name) => {
                    begin_field(&mut object, name);
                    object.extend_from_slice(typed(name, cell)?.as_bytes());
                }
                Some(name) => {
                    if cell.trim() != cell {
                        warnings.give(row.line_number, "has blanks around a cell, which are kept");
                    }
                    begin_field(&mut object, name);
                    put_string(&mut object, cell);
                }
                None if cell.trim().is_empty() => {}
                None => {
                    return Err(format!(
                        "column {} has no name; {HEADER_FIRST}, and a cell with a separator needs quotes",
                        index + 1
                    ));
                }
            }
        }
        object.extend_from_slice(if object.is_empty() { b"{}" } else { b"}" });
        Ok(object)
    }
}

impl Row {
    /// Returns whether the row has ended.
    fn read(&mut self, reader: &mut Reader, line: &str) -> Result<bool, String> {
        let start = self.text.len();
        if start + line.len() > LINE_BYTES_MAX {
            return Err(format!("a quote is not closed within {LINE_BYTES_MAX} bytes"));
        }
        self.text.extend([line, "\n"]);
        let (mut rest, mut buffer) = (&self.text.as_bytes()[start..], [0; 256]);
        while !rest.is_empty() {
            let (result, read, written) = reader.read_field(rest, &mut buffer);
            rest = &rest[read..];
            self.begun_cell.extend_from_slice(&buffer[..written]);
            let ReadFieldResult::Field { record_end } = result else { continue };
            self.cells.push(str::from_utf8(&self.begun_cell).map_err(|_| NOT_UTF8)?.to_owned());
            self.begun_cell.clear();
            match (record_end, rest) {
                (false, _) => {}
                (true, []) => return Ok(true),
                (true, _) => {
                    return Err("a row ends in CR alone: save the file with LF or CRLF".into());
                }
            }
        }
        Ok(false)
    }

    /// The parser accepts any input. So a stray quote would join rows, up to the next quote.
    fn check_quotes(&self) -> Result<(), String> {
        let mut rest = self.text.as_str();
        for (cell, column) in self.cells.iter().zip(1..) {
            let behind = if rest.starts_with('"') {
                rest.strip_prefix(&format!("\"{}\"", cell.replace('"', "\"\"")))
            } else {
                rest.get(cell.len()..)
            };
            rest = behind.and_then(|it| it.get(1..)).ok_or_else(|| {
                format!("column {column} goes on after its closing quote; write a quote in a cell as \"\"")
            })?;
        }
        Ok(())
    }
}

fn begin_field(object: &mut Vec<u8>, name: &str) {
    object.push(if object.is_empty() { b'{' } else { b',' });
    put_string(object, name);
    object.push(b':');
}

fn put_string(json: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(json, text).expect("memory takes any string");
}

/// The one kind of separator that stands outside quotes.
fn separator_of(line: &str) -> Result<Option<u8>, String> {
    let is_used = |it: &u8| line.split('"').step_by(2).any(|part| part.as_bytes().contains(it));
    let mut used = SEPARATORS.into_iter().filter(is_used);
    match (used.next(), used.next()) {
        (Some(one), Some(other)) => Err(format!(
            "the header has both {:?} and {:?}; choose one with --csv-separator",
            char::from(one),
            char::from(other)
        )),
        (only, _) => Ok(only),
    }
}

/// Digits with the signs that any country writes into a number.
fn is_figure(cell: &str) -> bool {
    cell.contains(|it: char| it.is_ascii_digit())
        && cell.chars().all(|it| it.is_ascii_digit() || "+-.,' %".contains(it))
}

/// Whether a word consists of three numbers, as `2026-01-05` and `5.1.26` do.
fn has_date(cell: &str) -> bool {
    cell.split([' ', 'T']).any(|word| {
        let parts = || word.split(['-', '.', '/']);
        parts().count() == 3 && parts().all(|part| part.parse::<u16>().is_ok())
    })
}

/// The words that programs write for a missing number.
fn is_missing(cell: &str) -> bool {
    ["na", "n/a", "nan", "null", "none"].iter().any(|word| cell.eq_ignore_ascii_case(word))
}

/// The JSON of a cell in one of `--typed-columns`.
fn typed(name: &str, cell: &str) -> Result<String, String> {
    // Spreadsheets write TRUE and FALSE.
    let json = cell.trim().to_ascii_lowercase();
    if json.is_empty() {
        Ok("null".to_owned())
    } else if !json.starts_with(['"', '[', '{'])
        && serde_json::from_str::<IgnoredAny>(&json).is_ok()
    {
        Ok(json)
    } else {
        Err(format!(
            "column {name:?} has \"{cell:.100}\", and not true, false or a number such as -1234.5"
        ))
    }
}
