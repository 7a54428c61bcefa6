//! The form that writes one record.

use axum::body::Bytes;
use maud::html;
use serde_json::json;
use thalweg_notation::hidden::is_hidden;
use thalweg_proto::common::v1::Header;
use thalweg_proto::producer::v1 as proto;
use thalweg_proto::registry::v1::{EncodeJsonRequest, ListSubjectsRequest};

use crate::command::Command;
use crate::html::payload::Payload;
use crate::html::{Page, widgets};
use crate::pages::{Changed, topic};
use crate::problem::Problem;
use crate::reading::{self, Excerpt, SHOWN};
use crate::route::Route;
use crate::visit::Visit;

/// The command separates key and value with the first of these that is in neither.
const SEPARATORS: [char; 4] = ['=', ':', '|', ';'];

/// A record of text.
#[derive(Debug, Default)]
pub(super) struct Draft {
    partition: Option<i32>,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, String)>,
    /// The subjects that encode the key and the value. Empty for text.
    subjects: [String; 2],
}

/// If the address names a record, the form begins as a copy of it. That record is text, so its copy takes no subject.
pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    if visit.text("offset").is_empty() {
        return form(&with_subjects(visit).await?, None);
    }
    let draft = Draft::of(&Excerpt::of(reading::named_record(visit).await?, SHOWN));
    let Some(Draft { key, value, headers, .. }) = draft.filter(Draft::fits_the_form) else {
        return Err(Problem::input(
            "the form cannot hold this record exactly; send it again unchanged",
        ));
    };
    let headers: Vec<_> = headers.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let filled = Route::Write
        .of_topic(visit.text("topic"))
        .with("key", key.unwrap_or_default())
        .with("null", if value.is_none() { "yes" } else { "" })
        .with("value", value.unwrap_or_default())
        .with("headers", headers.join("\n"));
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
    for (field, part) in [("key_subject", "key"), ("value_subject", "value")] {
        let own = format!("{topic}-{part}");
        if visit.text(field).is_empty() && subjects.iter().any(|subject| subject.name == own) {
            address = address.with(field, own);
        }
    }
    Ok(Visit { address, ..visit.clone() })
}

fn form(visit: &Visit, problem: Option<&Problem>) -> Result<Page, Problem> {
    let topic = visit.required("topic")?;
    let example = || Draft {
        key: Some("KEY".into()),
        value: Some("VALUE".into()),
        subjects: subjects(visit),
        ..Draft::default()
    };
    let draft = problem.and_then(|_| Draft::of_form(visit).ok()).unwrap_or_else(example);
    // A parser drops the first line break in a text area, so each gets one to drop.
    let content = html! {
        @if let Some(problem) = problem { (widgets::problem(problem)) }
        form.stacked method="post" action=(Route::Write.path()) {
            (widgets::hidden("token", &visit.token)) (widgets::hidden("topic", topic))
            (widgets::field(visit, "key", "Key", "none"))
            label { "Value" textarea name="value" rows="6" spellcheck="false" { "\n" (visit.text("value")) } }
            label.check {
                input type="checkbox" name="null" value="yes" checked[!visit.text("null").is_empty()];
                "Write a null value, which deletes the key from a compacted topic"
            }
            label {
                "Headers, one name=value per line"
                textarea name="headers" rows="2" spellcheck="false" { "\n" (visit.text("headers")) }
            }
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

fn subjects(visit: &Visit) -> [String; 2] {
    ["key_subject", "value_subject"].map(|name| visit.text(name).trim().to_owned())
}

pub(in crate::pages) async fn change(visit: &Visit) -> Result<Changed, Problem> {
    let topic = visit.required("topic")?;
    Ok(match write(visit, topic).await {
        Ok(written) => Changed::See(
            super::address_of(topic, written.partition, written.base_offset).with("written", "yes"),
        ),
        Err(problem) => Changed::Shown(form(visit, Some(&problem))?),
    })
}

async fn write(visit: &Visit, topic: &str) -> Result<proto::ProducedPartition, Problem> {
    let Draft { partition, key, value, headers, subjects } = Draft::of_form(visit)?;
    let headers = headers.into_iter().map(|(key, value)| Header { key, value: Some(value.into()) });
    let record = proto::Record {
        key: encoded(visit, key, &subjects[0]).await?,
        value: encoded(visit, value, &subjects[1]).await?,
        headers: headers.collect(),
        timestamp_ms: None,
    };
    produce(visit, topic, partition, record).await
}

async fn encoded(
    visit: &Visit,
    text: Option<String>,
    subject: &str,
) -> Result<Option<Bytes>, Problem> {
    let Some(json) = text.clone().filter(|_| !subject.is_empty()) else {
        return Ok(text.map(Into::into));
    };
    let request =
        EncodeJsonRequest { subject: subject.to_owned(), json: vec![json], ..Default::default() };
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
    let mut written = Problem::first(produced.into_inner().partitions)?;
    Problem::check_change(written.error.take())?;
    Ok(written)
}

impl Draft {
    /// `None` unless the record is all text.
    pub(super) fn of(record: &Excerpt) -> Option<Self> {
        let text = |payload: &Payload| payload.whole_text().map(str::to_owned);
        let nullable = |payload: &Option<Payload>| {
            payload.as_ref().map_or(Some(None), |it| text(it).map(Some))
        };
        let headers =
            record.headers.iter().map(|(name, value)| Some((text(name)?, text(value.as_ref()?)?)));
        let draft = Self {
            partition: Some(record.partition),
            key: nullable(&record.key)?,
            value: nullable(&record.value)?,
            headers: headers.collect::<Option<_>>()?,
            subjects: Default::default(),
        };
        (draft.headers.len() == record.header_count).then_some(draft)
    }

    /// Whether sending the form unchanged would write the same key, value and headers.
    pub(super) fn fits_the_form(&self) -> bool {
        let is_line = |text: &str| !text.contains(['\r', '\n']);
        let fits = |(name, value): &(String, String)| {
            is_line(name) && is_line(value) && !name.contains('=') && name.trim() == name
        };
        self.key.as_deref().is_none_or(|key| !key.is_empty() && is_line(key))
            && self.value.as_deref().is_none_or(|value| !value.contains('\r'))
            && self.headers.iter().all(fits)
    }

    fn of_form(visit: &Visit) -> Result<Self, Problem> {
        // Browsers send every line break as CRLF.
        let value = visit.text("value").replace("\r\n", "\n");
        let is_null = !visit.text("null").is_empty();
        if is_null && !value.is_empty() {
            return Err(Problem::input("the record has a value, and is also marked as null"));
        }
        let header = |line: &str| match line.split_once('=') {
            Some((name, value)) => Ok((name.trim().to_owned(), value.to_owned())),
            None => Err(Problem::input(format!("the header {line:.40?} is not name=value"))),
        };
        let lines = visit.text("headers").lines().filter(|line| !line.trim().is_empty());
        Ok(Self {
            partition: visit.number("partition")?,
            key: Some(visit.text("key").to_owned()).filter(|key| !key.is_empty()),
            value: (!is_null).then_some(value),
            headers: lines.map(header).collect::<Result<_, _>>()?,
            subjects: subjects(visit),
        })
    }

    /// A plain line where that says the same, or else JSON.
    pub(super) fn command(&self, topic: &str) -> Command {
        let command = Command::new("produce").operand(topic).options("--partition", self.partition);
        let Self { key, value, headers, subjects, .. } = self;
        let [of_key, of_value] = subjects.each_ref().map(|it| Some(it).filter(|it| !it.is_empty()));
        let command = command.options("--encode-key=", of_key).options("--encode=", of_value);
        let all = [key, value].into_iter().flatten().flat_map(|text| text.chars());
        let separator =
            SEPARATORS.into_iter().find(|separator| !all.clone().any(|it| it == *separator));
        let is_plain = headers.is_empty() && !all.clone().any(is_hidden);
        match (key, value, separator) {
            (None, Some(value), _) if is_plain => command.reading(value.clone()),
            (Some(key), Some(value), Some(separator)) if is_plain => command
                .option("--key-separator", separator)
                .reading(format!("{key}{separator}{value}")),
            _ => {
                let headers: Vec<_> = headers
                    .iter()
                    .map(|(key, value)| json!({ "key": key, "value": value }))
                    .collect();
                let line = json!({ "key": key, "value": value, "headers": headers });
                command.option("--input", "json").reading(line.to_string())
            }
        }
    }
}
