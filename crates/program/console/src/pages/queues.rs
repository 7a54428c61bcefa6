//! The list of queues with their jobs, a page at a time.

use std::collections::BTreeSet;

use maud::{Html, html};
use thalweg_proto::admin::v1::{GroupLag, GroupType};
use thalweg_queue_admin::{Jobs, LETTERS_COUNTED_MAX};

use super::{groups, queue};
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let listed =
        groups::list(visit, &[GroupType::Share], PAGE_ROWS as u32, visit.text("after")).await?;
    let hides_group = listed.filtered();
    let lags =
        groups::lags(visit, listed.groups.into_iter().map(|it| it.group_id).collect()).await?;
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let readers = report.snapshot.as_ref().and_then(|it| it.readers.as_ref());
    let row = |lag: &GroupLag| {
        let is_known = lag.error.is_none() && lag.partitions.iter().all(|it| it.error.is_none());
        let (jobs, count) =
            (Jobs::of(&lag.partitions), |count| text::known(is_known.then(|| text::number(count))));
        let dead = readers.and_then(|it| it.by_group.get(&lag.group_id)?.dead_count());
        [
            widgets::queue_link(&lag.group_id),
            topics(lag),
            cell(lag.members.len()),
            count(jobs.waiting),
            count(jobs.held),
            count(jobs.delayed),
            count(jobs.blocked),
            match dead.filter(|_| queue::may_see_letters(visit, lag)) {
                Some(LETTERS_COUNTED_MAX) => {
                    widgets::alarming(Tone::Bad, text::number(LETTERS_COUNTED_MAX as i64) + "+")
                }
                Some(dead @ 1..) => widgets::alarming(Tone::Bad, text::number(dead as i64)),
                dead => text::known(dead.map(|dead| dead.to_string())),
            },
            widgets::behind_by(lag.lag_ms),
        ]
    };
    let columns = [
        Text("Queue"),
        Text("Topics"),
        Number("Workers"),
        Number("Waiting"),
        Number("Held"),
        Number("Delayed"),
        Number("Blocked"),
        Number("Dead"),
        Number("Oldest due job"),
    ];
    let content = html! {
        h1 { "Queues" }
        div #queues data-live {
            (widgets::unreached(listed.unreached))
            @if lags.is_empty() {
                (widgets::empty("There is no queue that you can see.", html! {
                    p { "A queue hands the records of a topic to any number of workers. Create one, and it appears here:" }
                    (Command::new("queue create").operand("workers").option("--topic", "jobs"))
                }))
            } @else {
                (widgets::table("Queues", columns, lags.iter().map(row)))
            }
            (widgets::continuation(visit, &listed.next_page_token))
            (widgets::filtered(hides_group, "groups"))
            (widgets::filtered(lags.iter().any(GroupLag::filtered), "topics of these queues, whose jobs are not counted"))
        }
    };
    Ok(Page::new("Queues", content).live())
}

pub(super) fn topics(lag: &GroupLag) -> Html {
    let topics: BTreeSet<_> = lag.partitions.iter().map(|it| it.topic.as_str()).collect();
    widgets::names(topics.into_iter().map(widgets::topic_link))
}
