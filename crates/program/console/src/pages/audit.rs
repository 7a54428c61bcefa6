//! The audit log, the newest event first.
//!
//! The call reads forwards, from the offset that its page token names. So this page asks for one stretch of offsets after the other.

use std::ops::Range;
use std::time::Duration;

use http::StatusCode;
use maud::{Html, html};
use thalweg_metadata_core::access::AUDIT_TOPIC;
use thalweg_proto::common::v1::IsolationLevel::ReadUncommitted;
use thalweg_proto::consumer::v1::OffsetSpec;
use thalweg_proto::security::v1::{AuditEvent, ListAuditEventsRequest};
use thalweg_types::access::Operation;
use tokio::time::Instant;

use super::security;
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::reading;
use crate::route::Route;
use crate::visit::Visit;

const KINDS: [&str; 9] =
    ["any", "change", "outage", "cluster", "refused", "login-failed", "login", "rehearsed", "lost"];

const OFFSETS_PER_CALL: u32 = 250;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    visit.check(Operation::Read.on_topic(AUDIT_TOPIC))?;
    let events = events(visit).await;
    let problem = events.as_ref().err().cloned();
    let content = html! {
        h1 { "Audit log" }
        form.inline role="search" action=(Route::Audit.path()) {
            (widgets::field(visit, "contains", "Contains", "user, address, name or detail"))
            (widgets::choice(visit, "kind", "Kind", &KINDS))
            (widgets::field(visit, "until", "Until", "now, 12h or 2026-01-31"))
            button { "Show" }
        }
        (widgets::or_problem(events))
        @if visit.text("contains").is_empty() && visit.text("until").is_empty() {
            (widgets::same_as(&Command::new("audit list").options("--kind", kind(visit))))
        }
    };
    Ok(Page::new("Audit log", content).failed(problem.as_ref()))
}

fn kind(visit: &Visit) -> Option<&str> {
    Some(visit.text("kind")).filter(|kind| !matches!(*kind, "" | "any"))
}

async fn events(visit: &Visit) -> Result<Html, Problem> {
    let Some(mut left) = offsets(visit).await? else {
        let why = html! { p { "It begins with the first login, user, ACL or quota, or a minute after a cluster of several nodes has started." } };
        return Ok(widgets::empty("This cluster keeps no audit log.", why));
    };
    let wanted = visit.text("contains").trim().to_lowercase();
    let is_wanted = |it: &AuditEvent| {
        let texts = [&it.principal, &it.host, &it.action, &it.name, &it.detail];
        kind(visit).is_none_or(|kind| kind == it.kind)
            && texts.iter().any(|it| it.to_lowercase().contains(&wanted))
    };
    let (mut events, until) = (Vec::new(), Instant::now() + SEARCH_TIME_MAX);
    while !left.is_empty() && events.len() <= PAGE_ROWS && Instant::now() < until {
        let start = left.start.max(left.end - i64::from(OFFSETS_PER_CALL));
        let request = ListAuditEventsRequest {
            page_size: OFFSETS_PER_CALL,
            page_token: start.to_string(),
            ..Default::default()
        };
        let listed = visit.gateway.security().list_audit_events(request).await?.into_inner();
        events.extend(
            listed.events.into_iter().rev().filter(|it| it.offset < left.end && is_wanted(it)),
        );
        left.end = start;
    }
    let before = events
        .get(PAGE_ROWS)
        .map(|it| it.offset + 1)
        .or_else(|| (!left.is_empty()).then_some(left.end));
    let first = (!visit.text("before").is_empty()).then(|| visit.address.clone().without("before"));
    let columns = [
        Text("Time"),
        Text("Kind"),
        Text("Principal"),
        Text("From"),
        Text("Action"),
        Text("Detail"),
        Number("Count"),
    ];
    Ok(html! {
        @match (events.is_empty(), before) {
            (false, _) => div.audit { (widgets::table("Events, the newest first", columns, events.iter().take(PAGE_ROWS).map(row))) },
            (true, Some(_)) => p { "There is no such event among those searched so far." },
            (true, None) => (widgets::empty("There is no such event.", html! { p { "The log records logins, refusals, changes and what befalls the cluster." } })),
        }
        (widgets::pager(("Newest", first), "", ("Older", before.map(|it| visit.address.clone().with("before", it)))))
    })
}

/// `None` if there is no log.
async fn offsets(visit: &Visit) -> Result<Option<Range<i64>>, Problem> {
    let until_ms = visit.time_ms("until")?;
    let log = match Problem::first(
        reading::bounds(&visit.gateway, AUDIT_TOPIC, 0..1, ReadUncommitted).await?,
    )? {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => return Ok(None),
        log => log?,
    };
    let mut end = visit.number("before")?;
    if let (None, Some(until_ms)) = (end, until_ms) {
        let at = vec![(AUDIT_TOPIC, 0)];
        let listed = Problem::first(
            reading::list_offsets(
                &visit.gateway,
                at,
                OffsetSpec::Timestamp,
                until_ms,
                ReadUncommitted,
            )
            .await?,
        )?;
        Problem::check(listed.error)?;
        end = listed.offset;
    }
    Ok(Some(log.start..end.map_or(log.end, |end| end.min(log.end))))
}

fn row(event: &AuditEvent) -> [Html; 7] {
    let tone = match event.kind.as_str() {
        "refused" | "login-failed" | "outage" | "lost" => Tone::Bad,
        "rehearsed" => Tone::Warning,
        _ => Tone::Neutral,
    };
    let (operation, resource) =
        security::operation_and_resource(event.operation, event.resource_type);
    [
        text::time(event.time_ms),
        badge(tone, &text::shortened(&event.kind)),
        text::name(&event.principal),
        text::name(&event.host),
        html! {
            (text::name(&event.action))
            @if event.operation != 0 { div { (operation) " on " (resource) " " (text::name(&event.name)) } }
        },
        text::name(&event.detail),
        cell(event.count),
    ]
}
