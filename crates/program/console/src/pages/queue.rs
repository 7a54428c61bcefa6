//! One queue: its jobs over the last hour, its dead letters, workers and configs.

pub(super) mod letters;

use maud::{Html, html};
use thalweg_proto::admin::v1::{GroupLag, GroupType};
use thalweg_queue_admin::{Jobs, is_queue_config};
use thalweg_types::access::Operation;

use super::configs::{self, Owner};
use super::{change, group, queues};
use crate::html::chart::{Unit, chart};
use crate::html::widgets::{self, Tone, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::Route;
use crate::survey::{Point, Subject};
use crate::visit::Visit;

const STATES: [&str; 4] = ["Waiting", "Held", "Delayed", "Dead"];

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let id = visit.required("group")?;
    let lag = group::lag(visit, id).await?;
    if lag.r#type() != GroupType::Share {
        return Err(Problem::not_found("this group is not a queue"));
    }
    let jobs = Jobs::of(&lag.partitions);
    let mut history = group::history(visit, id, Subject::Queue(id)).await;
    // The survey is some seconds old, and the charts must not contradict the figures above them.
    if let Some(last) =
        history.last().filter(|_| lag.partitions.iter().all(|it| it.error.is_none()))
    {
        let [waiting, held, delayed] =
            [jobs.waiting, jobs.held, jobs.delayed].map(|it| Some(it as f64));
        let now =
            Point::new(visit.now_ms().max(last.time_ms), [waiting, held, delayed, last.value(3)]);
        history.push(now);
    }
    let states = &STATES[..if may_see_letters(visit, &lag) { 4 } else { 3 }];
    let blocked = (jobs.blocked > 0).then(|| ("Blocked", cell(text::counted(jobs.blocked, "job"))));
    let dying = (jobs.dying > 0)
        .then(|| ("Dying", widgets::alarming(Tone::Warning, text::counted(jobs.dying, "job"))));
    let figures = [
        ("Topics", queues::topics(&lag)),
        ("Workers", cell(lag.members.len())),
        ("Due", cell(text::counted(lag.lag_records, "job"))),
        ("Oldest due job", widgets::behind_by(lag.lag_ms)),
    ];
    let failure = lag
        .partitions
        .iter()
        .filter_map(|it| it.queue.as_ref())
        .find(|it| !it.dead_letter_failure.is_empty());
    let content = html! {
        p {
            (change::link(&Route::Diagnosis.of_group(id), "Diagnose"))
            (change::link(&Route::Reset.of_group(id), "Reset offsets"))
            (group::deletions(visit, id))
        }
        div #jobs data-live {
            (widgets::figures(figures.into_iter().chain(blocked).chain(dying)))
            (group::hidden_topics(&lag))
            @if let Some(window) = failure { p.problem { "Dead letters cannot be written. " (text::sentence(&window.dead_letter_failure)) } }
            div.charts { @for (index, state) in states.iter().enumerate() { (chart((state, Unit::Count("job")), &history, index, None)) } }
        }
        // The list holds the user's ticks, and costs a read, so it is not kept current.
        section #letters { h2 { "Dead letters" } @if !visit.is_update { (widgets::or_problem(letters::section(visit, &lag).await)) } }
        div #workers data-live {
            section {
                h2 { "Workers" }
                @if lag.members.is_empty() {
                    p { "No worker is connected. Those that call " code { "Take" } " are not listed." }
                } @else {
                    (group::members(visit, &lag.members)?)
                }
            }
            section { h2 { "Partitions" } (group::partitions(visit, &lag)?) }
        }
        @if !visit.is_update && visit.may(Operation::DescribeConfigs.on_group(id)) {
            details.more { summary { "Configs" } (widgets::or_problem(config_table(visit, id).await)) }
        }
    };
    Ok(page(id, content).live())
}

pub(super) fn page(group: &str, content: Html) -> Page {
    Page::new(group, html! { h1 { span.kind { "Queue " } (text::name(group)) } (content) })
}

/// Even their number tells of the dead-letter topic's content.
pub(super) fn may_see_letters(visit: &Visit, lag: &GroupLag) -> bool {
    !lag.dead_letter_topic.is_empty() && visit.may(Operation::Read.on_topic(&lag.dead_letter_topic))
}

async fn config_table(visit: &Visit, group: &str) -> Result<Html, Problem> {
    let owner = Owner::Queue(group);
    let mut all = configs::describe(visit, owner.resource()).await?;
    all.retain(|config| is_queue_config(&config.name));
    Ok(configs::table("Configs", Some(owner), all))
}
