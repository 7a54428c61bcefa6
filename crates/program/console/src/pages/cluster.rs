//! The cluster: the doctor's findings, the last hour, brokers, controllers and moves.

use maud::{Markup, html};
use thalweg_doctor::{Finding, Severity, Watched};
use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::access::Operation;

use crate::html::chart::{Series, chart};
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::survey::Snapshot;
use crate::visit::Visit;

const CHARTS: [Series; 4] = [
    Series {
        name: "Records written",
        of: |point| Some(point.rates?.records),
        format: text::record_rate,
    },
    Series { name: "Bytes written", of: |point| Some(point.rates?.bytes), format: text::byte_rate },
    Series {
        name: "Stored, all replicas",
        of: |point| point.stored_bytes,
        format: |bytes| amounts::bytes(bytes as u64),
    },
    Series {
        name: "Lag of all groups",
        of: |point| point.lag_records,
        format: |lag| text::counted(lag as i64, "record"),
    },
];

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    visit.check(Operation::Describe.on_cluster())?;
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let content = html! {
        h1 { "Cluster" }
        div #cluster data-live {
            @if let Some(failure) = &report.failure { (widgets::problem(failure)) }
            @match &report.snapshot {
                None => p.quiet role="status" { "Examining the cluster…" },
                Some(snapshot) => {
                    (summary(snapshot))
                    section { h2 { "Health" } (health(visit, &snapshot.findings)) }
                    section {
                        h2 { "The last hour" }
                        div.charts { @for series in &CHARTS { (chart(series, &report.history)) } }
                        @if !snapshot.has_all_groups() { p.quiet { "The lag leaves out some groups." } }
                    }
                    section { h2 { "Brokers" } (brokers(snapshot)) }
                    @if !snapshot.facts.moves.is_empty() { section { h2 { "Moves" } (moves(snapshot)) } }
                    section { h2 { "Controllers" } (controllers(&snapshot.facts.quorum)) }
                    p.quiet {
                        "Cluster " (snapshot.facts.cluster.cluster_id) ", version " (snapshot.facts.storage.version)
                        ", as of " (text::time(snapshot.time_ms))
                    }
                }
            }
        }
    };
    Ok(Page::new("Cluster", content).live())
}

fn summary(snapshot: &Snapshot) -> Markup {
    let cluster = &snapshot.facts.cluster;
    let serving = |role: &str| {
        let nodes = || cluster.nodes.iter().filter(|node| node.role == role);
        let (live, all) = (nodes().filter(|node| !node.fenced).count(), nodes().count());
        (all > 0).then(|| {
            if live == all {
                cell(all)
            } else {
                html! { (live) " of " (all) }
            }
        })
    };
    let count = |count: usize| Some(cell(text::number(count as i64)));
    let all = [
        ("Brokers", serving("broker")),
        ("Coordinators", serving("coordinator")),
        ("Gateways", serving("gateway")),
        (
            "Topics",
            count(snapshot.traffic.topics.values().filter(|topic| !topic.is_internal).count()),
        ),
        ("Partitions", count(cluster.partitions.unwrap_or_default().total as usize)),
    ];
    widgets::figures(all.into_iter().filter_map(|(name, value)| Some((name, value?))))
}

fn health(visit: &Visit, findings: &[Finding]) -> Markup {
    // These name transactional ids, which the permission to describe the cluster does not cover.
    let may_see_transactions = visit.may(Operation::Describe.on_transactional_id("*"));
    let shown =
        findings.iter().filter(|finding| finding.check != "transactions" || may_see_transactions);
    let (fine, notable): (Vec<_>, Vec<_>) =
        shown.partition(|finding| finding.severity == Severity::Ok);
    let list = |findings: &[&Finding]| {
        html! { ul.findings { @for finding in findings.iter().take(PAGE_ROWS) { (finding_item(finding)) } } }
    };
    html! {
        @if notable.iter().all(|finding| finding.severity == Severity::Note) {
            p { (badge(Tone::Good, "Healthy")) " Nothing is wrong." }
        }
        @if !notable.is_empty() { (list(&notable)) }
        @if notable.len() > PAGE_ROWS {
            p { code { "thalweg doctor" } " lists " (text::counted(notable.len() - PAGE_ROWS, "more finding")) "." }
        }
        details #passed {
            summary { (text::counted(fine.len(), "check")) " passed" }
            (list(&fine))
            @if fine.len() > PAGE_ROWS { p.quiet { "And " (text::counted(fine.len() - PAGE_ROWS, "more check")) "." } }
        }
    }
}

fn finding_item(finding: &Finding) -> Markup {
    let badge = match finding.severity {
        Severity::Error => badge(Tone::Bad, "Error"),
        Severity::Warning => badge(Tone::Warning, "Warning"),
        Severity::Note => badge(Tone::Neutral, "Note"),
        Severity::Ok => badge(Tone::Good, "OK"),
    };
    widgets::finding(badge, &finding.what, &finding.advice)
}

fn brokers(snapshot: &Snapshot) -> Markup {
    let facts = &snapshot.facts;
    let row = |node: &proto::Node| {
        let storage = facts.storage.brokers.iter().find(|broker| broker.node_id == node.node_id);
        let rates = snapshot
            .traffic
            .total
            .filter(|_| !node.fenced)
            .map(|_| snapshot.traffic.brokers.get(&node.node_id).copied().unwrap_or_default());
        let kafka = node.endpoints.iter().find(|endpoint| endpoint.listener == "kafka");
        [
            html! { (node.node_id) @if !node.rack.is_empty() { " in " (text::name(&node.rack)) } },
            broker_state(node, storage),
            text::known(kafka.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port))),
            disk(storage),
            text::known(rates.map(|rates| text::record_rate(rates.records))),
            text::known(rates.map(|rates| text::byte_rate(rates.bytes))),
            cell(text::number(node.leader_count.into())),
            html! {
                (text::number(node.replica_count.into()))
                @if node.out_of_sync_count > 0 { " " (badge(Tone::Warning, &format!("{} out of sync", node.out_of_sync_count))) }
            },
        ]
    };
    let columns = [
        Text("Broker"),
        Text("State"),
        Text("Address"),
        Text("Disk"),
        Number("Record rate"),
        Number("Byte rate"),
        Number("Leaders"),
        Number("Replicas"),
    ];
    widgets::table(
        "Brokers",
        columns,
        facts.cluster.nodes.iter().filter(|node| node.role == "broker").map(row),
    )
}

fn broker_state(node: &proto::Node, storage: Option<&proto::BrokerStorage>) -> Markup {
    match storage {
        _ if node.shutting_down => badge(Tone::Warning, "shutting down"),
        _ if node.fenced => badge(Tone::Bad, "down"),
        _ if !node.degraded.is_empty() => badge(Tone::Bad, &node.degraded),
        Some(storage) if storage.error.is_some() => badge(Tone::Bad, "not responding"),
        Some(storage) if storage.failed => badge(Tone::Bad, "disk failed"),
        _ if node.cordoned => badge(Tone::Neutral, "cordoned"),
        _ => badge(Tone::Good, "up"),
    }
}

fn disk(storage: Option<&proto::BrokerStorage>) -> Markup {
    let Some((total, usable)) =
        storage.and_then(|storage| storage.total_bytes.zip(storage.usable_bytes))
    else {
        return text::known(None::<String>);
    };
    html! {
        meter max=(total) high=(total / 100 * 88) optimum="0" value=(total.saturating_sub(usable)) aria-label="Disk used" {}
        " " (amounts::bytes(usable)) " free"
    }
}

fn moves(snapshot: &Snapshot) -> Markup {
    let all = &snapshot.facts.moves;
    let row = |watched: &Watched| {
        let ongoing = &watched.second;
        let proto::TopicPartition { topic, partition } =
            ongoing.partition.clone().unwrap_or_default();
        let size = snapshot.traffic.partition(&topic, partition).and_then(|it| it.size_bytes);
        let needed = size.map(|size| size * ongoing.adding.len() as u64);
        let rate = watched.first_bytes.zip(watched.second_bytes).map(|(first, second)| {
            second.saturating_sub(first) as f64 / snapshot.facts.watched_for.as_secs_f64()
        });
        let copied = watched.second_bytes.zip(needed);
        let brokers =
            |ids: &[i32]| cell(ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", "));
        [
            html! { (widgets::topic_link(&topic)) " / " (partition) },
            brokers(&ongoing.removing),
            brokers(&ongoing.adding),
            copied.map_or_else(
                || text::known(None::<String>),
                |(copied, needed)| {
                    html! {
                        progress max=(needed) value=(copied) aria-label="Copied" {}
                        " " (amounts::bytes(copied)) " of " (amounts::bytes(needed))
                    }
                },
            ),
            match copied.zip(rate) {
                Some((_, 0.0)) => badge(Tone::Warning, "no progress"),
                known => text::age(known.map(|((copied, needed), rate)| {
                    (needed.saturating_sub(copied) as f64 / rate * 1e3) as i64
                })),
            },
        ]
    };
    let columns = [
        Text("Partition"),
        Text("From brokers"),
        Text("To brokers"),
        Text("Copied"),
        Number("Time left"),
    ];
    html! {
        (widgets::table("Moves", columns, all.iter().take(PAGE_ROWS).map(row)))
        @if all.len() > PAGE_ROWS { p.quiet { "And " (text::counted(all.len() - PAGE_ROWS, "more move")) "." } }
    }
}

fn controllers(quorum: &Result<proto::DescribeQuorumResponse, String>) -> Markup {
    let quorum = match quorum {
        Ok(quorum) => quorum,
        Err(why) => {
            return html! { p.problem { "The controllers do not respond. " (text::sentence(why)) } };
        }
    };
    let row = |member: &proto::QuorumMember| {
        let is_active = quorum.leader_id == Some(member.controller_id);
        [
            cell(member.controller_id),
            match (is_active, member.voter) {
                (true, _) => badge(Tone::Good, "active"),
                (false, true) => badge(Tone::Neutral, "voter"),
                (false, false) => badge(Tone::Neutral, "learner"),
            },
            cell(if member.endpoint.is_empty() { "in this process" } else { &member.endpoint }),
            text::known(
                member
                    .lag
                    .map(|lag| format!("{lag} {}", if lag == 1 { "entry" } else { "entries" })),
            ),
            text::known(
                member
                    .last_heard_ms
                    .filter(|_| !is_active)
                    .map(|ms| format!("{} ago", amounts::age(Some(ms)))),
            ),
        ]
    };
    let columns = [
        Text("Controller"),
        Text("Role"),
        Text("Address"),
        Number("Behind by"),
        Number("Last heard"),
    ];
    widgets::table("Controllers", columns, quorum.members.iter().map(row))
}
