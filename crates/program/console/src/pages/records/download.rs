//! Files to save: the records of a search, and the bytes of one key or value.

mod formats;

use std::io;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use thalweg_proto::consumer::v1::{FoundRecord, SearchRange, SearchRequest};

use super::query;
use super::table::Table;
use crate::pages::topic;
use crate::problem::Problem;
use crate::visit::Visit;
use crate::{live, passes, reading};
use formats::Format;

const RECORDS_PER_CALL: u32 = 10_000;

/// The next part is read only when the browser has taken the previous one. A failure later on breaks the download off, so no file looks
/// complete that is not.
pub(crate) async fn records(visit: Visit) -> Result<Response, Problem> {
    let permit = live::place(&visit.shared)?;
    let topic = topic::describe(&visit).await?;
    let query::Ranges { open, failures, .. } = query::ranges(&visit, &topic).await?;
    failures.into_iter().next().map_or(Ok(()), Err)?;
    let format = Format::named(visit.text("format"), Table::of(&visit.address)?.fields)?;
    let (first, left) = part(&visit, &format, open).await?;
    let (first, (extension, media_type)) = (format.beginning() + &first, format.file_type());
    let rest = stream::try_unfold(
        (visit, format, left, permit),
        |(visit, format, left, permit)| async move {
            if left.is_empty() {
                return Ok(None);
            }
            if passes::is_logged_out(&visit) {
                return Err(io::Error::other("the session was logged out"));
            }
            let (lines, left) =
                part(&visit, &format, left).await.map_err(|it| io::Error::other(it.what))?;
            Ok::<_, io::Error>(Some((lines, (visit, format, left, permit))))
        },
    );
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    Ok(file(&format!("{}.{extension}", topic.name), media_type, body))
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
    format: &Format,
    ranges: Vec<SearchRange>,
) -> Result<(String, Vec<SearchRange>), Problem> {
    if ranges.is_empty() {
        return Ok(Default::default());
    }
    let (filter, decode) = (query::filter(visit)?, !matches!(format, Format::Raw));
    let request = SearchRequest {
        ranges,
        filter,
        decode,
        max_records: RECORDS_PER_CALL,
        ..Default::default()
    };
    let found = reading::search(visit, request).await?;
    Problem::check(found.remaining.iter().find_map(|range| range.error.clone()))?;
    Ok((found.records.iter().map(|it| format.line(it)).collect(), found.remaining))
}
