//! Sends a queue's dead letters back, or discards them.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use http::StatusCode;
use maud::{Html, html};
use thalweg_queue_admin::{Choice, IfMissing, Letter, Pending, Redrive};

use super::Field::Given;
use super::{Confirmation, Field, Next, Plan};
use crate::command::Command;
use crate::html::text;
use crate::html::widgets::{self, PAGE_ROWS};
use crate::pages::preview::{Basis, CONFIRMATION_ID};
use crate::pages::queue::letters;
use crate::pages::topic;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

pub(super) const CHOICE: &[Field] = &[
    Given("group"),
    Given("only"),
    Given("cause"),
    Given("cause_like"),
    Given("cause_contains"),
    Given("since"),
    Given("until"),
];

/// The letters that one request has found.
struct Chosen {
    /// It takes no more than `count`.
    choice: Choice,
    count: u64,
    is_complete: bool,
    /// Of their origins, in any order.
    digest: u64,
    /// Of their jobs.
    topics: BTreeSet<String>,
}

pub(super) async fn send_back(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (group, chosen) = (visit.required("group")?, Chosen::of(visit).await?);
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let readers =
        chosen.topics.iter().flat_map(|it| topic::readers(visit, report.snapshot.as_deref(), it));
    let others: BTreeSet<_> = readers.map(|(name, _)| name).filter(|name| *name != group).collect();
    let jobs = text::counted(chosen.count, "job");
    Ok(Plan {
        effect: html! {
            (chosen.limit())
            p { "This writes " strong { (jobs) } " to " (widgets::names(chosen.topics.iter().map(|it| widgets::topic_link(it)))) " again, after any newer ones." }
            p {
                "Every reader there gets the copies"
                @if !others.is_empty() { ", also " (widgets::names(others.iter().map(|it| widgets::group_link(it)))) } "."
            }
        },
        basis: Basis::of(&chosen.digest),
        confirmation: Confirmation::Button,
        command: chosen.command("dlq redrive", group),
        done: format!("Sent back {jobs}."),
        next: Next::Back(Route::Queue.of_group(group)),
        apply: Box::pin(async move {
            let redrive = Redrive { if_missing: IfMissing::Keep, ..Redrive::default() };
            let (mut kept, mut reason) = (0, String::new());
            let keep = |why| (kept, reason) = (kept + 1, why);
            let sent = redrive.run(&visit.gateway, group, &chosen.choice, keep).await;
            let sent = sent.map_err(unfinished)?.record_count;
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
    let (group, chosen) = (visit.required("group")?, Chosen::of(visit).await?);
    let letters = text::counted(chosen.count, "dead letter");
    Ok(Plan {
        effect: html! {
            (chosen.limit())
            p { "This discards " strong { (letters) } ". Their jobs are never done." }
            p { "They stay in the dead-letter topic until retention deletes them." }
        },
        basis: Basis::of(&chosen.digest),
        confirmation: Confirmation::Name(group.to_owned()),
        command: chosen.command("dlq discard", group),
        done: format!("Discarded {letters}."),
        next: Next::Back(Route::Queue.of_group(group)),
        apply: Box::pin(async move {
            let mut pending = Pending::open(&visit.gateway, group, &chosen.choice).await?;
            pending.discard().await.map(drop).map_err(unfinished)
        }),
    })
}

/// A refusal keeps its own advice. After any other failure, the outcome is unknown.
fn unfinished(problem: Problem) -> Problem {
    let advice = "The change may have been applied to some letters. Those are no longer pending, so it is safe to try again.";
    if problem.status.is_server_error() { Problem { advice, ..problem } } else { problem }
}

impl Chosen {
    async fn of(visit: &Visit) -> Result<Self, Problem> {
        let (choice, mut count, mut topics) = (letters::choice(visit)?, 0, BTreeSet::new());
        let (hasher, mut digest) = (BuildHasherDefault::<DefaultHasher>::default(), 0_u64);
        let take = |letter: Letter| {
            count += 1;
            digest = digest.wrapping_add(hasher.hash_one(&letter.origin));
            topics.extend((topics.len() <= PAGE_ROWS).then_some(letter.origin.topic));
        };
        let is_complete = letters::scan(visit, &choice, take).await?;
        if count == 0 {
            return Err(Problem::input("no such dead letter is pending any more"));
        }
        Ok(Self {
            choice: Choice { count_max: Some(count), ..choice },
            count,
            is_complete,
            digest,
            topics,
        })
    }

    /// A field for the confirmation's form, so that it never takes more letters than the preview has said.
    fn limit(&self) -> Html {
        html! { input type="hidden" form=(CONFIRMATION_ID) name="count" value=(self.count); }
    }

    fn command(&self, name: &'static str, group: &str) -> Command {
        let Choice { origins, cause, cause_like, cause_contains, since_ms, until_ms, count_max } =
            &self.choice;
        Command::new(name)
            .operand(group)
            .options("--only", origins.iter().map(|origin| origin.word()))
            .options("--cause", cause)
            .options("--cause-like", cause_like)
            .options("--cause-contains", cause_contains)
            .options("--since", since_ms.map(|ms| format!("@{ms}")))
            .options("--until", until_ms.map(|ms| format!("@{ms}")))
            .options("--count", count_max.filter(|_| !self.is_complete))
    }
}
