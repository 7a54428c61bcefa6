//! One record: key, value and headers.

use maud::{Markup, html};

use super::write::Draft;
use crate::command::Command;
use crate::html::payload::{self, Payload};
use crate::html::widgets::Column::Text;
use crate::html::{Page, text, widgets};
use crate::pages::{change, topic};
use crate::problem::Problem;
use crate::reading::{self, Excerpt, SHOWN};
use crate::route::{Action, Route};
use crate::visit::Visit;

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = visit.required("topic")?;
    let record = Excerpt::of(reading::named_record(visit).await?, SHOWN);
    let Excerpt { partition, offset, .. } = record;
    let (own, is_raw) =
        (super::address_of(topic, partition, offset), !visit.text("raw").is_empty());
    let part = |name: &str, payload: Option<&Payload>| -> Markup {
        let part = name.to_lowercase();
        html! {
            section {
                h3 { (name) }
                (payload::block(payload, is_raw))
                @if let Some(payload) = payload {
                    p {
                        (payload::copy_button(payload, &format!("Copy the {part}")))
                        (change::link(&own.clone().at(Route::Bytes).with("part", &part), &format!("Download the {part}")))
                    }
                }
            }
        }
    };
    let is_written = !visit.text("written").is_empty();
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| [payload::line(Some(name)), payload::line(value.as_ref())]);
    let reading = Command::new("consume")
        .operand(topic)
        .option("--partition", partition)
        .option("--from", offset)
        .option("--count", 1)
        .option("--output", "json");
    let content = html! {
        @if is_written {
            p.done role="status" { "The record is written." }
            @if let Some(draft) = Draft::of(&record) { (widgets::same_as(&draft.command(topic))) }
        }
        h2 { "Partition " (partition) ", offset " (offset) }
        p {
            (text::time(record.timestamp_ms)) " · "
            a href=(Route::Records.of_topic(topic).with("partition", partition).with("from", offset)) { "Records from here on" }
        }
        p {
            @if is_raw { (change::link(&own, "Formatted")) } @else { (change::link(&own.clone().with("raw", "yes"), "Raw")) }
            (change::link(&own.clone().at(Route::Change(Action::SendAgain)).with("to", topic).with("preview", "yes"), "Send again"))
            @if Draft::of(&record).is_some_and(|draft| draft.fits_the_form()) { (change::link(&own.clone().at(Route::Write), "Edit and send")) }
        }
        (part("Key", record.key.as_ref()))
        (part("Value", record.value.as_ref()))
        @if record.header_count > 0 {
            section {
                h3 { "Headers" }
                (widgets::table("Headers", [Text("Name"), Text("Value")], headers))
                @if record.header_count > record.headers.len() {
                    p.quiet { "And " (text::counted(record.header_count - record.headers.len(), "more header")) "." }
                }
            }
        }
        (widgets::same_as(&reading))
    };
    Ok(topic::page(topic, Route::Records, content))
}
