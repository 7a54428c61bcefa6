//! A queue's pending dead letters: their causes, and each with its job.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use maud::{Html, html};
use thalweg_proto::admin::v1::GroupLag;
use thalweg_proto::consumer::v1::FoundRecord;
use thalweg_proto::registry::v1::DecodeRecordsRequest;
use thalweg_queue_admin::{
    Choice, LETTERS_COUNTED_MAX, Letter, Origin, Pending, SimilarCauses, cause_kind,
};
use tokio::time::{Instant, timeout_at};

use crate::html::payload::{self, Payload};
use crate::html::text;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, cell};
use crate::pages::{change, records};
use crate::problem::Problem;
use crate::route::{Action, Address, Route};
use crate::visit::Visit;

/// For reading the letters, and again for looking up the jobs of one page.
const READ_TIME_MAX: Duration = Duration::from_secs(3);
const LOOKUPS_IN_FLIGHT_MAX: usize = 4;
const JOB_BYTES_MAX: usize = 512;

const CAUSES_SHOWN_MAX: usize = 10;
/// A longer cause is cut, and cannot be chosen by a link.
const CAUSE_BYTES_MAX: usize = 2000;

/// The letters of one kind of cause.
struct Failures {
    causes: SimilarCauses,
    count: usize,
    first_ms: i64,
    last_ms: i64,
}

/// The letters that the address names.
pub(in crate::pages) fn choice(visit: &Visit) -> Result<Choice, Problem> {
    let origins = visit.address.all("only").map(str::parse::<Origin>);
    let given = |name| Some(visit.text(name).to_owned()).filter(|text| !text.is_empty());
    Ok(Choice {
        origins: origins.collect::<Result<_, _>>().map_err(Problem::input)?,
        cause: given("cause"),
        cause_like: given("cause_like"),
        cause_contains: given("cause_contains"),
        since_ms: visit.time_ms("since")?,
        until_ms: visit.time_ms("until")?,
        count_max: Some(visit.number("count")?.unwrap_or(u64::MAX).min(LETTERS_COUNTED_MAX)),
    })
}

/// Hands each chosen letter to `take`, the oldest first. Returns false if there may be more.
pub(in crate::pages) async fn scan(
    visit: &Visit,
    choice: &Choice,
    mut take: impl FnMut(Letter),
) -> Result<bool, Problem> {
    let _permit = visit.shared.reads.acquire().await;
    let mut pending = Pending::open(&visit.gateway, visit.required("group")?, choice).await?;
    let (mut count, until) = (0, Instant::now() + READ_TIME_MAX);
    while let Some(letters) = pending.next().await? {
        count += letters.len() as u64;
        letters.into_iter().for_each(&mut take);
        if Instant::now() >= until {
            return Ok(false);
        }
    }
    Ok(count < LETTERS_COUNTED_MAX)
}

pub(super) async fn section(visit: &Visit, lag: &GroupLag) -> Result<Html, Problem> {
    if lag.dead_letter_topic.is_empty() {
        let advice = html! { p { "A job that is given up is dropped. Set " code { "errors.deadletterqueue.topic.name" } " to keep it." } };
        return Ok(widgets::empty("This queue keeps no dead letters.", advice));
    }
    let action = match visit.text("do") {
        "send-back" => Some(Action::SendBack),
        "discard" => Some(Action::Discard),
        _ => None,
    };
    let above = match action {
        Some(action) => change::within(visit, action).await,
        None => filter(visit, &lag.group_id),
    };
    let list = widgets::or_problem(list(visit, action.is_none()).await);
    let all = Route::Records.of_topic(&lag.dead_letter_topic);
    Ok(
        html! { (above) (list) p.quiet { "Those that were sent back or discarded are still in " a href=(all) { (text::name(&lag.dead_letter_topic)) } "." } },
    )
}

fn filter(visit: &Visit, group: &str) -> Html {
    html! {
        form.inline role="search" action=(Route::Queue.path()) {
            (widgets::hidden_all(&Route::Queue.of_group(group).with("cause", visit.text("cause")).with("cause_like", visit.text("cause_like"))))
            (widgets::field(visit, "cause_contains", "Cause contains", ""))
            (widgets::field(visit, "since", "Since", "12h, or 2026-01-31T22:00"))
            (widgets::field(visit, "until", "Until", "now"))
            button.plain { "Show" }
        }
        @if !visit.text("cause").is_empty() || !visit.text("cause_like").is_empty() {
            p { "Only those with one cause. " a href=(here(&visit.address.clone().without("cause").without("cause_like").without("skip_letters"))) { "Show all causes" } }
        }
    }
}

/// The address with the place of this section on its page.
fn here(address: &Address) -> String {
    format!("{address}#letters")
}

async fn list(visit: &Visit, has_buttons: bool) -> Result<Html, Problem> {
    let (choice, skip) = (choice(visit)?, visit.number::<usize>("skip_letters")?.unwrap_or(0));
    let (mut count, mut newest_ms) = (0, 0);
    let (mut causes, mut shown) = (HashMap::<_, Failures>::new(), Vec::new());
    let is_complete = scan(visit, &choice, |letter| {
        let time_ms = letter.record.timestamp_ms;
        let cause = &letter.cause[..letter.cause.floor_char_boundary(CAUSE_BYTES_MAX + 4)];
        let kind = causes.entry(cause_kind(cause)).or_insert_with(|| Failures {
            causes: SimilarCauses::new(cause),
            count: 0,
            first_ms: time_ms,
            last_ms: time_ms,
        });
        kind.causes.add(cause);
        kind.count += 1;
        (kind.first_ms, kind.last_ms) = (kind.first_ms.min(time_ms), kind.last_ms.max(time_ms));
        shown.extend((count >= skip && shown.len() < PAGE_ROWS).then_some(letter));
        (count, newest_ms) = (count + 1, newest_ms.max(time_ms));
    })
    .await?;
    let more = html! { @if !is_complete { p.quiet { "There may be more. They appear once these are dealt with." } } };
    if count == 0 {
        return Ok(html! { (widgets::empty("No such dead letter is pending.", html! {})) (more) });
    }
    let until = Instant::now() + READ_TIME_MAX;
    let rows: Vec<_> = shown.iter().map(|letter| row(visit, letter, has_buttons, until)).collect();
    let rows: Vec<_> = stream::iter(rows).buffered(LOOKUPS_IN_FLIGHT_MAX).collect().await;
    let columns = [
        Text("Job"),
        Text("Given up"),
        Number("Deliveries"),
        Text("Cause"),
        Text("Key"),
        Text("Value"),
    ];
    let table = html! { div.records.letters { (widgets::table("Dead letters, the oldest first", columns, rows)) } };
    // Fixed times keep a letter that arrives later out of the change.
    let chosen = Route::Queue
        .of_group(visit.text("group"))
        .with("cause", visit.text("cause"))
        .with("cause_like", visit.text("cause_like"))
        .with("cause_contains", visit.text("cause_contains"))
        .with_all("since", choice.since_ms.map(|ms| format!("@{ms}")))
        .with("until", format!("@{}", newest_ms.saturating_add(1)));
    let from = |start: usize| visit.address.clone().with("skip_letters", start);
    let previous = (skip > 0).then(|| from(skip.saturating_sub(PAGE_ROWS)));
    let next = (skip + shown.len() < count).then(|| from(skip + PAGE_ROWS));
    Ok(html! {
        @if has_buttons {
            (cause_table(visit, causes))
            form action=(here(&Route::Queue.address())) {
                (widgets::hidden_all(&chosen))
                p.buttons {
                    button name="do" value="send-back" { "Send back" }
                    button.plain name="do" value="discard" { "Discard" }
                    span.quiet { "the ticked ones, or else all " (text::number(count as i64)) }
                }
                (table)
            }
            (widgets::pager(("Older", previous), "", ("Newer", next)))
        } @else {
            (table)
            @if count > shown.len() { p.quiet { "And " (text::number((count - shown.len()) as i64)) " more." } }
        }
        (more)
    })
}

fn cause_table(visit: &Visit, causes: HashMap<String, Failures>) -> Html {
    let mut causes: Vec<_> = causes.into_values().collect();
    causes.sort_by_key(|kind| (Reverse(kind.count), kind.first_ms));
    let row = |Failures { causes, count, first_ms, last_ms }: &Failures| {
        let parameter = if causes.are_equal() { "cause" } else { "cause_like" };
        let only = visit.address.clone().without("skip_letters").with(parameter, causes.first());
        let cause = &causes.to_string();
        let name = match causes.first().len() {
            0 => html! { span.quiet { "none given" } },
            1..=CAUSE_BYTES_MAX => html! { a href=(here(&only)) { (text::name(cause)) } },
            _ => text::name(cause),
        };
        [name, cell(text::number(*count as i64)), text::time(*first_ms), text::time(*last_ms)]
    };
    let columns = [Text("Cause"), Number("Letters"), Text("First"), Text("Last")];
    html! {
        (widgets::table("Causes", columns, causes.iter().take(CAUSES_SHOWN_MAX).map(row)))
        @if causes.len() > CAUSES_SHOWN_MAX { p.quiet { "And " (text::counted(causes.len() - CAUSES_SHOWN_MAX, "rarer cause")) "." } }
    }
}

async fn row(visit: &Visit, letter: &Letter, has_tick: bool, until: Instant) -> [Html; 6] {
    let Origin { topic, partition, offset } = &letter.origin;
    let line = |content| html! { div.line { (content) } };
    let why = |reason: &str| [html! {}, line(html! { span.quiet { (text::sentence(reason)) } })];
    let [key, value] = match timeout_at(until, job(visit, letter)).await {
        Ok(Ok(Some(job))) => Payload::key_and_value(&job, JOB_BYTES_MAX)
            .map(|it| line(payload::line(it.as_ref(), ""))),
        Ok(Ok(None)) => why("the job has been deleted from its topic"),
        Ok(Err(problem)) => why(&problem.what),
        Err(_) => why("the job was not read in time"),
    };
    let place = format!("{} / {partition} / {offset}", text::shortened(topic));
    let address = records::address_of(&text::shortened(topic), *partition, *offset);
    [
        html! {
            @if has_tick { input type="checkbox" name="only" value=(letter.origin.word()) aria-label={ "Choose " (place) }; }
            (records::opener(&address, &place)) a href=(address) { (place) }
        },
        text::time(letter.record.timestamp_ms),
        text::known(letter.deliveries.map(|count| count.to_string())),
        text::name(&letter.cause),
        key,
        value,
    ]
}

async fn job(visit: &Visit, letter: &Letter) -> Result<Option<FoundRecord>, Problem> {
    let _permit = visit.shared.reads.acquire().await;
    let Some(record) = letter.job(&visit.gateway).await? else { return Ok(None) };
    let request =
        DecodeRecordsRequest { records: vec![record.clone()], topic: letter.origin.topic.clone() };
    // Without a registry, the bytes are all there is to show.
    let decoded = visit.gateway.registry().decode_records(request).await.ok();
    let decoded = decoded.and_then(|it| it.into_inner().records.pop()).unwrap_or_default();
    Ok(Some(FoundRecord {
        record: Some(record),
        decoded_key: decoded.key,
        decoded_value: decoded.value,
        ..FoundRecord::default()
    }))
}
