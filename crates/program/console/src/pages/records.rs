//! The pages about a topic's records, and what they share.

pub(super) mod list;
pub(super) mod search;
pub(super) mod single;
pub(super) mod tail;
pub(super) mod write;

use std::ops::Range;

use maud::{Markup, html};
use thalweg_notation::amounts;
use thalweg_proto::admin::v1::TopicDescription;

use crate::html::payload::{self, Payload};
use crate::html::text;
use crate::problem::Problem;
use crate::reading::Excerpt;
use crate::route::{Address, Route};
use crate::visit::Visit;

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

/// A record as an item of a list.
fn item(topic: &str, record: &Excerpt) -> Markup {
    html! {
        li {
            div.meta {
                a href=(address_of(topic, record.partition, record.offset)) {
                    "Partition " (record.partition) ", offset " (record.offset)
                }
                (text::time(record.timestamp_ms))
                span { (amounts::bytes(record.value.as_ref().map_or(0, Payload::length) as u64)) }
                @if record.header_count > 0 { span { (text::counted(record.header_count, "header")) } }
            }
            dl {
                dt { "Key" } dd { (payload::line(record.key.as_ref())) }
                dt { "Value" } dd { (payload::line(record.value.as_ref())) }
            }
        }
    }
}

fn items(topic: &str, records: &[Excerpt]) -> Markup {
    html! { ol.records aria-label="Records" { @for record in records { (item(topic, record)) } } }
}
