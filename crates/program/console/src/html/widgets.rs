//! Tables, tabs, forms and notices that several pages use.

use maud::{Html, ToHtml, html};
use thalweg_proto::admin::v1::UnreachedCoordinator;

use super::text;
use crate::command::Command;
use crate::passes;
use crate::problem::Problem;
use crate::route::{Address, Route};
use crate::visit::Visit;

/// Rows of a table on one page.
pub(crate) const PAGE_ROWS: usize = 50;

/// A group that is this far behind is pointed out.
const LAG_MS_WARNING: i64 = 600_000;
pub(crate) const LAG_MS_BAD: i64 = 3_600_000;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Column {
    Text(&'static str),
    /// Aligned to the right.
    Number(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Neutral,
    /// A planned change is under way.
    Busy,
    Warning,
    Bad,
}

/// The part of a long list that a parameter selects.
pub(crate) struct Slice<'a, T> {
    pub(crate) items: &'a [T],
    /// Links to the other parts.
    pub(crate) links: Html,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Neutral => "neutral",
            Self::Busy => "busy",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }
}

impl Column {
    /// The heading, and whether the column has numbers.
    fn parts(self) -> (&'static str, bool) {
        match self {
            Self::Text(heading) => (heading, false),
            Self::Number(heading) => (heading, true),
        }
    }
}

/// The first cell names its row. On a narrow screen each row becomes a card, whose cells repeat the headings.
pub(crate) fn table<const N: usize>(
    name: &str,
    columns: [Column; N],
    rows: impl IntoIterator<Item = [Html; N]>,
) -> Html {
    table_with_headings(name, columns, rows, |heading, _| cell(heading))
}

/// `shown` gets each heading, and whether its column has numbers.
pub(crate) fn table_with_headings<const N: usize>(
    name: &str,
    columns: [Column; N],
    rows: impl IntoIterator<Item = [Html; N]>,
    shown: impl Fn(&str, bool) -> Html,
) -> Html {
    html! {
        table aria-label=(name) {
            thead { tr { @for (heading, is_number) in columns.map(Column::parts) { th.number[is_number] scope="col" { (shown(heading, is_number)) } } } }
            tbody { @for cells in rows { (row(columns, cells)) } }
        }
    }
}

fn row<const N: usize>(columns: [Column; N], cells: [Html; N]) -> Html {
    html! {
        tr {
            @for (index, (cell, (heading, is_number))) in cells.iter().zip(columns.map(Column::parts)).enumerate() {
                @if index == 0 {
                    th.number[is_number] scope="row" data-heading=(heading) { (cell) }
                } @else {
                    td.number[is_number] data-heading=(heading) { (cell) }
                }
            }
        }
    }
}

/// A cell of plain text.
pub(crate) fn cell(content: impl ToHtml) -> Html {
    content.to_html()
}

/// The key figures at the top of a page.
pub(crate) fn figures<'a>(all: impl IntoIterator<Item = (&'a str, Html)>) -> Html {
    html! { dl.figures { @for (name, value) in all { div { dt { (name) } dd { (value) } } } } }
}

pub(crate) fn badge(tone: Tone, word: &str) -> Html {
    html! { span.badge.(tone.class()) { (word) } }
}

/// A figure that is not as it should be. It also gets a sign, because no state is told by colour alone.
pub(crate) fn alarming(tone: Tone, figure: impl ToHtml) -> Html {
    let word = if tone == Tone::Bad { "bad" } else { "warning" };
    html! { strong.alarm.(tone.class()) { span role="img" aria-label=(word) {} (figure) } }
}

/// The age of the oldest record that a group has not read.
pub(crate) fn behind_by(lag_ms: Option<i64>) -> Html {
    match lag_ms {
        Some(LAG_MS_BAD..) => alarming(Tone::Bad, text::age(lag_ms)),
        Some(LAG_MS_WARNING..) => alarming(Tone::Warning, text::age(lag_ms)),
        _ => text::age(lag_ms),
    }
}

/// For the script. As JSON, the text keeps its line ends inside the attribute.
pub(crate) fn copy_button(text: &str, label: &str) -> Html {
    html! { button.plain.scripted type="button" data-copy=(serde_json::Value::from(text)) { (label) } }
}

pub(crate) fn problem(problem: &Problem) -> Html {
    html! { div.problem role="alert" { p { (text::sentence(&problem.what)) } p { (problem.advice) } } }
}

/// A section that fails leaves the rest of its page standing.
pub(crate) fn or_problem(content: Result<Html, Problem>) -> Html {
    content.unwrap_or_else(|failed| problem(&failed))
}

/// Says what is missing, and what to do first.
pub(crate) fn empty(what: &str, first_step: Html) -> Html {
    html! { div.empty { p { strong { (what) } } (first_step) } }
}

/// The heading of a topic's or a group's pages, with a link to each.
pub(crate) fn tabs(kind: &str, name: &str, current: Route, all: &[(Route, &str)]) -> Html {
    html! {
        h1 { span.kind { (kind) " " } (text::name(name)) }
        nav.tabs aria-label=(kind) {
            @for (route, label) in all {
                a href=(route.address().with(&kind.to_lowercase(), name))
                    aria-current=[(*route == current).then_some("page")] { (label) }
            }
        }
    }
}

/// Names with commas between them, and no more than a page has rows.
pub(crate) fn names(all: impl ExactSizeIterator<Item = Html>) -> Html {
    let count = all.len();
    html! {
        @for (index, name) in all.take(PAGE_ROWS).enumerate() { @if index > 0 { ", " } (name) }
        @if count > PAGE_ROWS { " and " (count - PAGE_ROWS) " more" }
        @if count == 0 { span.quiet { "none" } }
    }
}

pub(crate) fn topic_link(topic: &str) -> Html {
    html! { a href=(Route::Topic.of_topic(topic)) { (text::name(topic)) } }
}

pub(crate) fn group_link(group: &str) -> Html {
    html! { a href=(Route::Group.of_group(group)) { (text::name(group)) } }
}

pub(crate) fn queue_link(group: &str) -> Html {
    html! { a href=(Route::Queue.of_group(group)) { (text::name(group)) } }
}

pub(crate) fn broker_link(id: i32) -> Html {
    html! { a href=(Route::Broker.address().with("broker", id)) { (id) } }
}

/// What every form that changes something must send. It is carried out only once.
pub(crate) fn once(visit: &Visit) -> Html {
    html! { (hidden("token", &visit.token)) (hidden(passes::FORM_FIELD, &passes::of_new_form(visit))) }
}

/// Hands on, through the steps of a change, where the user was.
pub(crate) fn way_back(visit: &Visit) -> Html {
    visit.back().map(|back| hidden("back", &back.to_string())).unwrap_or_default()
}

/// Makes a form send the parameters of an address.
pub(crate) fn hidden_all(address: &Address) -> Html {
    html! { @for (name, value) in address.parameters() { (hidden(name, value)) } }
}

pub(crate) fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

/// A text field that keeps what was sent.
pub(crate) fn field(visit: &Visit, name: &str, label: &str, example: &str) -> Html {
    html! {
        label {
            (label)
            input name=(name) value=(visit.text(name)) placeholder=(example) autocomplete="off" spellcheck="false";
        }
    }
}

/// A text area that keeps what was sent. A parser drops its first line break, so it gets one to drop.
pub(crate) fn text_area(visit: &Visit, name: &str, label: &str, rows: u8) -> Html {
    html! { label { (label) textarea name=(name) rows=(rows) spellcheck="false" { "\n" (visit.text(name)) } } }
}

/// A choice that keeps what was sent.
pub(crate) fn choice(visit: &Visit, name: &str, label: &str, values: &[&str]) -> Html {
    html! {
        label {
            (label)
            select name=(name) aria-label=(label) { @for value in values { option selected[*value == visit.text(name)] { (value) } } }
        }
    }
}

/// Links through a list that the server hands out in pages, each after a name.
pub(crate) fn continuation(visit: &Visit, next: &str) -> Html {
    let first = (!visit.text("after").is_empty()).then(|| visit.address.clone().without("after"));
    let next = (!next.is_empty()).then(|| visit.address.clone().with("after", next));
    pager(("First page", first), "", ("Next page", next))
}

/// `parameter` holds the number of items to skip.
pub(crate) fn slice<'a, T>(
    visit: &Visit,
    parameter: &str,
    all: &'a [T],
) -> Result<Slice<'a, T>, Problem> {
    let last_start = all.len().saturating_sub(1) / PAGE_ROWS * PAGE_ROWS;
    let start = visit.number::<usize>(parameter)?.unwrap_or_default().min(last_start);
    let end = (start + PAGE_ROWS).min(all.len());
    let from = |start: usize| visit.address.clone().with(parameter, start);
    let links = pager(
        ("Previous", (start > 0).then(|| from(start.saturating_sub(PAGE_ROWS)))),
        &format!("{} to {end} of {}", start + 1, text::number(all.len() as i64)),
        ("Next", (end < all.len()).then(|| from(end))),
    );
    Ok(Slice { items: &all[start..end], links })
}

/// Nothing, if there is nowhere to go.
pub(crate) fn pager(
    back: (&str, Option<Address>),
    place: &str,
    on: (&str, Option<Address>),
) -> Html {
    html! {
        @if back.1.is_some() || on.1.is_some() {
            p.pager {
                @if let Some(address) = back.1 { a href=(address) { "← " (back.0) } }
                @if !place.is_empty() { span.quiet { (place) } }
                @if let Some(address) = on.1 { a href=(address) { (on.0) " →" } }
            }
        }
    }
}

/// Names the command that does the same as the page.
pub(crate) fn same_as(command: &Command) -> Html {
    html! { div.same { p.quiet { "The same on the command line:" } (command) } }
}

/// Says that a list lacks what these coordinators hold.
pub(crate) fn unreached(coordinators: Vec<UnreachedCoordinator>) -> Html {
    let failed = coordinators.into_iter().find_map(|it| Problem::check(it.error).err());
    let incomplete = |failed: Problem| Problem {
        what: format!("this list is incomplete: {}", failed.what),
        ..failed
    };
    failed.map(|failed| problem(&incomplete(failed))).unwrap_or_default()
}

/// Says that the visitor's permissions hide some `things`, if the response has said so.
pub(crate) fn filtered(is_filtered: bool, things: &str) -> Html {
    html! { @if is_filtered { p.quiet { "Your permissions hide some " (things) "." } } }
}
