//! One group: whether it catches up, its members, and its lag in each partition.

use std::cmp::Reverse;

use maud::{Html, html};
use thalweg_notation::names;
use thalweg_proto::admin::v1::{self as proto, GroupState};
use thalweg_types::access::Operation;

use super::{change, groups};
use crate::html::chart::{Unit, chart};
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::{Action, Route};
use crate::survey::{Point, Subject, trend};
use crate::visit::Visit;

const TABS: [(Route, &str); 3] =
    [(Route::Group, "Lag"), (Route::Diagnosis, "Diagnose"), (Route::Reset, "Reset offsets")];

/// A group that is no further behind only waits for its next commit.
const CURRENT_LAG_MS_MAX: i64 = 10_000;

/// A group that would need longer is said not to catch up.
const FORECAST_S_MAX: f64 = 7.0 * 86_400.0;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let id = visit.required("group")?;
    let lag = lag(visit, id).await?;
    let history = history(visit, id, Subject::Group(id)).await;
    let (outlook, forecast) = outlook(&lag, trend(&history));
    let figures = [
        ("State", state(lag.state())),
        ("Members", cell(lag.members.len())),
        ("Lag", cell(text::counted(lag.lag_records, "record"))),
        ("Behind by", widgets::behind_by(lag.lag_ms)),
        ("Catches up", outlook),
    ];
    let content = html! {
        p {
            @if lag.r#type() == proto::GroupType::Share { (change::link(&Route::Queue.of_group(id), "Jobs and dead letters")) }
            (deletions(visit, id))
        }
        div #group data-live {
            (widgets::figures(figures))
            @if !lag.not_ready_reason.is_empty() {
                p { (widgets::alarming(Tone::Warning, "No member gets tasks:")) " " (lag.not_ready_reason) "." }
            }
            (hidden_topics(&lag))
            div.charts {
                (chart(("Lag", Unit::Count("record")), &history, 0, forecast))
                (chart(("Members", Unit::Count("member")), &history, 1, None))
            }
            section { h2 { "Members" } (members(visit, &lag.members)?) }
            section { h2 { "Partitions" } (partitions(visit, &lag)?) }
        }
    };
    Ok(page(id, Route::Group, content).live())
}

/// Empty if the group reads a topic that the visitor may not describe, because the history sums up all of its topics.
pub(super) async fn history(visit: &Visit, group: &str, subject: Subject<'_>) -> Vec<Point> {
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let reader = report.snapshot.as_ref().and_then(|it| it.readers.as_ref()?.by_group.get(group));
    let may_see = |topic: &String| visit.may(Operation::Describe.on_topic(topic));
    match reader.is_some_and(|it| it.topics.iter().all(may_see)) {
        true => visit.shared.survey.history(subject).await,
        false => Vec::new(),
    }
}

pub(super) fn hidden_topics(lag: &proto::GroupLag) -> Html {
    widgets::filtered(lag.filtered(), "topics of this group, which are not counted here")
}

pub(super) fn keeps_up(lag: &proto::GroupLag) -> bool {
    lag.lag_records == 0 || lag.lag_ms.is_some_and(|ms| ms <= CURRENT_LAG_MS_MAX)
}

/// Whether and when the group catches up, and the change of its lag each second if that is worth drawing.
fn outlook(lag: &proto::GroupLag, trend: Option<f64>) -> (Html, Option<f64>) {
    if lag.state() == proto::GroupState::NotReady {
        return (widgets::alarming(Tone::Warning, "no"), None);
    }
    if keeps_up(lag) && lag.partitions.iter().all(|it| it.error.is_none()) {
        let words = if lag.filtered() { "it keeps up where you can see" } else { "it keeps up" };
        return (cell(words), None);
    }
    let Some(slope) = trend else { return (html! { span.quiet { "not known yet" } }, None) };
    let seconds = lag.lag_records as f64 / -slope;
    let text = if (0.0..FORECAST_S_MAX).contains(&seconds) {
        html! { "in about " (text::age(Some(seconds.ceil() as i64 * 1000))) }
    } else if slope >= 0.1 {
        html! { (widgets::alarming(Tone::Warning, "no")) small.quiet { " loses " (text::record_rate(slope)) } }
    } else {
        html! { (widgets::alarming(Tone::Warning, "no")) small.quiet { " its lag stays" } }
    };
    (text, Some(slope))
}

pub(super) fn deletions(visit: &Visit, id: &str) -> Html {
    let actions = [(Action::DeleteOffsets, "Delete offsets"), (Action::DeleteGroup, "Delete")];
    html! {
        @if visit.may(Operation::Delete.on_group(id)) {
            @for (action, label) in actions { (change::link(&action.address().with("group", id), label)) }
        }
    }
}

/// With the partition that is furthest behind first.
pub(super) async fn lag(visit: &Visit, id: &str) -> Result<proto::GroupLag, Problem> {
    let mut lag = Problem::first(groups::lags(visit, vec![id.to_owned()]).await?)?;
    Problem::check(lag.error.take())?;
    lag.partitions.sort_by_key(|partition| Reverse(partition.lag_records));
    Ok(lag)
}

/// One of a group's pages, under its heading and tabs.
pub(super) fn page(group: &str, tab: Route, content: Html) -> Page {
    let label = TABS.iter().find(|(route, _)| *route == tab).map_or("", |(_, label)| label);
    Page::new(
        format!("{label} · {group}"),
        html! { (widgets::tabs("Group", group, tab, &TABS)) (content) },
    )
}

pub(super) fn state(state: GroupState) -> Html {
    let tone = match state {
        GroupState::Stable => Tone::Good,
        GroupState::Empty | GroupState::Dead | GroupState::Unspecified => Tone::Neutral,
        _ => Tone::Warning,
    };
    badge(tone, names::group_state(state))
}

pub(super) fn members(visit: &Visit, members: &[proto::MemberLag]) -> Result<Html, Problem> {
    if members.is_empty() {
        let advice = html! { p { "Start a consumer of this group. It continues at the committed offsets." } };
        return Ok(widgets::empty("Nobody is reading.", advice));
    }
    let slice = widgets::slice(visit, "skip_members", members)?;
    let row = |member: &proto::MemberLag| {
        [
            text::name(if member.instance_id.is_empty() {
                &member.member_id
            } else {
                &member.instance_id
            }),
            text::name(&member.client_id),
            text::name(&member.client_host),
            cell(member.partition_count),
            cell(text::counted(member.lag_records, "record")),
            widgets::behind_by(member.lag_ms),
        ]
    };
    let columns = [
        Text("Member"),
        Text("Client id"),
        Text("Host"),
        Number("Partitions"),
        Number("Lag"),
        Number("Behind by"),
    ];
    Ok(html! { (widgets::table("Members", columns, slice.items.iter().map(row))) (slice.links) })
}

pub(super) fn partitions(visit: &Visit, lag: &proto::GroupLag) -> Result<Html, Problem> {
    if lag.partitions.is_empty() {
        let advice =
            html! { p { "Partitions appear when a member gets them or commits an offset." } };
        return Ok(widgets::empty("The group has no partitions.", advice));
    }
    let is_queue = lag.r#type() == proto::GroupType::Share;
    let slice = widgets::slice(visit, "skip", &lag.partitions)?;
    let failure =
        slice.items.iter().find_map(|partition| Problem::check(partition.error.clone()).err());
    let row = |partition: &proto::PartitionLag| {
        let records =
            Route::Records.of_topic(&partition.topic).with("partition", partition.partition);
        [
            html! { (widgets::topic_link(&partition.topic)) " / " (partition.partition) },
            html! { @if is_queue { (window(partition.queue.as_ref())) }
            @else if partition.member_id.is_empty() { span.quiet { "unassigned" } } @else { (text::name(&partition.member_id)) } },
            html! {
                @match partition.committed_offset {
                    Some(offset) => a href=(records.with("from", offset)) { (offset) },
                    None => span.quiet { "none" },
                }
            },
            text::known(partition.log_end_offset.map(|offset| offset.to_string())),
            html! {
                (text::known(partition.lag_records.map(|lag| text::counted(lag, "record"))))
                @if partition.held_records > 0 {
                    div { a href=(Route::Transactions.path()) { (text::number(partition.held_records)) " behind an open transaction" } }
                }
            },
            widgets::behind_by(partition.lag_ms),
        ]
    };
    let columns = [
        Text("Partition"),
        Text(if is_queue { "Unfinished records" } else { "Member" }),
        Number(if is_queue { "Oldest unfinished" } else { "Committed offset" }),
        Number("End offset"),
        Number("Lag"),
        Number("Behind by"),
    ];
    Ok(html! {
        @if let Some(failure) = failure { (widgets::problem(&failure)) }
        (widgets::table("Partitions, the furthest behind first", columns, slice.items.iter().map(row)))
        (slice.links)
    })
}

/// What a share group's unfinished records wait for.
fn window(window: Option<&proto::QueueWindow>) -> Html {
    let Some(window) = window else { return html! { span.quiet { "no worker" } } };
    let waiting = [
        (window.delayed_records, "delayed"),
        (window.blocked_records, "blocked by their key"),
        (window.dying_records, "dying"),
    ];
    html! {
        (text::number(window.held_records)) " acquired"
        @for (count, state) in waiting { @if count > 0 { ", " (text::number(count)) " " (state) } }
        @if window.is_full { " " (badge(Tone::Warning, "Full")) }
    }
}
