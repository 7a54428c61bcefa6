//! Shows new records as they arrive. A busy topic is sampled: each poll shows the newest few matches, and counts the records it skipped.

use std::ops::Range;
use std::time::Duration;

use maud::{Html, html};
use thalweg_proto::common::v1::IsolationLevel::ReadCommitted;
use thalweg_proto::consumer::v1::{
    OffsetSpec, SearchOrder, SearchRange, SearchRequest, SearchResponse,
};
use thalweg_types::access::Operation;

use super::query;
use super::table::Table;
use crate::html::{Page, text, widgets};
use crate::pages::topic;
use crate::problem::Problem;
use crate::reading;
use crate::route::Route;
use crate::visit::Visit;

/// The pause between polls. It is longer for a topic with many partitions, because each poll asks for all end offsets.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_PER_PARTITION: Duration = Duration::from_millis(1);

/// The most records that one poll shows, and how long it searches.
const RECORDS_MAX: u32 = 20;
const SEARCH_MS_MAX: u32 = 400;

/// Where one open page stands.
#[derive(Default)]
pub(crate) struct Tail {
    partitions: Range<i32>,
    /// For each partition. `None` until its leader has answered.
    ends: Vec<Option<i64>>,
    has_begun: bool,
}

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = topic::describe(visit).await?;
    super::partitions(visit, &topic)?;
    visit.check(Operation::Read.on_topic(&topic.name))?;
    let table = Table::of(&visit.address)?;
    // An empty range, so that a mistake in the filter shows before any record arrives.
    let problem = search(visit, vec![reading::range(&topic.name, 0, 0..0)]).await.err();
    let content = html! {
        form.inline.filter action=(Route::Tail.path()) {
            (query::filter_fields(visit))
            button { "Follow" }
            button #pause .plain type="button" aria-pressed="false" { "Pause" }
        }
        noscript { p.problem { "The live tail needs JavaScript. The Records tab works without it." } }
        @match &problem {
            Some(problem) => (widgets::problem(problem)),
            None => {
                (table.with_rows("tail", "New records, newest first", &[]))
                (widgets::same_as(&query::command(visit).option("--from", "latest").flag("--follow")))
            }
        }
    };
    let page = topic::page(&topic.name, Route::Tail, content).failed(problem.as_ref());
    Ok(if problem.is_none() { page.live() } else { page })
}

async fn search(visit: &Visit, ranges: Vec<SearchRange>) -> Result<SearchResponse, Problem> {
    let request = SearchRequest {
        ranges,
        filter: query::filter(visit)?,
        order: SearchOrder::NewestFirst.into(),
        max_records: RECORDS_MAX,
        max_time_ms: SEARCH_MS_MAX,
        decode: true,
        ..Default::default()
    };
    reading::search(visit, request).await
}

impl Tail {
    /// Before the next look.
    pub(crate) fn pause(&self) -> Duration {
        if self.has_begun {
            PAUSE.max(PAUSE_PER_PARTITION * self.ends.len() as u32)
        } else {
            Duration::ZERO
        }
    }

    /// The rows for the records that have arrived since the last poll, newest first.
    pub(crate) async fn next(&mut self, visit: &Visit) -> Result<Html, Problem> {
        let (topic, table) = (visit.required("topic")?, Table::of(&visit.address)?);
        if !std::mem::replace(&mut self.has_begun, true) {
            self.partitions = super::partitions(visit, &topic::describe(visit).await?)?;
            self.ends = vec![None; self.partitions.len()];
            self.arrived(visit, topic).await?;
            return Ok(table.note(
                html! { "Waiting for records written after " (text::time(visit.now_ms())) "." },
            ));
        }
        let arrived = self.arrived(visit, topic).await?;
        if arrived.is_empty() {
            return Ok(html! {});
        }
        let found = match search(visit, arrived.clone()).await {
            Ok(found) => found,
            Err(problem) => problem
                .pass_if_transient()
                .map(|()| SearchResponse { remaining: arrived, ..Default::default() })?,
        };
        for range in &found.remaining {
            Problem::check(range.error.clone()).or_else(Problem::pass_if_transient)?;
        }
        let skipped = reading::offset_count(&found.remaining);
        let fate = if query::filter(visit)?.is_some() { " not searched." } else { " not shown." };
        Ok(html! {
            @for record in &found.records { (table.row(record)) }
            @if skipped > 0 { (table.note(html! { (text::counted(skipped, "record")) (fate) })) }
        })
    }

    /// The new offsets of each partition that has any.
    async fn arrived(&mut self, visit: &Visit, topic: &str) -> Result<Vec<SearchRange>, Problem> {
        let all = self.partitions.clone().map(|partition| (topic, partition)).collect();
        let ends = reading::list_offsets(&visit.gateway, all, OffsetSpec::Latest, 0, ReadCommitted);
        let listed = match ends.await {
            Ok(listed) => listed,
            Err(problem) => return problem.pass_if_transient().map(|()| Vec::new()),
        };
        let mut arrived = Vec::new();
        for (listed, known) in listed.into_iter().zip(&mut self.ends) {
            Problem::check(listed.error).or_else(Problem::pass_if_transient)?;
            let Some(end) = listed.offset else { continue };
            if let Some(start) = known.replace(end).filter(|start| *start < end) {
                arrived.push(reading::range(topic, listed.partition, start..end));
            }
        }
        Ok(arrived)
    }
}
