//! The mirror topics: how far each has come, and what the doctor finds about them.

use maud::{Html, html};
use thalweg_doctor::{Finding, Severity};
use thalweg_mirror_core::problem::topics_in;
use thalweg_notation::mirror;
use thalweg_proto::mirror::v1::{Link, MirrorTopic};
use thalweg_types::access::Operation;

use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge, cell};
use crate::html::{Page, findings, text};
use crate::problem::Problem;
use crate::survey::Snapshot;
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    visit.check(Operation::Describe.on_cluster())?;
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let content = html! {
        h1 { "Mirrors" }
        div #mirrors data-live { @if let Some(snapshot) = &report.snapshot { (status(visit, snapshot)?) } }
        (widgets::same_as(&Command::new("mirror status")))
    };
    Ok(Page::new("Mirrors", content).live())
}

fn status(visit: &Visit, snapshot: &Snapshot) -> Result<Html, Problem> {
    let found =
        snapshot.findings.iter().filter(|it| it.check == "mirrors" && it.severity > Severity::Ok);
    let (found, hidden): (Vec<_>, Vec<_>) = found.partition(|it| is_visible(visit, snapshot, it));
    let topics = snapshot.facts.mirrors.iter().flat_map(|it| &it.topics);
    let topics = topics.filter_map(|topic| Some((topic, topic.link.as_ref()?)));
    let (topics, others): (Vec<_>, Vec<_>) =
        topics.partition(|(topic, _)| visit.may(Operation::Describe.on_topic(&topic.name)));
    let is_filtered = !hidden.is_empty() || !others.is_empty();
    let slice = widgets::slice(visit, "skip", &topics)?;
    let columns = [
        Text("Topic"),
        Text("State"),
        Number("Lag"),
        Number("Time left"),
        Number("Recovery point"),
        Text("Source"),
    ];
    let first_step = html! {
        p { "A mirror copies another cluster's topics with their offsets. This shows what it would do:" }
        (Command::new("mirror plan").operand("mirror.toml"))
    };
    Ok(html! {
        @if !found.is_empty() { ul.findings { @for finding in found.iter().take(PAGE_ROWS) { (findings::of_doctor(finding)) } } }
        @if !topics.is_empty() {
            (widgets::table("Mirror topics", columns, slice.items.iter().map(|(topic, link)| row(topic, link, snapshot.time_ms))))
            (slice.links)
        } @else if snapshot.facts.mirrors.is_ok() && !is_filtered {
            (widgets::empty("There are no mirror topics.", first_step))
        }
        (widgets::filtered(is_filtered, "mirror topics, and their problems"))
    })
}

/// Whether the visitor may describe every topic that a finding about mirrors names.
pub(super) fn is_visible(visit: &Visit, snapshot: &Snapshot, finding: &Finding) -> bool {
    let mirrors = || snapshot.facts.mirrors.iter().flat_map(|it| &it.topics);
    let named = topics_in(&finding.what, |name| mirrors().any(|it| it.name == name));
    let mut names = named.into_iter().chain(finding.topics.iter().map(String::as_str));
    names.all(|name| visit.may(Operation::Describe.on_topic(name)))
}

fn row(topic: &MirrorTopic, link: &Link, now_ms: i64) -> [Html; 6] {
    let halted = mirror::halted(link);
    [
        widgets::topic_link(&topic.name),
        html! {
            (mirror::state(link))
            @if halted > 0 { " " (badge(Tone::Bad, &format!("{halted} of {} halted", topic.partition_count))) }
        },
        text::known(
            topic.progress.map(|it| text::number(i64::try_from(it.lag).unwrap_or(i64::MAX))),
        ),
        text::known(mirror::time_left(topic)),
        text::known(mirror::recovery_point(link, now_ms)),
        cell(text::name(link.source.as_ref().map_or("", |source| &source.cluster_id))),
    ]
}
