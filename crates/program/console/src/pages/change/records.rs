//! Sending a record again, byte for byte.

use maud::html;
use thalweg_proto::producer::v1::Record;

use super::{Confirmation, Field, Next, Plan, filled};
use crate::command::Command;
use crate::html::text;
use crate::pages::preview::Basis;
use crate::pages::records::write::produce;
use crate::problem::Problem;
use crate::reading;
use crate::route::Route;
use crate::visit::Visit;

pub(super) const AGAIN: &[Field] = &[
    Field::Given("topic"),
    Field::Given("partition"),
    Field::Given("offset"),
    Field::Typed("to", "To the topic", ""),
];

pub(super) async fn send_again(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (found, to) = (reading::named_record(visit).await?, filled(visit, "to")?);
    let old = found.record.unwrap_or_default();
    // In its own topic it stays behind the other records of its key, however those were placed.
    let partition = (to == found.topic).then_some(found.partition);
    let reading = Command::new("consume")
        .operand(&found.topic)
        .option("--partition", found.partition)
        .option("--from", old.offset)
        .option("--count", 1)
        .option("--output", "json");
    let writing = Command::new("produce").operand(to).options("--partition", partition);
    Ok(Plan {
        effect: html! {
            p {
                "The key, value and headers of offset " (old.offset) " in partition " (found.partition) " are written to "
                strong { (text::name(to)) } @if partition.is_some() { ", into the same partition" } "."
            }
            p { "The copy gets the current time as its timestamp. The equivalent command keeps \
                 the original timestamp." }
        },
        basis: Basis::of(&visit.topic_id(&found.topic)),
        confirmation: Confirmation::Button,
        command: writing.option("--input", "json").after(reading),
        done: format!("The record is written to {to}."),
        next: Next::Back(Route::Records.of_topic(to)),
        apply: Box::pin(async move {
            let record =
                Record { key: old.key, value: old.value, headers: old.headers, timestamp_ms: None };
            produce(visit, to, partition, record).await.map(drop)
        }),
    })
}
