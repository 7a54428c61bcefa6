//! Resets a group's offsets to those of a preview, which says what will be read again or skipped.

use std::collections::HashMap;
use std::ops::Range;

use http::StatusCode;
use maud::{Html, html};
use thalweg_notation::StartAt;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::reset_group_offsets_request::To;
use thalweg_proto::common::v1::ErrorDetail;

use super::preview::{self, Basis, EDITOR_ID, Preview};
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

type Row = proto::ResetPartition;

/// The offsets of the logs in which the group has not committed yet, by topic and partition.
type Logs = HashMap<(String, i32), Range<i64>>;

/// What the form asks for.
struct Reset<'a> {
    group: &'a str,
    /// Empty: every partition with a committed offset.
    topics: Vec<String>,
    to: To,
    running: bool,
}

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let preview = match visit.text("to").trim() {
        "" => Ok(html! { p.quiet { "Nothing changes until you confirm the preview." } }),
        _ => preview(visit).await,
    };
    let problem = preview.as_ref().err().cloned();
    Ok(page(visit, widgets::or_problem(preview))?.failed(problem.as_ref()))
}

pub(super) async fn change(visit: &Visit) -> Result<Changed, Problem> {
    let mut reset = Reset::of(visit)?;
    let rows = match reset.apply(visit).await {
        Ok(rows) => rows,
        Err(problem) => {
            let again = preview(visit).await.unwrap_or_default();
            let content = html! { (widgets::problem(&problem)) (again) };
            return Ok(Changed::Shown(page(visit, content)?.failed(Some(&problem))));
        }
    };
    if rows.iter().all(|row| row.error.is_none()) {
        let result = Route::Group.of_group(reset.group);
        return Ok(Changed::back(visit, "The offsets are reset.", result));
    }
    let logs = reset.logs(visit, &rows).await.unwrap_or_default();
    let content = html! { (effects(&rows, &logs, Problem::check_change)) (widgets::same_as(&reset.command())) };
    Ok(Changed::Shown(group::page(reset.group, Route::Reset, content)))
}

fn page(visit: &Visit, below: Html) -> Result<Page, Problem> {
    let id = visit.required("group")?;
    Ok(group::page(id, Route::Reset, html! { (form(visit, id)) (below) }))
}

fn form(visit: &Visit, id: &str) -> Html {
    html! {
        form.inline id=(EDITOR_ID) action=(Route::Reset.path()) {
            (widgets::hidden("group", id)) (widgets::way_back(visit))
            (widgets::field(visit, "to", "To: earliest, latest, an offset, a time, or a shift", "earliest, 1h, 2026-01-31, -100"))
            (widgets::field(visit, "topic", "Topic", "all that it has read"))
            label.check {
                input type="checkbox" name="running" value="yes" checked[!visit.text("running").is_empty()];
                "Also while it runs"
            }
            button { "Preview" }
        }
    }
}

async fn preview(visit: &Visit) -> Result<Html, Problem> {
    let mut reset = Reset::of(visit)?;
    let Some(rows) = reset.plan(visit).await? else {
        return Ok(widgets::empty(
            &format!("Your {PARTLY_HIDDEN}."),
            html! { p { (ENTER_TOPIC) } },
        ));
    };
    if rows.is_empty() {
        return Ok(widgets::empty(
            "The group has no committed offsets.",
            html! { p { "Enter a topic to set offsets for it." } },
        ));
    }
    let (logs, left_out) = (reset.logs(visit, &rows).await?, left_out(visit, &rows));
    let effect = html! {
        h2 { "Preview" }
        (effects(&rows, &logs, Problem::check))
        @if reset.running {
            p.effect { "Its members join again, and repeat what they have not committed." }
        }
        @if left_out > 0 {
            p.effect {
                "The group has no offset to shift in " (text::counted(left_out, "other partition"))
                ". Its consumers start there where " code { "auto.offset.reset" } " says."
            }
        }
        (preview::with_offsets(rows.iter().map(|row| row.error.is_none().then_some(row.offset))))
    };
    let values = Route::Reset
        .of_group(reset.group)
        .with("topic", visit.text("topic"))
        .with("running", visit.text("running"));
    let preview = Preview {
        effect,
        values: values.with("to", reset.position()),
        basis: basis(visit, &rows),
        controls: html! { button.danger { "Reset " (text::counted(rows.len(), "partition")) } },
        command: widgets::same_as(&reset.command()),
    };
    Ok(preview.show(visit))
}

/// The new offsets are no part of it, because the end of a log moves all the time.
fn basis(visit: &Visit, rows: &[Row]) -> Basis {
    let state = |row: &Row| {
        (visit.topic_id(&row.topic), row.partition, row.previous_offset, row.error.is_some())
    };
    Basis::of(&rows.iter().map(state).collect::<Vec<_>>())
}

/// The number of partitions that the rows' topics have besides.
fn left_out(visit: &Visit, rows: &[Row]) -> usize {
    let image = visit.shared.parts.feed.image();
    let missing = |rows: &[Row]| {
        Some(image.topic(&rows.first()?.topic)?.partitions.len().saturating_sub(rows.len()))
    };
    rows.chunk_by(|one, next| one.topic == next.topic).filter_map(missing).sum()
}

fn topics(rows: &[Row]) -> Vec<String> {
    let by_topic = rows.chunk_by(|one, next| one.topic == next.topic);
    by_topic.filter_map(|rows| Some(rows.first()?.topic.clone())).collect()
}

/// `check` describes a partition's error. Only a real reset, not a preview, may have been applied in spite of an error.
fn effects(
    partitions: &[Row],
    logs: &Logs,
    check: fn(Option<ErrorDetail>) -> Result<(), Problem>,
) -> Html {
    let moved = |row: &Row| Some(row.offset - row.previous_offset.filter(|_| row.error.is_none())?);
    // The records before and after a first commit.
    let split = |row: &Row| {
        let log = logs.get(&(row.topic.clone(), row.partition))?;
        Some(((row.offset - log.start).max(0), (log.end - row.offset).max(0)))
    };
    let (moves, splits) =
        (|| partitions.iter().filter_map(moved), || partitions.iter().filter_map(split));
    let records = |count: i64| cell(text::counted(count, "record"));
    let skipped = moves().filter(|by| *by > 0).chain(splits().map(|(before, _)| before));
    let figures = [
        ("Read again", records(-moves().filter(|by| *by < 0).sum::<i64>())),
        ("Skipped", records(skipped.sum())),
    ];
    let first_read = (!logs.is_empty())
        .then(|| ("Read after a first commit", records(splits().map(|(_, after)| after).sum())));
    let row = |partition: &Row| {
        let records =
            Route::Records.of_topic(&partition.topic).with("partition", partition.partition);
        let between = |first: i64, words: String| html! { a href=(records.clone().with("from", first)) { (words) } };
        [
            html! { (widgets::topic_link(&partition.topic)) " / " (partition.partition) },
            text::known(partition.previous_offset.map(|offset| offset.to_string())),
            text::known(partition.error.is_none().then(|| partition.offset.to_string())),
            match moved(partition) {
                _ if partition.error.is_some() => cell("failed"),
                None => match split(partition) {
                    Some((before, after)) => cell(format!(
                        "first commit: skips {}, reads {}",
                        text::counted(before, "record"),
                        text::number(after)
                    )),
                    None => cell("first commit"),
                },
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
        (widgets::figures(figures.into_iter().chain(first_read)))
        (widgets::table("Offsets", columns, partitions.iter().take(PAGE_ROWS).map(row)))
        @if partitions.len() > PAGE_ROWS {
            p.quiet { "And " (text::counted(partitions.len() - PAGE_ROWS, "more partition")) ", which the totals include." }
        }
    }
}

impl<'a> Reset<'a> {
    fn of(visit: &'a Visit) -> Result<Self, Problem> {
        let topic = Some(visit.text("topic").trim()).filter(|topic| !topic.is_empty());
        let topics = topic.into_iter().map(str::to_owned).collect();
        let (to, running) = (parse(visit.text("to").trim())?, !visit.text("running").is_empty());
        Ok(Self { group: visit.required("group")?, topics, to, running })
    }

    /// The new offsets as of now. `None` if the gateway would reset only the topics that the user can see.
    async fn plan(&mut self, visit: &Visit) -> Result<Option<Vec<Row>>, Problem> {
        let trial = self.trial(visit, self.to).await?;
        if trial.filtered() {
            return Ok(None);
        }
        if matches!(self.to, To::Shift(_)) || left_out(visit, &trial.partitions) == 0 {
            return Ok(Some(trial.partitions));
        }
        // Without a commit, consumers would start where their settings say, and not at this position.
        self.topics = topics(&trial.partitions);
        Ok(Some(self.trial(visit, self.to).await?.partitions))
    }

    async fn logs(&self, visit: &Visit, rows: &[Row]) -> Result<Logs, Problem> {
        let is_first = |row: &Row| row.previous_offset.is_none() && row.error.is_none();
        if !rows.iter().any(is_first) {
            return Ok(Logs::new());
        }
        let starts = self.trial(visit, To::Earliest(true)).await?.partitions;
        let ends = self.trial(visit, To::Latest(true)).await?.partitions;
        let by_name = |rows: Vec<Row>| -> HashMap<_, _> {
            rows.into_iter()
                .filter(is_first)
                .map(|it| ((it.topic, it.partition), it.offset))
                .collect()
        };
        let (starts, ends) = (by_name(starts), by_name(ends));
        let log = |(name, start): ((String, i32), i64)| {
            let end = *ends.get(&name)?;
            Some((name, start..end))
        };
        Ok(starts.into_iter().filter_map(log).collect())
    }

    /// Commits the offsets of the preview, and returns each partition's result.
    async fn apply(&mut self, visit: &Visit) -> Result<Vec<Row>, Problem> {
        let hidden =
            || Problem::new(StatusCode::FORBIDDEN, format!("your {PARTLY_HIDDEN}"), ENTER_TOPIC);
        let mut rows = self.plan(visit).await?.ok_or_else(hidden)?;
        basis(visit, &rows).check(visit)?;
        let shown = preview::offsets(visit, rows.len())?;
        let starts = self.trial(visit, To::Earliest(true)).await?.partitions;
        let starts: HashMap<_, _> =
            starts.into_iter().map(|it| ((it.topic, it.partition), it.offset)).collect();
        let mut moving = Vec::new();
        for (row, offset) in rows.iter_mut().zip(shown) {
            if let Some(offset) = offset {
                // Consumers would not start at an offset that has left the log, but where their settings say.
                if starts
                    .get(&(row.topic.clone(), row.partition))
                    .is_some_and(|start| offset < *start)
                {
                    return Err(preview::outdated());
                }
                row.offset = offset;
                moving.push(row);
            }
        }
        let offsets = moving.iter().map(|row| ((row.topic.clone(), row.partition), row.offset));
        let scopes = proto::ResetScope::of_offsets(offsets);
        if !scopes.is_empty() {
            let request = self.request(scopes, To::Given(true), false);
            let done = visit.gateway.admin().reset_group_offsets(request).await?.into_inner();
            // Both are sorted.
            moving.into_iter().zip(done.partitions).for_each(|(row, done)| *row = done);
        }
        Ok(rows)
    }

    async fn trial(
        &self,
        visit: &Visit,
        to: To,
    ) -> Result<proto::ResetGroupOffsetsResponse, Problem> {
        let scope =
            |topic: &String| proto::ResetScope { topic: topic.clone(), ..Default::default() };
        let request = self.request(self.topics.iter().map(scope).collect(), to, true);
        Ok(visit.gateway.admin().reset_group_offsets(request).await?.into_inner())
    }

    fn request(
        &self,
        scopes: Vec<proto::ResetScope>,
        to: To,
        dry_run: bool,
    ) -> proto::ResetGroupOffsetsRequest {
        let (group_id, to, running) = (self.group.to_owned(), Some(to), self.running);
        proto::ResetGroupOffsetsRequest {
            group_id,
            scopes,
            to,
            dry_run,
            running,
            share_group: false,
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
            To::Given(_) => String::new(),
        }
    }

    fn command(&self) -> Command {
        let command =
            Command::new("group reset").operand(self.group).options("--topic", &self.topics);
        let command = if self.running { command.flag("--running") } else { command };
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
            let reset =
                Reset { group: "g", topics: Vec::new(), to: parse(text).unwrap(), running: false };
            assert_eq!(parse(&reset.position()), Ok(reset.to), "{text}");
        }
        assert_eq!((parse("100"), parse("+100")), (Ok(To::Offset(100)), Ok(To::Shift(100))));
    }
}
