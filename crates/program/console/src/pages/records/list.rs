//! The newest records of a topic, or those from an offset or a time on. The page says which records it leaves out.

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
use crate::reading::{self, Excerpt, LISTED_BYTES_MAX, Listed, Reader};
use crate::route::Route;
use crate::visit::Visit;

const RECORDS_MAX: usize = 25;

/// Records on a page that shows the last few of each partition.
const LAST_RECORDS_MAX: usize = 100;

/// Partitions whose records are merged on one page.
const PARTITIONS_MAX: usize = 128;

/// Which records of each partition the page is about.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// All, newest first.
    Newest,
    /// So many of the newest, newest first.
    Last(usize),
    /// All from a position on, oldest first.
    Onwards,
}

/// What to read in one partition.
struct Plan {
    partition: i32,
    readable: Range<i64>,
    start: i64,
    /// Of the first record, if a time was asked for.
    timestamp_ms: Option<i64>,
}

/// A partition that was read. After the merge, it holds the records that the page has no room for.
struct Part<'a> {
    plan: &'a Plan,
    listed: Listed,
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
    let wanted = Wanted::of(from);
    let partitions = super::partitions(visit, topic)?;
    let is_single = partitions.len() == 1;
    let (plans, mut failures) = plan(visit, &topic.name, partitions, from).await?;
    let deadline = reading::list_deadline();
    let (mut parts, mut missed_count) = (Vec::new(), plans.len());
    for plan in plans.iter().take(PARTITIONS_MAX).take_while(|_| Instant::now() < deadline) {
        let reader = Reader { visit, topic: &topic.name, partition: plan.partition };
        match wanted.read(reader, plan.start..plan.readable.end, deadline).await {
            Ok(listed) => {
                missed_count -= usize::from(listed.is_complete);
                parts.push(Part { plan, listed });
            }
            Err(problem) => {
                missed_count -= 1;
                failures.push(problem);
            }
        }
    }
    let records = merge(&mut parts, wanted);
    Ok(html! {
        @if let Some(failure) = as_one(&failures) { (widgets::problem(&failure)) }
        @if missed_count > 0 {
            p role="status" {
                @if is_single {
                    "Records may be missing: the time for reading ran out."
                } @else {
                    "Records may be missing: " (missed_count) " of " (text::counted(plans.len(), "partition"))
                    " with records were not read in full. Choose a partition to see its records."
                }
            }
        }
        @if !records.is_empty() {
            p.quiet {
                @if wanted == Wanted::Onwards { "Oldest first." } @else { "Newest first." }
                @if let (Wanted::Onwards, StartAt::BeforeEnd(count)) = (wanted, from) {
                    " From " (text::counted(count, "offset")) " before the end; not every offset holds a record."
                }
            }
            (super::items(&topic.name, &records))
        } @else if failures.is_empty() && missed_count == 0 {
            (widgets::empty(if wanted == Wanted::Onwards { "There are no records from there on." } else { "There are no records." }, html! {
                p { a href=(Route::Write.of_topic(&topic.name)) { "Write one" } ", or " a href=(Route::Tail.of_topic(&topic.name)) { "wait for new ones" } "." }
            }))
        }
        @match parts.as_slice() {
            [only] if is_single => { (neighbours(visit, only, wanted, &records)) }
            _ => { (remainder(visit, &parts, wanted)) }
        }
    })
}

impl Wanted {
    fn of(from: StartAt) -> Self {
        match from {
            StartAt::Latest => Self::Newest,
            StartAt::BeforeEnd(count) if (1..=RECORDS_MAX as i64).contains(&count) => {
                Self::Last(count as usize)
            }
            _ => Self::Onwards,
        }
    }

    /// Reads one record more than fits on a page, which tells whether there are others.
    async fn read(
        self,
        reader: Reader<'_>,
        offsets: Range<i64>,
        deadline: Instant,
    ) -> Result<Listed, Problem> {
        match self {
            Self::Newest => reader.list_last(offsets, RECORDS_MAX + 1, deadline).await,
            Self::Last(count) => reader.list_last(offsets, count, deadline).await,
            Self::Onwards => {
                reader.list(offsets, RECORDS_MAX + 1, LISTED_BYTES_MAX, deadline).await
            }
        }
    }
}

/// The partitions that have something to show, the earliest first, and why others could not be asked.
async fn plan(
    visit: &Visit,
    topic: &str,
    partitions: Range<i32>,
    from: StartAt,
) -> Result<(Vec<Plan>, Vec<Problem>), Problem> {
    let bounds = reading::bounds(&visit.gateway, topic, partitions.clone()).await?;
    let mut by_time = match from {
        StartAt::Timestamp(time) => {
            let all = partitions.clone().map(|partition| (topic, partition)).collect();
            reading::list_offsets(&visit.gateway, all, OffsetSpec::Timestamp, time.0).await?
        }
        _ => Vec::new(),
    }
    .into_iter();
    let (mut plans, mut failures) = (Vec::new(), Vec::new());
    for (partition, bounds) in partitions.zip(bounds) {
        let listed = by_time.next().unwrap_or_default();
        let readable = match Problem::check(listed.error).and(bounds) {
            Ok(readable) => readable,
            Err(problem) => {
                failures.push(problem);
                continue;
            }
        };
        let start = match from {
            StartAt::BeforeEnd(count) if Wanted::of(from) == Wanted::Onwards => {
                readable.end.saturating_sub(count)
            }
            StartAt::Earliest | StartAt::Latest | StartAt::BeforeEnd(_) => readable.start,
            StartAt::Offset(offset) => offset.0,
            StartAt::Timestamp(_) => listed.offset.unwrap_or(readable.end),
        };
        let start = start.max(readable.start);
        if start < readable.end {
            plans.push(Plan { partition, readable, start, timestamp_ms: listed.timestamp_ms });
        }
    }
    plans.sort_by_key(|plan| (plan.timestamp_ms, Reverse(plan.readable.end)));
    Ok((plans, failures))
}

/// Takes a page of records by their times. It keeps the order within each partition, so the rest of one begins at a single offset.
fn merge(parts: &mut [Part<'_>], wanted: Wanted) -> Vec<Excerpt> {
    let count = if matches!(wanted, Wanted::Last(_)) { LAST_RECORDS_MAX } else { RECORDS_MAX };
    let next = || {
        let left = parts.iter_mut().map(|part| &mut part.listed.records);
        let left = left.filter(|records| !records.is_empty());
        let first = match wanted {
            Wanted::Onwards => left.min_by_key(|records| records[0].place()),
            Wanted::Newest | Wanted::Last(_) => left.max_by_key(|records| records[0].place()),
        };
        first?.pop_front()
    };
    std::iter::from_fn(next).take(count).collect()
}

fn as_one(failures: &[Problem]) -> Option<Problem> {
    let first = failures.first()?.clone();
    Some(match failures.len() {
        1 => first,
        count => Problem { what: format!("{count} partitions failed: {}", first.what), ..first },
    })
}

/// Links to the pages before and after this one of a single partition.
fn neighbours(visit: &Visit, part: &Part<'_>, wanted: Wanted, records: &[Excerpt]) -> Markup {
    let Plan { readable, start, .. } = part.plan;
    let from = |offset: i64| visit.address.clone().with("from", offset);
    let last_shown = records.last().map(|record| record.offset);
    let (first, later) = match wanted {
        Wanted::Onwards => {
            let has_more = !part.listed.records.is_empty() || !part.listed.is_complete;
            (*start, last_shown.filter(|_| has_more).map(|offset| offset + 1))
        }
        Wanted::Newest | Wanted::Last(_) => (last_shown.unwrap_or(readable.end), None),
    };
    let earlier = (first - RECORDS_MAX as i64).max(readable.start);
    widgets::pager(
        ("Earlier", (earlier < first).then(|| from(earlier))),
        &format!("offsets {} to {}", readable.start, readable.end - 1),
        ("Later", later.map(from)),
    )
}

/// Links to each partition that has more records than the page shows, at the place where they continue.
fn remainder(visit: &Visit, parts: &[Part<'_>], wanted: Wanted) -> Markup {
    let rest = parts.iter().filter_map(|Part { plan, listed }| {
        let next = listed.records.front()?.offset;
        let start = if wanted == Wanted::Onwards { next } else { next + 1 - RECORDS_MAX as i64 };
        Some((plan.partition, start.max(plan.readable.start)))
    });
    let mut rest: Vec<_> = rest.collect();
    rest.sort_unstable();
    html! {
        @if !rest.is_empty() {
            p {
                @if wanted == Wanted::Onwards { "Later" } @else { "Earlier" }
                " records are not shown. They continue in partition "
                @for (index, (partition, start)) in rest.iter().enumerate() {
                    @if index > 0 { ", " }
                    a href=(visit.address.clone().with("partition", partition).with("from", start)) { (partition) }
                }
                "."
            }
        }
    }
}
