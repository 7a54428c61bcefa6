//! Files to save: the records of a search as JSON lines, and the bytes of one key or value.

use std::io;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use thalweg_notation::record_json::{Style, Written};
use thalweg_proto::consumer::v1::{FoundRecord, SearchRange, SearchRequest};

use super::query;
use crate::live;
use crate::pages::topic;
use crate::problem::Problem;
use crate::reading;
use crate::visit::Visit;

const RECORDS_PER_CALL: u32 = 10_000;

/// The next part is read only when the browser has taken the previous one. A failure later on breaks the download off, so no file looks
/// complete that is not.
pub(crate) async fn records(visit: Visit) -> Result<Response, Problem> {
    let permit = live::place(&visit.shared)?;
    let topic = topic::describe(&visit).await?;
    let query::Ranges { open, failures } = query::ranges(&visit, &topic).await?;
    failures.into_iter().next().map_or(Ok(()), Err)?;
    let (first, left) = part(&visit, open).await?;
    let rest = stream::try_unfold((visit, left, permit), |(visit, left, permit)| async move {
        if left.is_empty() {
            return Ok(None);
        }
        let (lines, left) = part(&visit, left).await.map_err(|it| io::Error::other(it.what))?;
        Ok::<_, io::Error>(Some((lines, (visit, left, permit))))
    });
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    Ok(file(&format!("{}.jsonl", topic.name), "application/jsonl", body))
}

pub(crate) async fn bytes(visit: &Visit) -> Result<Response, Problem> {
    let FoundRecord { topic, partition, record, .. } = reading::named_record(visit).await?;
    let record = record.unwrap_or_default();
    let (part, bytes) =
        if visit.text("part") == "key" { ("key", record.key) } else { ("value", record.value) };
    let bytes = bytes.ok_or_else(|| Problem::not_found(format!("the record's {part} is null")))?;
    let name = format!("{topic}-{partition}-{}.{part}.bin", record.offset);
    Ok(file(&name, "application/octet-stream", bytes.into()))
}

/// A topic's name has no character that would need quoting.
fn file(name: &str, media_type: &str, body: Body) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    ([(CONTENT_TYPE, media_type), (CONTENT_DISPOSITION, &disposition)], body).into_response()
}

async fn part(
    visit: &Visit,
    ranges: Vec<SearchRange>,
) -> Result<(String, Vec<SearchRange>), Problem> {
    if ranges.is_empty() {
        return Ok(Default::default());
    }
    let filter = query::filter(visit)?;
    let request =
        SearchRequest { ranges, filter, max_records: RECORDS_PER_CALL, ..Default::default() };
    let found = reading::search(visit, request).await?;
    Problem::check(found.remaining.iter().find_map(|range| range.error.clone()))?;
    Ok((found.records.iter().map(line).collect(), found.remaining))
}

/// As `consume --output json` prints it, so `produce --input json` reads it.
fn line(found: &FoundRecord) -> String {
    let Some(record) = &found.record else { return String::new() };
    let written = Written {
        topic: &found.topic,
        partition: found.partition,
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: record.headers.iter().map(|it| (it.key.as_bytes(), it.value.as_deref())).collect(),
        style: Style::Text,
        decoded: None,
    };
    without_formulas(&serde_json::to_string(&written).expect("text and numbers")) + "\n"
}

/// A spreadsheet that takes the file for CSV cuts strings at commas, semicolons or blanks, and runs a cell that begins like a formula. The
/// escape means the same to a reader of JSON.
fn without_formulas(json: &str) -> String {
    let (mut safe, mut begins_cell) = (String::with_capacity(json.len()), false);
    for character in json.chars() {
        match character {
            '=' | '+' | '-' | '@' if begins_cell => {
                safe += &format!("\\u{:04x}", u32::from(character))
            }
            _ => safe.push(character),
        }
        // Outside strings, none of these comes before a sign.
        begins_cell = matches!(character, ',' | ';' | ' ' | '"');
    }
    safe
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_cell_is_a_formula_and_the_json_means_the_same(text in r#"[=+\-@,; "\\\tx]{0,12}"#) {
            let value = serde_json::json!({ "timestamp_ms": -1, "value": text });
            let safe = without_formulas(&value.to_string());
            prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&safe).unwrap(), value);
            let mut cells = safe.split([',', ';', ' ', '\t']).map(|cell| cell.trim_start_matches('"'));
            prop_assert!(!cells.any(|cell| cell.starts_with(['=', '+', '-', '@'])), "{safe}");
        }
    }
}
