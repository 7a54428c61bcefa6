//! The list of topics, a page at a time.

use maud::{Markup, html};
use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;

use super::topic;
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::Route;
use crate::survey::Snapshot;
use crate::visit::Visit;

/// Groups named in a topic's row.
const READERS_MAX: usize = 2;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let prefix = visit.text("prefix").trim();
    let request = proto::ListTopicsRequest {
        include_internal: prefix.starts_with('_'),
        page_size: PAGE_ROWS as u32,
        page_token: just_before(prefix).max(visit.text("after").to_owned()),
    };
    let mut listed = visit.gateway.admin().list_topics(request).await?.into_inner();
    if listed.topics.iter().any(|topic| !topic.name.starts_with(prefix)) {
        listed.topics.retain(|topic| topic.name.starts_with(prefix));
        listed.next_page_token.clear();
    }
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let rows = listed.topics.iter().map(|topic| row(visit, topic, report.snapshot.as_deref()));
    let columns = [
        Text("Topic"),
        Number("Partitions"),
        Number("Replicas"),
        Number("Size"),
        Number("Record rate"),
        Number("Byte rate"),
        Text("Read by"),
    ];
    let content = html! {
        h1 { "Topics" }
        form.inline role="search" action=(Route::Topics.path()) {
            (widgets::field(visit, "prefix", "Name begins with", "_ for internal topics"))
            button { "Filter" }
        }
        div #topics data-live {
            @if !listed.topics.is_empty() {
                (widgets::table("Topics", columns, rows))
                @if !report.snapshot.as_deref().is_some_and(Snapshot::has_all_groups) {
                    p.quiet { "Some groups may be missing here. " a href=(Route::Groups.path()) { "See all groups" } "." }
                }
            } @else if prefix.is_empty() {
                (widgets::empty("There is no topic that you can see.", html! {
                    p { "Create one, and it appears here:" }
                    (Command::new("topic create").operand("orders").option("--partitions", 3))
                }))
            } @else {
                (widgets::empty("No topic begins with that.", html! { p { "Upper and lower case differ." } }))
            }
            (widgets::continuation(visit, &listed.next_page_token))
        }
    };
    Ok(Page::new("Topics", content).live())
}

/// Sorts after every name below `prefix`, and before `prefix` itself. No topic name has a `~`.
fn just_before(prefix: &str) -> String {
    let mut characters = prefix.chars();
    let previous =
        characters.next_back().and_then(|last| char::from_u32(u32::from(last).checked_sub(1)?));
    previous.map_or_else(String::new, |previous| format!("{}{previous}~", characters.as_str()))
}

fn row(visit: &Visit, topic: &proto::TopicListing, snapshot: Option<&Snapshot>) -> [Markup; 7] {
    let traffic = snapshot.and_then(|snapshot| snapshot.traffic.topics.get(&topic.name));
    let rates = traffic.and_then(|traffic| traffic.rates);
    let readers = topic::readers(visit, snapshot, &topic.name);
    [
        html! {
            (widgets::topic_link(&topic.name))
            @match traffic {
                Some(traffic) if traffic.without_leader > 0 => { " " (badge(Tone::Bad, "no leader")) }
                Some(traffic) if traffic.under_replicated > 0 => { " " (badge(Tone::Warning, "out of sync")) }
                _ => {}
            }
        },
        cell(text::number(topic.partition_count.into())),
        cell(topic.replication_factor),
        text::known(traffic.and_then(|traffic| traffic.size_bytes).map(amounts::bytes)),
        text::known(rates.map(|rates| text::record_rate(rates.records))),
        text::known(rates.map(|rates| text::byte_rate(rates.bytes))),
        html! {
            @for (group, lag) in readers.iter().take(READERS_MAX) {
                div { (widgets::group_link(group)) span.quiet { ", " (text::counted(*lag, "record")) " behind" } }
            }
            @if readers.len() > READERS_MAX { div.quiet { "and " (readers.len() - READERS_MAX) " more" } }
            @if readers.is_empty() { (text::known(None::<String>)) }
        },
    ]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_filtered_list_begins_at_the_prefix(prefix in "[-.09_abz]{1,3}", name in "[-.09_abz]{1,5}") {
            prop_assert_eq!(name > just_before(&prefix), name >= prefix);
        }
    }
}
