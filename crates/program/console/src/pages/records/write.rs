//! The form that writes one record.

use axum::body::Bytes;
use maud::html;
use thalweg_proto::common::v1::Header;
use thalweg_proto::producer::v1 as proto;
use thalweg_proto::registry::v1::{EncodeJsonRequest, ListSubjectsRequest};

use super::draft::Draft;
use crate::html::{Page, widgets};
use crate::pages::{Changed, topic};
use crate::problem::Problem;
use crate::reading;
use crate::route::{Address, Route};
use crate::visit::Visit;

/// If the address names a record, the form begins as a copy of it.
pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    if visit.text("offset").is_empty() {
        return form(&with_subjects(visit).await?, None);
    }
    let draft = Draft::of(visit, &reading::named_record(visit).await?).await;
    let Some(Draft { key, value, headers, subjects: [of_key, of_value], .. }) = draft else {
        return Err(Problem::input(
            "the form cannot hold this record exactly; send it again unchanged",
        ));
    };
    let headers: Vec<_> = headers.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let filled = Route::Write
        .of_topic(visit.text("topic"))
        .with_all("back", visit.back())
        .with("key", key.unwrap_or_default())
        .with("null", if value.is_none() { "yes" } else { "" })
        .with("value", value.unwrap_or_default())
        .with("headers", headers.join("\n"))
        .with("key_subject", of_key)
        .with("value_subject", of_value);
    form(&Visit { address: filled, ..visit.clone() }, None)
}

/// Fills in the subjects that serializers use for the topic, because plain text would break the consumers' deserializers.
async fn with_subjects(visit: &Visit) -> Result<Visit, Problem> {
    let (topic, mut address) = (visit.required("topic")?, visit.address.clone());
    let request = ListSubjectsRequest { prefix: format!("{topic}-"), include_deleted: false };
    let subjects = match visit.gateway.registry().list_subjects(request).await {
        Ok(listed) => listed.into_inner().subjects,
        // Text can be written without the registry, so the form only warns.
        Err(_) => return Ok(Visit { address: address.with("unlisted", "yes"), ..visit.clone() }),
    };
    let configs = topic::describe(visit).await.map(|it| it.configs).unwrap_or_default();
    for (field, part) in [("key_subject", "key"), ("value_subject", "value")] {
        let plain =
            configs.get(&format!("thalweg.protobuf.{part}")).and_then(|it| it.split('#').next());
        let own =
            subjects.iter().map(|it| it.name.as_str()).find(|it| *it == format!("{topic}-{part}"));
        if let Some(subject) = plain.filter(|it| !it.is_empty()).or(own)
            && visit.text(field).is_empty()
        {
            address = address.with(field, subject);
        }
    }
    Ok(Visit { address, ..visit.clone() })
}

fn form(visit: &Visit, problem: Option<&Problem>) -> Result<Page, Problem> {
    let topic = visit.required("topic")?;
    let example = || Draft {
        key: Some("KEY".into()),
        value: Some("VALUE".into()),
        subjects: Draft::subjects(visit),
        ..Draft::default()
    };
    let is_filled = ["key", "value", "null"].iter().any(|name| !visit.text(name).is_empty());
    let draft = Draft::of_form(visit).ok().filter(|_| is_filled).unwrap_or_else(example);
    // A copy returns to the list that it was taken from. Other records return to this form, for the next one.
    let back = Address::parse(visit.text("back")).unwrap_or_else(|| Route::Write.of_topic(topic));
    let content = html! {
        @if let Some(problem) = problem { (widgets::problem(problem)) }
        form.stacked method="post" action=(Route::Write.path()) {
            (widgets::once(visit)) (widgets::hidden("topic", topic)) (widgets::hidden("back", &back.to_string()))
            (widgets::field(visit, "key", "Key", "none"))
            (widgets::text_area(visit, "value", "Value", 6))
            label.check {
                input type="checkbox" name="null" value="yes" checked[!visit.text("null").is_empty()];
                "Write a null value, which deletes the key from a compacted topic"
            }
            (widgets::text_area(visit, "headers", "Headers, one name=value per line", 2))
            @if !visit.text("unlisted").is_empty() {
                p { "The schema registry does not answer. If this topic has a schema, enter its subject." }
            }
            (widgets::field(visit, "value_subject", "Encode the JSON with the subject", &format!("such as {topic}-value; none for text")))
            (widgets::field(visit, "key_subject", "Encode the key with the subject", "none"))
            (widgets::field(visit, "partition", "Partition", "by the key's hash"))
            button { "Write the record" }
        }
        (widgets::same_as(&draft.command(topic)))
    };
    Ok(topic::page(topic, Route::Write, content).failed(problem))
}

pub(in crate::pages) async fn change(visit: &Visit) -> Result<Changed, Problem> {
    let topic = visit.required("topic")?;
    Ok(match write(visit, topic).await {
        Ok(proto::ProducedPartition { partition, base_offset: offset, .. }) => {
            let text =
                format!("The record is written to partition {partition}, at offset {offset}.");
            Changed::back(visit, text, super::address_of(topic, partition, offset))
        }
        Err(problem) => Changed::Shown(form(visit, Some(&problem))?),
    })
}

async fn write(visit: &Visit, topic: &str) -> Result<proto::ProducedPartition, Problem> {
    let Draft { partition, key, value, headers, subjects } = Draft::of_form(visit)?;
    let headers = headers.into_iter().map(|(key, value)| Header { key, value: Some(value.into()) });
    let record = proto::Record {
        key: encoded(visit, key, &subjects[0], true).await?,
        value: encoded(visit, value, &subjects[1], false).await?,
        headers: headers.collect(),
        timestamp_ms: None,
    };
    produce(visit, topic, partition, record).await
}

async fn encoded(
    visit: &Visit,
    text: Option<String>,
    subject: &str,
    is_key: bool,
) -> Result<Option<Bytes>, Problem> {
    let Some(json) = text.clone().filter(|_| !subject.is_empty()) else {
        return Ok(text.map(Into::into));
    };
    let request = EncodeJsonRequest {
        subject: subject.to_owned(),
        json: vec![json],
        topic: visit.text("topic").to_owned(),
        is_key,
        ..Default::default()
    };
    let mut encoded = visit.gateway.registry().encode_json(request).await?.into_inner();
    encoded.data.pop().map(Some).ok_or_else(|| Problem::input(encoded.problem))
}

pub(in crate::pages) async fn produce(
    visit: &Visit,
    topic: &str,
    partition: Option<i32>,
    record: proto::Record,
) -> Result<proto::ProducedPartition, Problem> {
    let payload =
        Some(proto::produce_request::Payload::Records(proto::Records { records: vec![record] }));
    let request =
        proto::ProduceRequest { topic: topic.to_owned(), partition, payload, ..Default::default() };
    let produced = visit.gateway.producer().produce(request).await.map_err(Problem::of_change)?;
    Problem::first(produced.into_inner().partitions)
}
