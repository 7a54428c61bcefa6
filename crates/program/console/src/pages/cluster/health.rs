//! The top of the first screen: what is going on, and one line that unfolds to the findings of `thalweg doctor`.

use maud::{Html, html};
use thalweg_doctor::{Finding, Severity};
use thalweg_proto::admin::v1 as proto;

use super::story;
use crate::html::widgets::{LAG_MS_BAD, PAGE_ROWS, Tone};
use crate::html::{findings, text};
use crate::survey::{Event, Snapshot};

/// `all` has the worst first. `behind` is `None` if the groups' lags could not be read in time.
pub(super) fn section(
    snapshot: &Snapshot,
    all: &[&Finding],
    behind: Option<&[proto::GroupLag]>,
    hides_trouble: bool,
) -> Html {
    let events = &snapshot.story.events;
    let (tone, line) = verdict(events, all, behind, hides_trouble);
    let (story, findings) = (story::section(snapshot), unfolding(tone, &line, all));
    if tone == Tone::Bad && !matches!(events.first(), Some(Event::Unwritable(_))) {
        html! { (findings) (story) }
    } else {
        html! { (story) (findings) }
    }
}

/// While something is going on, the line names only errors that the story does not tell, and groups that are far behind.
fn verdict(
    events: &[Event],
    all: &[&Finding],
    behind: Option<&[proto::GroupLag]>,
    hides_trouble: bool,
) -> (Tone, Html) {
    let late = behind.into_iter().flatten().filter(|lag| lag.lag_ms >= Some(LAG_MS_BAD)).count();
    let untold = |it: &&&Finding| !events.iter().any(|event| tells(event, it));
    let worst = all.iter().find(untold).filter(|finding| finding.severity > Severity::Note);
    let works = html! { @if events.is_empty() { strong { "The cluster works." } " " } };
    match worst {
        Some(it) if it.severity == Severity::Error => {
            (Tone::Bad, html! { strong { "Something is wrong." } " " (text::sentence(&it.what)) })
        }
        _ if late > 0 => {
            let groups = text::counted(late, "group");
            (Tone::Warning, html! { (works) "Over an hour behind: " (groups) "." })
        }
        _ if !events.is_empty() => (Tone::Neutral, html! { "Findings" }),
        Some(it) => (Tone::Warning, html! { (works) (text::sentence(&it.what)) }),
        None if hides_trouble => (
            Tone::Neutral,
            html! { strong { "Nothing that you can see is wrong." } " Your permissions hide some findings or lags." },
        ),
        None if behind.is_none() => (
            Tone::Neutral,
            html! { (works) "How far groups are behind could not be read in time." },
        ),
        None => (Tone::Good, html! { strong { "All is well." } }),
    }
}

fn tells(event: &Event, finding: &Finding) -> bool {
    match (event, finding.check) {
        (Event::Unwritable(_), "offline" | "min.insync.replicas") => true,
        (Event::Down(ids, _) | Event::Stopping(ids), "brokers" | "route") => {
            ids.iter().any(|id| findings::names_broker(finding, *id))
        }
        _ => false,
    }
}

fn unfolding(tone: Tone, line: &Html, all: &[&Finding]) -> Html {
    let count = |severity| all.iter().filter(|finding| finding.severity == severity).count();
    let (notable, fine) = all.split_at(all.len() - count(Severity::Ok));
    let counts =
        [(Severity::Error, "error"), (Severity::Warning, "warning"), (Severity::Note, "note")];
    let counts = counts.iter().filter(|(severity, _)| count(*severity) > 0);
    let list = |all: &[&Finding]| {
        html! {
            ul.findings { @for finding in all.iter().take(PAGE_ROWS) { (findings::of_doctor(finding)) } }
            @if all.len() > PAGE_ROWS { p.quiet { code { "thalweg doctor" } " lists " (all.len() - PAGE_ROWS) " more." } }
        }
    };
    html! {
        details #findings .verdict.(tone.class()) {
            summary {
                (line)
                @for (severity, noun) in counts { " " span.quiet.amount { "· " (text::counted(count(*severity), noun)) } }
            }
            @if !notable.is_empty() { (list(notable)) }
            details #passed { summary { (text::counted(fine.len(), "check")) " passed" } (list(fine)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::Repair;

    #[test]
    fn a_story_hides_warnings_and_its_own_errors_but_no_other_error() {
        let offline = Finding::error("brokers", "broker 4 is offline and has replicas", "");
        let degraded = Finding::error("brokers", "broker 5 is degraded: disk full", "");
        let files = Finding::warning("open files", "broker 2 has an open file limit of 9", "");
        let down = [Event::Down(vec![4], Repair::AfterDelay)];
        let line = |events: &[Event], all: &[&Finding]| {
            verdict(events, all, Some(&[]), false).1.into_string()
        };
        assert!(line(&[], &[]).contains("All is well"));
        assert!(
            verdict(&[], &[], Some(&[]), true).1.into_string().contains("Your permissions hide")
        );
        assert!(line(&[], &[&files]).contains("open file limit"));
        assert_eq!(line(&down, &[&offline, &files]), "Findings");
        assert!(line(&down, &[&offline, &degraded]).ends_with("Broker 5 is degraded: disk full."));
    }
}
