//! The settings file, read into a table.

use std::collections::HashMap;
use std::path::Path;

use config::{File, FileFormat, Source as _, Value};

/// Far more than every key with its documentation.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The extension `.toml` may be left out of `path`. `Err` says what is wrong.
pub(crate) fn read(path: &Path) -> Result<HashMap<String, Value>, String> {
    let completed = path.with_added_extension("toml");
    let path = if !path.is_file() && completed.is_file() { &completed } else { path };
    let text = thalweg_text::read(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    File::from_str(&text, FileFormat::Toml).collect().map_err(|error| error.to_string())
}
