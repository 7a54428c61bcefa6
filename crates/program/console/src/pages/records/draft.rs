//! A record as the Write form holds it.

use serde_json::json;
use thalweg_notation::hidden::is_hidden;
use thalweg_proto::consumer::v1::FoundRecord;
use thalweg_proto::registry::v1::GetSchemaRequest;
use thalweg_schema::Format;
use thalweg_schema::framing::{Framed, Part, SchemaId};

use crate::command::Command;
use crate::html::payload::Payload;
use crate::problem::Problem;
use crate::reading::Excerpt;
use crate::visit::Visit;

/// A serializer may name the schema in these headers. The form names it in front of the data instead.
const SCHEMA_HEADERS: [&str; 2] = ["__key_schema_id", "__value_schema_id"];

/// The command separates key and value with the first of these that is in neither.
const SEPARATORS: [char; 4] = ['=', ':', '|', ';'];

/// A record of text, or of JSON for its schemas.
#[derive(Debug, Default)]
pub(super) struct Draft {
    pub(super) partition: Option<i32>,
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
    pub(super) headers: Vec<(String, String)>,
    /// The subjects that encode the key and the value. Empty for text.
    pub(super) subjects: [String; 2],
}

impl Draft {
    /// `None` unless sending the form unchanged would write the same key, value and headers. Data with a schema becomes JSON and a subject.
    pub(super) async fn of(visit: &Visit, found: &FoundRecord) -> Option<Self> {
        let record = Excerpt::of(found);
        let mut draft = Self::default();
        for (index, (part, payload)) in
            [(Part::Key, &record.key), (Part::Value, &record.value)].into_iter().enumerate()
        {
            let Some(payload) = payload else { continue };
            let (format, readable) = payload.readable();
            let text = Some(readable.whole_text()?.to_owned());
            *if part == Part::Key { &mut draft.key } else { &mut draft.value } = text;
            if format.is_some() {
                draft.subjects[index] = subject(visit, found, part).await?;
            }
        }
        let text = |payload: &Payload| payload.whole_text().map(str::to_owned);
        for (name, value) in &record.headers {
            let name = text(name)?;
            let encodes_anew =
                |(header, subject): (&&str, &String)| *header == name && !subject.is_empty();
            if !SCHEMA_HEADERS.iter().zip(&draft.subjects).any(encodes_anew) {
                draft.headers.push((name, text(value.as_ref()?)?));
            }
        }
        (record.headers.len() == record.header_count && draft.fits_the_form()).then_some(draft)
    }

    fn fits_the_form(&self) -> bool {
        let is_line = |text: &str| !text.contains(['\r', '\n']);
        let fits = |(name, value): &(String, String)| {
            is_line(name) && is_line(value) && !name.contains('=') && name.trim() == name
        };
        self.key.as_deref().is_none_or(|key| !key.is_empty() && is_line(key))
            && self.value.as_deref().is_none_or(|value| !value.contains('\r'))
            && self.headers.iter().all(fits)
    }

    pub(super) fn of_form(visit: &Visit) -> Result<Self, Problem> {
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
            subjects: Self::subjects(visit),
        })
    }

    pub(super) fn subjects(visit: &Visit) -> [String; 2] {
        ["key_subject", "value_subject"].map(|name| visit.text(name).trim().to_owned())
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

/// A subject of the schema that a key or value names. The form cannot choose among the messages of a Protobuf file, so it must be the first.
async fn subject(visit: &Visit, found: &FoundRecord, part: Part) -> Option<String> {
    let record = found.record.as_ref()?;
    let (bytes, decoded) = match part {
        Part::Key => (&record.key, &found.decoded_key),
        Part::Value => (&record.value, &found.decoded_value),
    };
    // Formats that are guessed from the bytes name no schema, although the bytes may look like an id.
    let format = Format::named(decoded.as_ref()?.format.split([',', ' ']).next()?)?;
    let headers = record.headers.iter().map(|it| (it.key.as_bytes(), it.value.as_deref()));
    let framed = Framed::of(part, bytes.as_ref()?, headers)?;
    if format == Format::Protobuf && framed.data().first() != Some(&0) {
        return None;
    }
    let mut request =
        GetSchemaRequest { subject: part.subject_of(&found.topic), ..Default::default() };
    match framed.id {
        SchemaId::Number(id) => request.id = id,
        SchemaId::Guid(guid) => request.guid = guid.to_string(),
    }
    Some(visit.gateway.registry().get_schema(request).await.ok()?.into_inner().used_in?.subject)
}
