//! The pages about a topic's records, and what they share.

pub(crate) mod download;
mod draft;
pub(super) mod list;
mod query;
pub(super) mod single;
mod table;
pub(super) mod tail;
pub(super) mod write;

use std::ops::Range;

use maud::{Html, html};
use thalweg_proto::admin::v1::TopicDescription;

use crate::problem::Problem;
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

pub(super) fn address_of(topic: &str, partition: i32, offset: i64) -> Address {
    Route::Record.of_topic(topic).with("partition", partition).with("offset", offset)
}

/// The button with which the script shows a record below its row.
pub(super) fn opener(record: &Address, name: &str) -> Html {
    html! { button.opener.scripted type="button" aria-expanded="false" aria-label={ "Open " (name) } data-record=(record) {} }
}
