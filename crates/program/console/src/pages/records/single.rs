//! One record: key, value and headers.

use maud::html;

use super::write::Draft;
use crate::command::Command;
use crate::html::widgets::Column::Text;
use crate::html::{Page, payload, text, widgets};
use crate::pages::topic;
use crate::problem::Problem;
use crate::reading::{self, Reader, SHOWN_BYTES_MAX};
use crate::route::Route;
use crate::visit::Visit;

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = visit.required("topic")?;
    let (Some(partition), Some(offset)) =
        (visit.number("partition")?, visit.number::<i64>("offset")?)
    else {
        return Err(Problem::not_found("the address names no partition and offset"));
    };
    let reader = Reader { visit, topic, partition };
    let read =
        reader.list(offset..offset.saturating_add(1), 1, SHOWN_BYTES_MAX, reading::list_deadline());
    let record = read.await?.records.pop_front().ok_or_else(|| {
        Problem::not_found(format!(
            "there is no record at offset {offset}: it is not written yet, was compacted away, or is a transaction marker"
        ))
    })?;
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
        section { h3 { "Key" } (payload::block(record.key.as_ref())) }
        section { h3 { "Value" } (payload::block(record.value.as_ref())) }
        @if record.header_count > 0 {
            section {
                h3 { "Headers" }
                (widgets::table("Headers", [Text("Name"), Text("Value")], headers))
                @if record.header_count > record.headers.len() {
                    p.quiet { "And " (text::counted(record.header_count - record.headers.len(), "more header")) "." }
                }
            }
        }
        p.quiet { "To get all of its bytes:" }
        (reading)
    };
    Ok(topic::page(topic, Route::Records, content))
}
