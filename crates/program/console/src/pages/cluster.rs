//! The first screen: what is going on, whether all is well, the last hour, brokers, groups that are behind, moves and controllers.

mod health;
mod moves;
mod story;

use std::cmp::Reverse;
use std::time::Duration;

use maud::{Html, html};
use thalweg_doctor::{Finding, Severity};
use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::security::v1::AuditEvent;
use thalweg_types::access::Operation;
use tokio::time::timeout;

use super::{broker, group, groups, mirrors};
use crate::html::chart::{Unit, charts};
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::survey::{Snapshot, Subject};
use crate::visit::Visit;

const LINES: [(&str, Unit); 4] = [
    ("Records written", Unit::RecordRate),
    ("Bytes written", Unit::ByteRate),
    ("Stored, all replicas", Unit::Bytes),
    ("Lag of all groups", Unit::Count("record")),
];

/// A lag in time costs a read, so it is looked up only for the groups with the largest lags in records.
const GROUPS_TIMED_MAX: usize = 20;
const GROUPS_SHOWN_MAX: usize = 5;
const OUTAGES_SHOWN_MAX: usize = 5;

/// This page is needed most when a node is silent.
const LAG_WAIT_MAX: Duration = Duration::from_millis(500);

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let history = visit.shared.survey.history(Subject::Cluster).await;
    let content = html! {
        h1 { "Cluster" }
        div #cluster data-live {
            @if let Some(failure) = &report.failure { (widgets::problem(failure)) }
            @match &report.snapshot {
                None => p.quiet role="status" { "Examining the cluster…" },
                Some(snapshot) => {
                    @let behind = behind(visit, snapshot).await;
                    @if report.failure.is_none() { (health::section(snapshot, &findings_for(visit, snapshot), behind.as_deref(), hides_trouble(visit, snapshot))) }
                    (summary(snapshot))
                    (outages(&snapshot.facts.outages))
                    (charts(&LINES, &history))
                    @if !snapshot.has_all_groups() { p.quiet { "The lag leaves out some groups." } }
                    section { h2 { "Brokers" } (broker::table(snapshot)) }
                    @if let Some(behind) = behind.filter(|it| !it.is_empty()) { section { h2 { "Groups that are behind" } (behind_table(&behind)) } }
                    (moves::section(snapshot))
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

/// The worst first.
pub(super) fn findings_for<'a>(visit: &Visit, snapshot: &'a Snapshot) -> Vec<&'a Finding> {
    // These name transactional ids, which the permission to describe the cluster does not cover.
    let may_see_transactions = visit.may(Operation::Describe.on_transactional_id("*"));
    snapshot
        .findings
        .iter()
        .filter(|it| it.check != "transactions" || may_see_transactions)
        .filter(|it| it.check != "mirrors" || mirrors::is_visible(visit, snapshot, it))
        .collect()
}

/// Whether the verdict might be worse for a visitor who may see everything.
fn hides_trouble(visit: &Visit, snapshot: &Snapshot) -> bool {
    let is_bad = |finding: &&Finding| finding.severity > Severity::Note;
    let shown = findings_for(visit, snapshot).into_iter().filter(is_bad).count();
    let hides_lag = snapshot.readers.as_ref().is_some_and(|readers| {
        readers.behind.iter().any(|group| {
            let mut topics = readers.by_group.get(group).into_iter().flat_map(|it| &it.topics);
            !visit.may(Operation::Describe.on_group(group))
                || topics.any(|topic| !visit.may(Operation::Describe.on_topic(topic)))
        })
    });
    hides_lag || snapshot.findings.iter().filter(is_bad).count() > shown
}

/// The furthest in time first. `None` without an answer in time.
async fn behind(visit: &Visit, snapshot: &Snapshot) -> Option<Vec<proto::GroupLag>> {
    let all = snapshot.readers.iter().flat_map(|readers| &readers.behind);
    let visible = all.filter(|group| visit.may(Operation::Describe.on_group(group)));
    let lags = groups::lags(visit, visible.take(GROUPS_TIMED_MAX).cloned().collect());
    let mut lags = timeout(LAG_WAIT_MAX, lags).await.ok()?.ok()?;
    lags.retain(|lag| !group::keeps_up(lag));
    lags.sort_by_key(|lag| Reverse(lag.lag_ms));
    Some(lags)
}

fn behind_table(lags: &[proto::GroupLag]) -> Html {
    let row = |lag: &proto::GroupLag| {
        [
            groups::link(&lag.group_id, lag.r#type()),
            cell(lag.members.len()),
            cell(text::counted(lag.lag_records, "record")),
            widgets::behind_by(lag.lag_ms),
        ]
    };
    let columns = [Text("Group"), Number("Members"), Number("Lag"), Number("Behind by")];
    widgets::table("Groups that are behind", columns, lags.iter().take(GROUPS_SHOWN_MAX).map(row))
}

fn summary(snapshot: &Snapshot) -> Html {
    let cluster = &snapshot.facts.cluster;
    let serving = |role: &str| {
        let nodes = || cluster.nodes.iter().filter(|node| node.role == role);
        let (live, all) = (nodes().filter(|node| !node.fenced).count(), nodes().count());
        let tone = if role == "broker" || live == 0 { Tone::Bad } else { Tone::Warning };
        (all > 0).then(|| {
            if live == all {
                cell(all)
            } else {
                widgets::alarming(tone, format!("{live} of {all}"))
            }
        })
    };
    let total = snapshot.replicas.partition_count as i64;
    let partitions = match snapshot.replicas.unwritable_count as i64 {
        0 => cell(text::number(total)),
        unwritable => {
            let [writable, total] = [total - unwritable, total].map(text::number);
            widgets::alarming(Tone::Bad, format!("{writable} of {total}"))
        }
    };
    let all = [
        ("Brokers", serving("broker")),
        ("Coordinators", serving("coordinator")),
        ("Gateways", serving("gateway")),
        ("Topics", Some(cell(text::number(snapshot.traffic.topic_count as i64)))),
        ("Writable partitions", Some(partitions)),
    ];
    widgets::figures(all.into_iter().filter_map(|(name, value)| Some((name, value?))))
}

fn outages(all: &[AuditEvent]) -> Html {
    let rows = all
        .iter()
        .take(OUTAGES_SHOWN_MAX)
        .map(|it| [text::time(it.time_ms), cell(text::sentence(&it.detail))]);
    html! {
        @if !all.is_empty() {
            section {
                h2 { "Outages of the last day" }
                (widgets::table("Outages, the newest first", [Text("Began"), Text("What happened")], rows))
                @if all.len() > OUTAGES_SHOWN_MAX { p.quiet { "And " (text::counted(all.len() - OUTAGES_SHOWN_MAX, "earlier outage")) "." } }
            }
        }
    }
}

fn controllers(quorum: &Result<proto::DescribeQuorumResponse, String>) -> Html {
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
