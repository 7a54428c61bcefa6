//! One topic: its last hour, its readers, and its partitions with their replicas.

use std::cmp::Reverse;
use std::ops::Range;

use maud::{Html, html};
use thalweg_metadata_core::Partition;
use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::common::v1::IsolationLevel::ReadUncommitted;
use thalweg_types::PartitionIndex;
use thalweg_types::access::Operation;

use super::change;
use crate::command::Command;
use crate::html::chart::{Unit, charts};
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::reading;
use crate::route::{Action, Route};
use crate::survey::{Snapshot, Subject};
use crate::visit::Visit;

const TABS: [(Route, &str); 5] = [
    (Route::Records, "Records"),
    (Route::Topic, "Overview"),
    (Route::Tail, "Tail"),
    (Route::Write, "Write"),
    (Route::Configs, "Configs"),
];

const LINES: [(&str, Unit); 4] = [
    ("Records written", Unit::RecordRate),
    ("Bytes written", Unit::ByteRate),
    ("Bytes read", Unit::ByteRate),
    ("Size on disk", Unit::Bytes),
];

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = describe(visit).await?;
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let snapshot = report.snapshot.as_deref();
    let traffic = snapshot.and_then(|snapshot| snapshot.traffic.topics.get(&topic.name));
    let history = visit.shared.survey.history(Subject::Topic(&topic.topic_id)).await;
    let reads = traffic.and_then(|traffic| traffic.read_rates.records);
    let figures = [
        ("Partitions", cell(text::number(topic.partitions.len() as i64))),
        (
            "Records",
            text::known(traffic.and_then(|traffic| traffic.record_count).map(text::number)),
        ),
        ("Records read", text::known(reads.map(text::record_rate))),
        (
            "On disk",
            text::known(traffic.and_then(|traffic| traffic.size_bytes).map(amounts::bytes)),
        ),
    ];
    let archives = topic.partitions.iter().filter_map(|partition| partition.archive);
    let archived = archives.map(|archive| archive.size_bytes).reduce(u64::saturating_add);
    let archived = archived.map(|bytes| ("In the bucket", cell(amounts::bytes(bytes))));
    let partitions = partitions(visit, &topic, snapshot).await?;
    let actions = [
        (Action::AddPartitions, "Add partitions", Operation::Alter),
        (Action::EmptyTopic, "Empty", Operation::Delete),
        (Action::DeleteTopic, "Delete", Operation::Delete),
    ];
    let actions =
        actions.into_iter().filter(|(.., needed)| visit.may(needed.on_topic(&topic.name)));
    let content = html! {
        @if !topic.internal {
            p { @for (action, label, _) in actions { (change::link(&action.address().with("topic", &topic.name), label)) } }
        }
        div #topic data-live {
            (widgets::figures(figures.into_iter().chain(archived)))
            (charts(&LINES, &history))
            section { h2 { "Read by" } (reader_table(visit, snapshot, &topic.name)) }
            section { h2 { "Partitions" } (partitions) }
        }
    };
    Ok(page(&topic.name, Route::Topic, content).live())
}

/// One of a topic's pages, under its heading and tabs.
pub(super) fn page(topic: &str, tab: Route, content: Html) -> Page {
    let label = TABS.iter().find(|(route, _)| *route == tab).map_or("", |(_, label)| label);
    Page::new(
        format!("{label} · {topic}"),
        html! { (widgets::tabs("Topic", topic, tab, &TABS)) (content) },
    )
}

/// The topic that the address names.
pub(super) async fn describe(visit: &Visit) -> Result<proto::TopicDescription, Problem> {
    let request = proto::DescribeTopicsRequest {
        names: vec![visit.required("topic")?.to_owned()],
        ..Default::default()
    };
    let mut topic =
        Problem::first(visit.gateway.admin().describe_topics(request).await?.into_inner().topics)?;
    Problem::check(topic.error.take())?;
    Ok(topic)
}

/// The groups that read a topic and that the visitor may describe, each with its lag in records. The furthest behind is first.
pub(super) fn readers<'a>(
    visit: &Visit,
    snapshot: Option<&'a Snapshot>,
    topic: &str,
) -> Vec<(&'a str, i64)> {
    let all = snapshot.and_then(|snapshot| snapshot.readers.as_ref()?.by_topic.get(topic));
    let all = all.into_iter().flatten().map(|(group, lag)| (group.as_str(), *lag));
    let mut readers: Vec<_> =
        all.filter(|(group, _)| visit.may(Operation::Describe.on_group(group))).collect();
    readers.sort_by_key(|(_, lag)| Reverse(*lag));
    readers
}

fn reader_table(visit: &Visit, snapshot: Option<&Snapshot>, topic: &str) -> Html {
    let readers = readers(visit, snapshot, topic);
    let is_complete = snapshot.is_some_and(Snapshot::has_all_groups);
    let all = snapshot.and_then(|snapshot| snapshot.readers.as_ref()?.by_topic.get(topic));
    let is_filtered = all.is_some_and(|all| all.len() > readers.len());
    let rows = readers
        .iter()
        .take(PAGE_ROWS)
        .map(|(group, lag)| [widgets::group_link(group), cell(text::counted(*lag, "record"))]);
    html! {
        @if !readers.is_empty() {
            (widgets::table("Groups that read it", [Text("Group"), Number("Lag")], rows))
        } @else if is_complete && !is_filtered {
            (widgets::empty("No group reads this topic.", html! {
                (Command::new("consume").operand(topic).option("--group", "my-group"))
            }))
        }
        (widgets::filtered(is_filtered, "groups that read this topic"))
        @if !is_complete || readers.len() > PAGE_ROWS {
            p.quiet { "Some groups may be missing here. " a href=(Route::Groups.path()) { "See all groups" } "." }
        }
    }
}

async fn partitions(
    visit: &Visit,
    topic: &proto::TopicDescription,
    snapshot: Option<&Snapshot>,
) -> Result<Html, Problem> {
    let slice = widgets::slice(visit, "skip", &topic.partitions)?;
    let indexes = slice.items.iter().map(|partition| partition.partition);
    let bounds = reading::bounds(&visit.gateway, &topic.name, indexes, ReadUncommitted).await;
    let bounds = bounds.unwrap_or_else(|problem| vec![Err(problem); slice.items.len()]);
    let failure = bounds.iter().find_map(|bounds| bounds.as_ref().err());
    let image = visit.shared.parts.feed.image();
    let state = |index| image.partition(&topic.name, PartitionIndex(index));
    let is_copying =
        slice.items.iter().filter_map(|it| state(it.partition)).any(|it| !it.adding.is_empty());
    let row = |(partition, bounds): (
        &proto::PartitionDescription,
        &Result<Range<i64>, Problem>,
    )| {
        let index = partition.partition;
        let traffic = snapshot.and_then(|snapshot| snapshot.traffic.partition(&topic.name, index));
        let bounds = bounds.as_ref().ok();
        [
            html! { a href=(Route::Records.of_topic(&topic.name).with("partition", index)) { (index) } },
            state(index).map(replicas).unwrap_or_default(),
            text::known(bounds.map(|bounds| bounds.start.to_string())),
            text::known(bounds.map(|bounds| bounds.end.to_string())),
            html! {
                (text::known(traffic.and_then(|traffic| traffic.size_bytes).map(amounts::bytes)))
                @if let Some(archive) = partition.archive { div.quiet.minor { (amounts::bytes(archive.size_bytes)) " in the bucket" } }
            },
            text::known(traffic.and_then(|it| it.record_rate).map(text::record_rate)),
        ]
    };
    let columns = [
        Text("Partition"),
        Text("Replicas"),
        Number("Start offset"),
        Number("End offset"),
        Number("Size"),
        Number("Record rate"),
    ];
    Ok(html! {
        @if let Some(failure) = failure { (widgets::problem(failure)) }
        p.legend aria-hidden="true" {
            "Brokers: " span.replica.leader { "n" } " leader " span.replica.follower { "n" } " in sync " span.replica.behind { "n" } " out of sync"
            @if is_copying { " " span.replica.copying { "n" } " being copied" }
        }
        (widgets::table("Partitions", columns, slice.items.iter().zip(&bounds).map(row)))
        (slice.links)
    })
}

/// A box for each broker. Shape tells the states apart as well as colour.
fn replicas(partition: &Partition) -> Html {
    html! {
        @for id in &partition.replicas {
            @let broker = id.0;
            @let (class, state) = match partition.isr.contains(id) {
                _ if partition.leader == Some(*id) => ("leader", "leader"),
                true => ("follower", "in sync"),
                false if partition.adding.contains(id) => ("copying", "being copied"),
                false => ("behind", "out of sync"),
            };
            span.replica.(class) role="img" aria-label={ "broker " (broker) ", " (state) } { (broker) } " "
        }
        @if partition.leader.is_none() {
            (badge(Tone::Bad, "no leader"))
        } @else if !partition.takes_writes() {
            (badge(Tone::Bad, "no writes"))
        }
    }
}
