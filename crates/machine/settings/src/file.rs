//! The settings file, read into a table.

use std::char::REPLACEMENT_CHARACTER;
use std::collections::HashMap;
use std::path::Path;

use config::{File, FileFormat, Source as _, Value};

use crate::text::{self, ReadError};

/// Far more than every key with its documentation.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The extension `.toml` may be left out of `path`. `Err` says what is wrong.
pub(crate) fn read(path: &Path) -> Result<HashMap<String, Value>, String> {
    let completed = path.with_added_extension("toml");
    let path = if !path.is_file() && completed.is_file() { &completed } else { path };
    let text = match text::read(path, FILE_BYTES_MAX) {
        Err(ReadError::NotUtf8 { line, lossy }) => only_in_comments(line, lossy),
        read => read,
    };
    let text = text.map_err(|error| error.to_string())?;
    File::from_str(&text, FileFormat::Toml).collect().map_err(|error| error.to_string())
}

/// Accepts a legacy code page only in comments, where it does no harm. In a path, it would change the path.
fn only_in_comments(first_line: usize, lossy: String) -> Result<String, ReadError> {
    let without_comments = lossy.parse::<toml::Table>().map(|table| table.to_string());
    if without_comments.is_ok_and(|text| !text.contains(REPLACEMENT_CHARACTER)) {
        return Ok(lossy);
    }
    let is_damaged =
        |line: &str| line.chars().take_while(|c| *c != '#').any(|c| c == REPLACEMENT_CHARACTER);
    let line = lossy.lines().position(is_damaged).map_or(first_line, |index| index + 1);
    Err(ReadError::NotUtf8 { line, lossy })
}
