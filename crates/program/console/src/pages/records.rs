//! The pages about a topic's records, and what they share.

pub(crate) mod download;
pub(super) mod list;
mod query;
pub(super) mod single;
pub(super) mod tail;
pub(super) mod write;

use std::ops::Range;

use maud::{Markup, html};
use thalweg_notation::amounts;
use thalweg_proto::admin::v1::TopicDescription;

use crate::html::payload::{self, Payload};
use crate::html::widgets::Column::{self, Number, Text};
use crate::html::{text, widgets};
use crate::problem::Problem;
use crate::reading::Excerpt;
use crate::route::{Address, Route};
use crate::visit::Visit;

const COLUMNS: [Column; 6] = [
    Text("Partition / offset"),
    Text("Time"),
    Text("Key"),
    Text("Value"),
    Text("Headers"),
    Number("Size"),
];

/// The partition that the address names, if it names one.
fn chosen_partition(visit: &Visit, topic: &TopicDescription) -> Result<Option<i32>, Problem> {
    match visit.number("partition")? {
        Some(partition) if !all_partitions(topic).contains(&partition) => {
            let last = topic.partitions.len() - 1;
            Err(Problem::input(format!(
                "there is no partition {partition}: the topic has 0 to {last}"
            )))
        }
        partition => Ok(partition),
    }
}

/// The chosen partition, or else all.
fn partitions(visit: &Visit, topic: &TopicDescription) -> Result<Range<i32>, Problem> {
    Ok(chosen_partition(visit, topic)?.map_or_else(|| all_partitions(topic), |one| one..one + 1))
}

fn all_partitions(topic: &TopicDescription) -> Range<i32> {
    0..topic.partitions.len() as i32
}

fn address_of(topic: &str, partition: i32, offset: i64) -> Address {
    Route::Record.of_topic(topic).with("partition", partition).with("offset", offset)
}

/// The script finds it by its id.
fn table(id: &str, name: &str, topic: &str, records: &[Excerpt]) -> Markup {
    let rows = records.iter().map(|record| cells(topic, record));
    html! { div.records id=(id) { (widgets::table(name, COLUMNS, rows)) } }
}

fn row(topic: &str, record: &Excerpt) -> Markup {
    widgets::row(COLUMNS, cells(topic, record))
}

/// A row that is not a record.
fn note(content: Markup) -> Markup {
    html! { tr { td.quiet colspan=(COLUMNS.len()) { (content) } } }
}

fn cells(topic: &str, record: &Excerpt) -> [Markup; 6] {
    let Excerpt { partition, offset, .. } = *record;
    let line = |content| html! { div.line { (content) } };
    [
        html! {
            a href=(address_of(topic, partition, offset)) aria-label={ "Partition " (partition) ", offset " (offset) } {
                (partition) " / " (offset)
            }
        },
        text::time(record.timestamp_ms),
        line(payload::line(record.key.as_ref())),
        line(payload::line(record.value.as_ref())),
        line(html! {
            @for (name, value) in &record.headers { (payload::line(Some(name))) "=" (payload::line(value.as_ref())) " " }
            @if record.header_count > record.headers.len() { "…" }
        }),
        html! { (amounts::bytes(record.value.as_ref().map_or(0, Payload::length) as u64)) },
    ]
}
