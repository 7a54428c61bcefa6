//! Sends a queue's dead letters back, or discards them.

use std::collections::BTreeSet;

use http::StatusCode;
use maud::html;
use thalweg_queue_admin::{Choice, IfMissing, Pending, Redrive};

use super::Field::Given;
use super::{Confirmation, Field, Next, Plan};
use crate::command::Command;
use crate::html::text;
use crate::html::widgets::{self, PAGE_ROWS};
use crate::pages::queue::letters;
use crate::pages::topic;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

pub(super) const CHOICE: &[Field] =
    &[Given("group"), Given("only"), Given("cause"), Given("since"), Given("until")];

pub(super) async fn send_back(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (group, (choice, count, topics)) = (visit.required("group")?, chosen(visit).await?);
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let readers =
        topics.iter().flat_map(|it| topic::readers(visit, report.snapshot.as_deref(), it));
    let others: BTreeSet<_> = readers.map(|(name, _)| name).filter(|name| *name != group).collect();
    let jobs = text::counted(count, "job");
    Ok(Plan {
        effect: html! {
            p { "This writes " strong { (jobs) } " to " (widgets::names(topics.iter().map(|it| widgets::topic_link(it)))) " again, after any newer ones." }
            p {
                "Every reader there gets the copies"
                @if !others.is_empty() { ", also " (widgets::names(others.iter().map(|it| widgets::group_link(it)))) } "."
            }
        },
        confirmation: Confirmation::Button,
        command: command("dlq redrive", group, &choice),
        done: format!("Sent back {jobs}."),
        next: Next::Back(Route::Queue.of_group(group)),
        apply: Box::pin(async move {
            let redrive = Redrive { if_missing: IfMissing::Keep, ..Redrive::default() };
            let (mut kept, mut reason) = (0, String::new());
            let keep = |why| (kept, reason) = (kept + 1, why);
            let sent = redrive.run(&visit.gateway, group, &choice, keep).await;
            let advice =
                "Letters that were sent back have left the list, so it is safe to try again.";
            let sent = sent.map_err(|problem| Problem { advice, ..problem })?.record_count;
            if kept == 0 {
                return Ok(());
            }
            let what = format!(
                "sent back {}, but not {kept} more, because {reason}",
                text::counted(sent, "job")
            );
            let advice = "These letters are still pending. Discard them, or use the command line.";
            Err(Problem::new(StatusCode::CONFLICT, what, advice))
        }),
    })
}

pub(super) async fn discard(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (group, (choice, count, _)) = (visit.required("group")?, chosen(visit).await?);
    let letters = text::counted(count, "dead letter");
    Ok(Plan {
        effect: html! {
            p { "This discards " strong { (letters) } ". Their jobs are never done." }
            p { "They stay in the dead-letter topic until retention deletes them." }
        },
        confirmation: Confirmation::Name(group.to_owned()),
        command: command("dlq discard", group, &choice),
        done: format!("Discarded {letters}."),
        next: Next::Back(Route::Queue.of_group(group)),
        apply: Box::pin(async move {
            Pending::open(&visit.gateway, group, &choice).await?.discard().await.map(drop)
        }),
    })
}

/// The choice, limited to the letters that one request finds; their number; and the topics of their jobs.
async fn chosen(visit: &Visit) -> Result<(Choice, u64, BTreeSet<String>), Problem> {
    let (choice, mut count, mut topics) = (letters::choice(visit)?, 0, BTreeSet::new());
    let is_complete = letters::scan(visit, &choice, |letter| {
        count += 1;
        topics.extend((topics.len() <= PAGE_ROWS).then_some(letter.origin.topic));
    })
    .await?;
    if count == 0 {
        return Err(Problem::input("no such dead letter is pending any more"));
    }
    Ok((Choice { count_max: (!is_complete).then_some(count), ..choice }, count, topics))
}

fn command(name: &'static str, group: &str, choice: &Choice) -> Command {
    Command::new(name)
        .operand(group)
        .options("--only", choice.origins.iter().map(|origin| origin.word()))
        .options("--cause", &choice.cause)
        .options("--since", choice.since_ms.map(|ms| format!("@{ms}")))
        .options("--until", choice.until_ms.map(|ms| format!("@{ms}")))
        .options("--count", choice.count_max)
}
