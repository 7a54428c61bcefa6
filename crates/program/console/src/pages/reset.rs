//! Resets a group's offsets, after a preview of what will be read again or skipped.

use http::StatusCode;
use maud::{Markup, html};
use thalweg_notation::StartAt;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::reset_group_offsets_request::To;
use thalweg_proto::common::v1::ErrorDetail;

use super::{Changed, group};
use crate::command::Command;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, cell};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

const PARTLY_HIDDEN: &str =
    "permissions hide some topics of this group, so it cannot be reset as a whole";
const ENTER_TOPIC: &str = "Enter a topic to reset only that one.";

/// What the form asks for.
struct Reset<'a> {
    group: &'a str,
    /// `None`: every partition with a committed offset.
    topic: Option<&'a str>,
    to: To,
}

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let id = visit.required("group")?;
    let preview = match visit.text("to").trim() {
        "" => Ok(
            html! { p.quiet { "Nothing changes until you confirm the preview. The group must have no members." } },
        ),
        _ => preview(visit).await,
    };
    let problem = preview.as_ref().err().cloned();
    let content = html! { (form(visit, id)) (widgets::or_problem(preview)) };
    Ok(group::page(id, Route::Reset, content).failed(problem.as_ref()))
}

pub(super) async fn change(visit: &Visit) -> Result<Changed, Problem> {
    let reset = Reset::of(visit)?;
    let applied = reset.apply(visit).await;
    let content = match &applied {
        Ok(partitions) if partitions.iter().all(|partition| partition.error.is_none()) => {
            let result = Route::Group.of_group(reset.group);
            return Ok(Changed::back(visit, "The offsets are reset.", result));
        }
        Ok(partitions) => effects(partitions, Problem::check_change),
        Err(problem) => html! { (widgets::problem(problem)) (form(visit, reset.group)) },
    };
    let content = html! { (content) (widgets::same_as(&reset.command())) };
    Ok(Changed::Shown(
        group::page(reset.group, Route::Reset, content).failed(applied.err().as_ref()),
    ))
}

fn form(visit: &Visit, id: &str) -> Markup {
    html! {
        form.inline action=(Route::Reset.path()) {
            (widgets::hidden("group", id)) (widgets::way_back(visit))
            (widgets::field(visit, "to", "To: earliest, latest, an offset, a time, or a shift", "earliest, 1h, 2026-01-31, -100"))
            (widgets::field(visit, "topic", "Topic", "all that it has read"))
            button { "Preview" }
        }
    }
}

async fn preview(visit: &Visit) -> Result<Markup, Problem> {
    let reset = Reset::of(visit)?;
    let trial = visit.gateway.admin().reset_group_offsets(reset.request(true)).await?.into_inner();
    if trial.filtered() {
        return Ok(widgets::empty(
            &format!("Your {PARTLY_HIDDEN}."),
            html! { p { (ENTER_TOPIC) } },
        ));
    }
    let partitions = trial.partitions;
    if partitions.is_empty() {
        return Ok(widgets::empty(
            "The group has no committed offsets.",
            html! { p { "Enter a topic to set offsets for it." } },
        ));
    }
    Ok(html! {
        h2 { "Preview" }
        (effects(&partitions, Problem::check))
        form.inline method="post" action=(Route::Reset.path()) {
            (widgets::hidden("token", &visit.token)) (widgets::hidden("group", reset.group)) (widgets::way_back(visit))
            (widgets::hidden("topic", reset.topic.unwrap_or_default())) (widgets::hidden("to", &reset.position()))
            button.danger { "Reset " (text::counted(partitions.len(), "partition")) }
        }
        (widgets::same_as(&reset.command()))
    })
}

/// `check` describes a partition's error. Only a real reset, not a preview, may have been applied in spite of an error.
fn effects(
    partitions: &[proto::ResetPartition],
    check: fn(Option<ErrorDetail>) -> Result<(), Problem>,
) -> Markup {
    let moved = |partition: &proto::ResetPartition| {
        Some(partition.offset - partition.previous_offset.filter(|_| partition.error.is_none())?)
    };
    let moves = || partitions.iter().filter_map(moved);
    let figures = [
        ("Read again", cell(text::counted(-moves().filter(|by| *by < 0).sum::<i64>(), "record"))),
        ("Skipped", cell(text::counted(moves().filter(|by| *by > 0).sum::<i64>(), "record"))),
    ];
    let row = |partition: &proto::ResetPartition| {
        let records =
            Route::Records.of_topic(&partition.topic).with("partition", partition.partition);
        let between = |first: i64, words: String| html! { a href=(records.clone().with("from", first)) { (words) } };
        [
            html! { (widgets::topic_link(&partition.topic)) " / " (partition.partition) },
            text::known(partition.previous_offset.map(|offset| offset.to_string())),
            text::known(partition.error.is_none().then(|| partition.offset.to_string())),
            match moved(partition) {
                _ if partition.error.is_some() => cell("failed"),
                None => cell("first commit"),
                Some(0) => cell("unchanged"),
                Some(by @ 1..) => {
                    between(partition.offset - by, format!("skips {}", text::counted(by, "record")))
                }
                Some(by) => between(
                    partition.offset,
                    format!("reads {} again", text::counted(-by, "record")),
                ),
            },
        ]
    };
    let failed: Vec<_> =
        partitions.iter().filter_map(|partition| check(partition.error.clone()).err()).collect();
    let columns = [Text("Partition"), Number("Old offset"), Number("New offset"), Text("Effect")];
    html! {
        @if let Some(first) = failed.first() {
            (widgets::problem(&Problem { what: format!("{} failed: {}", text::counted(failed.len(), "partition"), first.what), ..first.clone() }))
        }
        (widgets::figures(figures))
        (widgets::table("Offsets", columns, partitions.iter().take(PAGE_ROWS).map(row)))
        @if partitions.len() > PAGE_ROWS {
            p.quiet { "And " (text::counted(partitions.len() - PAGE_ROWS, "more partition")) ", which the totals include." }
        }
    }
}

impl<'a> Reset<'a> {
    fn of(visit: &'a Visit) -> Result<Self, Problem> {
        let topic = Some(visit.text("topic").trim()).filter(|topic| !topic.is_empty());
        Ok(Self { group: visit.required("group")?, topic, to: parse(visit.text("to").trim())? })
    }

    /// The gateway would reset only the visible topics, and the group may have got a hidden one since the preview.
    async fn apply(&self, visit: &Visit) -> Result<Vec<proto::ResetPartition>, Problem> {
        let mut admin = visit.gateway.admin();
        if self.topic.is_none()
            && admin.reset_group_offsets(self.request(true)).await?.get_ref().filtered()
        {
            let what = format!("your {PARTLY_HIDDEN}");
            return Err(Problem::new(StatusCode::FORBIDDEN, what, ENTER_TOPIC));
        }
        let applied = admin.reset_group_offsets(self.request(false)).await;
        applied.map(|applied| applied.into_inner().partitions).map_err(Problem::of_change)
    }

    fn request(&self, dry_run: bool) -> proto::ResetGroupOffsetsRequest {
        let scope =
            |topic: &str| proto::ResetScope { topic: topic.to_owned(), partitions: Vec::new() };
        let scopes = self.topic.into_iter().map(scope).collect();
        proto::ResetGroupOffsetsRequest {
            share_group: false,
            group_id: self.group.to_owned(),
            scopes,
            to: Some(self.to),
            dry_run,
        }
    }

    /// A relative time is converted to a fixed time, so that the reset does what its preview showed.
    fn position(&self) -> String {
        match self.to {
            To::Earliest(_) => "earliest".to_owned(),
            To::Latest(_) => "latest".to_owned(),
            To::Offset(offset) => offset.to_string(),
            To::TimestampMs(ms) => format!("@{ms}"),
            To::Shift(by) => format!("{by:+}"),
        }
    }

    fn command(&self) -> Command {
        let command =
            Command::new("group reset").operand(self.group).options("--topic", self.topic);
        match self.to {
            To::Shift(by) => command.option("--shift", by),
            _ => command.option("--to", self.position()),
        }
    }
}

/// A number with a sign is a shift.
fn parse(text: &str) -> Result<To, Problem> {
    if let (true, Ok(by)) = (text.starts_with(['+', '-']), text.parse()) {
        return Ok(To::Shift(by));
    }
    let invalid = || {
        Problem::input(format!(
            "{text:.40?} is not a position: expected earliest, latest, an offset, an age such as 1h, a time such as 2026-01-31T12:00, or a shift such as -100"
        ))
    };
    match text.parse().map_err(|_| invalid())? {
        StartAt::Earliest => Ok(To::Earliest(true)),
        StartAt::Latest => Ok(To::Latest(true)),
        StartAt::Offset(offset) => Ok(To::Offset(offset.0)),
        StartAt::Timestamp(time) => Ok(To::TimestampMs(time.0)),
        StartAt::BeforeEnd(_) => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_confirmed_position_is_the_previewed_one() {
        for text in ["Earliest", "end", "100", "+100", "-100", "+0", "1h", "2026-01-31"] {
            let reset = Reset { group: "g", topic: None, to: parse(text).unwrap() };
            assert_eq!(parse(&reset.position()), Ok(reset.to), "{text}");
        }
        assert_eq!((parse("100"), parse("+100")), (Ok(To::Offset(100)), Ok(To::Shift(100))));
    }
}
