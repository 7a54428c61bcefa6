//! The list of topics, a page at a time.

use maud::{Html, html};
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

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let listing = Listing::of(visit);
    let is_plain = listing.is_plain();
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let snapshot = report.snapshot.as_deref();
    let (topics, links) = if is_plain {
        let listed = list(visit, PAGE_ROWS as u32, visit.text("after")).await?;
        let next = widgets::continuation(visit, &listed.next_page_token);
        let links = html! { (next) (widgets::filtered(listed.filtered(), "topics")) };
        (listed.topics, links)
    } else {
        let arranged = snapshot.map(|snapshot| arranged(visit, &listing, snapshot));
        let (topics, links) = arranged.transpose()?.unwrap_or_default();
        let is_filtered = list(visit, 1, "").await?.filtered();
        (topics, html! { (links) (widgets::filtered(is_filtered, "topics")) })
    };
    let content = html! {
        h1 { "Topics" }
        p {
            (change::link(&Action::CreateTopic.address(), "Create a topic"))
            (change::link(&Route::DeletedTopics.address(), "Deleted topics"))
        }
        (listing.form("start with _ for internal topics"))
        div #topics data-live {
            @if let Some(failure) = report.failure.as_ref().filter(|_| !is_plain) { (widgets::problem(failure)) }
            @if !topics.is_empty() {
                (table(visit, Some(&listing), &topics, snapshot))
            } @else if is_plain {
                (widgets::empty("There is no topic that you can see.", html! {
                    p { "Create one, and it appears here:" }
                    (Command::new("topic create").operand("orders").option("--partitions", 3))
                }))
            } @else if snapshot.is_some() {
                (widgets::empty("No topic name contains that text.", html! {}))
            } @else {
                p.quiet role="status" { "Examining the cluster…" }
            }
            (links)
        }
    };
    Ok(Page::new("Topics", content).live())
}

pub(super) async fn list(
    visit: &Visit,
    page_size: u32,
    after: &str,
) -> Result<proto::ListTopicsResponse, Problem> {
    let request = proto::ListTopicsRequest {
        include_internal: false,
        page_size,
        page_token: after.to_owned(),
    };
    Ok(visit.gateway.admin().list_topics(request).await?.into_inner())
}

/// One page of the filtered and sorted topics, and the links to its neighbours. It stops looking when the page is full.
fn arranged(
    visit: &Visit,
    listing: &Listing<'_>,
    snapshot: &Snapshot,
) -> Result<(Vec<proto::TopicListing>, Html), Problem> {
    let filter = listing.filter();
    let with_internal = filter.starts_with('_');
    let order = snapshot.orders.by(visit.text("sort"), listing.is_reversed(), &snapshot.traffic);
    let listed = order.containing(filter).filter_map(|name| {
        let topic =
            snapshot.traffic.topics.get(name).filter(|it| with_internal || !it.is_internal)?;
        visit.may(Operation::Describe.on_topic(name)).then(|| proto::TopicListing {
            name: name.to_owned(),
            partition_count: topic.partitions.len() as u32,
            replication_factor: topic.replica_count as u32,
            ..Default::default()
        })
    });
    let skip = visit.number("skip")?.unwrap_or(0);
    let mut rest = listed.skip(skip);
    let topics = rest.by_ref().take(PAGE_ROWS).collect();
    let from = |start: usize| visit.address.clone().with("skip", start);
    let previous = (skip > 0).then(|| from(skip.saturating_sub(PAGE_ROWS)));
    let next = rest.next().map(|_| from(skip + PAGE_ROWS));
    Ok((topics, widgets::pager(("Previous", previous), "", ("Next", next))))
}

/// With a `listing`, its headings sort it.
pub(super) fn table(
    visit: &Visit,
    listing: Option<&Listing<'_>>,
    topics: &[proto::TopicListing],
    snapshot: Option<&Snapshot>,
) -> Html {
    let rows = topics.iter().map(|topic| row(visit, topic, snapshot));
    let heading = |column: &str, is_number| match listing.filter(|_| column != "Read by") {
        Some(listing) => listing.heading(column, is_number),
        None => cell(column),
    };
    html! {
        (widgets::table_with_headings("Topics", COLUMNS, rows, heading))
        @if !snapshot.is_some_and(Snapshot::has_all_groups) {
            p.quiet { "Some groups may be missing here. " a href=(Route::Groups.path()) { "See all groups" } "." }
        }
    }
}

fn row(visit: &Visit, topic: &proto::TopicListing, snapshot: Option<&Snapshot>) -> [Html; 9] {
    let traffic = snapshot.and_then(|snapshot| snapshot.traffic.topics.get(&topic.name));
    let replicas = snapshot.and_then(|snapshot| snapshot.replicas.topics.get(&topic.name));
    let readers = topic::readers(visit, snapshot, &topic.name);
    let may_read = visit.may(Operation::Read.on_topic(&topic.name));
    let first_tab = if may_read { Route::Records } else { Route::Topic };
    [
        html! {
            a href=(first_tab.of_topic(&topic.name)) { (text::dotted(&topic.name)) }
            @match replicas {
                Some(it) if it.is_leaderless => { " " (badge(Tone::Bad, "no leader")) }
                Some(it) if it.is_unwritable => { " " (badge(Tone::Bad, "no writes")) }
                _ => {}
            }
        },
        cell(text::number(topic.partition_count.into())),
        match replicas.map(|it| (it.in_sync_count, it.out_of_sync_count)) {
            None => cell(topic.replication_factor),
            Some((all, 0)) => cell(all),
            Some((in_sync, missing)) => {
                widgets::alarming(Tone::Warning, format!("{in_sync} of {}", in_sync + missing))
            }
        },
        text::known(traffic.and_then(|traffic| traffic.record_count).map(text::number)),
        html! {
            (text::known(traffic.and_then(|traffic| traffic.size_bytes).map(amounts::bytes)))
            @if let Some(bytes) = traffic.and_then(|it| it.archived_bytes) { div.quiet.minor { (amounts::bytes(bytes)) " in the bucket" } }
        },
        text::known(traffic.and_then(|it| it.rates.records).map(text::record_rate)),
        text::known(traffic.and_then(|it| it.rates.bytes).map(text::byte_rate)),
        text::known(traffic.and_then(|it| it.read_rates.bytes).map(text::byte_rate)),
        html! {
            @for (group, lag) in readers.iter().take(READERS_MAX) {
                div.minor { (widgets::group_link(group)) span.quiet { ", " span.amount { (text::number(*lag)) " behind" } } }
            }
            @if readers.len() > READERS_MAX { div.quiet.minor { "and " (readers.len() - READERS_MAX) " more" } }
            @if readers.is_empty() { (text::known(None::<String>)) }
        },
    ]
}
