//! The list of topics, a page at a time.

use maud::{Markup, html};
use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::access::Operation;

use super::{change, topic};
use crate::command::Command;
use crate::html::widgets::Column::{self, Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, text};
use crate::listing::Listing;
use crate::problem::Problem;
use crate::route::{Action, Route};
use crate::survey::Snapshot;
use crate::visit::Visit;

/// Groups named in a topic's row.
const READERS_MAX: usize = 2;

const COLUMNS: [Column; 9] = [
    Text("Topic"),
    Number("Partitions"),
    Number("Replicas"),
    Number("Records"),
    Number("Size"),
    Number("Record rate"),
    Number("Byte rate"),
    Number("Read rate"),
    Text("Read by"),
];

/// The largest page of the server.
const TOPICS_PER_CALL: u32 = 10_000;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    // Links from release 0.2.0 filter by `prefix`.
    let (listing, prefix) = (Listing::of(visit), visit.text("prefix").trim());
    let is_plain = listing.is_plain() && prefix.is_empty();
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let snapshot = report.snapshot.as_deref();
    let (topics, links) = if is_plain {
        let listed = list(visit, false, PAGE_ROWS as u32, visit.text("after")).await?;
        (listed.topics, widgets::continuation(visit, &listed.next_page_token))
    } else {
        let mut topics =
            all(visit, prefix.starts_with('_') || listing.filter().starts_with('_')).await?;
        topics.retain(|topic| topic.name.starts_with(prefix));
        listing.arrange(
            &mut topics,
            |topic| &topic.name,
            |topic, column| figure(topic, column, snapshot),
        );
        let slice = widgets::slice(visit, "skip", &topics)?;
        (slice.items.to_vec(), slice.links)
    };
    let rows = topics.iter().map(|topic| row(visit, topic, snapshot));
    let heading = |column: &str, is_number| match column {
        "Read by" => cell(column),
        _ => listing.heading(column, is_number),
    };
    let content = html! {
        h1 { "Topics" }
        p { (change::link(&Action::CreateTopic.address(), "Create a topic")) }
        (listing.form("start with _ for internal topics"))
        div #topics data-live {
            @if !topics.is_empty() {
                (widgets::table_with_headings("Topics", COLUMNS, rows, heading))
                @if !snapshot.is_some_and(Snapshot::has_all_groups) {
                    p.quiet { "Some groups may be missing here. " a href=(Route::Groups.path()) { "See all groups" } "." }
                }
            } @else if is_plain {
                (widgets::empty("There is no topic that you can see.", html! {
                    p { "Create one, and it appears here:" }
                    (Command::new("topic create").operand("orders").option("--partitions", 3))
                }))
            } @else {
                (widgets::empty("No topic name contains that text.", html! {}))
            }
            (links)
        }
    };
    Ok(Page::new("Topics", content).live())
}

async fn list(
    visit: &Visit,
    include_internal: bool,
    page_size: u32,
    after: &str,
) -> Result<proto::ListTopicsResponse, Problem> {
    let request =
        proto::ListTopicsRequest { include_internal, page_size, page_token: after.to_owned() };
    Ok(visit.gateway.admin().list_topics(request).await?.into_inner())
}

async fn all(visit: &Visit, include_internal: bool) -> Result<Vec<proto::TopicListing>, Problem> {
    let mut listed = list(visit, include_internal, TOPICS_PER_CALL, "").await?;
    while !listed.next_page_token.is_empty() {
        let next = list(visit, include_internal, TOPICS_PER_CALL, &listed.next_page_token).await?;
        listed.topics.extend(next.topics);
        listed.next_page_token = next.next_page_token;
    }
    Ok(listed.topics)
}

fn figure(topic: &proto::TopicListing, column: &str, snapshot: Option<&Snapshot>) -> Option<f64> {
    let traffic = || snapshot?.traffic.topics.get(&topic.name);
    Some(match column {
        "Partitions" => topic.partition_count.into(),
        "Replicas" => topic.replication_factor.into(),
        "Records" => traffic()?.record_count? as f64,
        "Size" => traffic()?.size_bytes? as f64,
        "Record rate" => traffic()?.rates?.records,
        "Byte rate" => traffic()?.rates?.bytes,
        "Read rate" => traffic()?.read_rates?.bytes,
        _ => return None,
    })
}

fn row(visit: &Visit, topic: &proto::TopicListing, snapshot: Option<&Snapshot>) -> [Markup; 9] {
    let traffic = snapshot.and_then(|snapshot| snapshot.traffic.topics.get(&topic.name));
    let rates = traffic.and_then(|traffic| traffic.rates);
    let readers = topic::readers(visit, snapshot, &topic.name);
    let may_read = visit.may(Operation::Read.on_topic(&topic.name));
    let first_tab = if may_read { Route::Records } else { Route::Topic };
    [
        html! {
            a href=(first_tab.of_topic(&topic.name)) { (text::name(&topic.name)) }
            @match traffic {
                Some(traffic) if traffic.without_leader > 0 => { " " (badge(Tone::Bad, "no leader")) }
                Some(traffic) if traffic.under_replicated > 0 => { " " (badge(Tone::Warning, "out of sync")) }
                _ => {}
            }
        },
        cell(text::number(topic.partition_count.into())),
        cell(topic.replication_factor),
        text::known(traffic.and_then(|traffic| traffic.record_count).map(text::number)),
        text::known(traffic.and_then(|traffic| traffic.size_bytes).map(amounts::bytes)),
        text::known(rates.map(|rates| text::record_rate(rates.records))),
        text::known(rates.map(|rates| text::byte_rate(rates.bytes))),
        text::known(traffic.and_then(|it| it.read_rates).map(|rates| text::byte_rate(rates.bytes))),
        html! {
            @for (group, lag) in readers.iter().take(READERS_MAX) {
                div { (widgets::group_link(group)) span.quiet { ", " (text::counted(*lag, "record")) " behind" } }
            }
            @if readers.len() > READERS_MAX { div.quiet { "and " (readers.len() - READERS_MAX) " more" } }
            @if readers.is_empty() { (text::known(None::<String>)) }
        },
    ]
}
