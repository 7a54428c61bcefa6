//! The backups in the bucket, and what the doctor finds about them.

use maud::{Html, html};
use thalweg_doctor::Severity;
use thalweg_doctor::coverage::Coverage;
use thalweg_notation::amounts;
use thalweg_proto::admin::v1::{Backup, ListBackupsRequest};
use thalweg_types::access::Operation;

use super::change;
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, findings, text};
use crate::problem::Problem;
use crate::route::Action;
use crate::survey::Snapshot;
use crate::visit::Visit;

/// The doctor's checks that concern backups.
const CHECKS: [&str; 5] = ["bucket", "backups", "objects", "holds", "source"];

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    visit.check(Operation::Describe.on_cluster())?;
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let content = html! {
        h1 { "Backups" }
        @if visit.may(Operation::Alter.on_cluster()) { p { (change::link(&Action::BackUp.address(), "Take a backup")) } }
        div #backups data-live { @if let Some(snapshot) = &report.snapshot { (status(snapshot)) } }
        // Listing them reads from the bucket, so the list is not kept current.
        @if !visit.is_update { (widgets::or_problem(list(visit).await)) }
        (widgets::same_as(&Command::new("backup list")))
    };
    Ok(Page::new("Backups", content).live())
}

fn status(snapshot: &Snapshot) -> Html {
    let all = snapshot
        .findings
        .iter()
        .filter(|it| CHECKS.contains(&it.check) && it.severity > Severity::Ok);
    let found: Vec<_> = all.take(PAGE_ROWS).collect();
    let bucket = snapshot.facts.bucket.as_ref().ok();
    let figures = bucket.and_then(|bucket| {
        let (status, url) =
            (bucket.backups.as_ref()?, &bucket.brokers.iter().find(|it| !it.url.is_empty())?.url);
        let age = status
            .recovery_point_age_ms
            .map_or_else(|| cell("none yet"), |ms| html! { (text::age(Some(ms))) " ago" });
        let is_late = found.iter().any(|it| it.check == "backups" && it.severity > Severity::Note);
        Some([
            (
                "Newest complete backup",
                if is_late { widgets::alarming(Tone::Bad, age) } else { age },
            ),
            ("Interval", text::age(Some(status.interval_ms).filter(|ms| *ms > 0))),
            ("Bucket", html! { small { (text::name(url)) } }),
        ])
    });
    html! {
        @if let Some(figures) = figures { (widgets::figures(figures)) }
        @if !found.is_empty() { ul.findings { @for finding in found { (findings::of_doctor(finding)) } } }
    }
}

async fn list(visit: &Visit) -> Result<Html, Problem> {
    let listed = visit.gateway.admin().list_backups(ListBackupsRequest::default()).await;
    let advice = html! { p { "Backups begin once the brokers have a bucket and a topic is tiered:" } (tiering()) };
    let mut listed = match listed.map_err(Problem::from) {
        Err(problem) if problem.status == http::StatusCode::BAD_REQUEST => {
            return Ok(widgets::empty(
                "There are no backups.",
                html! { p { (text::sentence(&problem.what)) } (advice) },
            ));
        }
        listed => listed?.into_inner(),
    };
    if listed.backups.is_empty() {
        return Ok(widgets::empty("There are no backups.", advice));
    }
    listed.backups.reverse();
    let coverage = Coverage::of(&mut visit.gateway.admin()).await;
    let slice = widgets::slice(visit, "skip", &listed.backups)?;
    let columns = [
        Text("Backup"),
        Text("State"),
        Text("Began"),
        Number("Took"),
        Number("Size without records"),
    ];
    Ok(html! {
        h2 { "In the bucket" }
        @if let Some(lack) = coverage.lack() { p { strong { "New backups have " (lack) "." } } }
        @if coverage.has_no_records { (advice) }
        (widgets::table("Backups, the newest first", columns, slice.items.iter().map(|it| row(it, &coverage))))
        (slice.links)
        @if listed.older_count > 0 { p.quiet { "And " (text::counted(listed.older_count, "older backup")) "." } }
    })
}

fn tiering() -> Command {
    Command::new("config set topic").operand("orders").operand("remote.storage.enable=true")
}

fn row(backup: &Backup, coverage: &Coverage) -> [Html; 5] {
    let is_readable = backup.problem.is_empty();
    [
        cell(backup.number),
        match backup {
            _ if !is_readable => {
                html! { (badge(Tone::Bad, "unreadable")) " " (text::name(&backup.problem)) }
            }
            Backup { damaged: true, .. } => badge(Tone::Bad, "damaged"),
            // A backup does not say which topics were tiered when it was taken.
            Backup { complete: true, .. } if coverage.has_no_records => {
                badge(Tone::Warning, "may have no records")
            }
            Backup { complete: true, .. } => badge(Tone::Good, "complete"),
            _ => badge(Tone::Warning, "incomplete"),
        },
        if is_readable { text::time(backup.began_ms) } else { text::known(None::<String>) },
        text::age(is_readable.then(|| backup.finished_ms - backup.began_ms)),
        cell(amounts::bytes(backup.size_bytes)),
    ]
}
