//! Watches a group for some seconds, and explains why it lags.

use std::time::Duration;

use http::StatusCode;
use maud::{Html, html};
use thalweg_proto::admin::v1::{self as proto, DiagnosisKind};

use super::group;
use crate::command::Command;
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, findings, text};
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

/// Longer than twice the usual interval of commits.
const SECONDS_DEFAULT: u32 = 12;
const SECONDS_MAX: u32 = 60;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let id = visit.required("group")?;
    let asked = visit.number::<u32>("seconds")?;
    let seconds = asked.unwrap_or(SECONDS_DEFAULT).clamp(1, SECONDS_MAX);
    let result = match asked {
        Some(_) => diagnose(visit, id, seconds).await,
        None => {
            Ok(html! { p.quiet { "Watch for longer than the consumers wait between commits." } })
        }
    };
    let content = html! {
        form.inline action=(Route::Diagnosis.path()) {
            (widgets::hidden("group", id))
            label { "Seconds to watch" input type="number" name="seconds" min="1" max=(SECONDS_MAX) value=(seconds) required; }
            button data-busy="Watching…" { "Diagnose" }
        }
        (widgets::or_problem(result))
        (widgets::same_as(&Command::new("group diagnose").operand(id).option("--watch", format!("{seconds}s"))))
    };
    Ok(group::page(id, Route::Diagnosis, content))
}

async fn diagnose(visit: &Visit, id: &str, seconds: u32) -> Result<Html, Problem> {
    let _permit = visit.shared.diagnoses.try_acquire().map_err(|_| {
        let advice = "Try again in a minute, or use the command below.";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many diagnoses are running", advice)
    })?;
    let request = proto::DiagnoseGroupRequest { group_id: id.to_owned(), watch_ms: seconds * 1000 };
    let gateway = visit.gateway.waiting(Duration::from_secs(seconds.into()));
    let diagnosed = gateway.admin().diagnose_group(request).await?.into_inner();
    let change = match diagnosed.lag_records_change {
        0 => "none".to_owned(),
        more @ 1.. => format!("+{}", text::counted(more, "record")),
        fewer => text::counted(fewer, "record"),
    };
    let figures = [
        (
            "Lag",
            text::known(diagnosed.lag.as_ref().map(|lag| text::counted(lag.lag_records, "record"))),
        ),
        ("Change in lag", cell(change)),
        ("Committed meanwhile", cell(text::counted(diagnosed.committed_records, "record"))),
    ];
    let item = |diagnosis: &proto::Diagnosis| {
        let badge = match diagnosis.kind() {
            DiagnosisKind::KeepsUp => badge(Tone::Good, "OK"),
            DiagnosisKind::WatchLonger | DiagnosisKind::IdleMember => badge(Tone::Neutral, "Note"),
            _ => badge(Tone::Warning, "Cause"),
        };
        findings::plain(badge, &diagnosis.finding, &diagnosis.advice)
    };
    Ok(html! {
        ul.findings aria-label="Diagnosis" { @for diagnosis in diagnosed.diagnoses.iter().take(PAGE_ROWS) { (item(diagnosis)) } }
        @if diagnosed.diagnoses.len() > PAGE_ROWS {
            p.quiet { "And " (text::counted(diagnosed.diagnoses.len() - PAGE_ROWS, "more finding")) "." }
        }
        (widgets::figures(figures))
        @if let Some(lag) = &diagnosed.lag { (group::hidden_topics(lag)) }
    })
}
