//! Tables for people, JSON for programs, sizes and times in words.

mod table;

use std::io::{self, Write as _};

use serde::Serialize;

use crate::arguments::OutputFormat;
use crate::pipes::Stdout;

pub(crate) use table::table;
pub(crate) use thalweg_notation::amounts::{age, bytes, count, counted, percent, rate};

/// Writes rows as a table with a heading, or the same facts as JSON.
pub(crate) fn write<T: Serialize>(
    format: OutputFormat,
    facts: &T,
    heading: &[&str],
    rows: Vec<Vec<String>>,
) -> io::Result<()> {
    match format {
        OutputFormat::Json => write_json(facts),
        OutputFormat::Table => writeln!(Stdout, "{}", table(heading, rows)),
    }
}

/// Writes facts as indented JSON.
pub(crate) fn write_json<T: Serialize>(facts: &T) -> io::Result<()> {
    serde_json::to_writer_pretty(Stdout, facts)?;
    writeln!(Stdout)
}

/// The value, or a dash if it is unknown.
pub(crate) fn known(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Names separated by commas, or a dash if there are none.
pub(crate) fn listed(names: &[String]) -> String {
    known((!names.is_empty()).then(|| names.join(",")))
}
