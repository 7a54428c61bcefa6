//! Recognises input that was probably meant for another `--input`. A guess only words a message, and never changes a record.

use std::path::Path;

use super::csv::SEPARATORS;

/// How much of a line is looked at.
const START_BYTES: usize = 4096;

const CSV: &str = "looks like CSV, which --input csv reads";
const DOCUMENT: &str = "looks like a JSON document or list, which --input documents reads";
const EXPORT: &str = "looks like the output of `consume --output json`, which --input json reads";
const KCAT: &str = "looks like a dump of kcat, which --input kcat reads";
const RPK: &str = "looks like a dump of rpk, which --input rpk reads";

pub(super) fn start_of(line: &[u8]) -> String {
    String::from_utf8_lossy(&line[..line.len().min(START_BYTES)]).trim().to_owned()
}

pub(super) fn by_name(file: &Path) -> Option<&'static str> {
    let extension = file.extension()?;
    ["csv", "tsv"].iter().any(|it| extension.eq_ignore_ascii_case(it)).then_some(CSV)
}

/// By the first two lines. The second may be empty.
pub(super) fn json(first: &str, second: &str) -> Option<&'static str> {
    let has = |name| first.contains(&format!("\"{name}\":"));
    let is_list = first.strip_prefix('[').is_some_and(|it| it.trim_start().starts_with(['{', '"']));
    match first {
        "{" if second.starts_with("\"topic\":") => Some(RPK),
        "{" | "[" => Some(DOCUMENT),
        // Several lines that each hold a whole list are records already.
        _ if is_list && !second.starts_with('[') => Some(DOCUMENT),
        _ if !first.starts_with('{') => None,
        _ if first.ends_with([',', '{', '[']) && first.len() < START_BYTES => Some(DOCUMENT),
        _ if !["topic", "partition", "offset"].into_iter().all(has) => None,
        _ if has("timestamp_ms") => Some(EXPORT),
        _ if has("payload") => Some(KCAT),
        _ => has("timestamp").then_some(RPK),
    }
}

/// For a line that `--input json` has refused.
pub(super) fn not_an_export(line: &str) -> Option<&'static str> {
    match line {
        "{" => Some("looks like a dump for --input rpk, or a value for --input documents"),
        _ => json(line, "").filter(|it| *it != EXPORT),
    }
}

/// Whether a line of names is followed by a line with the same separator.
pub(super) fn csv(first: &str, second: &str) -> Option<&'static str> {
    let is_name = |cell: &str| {
        let name = cell.trim_matches('"');
        name.starts_with(char::is_alphabetic)
            && name.chars().all(|it| it.is_alphanumeric() || " _-.()".contains(it))
    };
    let fits = |it: char| first.contains(it) && second.contains(it) && first.split(it).all(is_name);
    SEPARATORS.into_iter().map(char::from).any(fits).then_some(CSV)
}
