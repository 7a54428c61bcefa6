//! One record: key, value and headers. The script shows the same below a row of a list.

use maud::{Html, html};
use thalweg_proto::common::v1::IsolationLevel::ReadCommitted;
use thalweg_queue_admin::Letter;

use super::draft::Draft;
use super::table::Table;
use crate::command::Command;
use crate::field::{Part, Step};
use crate::html::payload::{self, Payload};
use crate::html::tree::Tree;
use crate::html::{Page, text, widgets};
use crate::pages::{change, topic};
use crate::problem::Problem;
use crate::reading::{self, Excerpt};
use crate::route::{Action, Address, Route};
use crate::visit::Visit;

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = visit.required("topic")?;
    let (found, is_committed) = match reading::named_record_at(visit, ReadCommitted).await {
        Err(problem) if problem.status == http::StatusCode::NOT_FOUND => {
            (reading::named_record(visit).await?, false)
        }
        found => (found?, true),
    };
    let record = Excerpt::of(&found);
    let Excerpt { partition, offset, .. } = record;
    let (own, is_raw) =
        (super::address_of(topic, partition, offset), !visit.text("raw").is_empty());
    let list = list(visit, topic).with("open", format!("{partition}/{offset}"));
    let table = Table::of(&list)?;
    let mut tree = Tree::new(table.marked());
    let parts = [(Part::Key, &record.key), (Part::Value, &record.value)].map(|(part, payload)| {
        let (block, name) = (payload::block(payload.as_ref(), part, &mut tree, is_raw), part.name());
        html! {
            div.part {
                h3 { (text::capitalised(name)) }
                @if let Some(payload) = payload {
                    (payload::copy_button(payload, &format!("Copy the {name}")))
                    (change::link(&own.clone().at(Route::Bytes).with("part", name), &format!("Download the {name}")))
                }
            }
            (block)
        }
    });
    let is_editable = Draft::of(visit, &found).await.is_some();
    let reading = Command::new("consume")
        .operand(topic)
        .option("--partition", partition)
        .option("--from", offset)
        .option("--count", 1)
        .options("--isolation", (!is_committed).then_some("read-uncommitted"))
        .option("--output", "json");
    let content = html! {
        div.record {
            h2 { "Partition " (partition) ", offset " (offset) " " small.quiet { (text::time(record.timestamp_ms)) } }
            @if !is_committed {
                p.problem { "Readers of committed records do not get this one: it is aborted, or an open transaction holds it back." }
            }
            p {
                @if is_editable { (change::link(&own.clone().at(Route::Write), "Edit and send")) }
                (change::link(&own.clone().at(Route::Change(Action::SendAgain)).with("to", topic).with("preview", "yes"), "Send again"))
                @if is_raw { (change::link(&own, "Formatted")) } @else { (change::link(&own.clone().with("raw", "yes"), "Raw")) }
                (change::link(&Route::Records.of_topic(topic).with("partition", partition).with("from", offset), "Records from here on"))
            }
            @if let Some(letter) = found.record.as_ref().and_then(Letter::of) { (as_letter(&letter)) }
            form.full[table.is_full()] action=(list.route().path()) {
                (widgets::hidden_all(&list))
                @for part in parts { (part) }
                @if record.header_count > 0 { div.part { h3 { "Headers" } } (headers(&record, &mut tree)) }
            }
        }
        (widgets::same_as(&reading))
    };
    Ok(topic::page(topic, Route::Records, content))
}

/// The list that a field's button adds a column to: the one that the user comes from, if it is of this topic.
fn list(visit: &Visit, topic: &str) -> Address {
    let lists = [Route::Records, Route::Tail].map(|route| route.of_topic(topic));
    let back = visit
        .back()
        .filter(|back| lists.iter().any(|it| back.is_within(it)) && Table::of(back).is_ok());
    back.unwrap_or_else(|| Route::Records.of_topic(topic))
}

fn as_letter(letter: &Letter) -> Html {
    let origin = &letter.origin;
    let job = super::address_of(&text::shortened(&origin.topic), origin.partition, origin.offset);
    html! {
        div.effect.bad {
            p { "The queue " (widgets::queue_link(&letter.group)) " gave up " a href=(job) { (text::name(&origin.to_string())) } "." }
            p { (text::name(&letter.cause)) }
        }
    }
}

fn headers(record: &Excerpt, tree: &mut Tree<'_>) -> Html {
    let entry = |(name, value): &(Payload, Option<Payload>)| {
        let field =
            name.whole_text().map(|name| Part::Headers.whole().then(Step::Member(name.to_owned())));
        let content = html! { div { span.member { (payload::line(Some(name), "")) ": " } (payload::line(value.as_ref(), "")) } };
        tree.entry(field.as_ref(), content)
    };
    let entries: Vec<_> = record.headers.iter().map(entry).collect();
    html! {
        div.json { @for entry in entries { (entry) } }
        @if record.header_count > record.headers.len() {
            p.quiet { "And " (text::counted(record.header_count - record.headers.len(), "more header")) "." }
        }
    }
}
