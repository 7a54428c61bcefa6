//! The newest records of a topic, or those from an offset or a time on.

use std::cmp::Reverse;
use std::ops::Range;

use maud::{Markup, html};
use thalweg_notation::StartAt;
use thalweg_proto::admin::v1::TopicDescription;
use thalweg_proto::consumer::v1::OffsetSpec;
use tokio::time::Instant;

use crate::html::{Page, text, widgets};
use crate::pages::topic;
use crate::problem::Problem;
use crate::reading::{self, Excerpt, LISTED_BYTES_MAX, Reader};
use crate::route::Route;
use crate::visit::Visit;

const RECORDS_MAX: usize = 25;

/// Partitions whose records are merged on one page.
const PARTITIONS_MAX: usize = 32;

/// What to read in one partition.
struct Plan {
    partition: i32,
    readable: Range<i64>,
    start: i64,
    /// Of the first record, if a time was asked for.
    timestamp_ms: Option<i64>,
}

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = topic::describe(visit).await?;
    let found = find(visit, &topic).await;
    let problem = found.as_ref().err().cloned();
    let content = html! {
        form.inline role="search" action=(Route::Records.path()) {
            (widgets::hidden("topic", &topic.name))
            (widgets::field(visit, "partition", "Partition", "all"))
            (widgets::field(visit, "from", "From offset or time (UTC)", "120, 15m, 2026-01-31T12:00"))
            button { "Show" }
        }
        (widgets::or_problem(found))
    };
    Ok(topic::page(&topic.name, Route::Records, content).failed(problem.as_ref()))
}

async fn find(visit: &Visit, topic: &TopicDescription) -> Result<Markup, Problem> {
    let from = match visit.text("from").trim() {
        "" => StartAt::Latest,
        text => text.parse().map_err(Problem::input)?,
    };
    let partitions = super::partitions(visit, topic)?;
    let (plans, mut failure) = plan(visit, &topic.name, partitions.clone(), from).await?;
    let deadline = reading::list_deadline();
    let (mut records, mut read_count) = (Vec::new(), 0);
    for plan in plans.iter().take(PARTITIONS_MAX).take_while(|_| Instant::now() < deadline) {
        let reader = Reader { visit, topic: &topic.name, partition: plan.partition };
        match reader
            .list(plan.start..plan.readable.end, RECORDS_MAX, LISTED_BYTES_MAX, deadline)
            .await
        {
            Ok(read) => records.extend(read),
            Err(problem) => failure = Some(problem),
        }
        read_count += 1;
    }
    let is_single = partitions.len() == 1;
    let is_newest_first = from == StartAt::Latest;
    records.sort_by_key(|record| (if is_single { 0 } else { record.timestamp_ms }, record.offset));
    if is_newest_first {
        records.reverse();
    }
    records.truncate(RECORDS_MAX);
    Ok(html! {
        @if let Some(failure) = &failure { (widgets::problem(failure)) }
        @if !records.is_empty() {
            p.quiet {
                @if is_newest_first { "Newest first." } @else { "Oldest first." }
                @if read_count < plans.len() {
                    " From " (read_count) " of " (text::counted(plans.len(), "partition")) " with records; choose one to see the others."
                }
            }
            (super::items(&topic.name, &records))
        } @else if failure.is_none() {
            (widgets::empty(if is_newest_first { "There are no records." } else { "There are no records from there on." }, html! {
                p { a href=(Route::Write.of_topic(&topic.name)) { "Write one" } ", or " a href=(Route::Tail.of_topic(&topic.name)) { "wait for new ones" } "." }
            }))
        }
        @if let (true, Some(plan)) = (is_single, plans.first()) { (neighbours(visit, plan, &records)) }
    })
}

/// The partitions that have something to show, the earliest first, and why one could not be asked.
async fn plan(
    visit: &Visit,
    topic: &str,
    partitions: Range<i32>,
    from: StartAt,
) -> Result<(Vec<Plan>, Option<Problem>), Problem> {
    let bounds = reading::bounds(&visit.gateway, topic, partitions.clone()).await?;
    let mut by_time = match from {
        StartAt::Timestamp(time) => {
            let all = partitions.clone().map(|partition| (topic, partition)).collect();
            reading::list_offsets(&visit.gateway, all, OffsetSpec::Timestamp, time.0).await?
        }
        _ => Vec::new(),
    }
    .into_iter();
    let (mut plans, mut failure) = (Vec::new(), None);
    for (partition, bounds) in partitions.zip(bounds) {
        let listed = by_time.next().unwrap_or_default();
        let readable = match Problem::check(listed.error).and(bounds) {
            Ok(readable) => readable,
            Err(problem) => {
                failure = Some(problem);
                continue;
            }
        };
        let start = match from {
            StartAt::Earliest => readable.start,
            StartAt::Latest => readable.end - RECORDS_MAX as i64,
            StartAt::BeforeEnd(count) => readable.end.saturating_sub(count),
            StartAt::Offset(offset) => offset.0,
            StartAt::Timestamp(_) => listed.offset.unwrap_or(readable.end),
        };
        let start = start.max(readable.start);
        if start < readable.end {
            plans.push(Plan { partition, readable, start, timestamp_ms: listed.timestamp_ms });
        }
    }
    plans.sort_by_key(|plan| (plan.timestamp_ms, Reverse(plan.readable.end)));
    Ok((plans, failure))
}

fn neighbours(visit: &Visit, plan: &Plan, records: &[Excerpt]) -> Markup {
    let from = |offset: i64| visit.address.clone().with("from", offset);
    let earlier = (plan.start - RECORDS_MAX as i64).max(plan.readable.start);
    let later = records.iter().map(|record| record.offset + 1).max();
    widgets::pager(
        ("Earlier", (earlier < plan.start).then(|| from(earlier))),
        &format!("offsets {} to {}", plan.readable.start, plan.readable.end - 1),
        ("Later", later.filter(|later| *later < plan.readable.end).map(from)),
    )
}
