//! A topic's records over all partitions, with or without a filter, a page at a time.
//!
//! One request searches for about a second and shows how far it came. Until the page is full, the script follows the link to the rest and
//! adds its rows.

use std::time::Duration;

use maud::{Html, html};
use thalweg_proto::admin::v1::TopicDescription;
use thalweg_proto::consumer::v1::{FoundRecord, GetRequest, SearchOrder, SearchRequest};
use tokio::time::Instant;

use super::query::{self, Ranges};
use super::table::Table;
use crate::html::widgets::{self, PAGE_ROWS};
use crate::html::{Page, text};
use crate::pages::{change, topic};
use crate::problem::Problem;
use crate::reading;
use crate::route::{Address, Route};
use crate::visit::Visit;

const STEP_TIME: Duration = Duration::from_secs(1);

/// What a link to the rest of a search carries, besides the form, and the row that is open.
const PROGRESS: [&str; 6] = ["rest", "room", "total", "failed", "undecided", "open"];

/// What one request has found, and the counts of the whole search.
struct Step {
    rows: Vec<Html>,
    left: Ranges,
    /// Rows that the page still has room for.
    room: usize,
    total_offsets: i64,
    failed_partitions: usize,
    undecided_records: u64,
    undecided_reason: String,
}

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = topic::describe(visit).await?;
    let found = async {
        let table = Table::of(&visit.address)?;
        let step = search(visit, &topic, &table).await?;
        let newest = newest(visit, &topic).await.map(|found| [table.row(&found)]);
        Ok(html! {
            @if let Some(rows) = newest {
                h2 { "Newest record of this key" }
                (table.with_rows("newest", "Newest record", &rows))
                h2 { "All its records" }
            }
            (result(visit, &topic, &table, &step))
        })
    };
    let found = found.await;
    let problem = found.as_ref().err().cloned();
    let content = html! {
        form.inline.filter role="search" action=(Route::Records.path()) {
            (query::filter_fields(visit))
            (widgets::field(visit, "from", "From", "120, -10, 1h"))
            (widgets::field(visit, "until", "Until", "now"))
            button { "Show" }
        }
        (widgets::or_problem(found))
    };
    Ok(topic::page(&topic.name, Route::Records, content).failed(problem.as_ref()))
}

/// From the key index. That stays on the brokers, so a search asks for it only where a topic is a table. A failure is left to the search.
async fn newest(visit: &Visit, topic: &TopicDescription) -> Option<FoundRecord> {
    let has = |name: &str, value| topic.configs.get(name).is_some_and(|it| it.contains(value));
    let is_table = has("cleanup.policy", "compact") || has("thalweg.key.index", "true");
    let key =
        query::filter(visit).ok()??.key.filter(|_| is_table && visit.text("rest").is_empty())?;
    let partition = visit.number("partition").ok()?;
    let request = GetRequest { topic: topic.name.clone(), keys: vec![key], partition };
    let found = visit.gateway.waiting(STEP_TIME).consumer().get(request).await.ok()?;
    let record = found.into_inner().entries.pop()?.record?;
    let range = reading::range(&topic.name, record.partition, record.offset..record.offset + 1);
    let request = SearchRequest { ranges: vec![range], decode: true, ..Default::default() };
    reading::search(visit, request).await.ok()?.records.pop()
}

async fn search(
    visit: &Visit,
    topic: &TopicDescription,
    table: &Table<'_>,
) -> Result<Step, Problem> {
    let filter = query::filter(visit)?;
    let left = match query::rest(visit)? {
        Some(rest) => rest,
        None => query::ranges(visit, topic).await?,
    };
    let mut step = Step {
        rows: Vec::new(),
        room: visit.number("room")?.unwrap_or(PAGE_ROWS).clamp(1, PAGE_ROWS),
        total_offsets: reading::offset_count(&left.open).max(visit.number("total")?.unwrap_or(0)),
        failed_partitions: visit.number::<u16>("failed")?.unwrap_or(0).into(),
        undecided_records: visit.number("undecided")?.unwrap_or(0),
        undecided_reason: String::new(),
        left,
    };
    let until = Instant::now() + STEP_TIME;
    while !step.left.open.is_empty() && step.room > 0 && Instant::now() < until {
        let request = SearchRequest {
            ranges: std::mem::take(&mut step.left.open),
            filter: filter.clone(),
            order: query::order(visit).into(),
            max_records: step.room as u32,
            decode: true,
            ..Default::default()
        };
        let found = reading::search(visit, request).await?;
        step.room = step.room.saturating_sub(found.records.len());
        step.rows.extend(found.records.iter().map(|found| table.row(found)));
        step.undecided_records = step.undecided_records.saturating_add(found.undecided_records);
        step.undecided_reason = step.undecided_reason.max(found.undecided_reason);
        for mut range in found.remaining {
            match Problem::check(range.error.take()) {
                Ok(()) => step.left.open.push(range),
                Err(problem) => step.left.failures.push(problem),
            }
        }
    }
    // A missing permission affects the whole topic, not one partition.
    let is_denied = |it: &&Problem| it.status == http::StatusCode::FORBIDDEN;
    step.left.failures.iter().find(is_denied).cloned().map_or(Ok(()), Err)?;
    step.failed_partitions += step.left.failures.len();
    Ok(step)
}

fn result(visit: &Visit, topic: &TopicDescription, table: &Table<'_>, step: &Step) -> Html {
    let first = PROGRESS.into_iter().fold(visit.address.clone(), Address::without);
    let is_onwards = query::order(visit) == SearchOrder::OldestFirst;
    let (this, other) = if is_onwards { ("Oldest", "newest") } else { ("Newest", "oldest") };
    let command = query::command(visit);
    let command = if is_onwards { command } else { command.flag("--newest-first") };
    html! {
        @if let Some(failure) = step.left.failures.first() { (widgets::problem(failure)) }
        @if step.left.held_count > 0 {
            p.quiet { "An open transaction holds back up to " (text::counted(step.left.held_count, "newer record")) "." }
        }
        p.buttons {
            span.quiet { (this) " first." }
            (change::link(&first.clone().with("order", other), &format!("Show {other} first")))
            span.quiet.apart { "Download all:" }
            @for (format, label) in [("csv", "CSV"), ("jsonl", "JSON lines"), ("", "Raw JSON lines")] {
                (change::link(&first.clone().at(Route::Download).with("format", format), label))
            }
        }
        (table.with_rows("records", "Records", &step.rows))
        div #progress { (progress(visit, step)) (onwards(visit, topic, step, first)) }
        (widgets::same_as(&command.option("--output", "table")))
    }
}

fn progress(visit: &Visit, step: &Step) -> Html {
    let searched = step.total_offsets - reading::offset_count(&step.left.open);
    html! {
        p role="status" {
            @if query::filter(visit).is_ok_and(|filter| filter.is_some()) {
                progress max=(step.total_offsets) value=(searched) aria-label="Searched" {}
                " Searched " (text::number(searched)) " of " (text::counted(step.total_offsets, "offset")) ". "
            }
            @if step.failed_partitions > 0 {
                "Records may be missing: " (text::counted(step.failed_partitions, "partition")) " could not be read. "
            }
            @if step.undecided_records > 0 {
                "The expression had no result for " (text::counted(step.undecided_records, "record")) ". "
                @if !step.undecided_reason.is_empty() { (text::sentence(&step.undecided_reason)) }
            }
        }
    }
}

/// The link to the rest, or why there is none.
fn onwards(visit: &Visit, topic: &TopicDescription, step: &Step, first: Address) -> Html {
    let counts = first
        .clone()
        .with("total", step.total_offsets)
        .with("failed", step.failed_partitions)
        .with("undecided", step.undecided_records);
    let is_continued = !visit.text("rest").is_empty();
    let label =
        if query::order(visit) == SearchOrder::OldestFirst { "Newer →" } else { "Older →" };
    html! {
        p.pager {
            @if is_continued { a href=(first) { "← First page" } }
            @match query::with_rest(counts, &step.left.open) {
                _ if step.left.open.is_empty() => {
                    span.quiet { @if step.rows.is_empty() && !is_continued { "There are no such records." } @else { "There are no more." } }
                }
                None => span.quiet { "There are more, in too many partitions for one list. Choose a partition or a shorter range." },
                Some(rest) if step.room == 0 => a href=(rest) { (label) },
                Some(rest) => a href=(rest) data-follow=(rest.clone().with("room", step.room)) { "Continue searching →" },
            }
        }
        @if let Some(likely) = query::likely_partitions(visit, topic) {
            p {
                "The key hashes to partition " (likely.iter().map(i32::to_string).collect::<Vec<_>>().join(" or "))
                ". It can be in another if it has a schema, if its producer chose the partition, or if a release before 0.6.0 added partitions. "
                a href=(first.with("everywhere", "yes")) { "Search all partitions" }
            }
        }
    }
}
