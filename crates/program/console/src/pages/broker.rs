//! One broker, and the list of all.

use maud::{Html, html};
use thalweg_doctor::Severity;
use thalweg_notation::amounts;
use thalweg_notation::balance::Shares;
use thalweg_proto::admin::v1::config_resource::Resource;
use thalweg_proto::admin::v1::{self as proto, ConfigSource};
use thalweg_types::access::Operation;

use super::{cluster, configs};
use crate::html::chart::{Unit, charts};
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, findings, text};
use crate::problem::Problem;
use crate::route::Route;
use crate::survey::{OfBroker, Snapshot, Standing, Subject};
use crate::visit::Visit;

const LINES: [(&str, Unit); 4] = [
    ("Records written, as leader", Unit::RecordRate),
    ("Bytes written, as leader", Unit::ByteRate),
    ("Stored", Unit::Bytes),
    ("Free on its disk", Unit::Bytes),
];

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    visit.check(Operation::Describe.on_cluster())?;
    visit.required("broker")?;
    let id = visit.number("broker")?.unwrap_or_default();
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let history = visit.shared.survey.history(Subject::Broker(id)).await;
    let heading = html! { h1 { span.kind { "Broker " } (id) } };
    let Some(snapshot) = report.snapshot.as_deref() else {
        let content = html! { (heading) div #broker data-live { p.quiet role="status" { "Examining the cluster…" } } };
        return Ok(Page::new(format!("Broker {id}"), content).live());
    };
    let node =
        snapshot.facts.cluster.nodes.iter().find(|it| it.node_id == id && it.role == "broker");
    let node = node.ok_or_else(|| Problem::not_found(format!("there is no broker {id}")))?;
    let storage = snapshot.facts.storage.brokers.iter().find(|it| it.node_id == id);
    let figures = [
        ("State", state(node, storage, change(snapshot, id))),
        ("Address", address(node)),
        ("Leaders", cell(text::number(node.leader_count.into()))),
        ("Replicas", replicas(snapshot.replicas.of_broker(id))),
        ("Disk", disk(storage)),
    ];
    let rack = Some(&node.rack).filter(|rack| !rack.is_empty()).map(|it| ("Rack", text::name(it)));
    let shares = shares(snapshot, id);
    let shares = [("Share of bytes", shares.bytes), ("Share of traffic", shares.traffic)];
    let shares =
        shares.into_iter().filter_map(|(name, it)| Some((name, cell(amounts::percent(it?)))));
    let mut found = cluster::findings_for(visit, snapshot);
    found.retain(|it| it.severity > Severity::Ok && findings::names_broker(it, id));
    let content = html! {
        (heading)
        div #broker data-live {
            @if let Some(failure) = &report.failure { (widgets::problem(failure)) }
            (widgets::figures(figures.into_iter().chain(shares).chain(rack)))
            @if !found.is_empty() { ul.findings { @for finding in found.iter().take(PAGE_ROWS) { (findings::of_doctor(finding)) } } }
            (charts(&LINES, &history))
            @if let Some(disk) = snapshot.disks.get(&id) { (largest(visit, snapshot, &disk.largest)) }
            @if let Some(id) = node.endpoints.iter().map(|it| &it.host).find(|host| is_container_id(host)) {
                p.quiet { code { "docker ps --all --filter id=" (id) } " names its container." }
            }
            @if let Some(storage) = storage.filter(|it| it.error.is_none()) {
                p.quiet { "Version " (text::name(&storage.version)) ", with its logs in " code { (text::name(&storage.log_dir)) } }
            }
        }
        @if !visit.is_update && !node.fenced && visit.may(Operation::DescribeConfigs.on_cluster()) {
            section { h2 { "Configs that are set" } (widgets::or_problem(set_configs(visit, id).await)) }
        }
    };
    Ok(Page::new(format!("Broker {id}"), content).live())
}

fn largest(visit: &Visit, snapshot: &Snapshot, topics: &[(String, (u64, usize))]) -> Html {
    let link = |topic: &str| match snapshot.traffic.topics.contains_key(topic) {
        true => widgets::topic_link(topic),
        false => html! { a href=(Route::DeletedTopics.path()) { "a deleted topic" } },
    };
    let shown = topics.iter().filter(|(topic, _)| visit.may(Operation::Describe.on_topic(topic)));
    let rows: Vec<_> = shown
        .map(|(topic, (bytes, count))| [link(topic), cell(count), cell(amounts::bytes(*bytes))])
        .collect();
    let columns = [Text("Topic"), Number("Replicas"), Number("Size")];
    html! { @if !rows.is_empty() { section { h2 { "Its largest topics" } (widgets::table("Largest topics", columns, rows)) } } }
}

async fn set_configs(visit: &Visit, id: i32) -> Result<Html, Problem> {
    let mut all = configs::describe(visit, Resource::Broker(id)).await?;
    all.retain(|config| config.source() != ConfigSource::Default);
    Ok(if all.is_empty() {
        html! { p { "None." } }
    } else {
        configs::table("Configs", None, all)
    })
}

pub(super) fn table(snapshot: &Snapshot) -> Html {
    let facts = &snapshot.facts;
    let row = |node: &proto::Node| {
        let storage = facts.storage.brokers.iter().find(|broker| broker.node_id == node.node_id);
        let rates = snapshot.traffic.of_broker(node.node_id);
        let shares = shares(snapshot, node.node_id);
        [
            html! { (widgets::broker_link(node.node_id)) @if !node.rack.is_empty() { " in " (text::name(&node.rack)) } },
            state(node, storage, change(snapshot, node.node_id)),
            address(node),
            disk(storage),
            text::known(rates.records.map(text::record_rate)),
            text::known(rates.bytes.map(text::byte_rate)),
            text::known(shares.bytes.map(amounts::percent)),
            text::known(shares.traffic.map(amounts::percent)),
            cell(text::number(node.leader_count.into())),
            replicas(snapshot.replicas.of_broker(node.node_id)),
        ]
    };
    let columns = [
        Text("Broker"),
        Text("State"),
        Text("Address"),
        Text("Disk"),
        Number("Record rate"),
        Number("Byte rate"),
        Number("Share of bytes"),
        Number("Share of traffic"),
        Number("Leaders"),
        Number("Replicas"),
    ];
    widgets::table(
        "Brokers",
        columns,
        facts.cluster.nodes.iter().filter(|node| node.role == "broker").map(row),
    )
}

/// The controller counts a partition's traffic on all its replicas, but a broker that is down has none.
fn shares(snapshot: &Snapshot, id: i32) -> Shares {
    let Some(balance) = snapshot.facts.known_balance() else { return Shares::default() };
    let mut live = balance.brokers.clone();
    live.retain(|it| snapshot.replicas.of_broker(it.node_id).standing != Standing::Down);
    Shares { traffic: Shares::of(id, &live).traffic, ..Shares::of(id, &balance.brokers) }
}

/// A broker's part in a scaling.
fn change(snapshot: &Snapshot, id: i32) -> Option<&'static str> {
    let Snapshot { story, replicas, .. } = snapshot;
    match replicas.of_broker(id) {
        OfBroker { standing: Standing::Decommissioning, count: 1.., .. } => Some("leaving"),
        _ if story.is_stopping(id) => Some("stopping"),
        _ => story.has_joined(id).then_some("new"),
    }
}

fn state(node: &proto::Node, storage: Option<&proto::BrokerStorage>, change: Option<&str>) -> Html {
    match storage {
        // A broker that has stopped in order has both flags.
        _ if node.fenced => badge(Tone::Bad, "down"),
        _ if node.shutting_down => badge(Tone::Warning, "shutting down"),
        _ if !node.degraded.is_empty() => badge(Tone::Bad, &node.degraded),
        Some(storage) if storage.error.is_some() => badge(Tone::Bad, "not responding"),
        Some(storage) if storage.failed => badge(Tone::Bad, "disk failed"),
        _ => match change {
            Some(change) => badge(Tone::Busy, change),
            None if node.cordoned => badge(Tone::Neutral, "cordoned"),
            None => badge(Tone::Good, "up"),
        },
    }
}

fn disk(storage: Option<&proto::BrokerStorage>) -> Html {
    let Some((total, usable)) =
        storage.and_then(|storage| storage.total_bytes.zip(storage.usable_bytes))
    else {
        return text::known(None::<String>);
    };
    html! {
        meter max=(total) high=(total / 100 * 88) optimum="0" value=(total.saturating_sub(usable)) aria-label="Disk used" {}
        " " span.amount { (amounts::bytes(usable)) " free" }
    }
}

fn address(node: &proto::Node) -> Html {
    let kafka = node.endpoints.iter().find(|endpoint| endpoint.listener == "kafka");
    html! {
        @if kafka.is_some_and(|it| is_container_id(&it.host)) { span.quiet { "container " } }
        (text::known(kafka.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port))))
    }
}

/// Docker gives a container its id as host name. The container does not know its own name.
fn is_container_id(host: &str) -> bool {
    host.len() == 12 && host.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn replicas(held: OfBroker) -> Html {
    html! {
        (text::number(held.count as i64))
        @if held.copying_count > 0 { " " (badge(Tone::Busy, &format!("{} copying", held.copying_count))) }
        @if held.out_of_sync_count > 0 { " " (badge(Tone::Warning, &format!("{} out of sync", held.out_of_sync_count))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_has_stopped_is_down_and_names_its_container() {
        let node = |host: &str, fenced| {
            let endpoint =
                proto::Endpoint { listener: "kafka".into(), host: host.into(), port: 9092 };
            proto::Node {
                fenced,
                shutting_down: true,
                endpoints: vec![endpoint],
                ..Default::default()
            }
        };
        let (stopped, stopping) = (node("3f2a9c41d07e", true), node("broker-1.lan", false));
        assert_eq!(
            state(&stopped, None, None).into_string(),
            badge(Tone::Bad, "down").into_string()
        );
        assert!(state(&stopping, None, None).into_string().contains("shutting down"));
        assert!(address(&stopped).into_string().contains("container"));
        assert!(!address(&stopping).into_string().contains("container"));
    }
}
