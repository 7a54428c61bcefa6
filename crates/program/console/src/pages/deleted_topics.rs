//! The deleted topics that can still be restored.

use std::cmp::Reverse;

use maud::html;
use thalweg_proto::admin::v1::{ListDeletedTopicsRequest, RestorableTopic};

use super::change;
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, cell};
use crate::html::{Page, text};
use crate::listing::Listing;
use crate::problem::Problem;
use crate::route::Action;
use crate::visit::Visit;

/// The largest page of the server.
const TOPICS_MAX: u32 = 10_000;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let request = ListDeletedTopicsRequest { page_size: TOPICS_MAX, page_token: String::new() };
    let mut listed = visit.gateway.admin().list_deleted_topics(request).await?.into_inner();
    let (listing, is_empty) = (Listing::of(visit), listed.topics.is_empty());
    listed.topics.sort_by_key(|topic| Reverse(topic.deleted_at_ms));
    listing.arrange(&mut listed.topics, |topic| &topic.name, |_, _| None);
    let slice = widgets::slice(visit, "skip", &listed.topics)?;
    let row = |topic: &RestorableTopic| {
        let restore =
            Action::RestoreTopic.address().with("topic", &topic.name).with("id", &topic.topic_id);
        [
            text::name(&topic.name),
            text::time(topic.deleted_at_ms),
            cell(text::number(topic.partition_count.into())),
            cell(topic.replication_factor),
            change::link(&restore.with("name", &topic.name).with("preview", "yes"), "Restore"),
        ]
    };
    let columns =
        [Text("Topic"), Text("Deleted"), Number("Partitions"), Number("Replicas"), Text("Change")];
    let content = html! {
        h1 { "Deleted topics" }
        p.quiet { "A topic can be restored for " code { "thalweg.delete.grace.ms" } " after its deletion, which is a day by default." }
        @if is_empty {
            (widgets::empty("There is no deleted topic that you can see.", html! {}))
        } @else {
            (listing.form("orders"))
            (widgets::table("Deleted topics, the last first", columns, slice.items.iter().map(row)))
            (slice.links)
        }
        (widgets::filtered(listed.filtered(), "deleted topics"))
        @if !listed.next_page_token.is_empty() { p.quiet { "This covers " (text::counted(TOPICS_MAX, "topic")) ". The command lists all." } }
        (widgets::same_as(&Command::new("topic list").flag("--deleted")))
    };
    Ok(Page::new("Deleted topics", content))
}
