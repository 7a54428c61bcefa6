//! Avro, by version 1.12 of its specification.
//!
//! | module | job |
//! |---|---|
//! | `model` | the types of a schema and of its references |
//! | `parse`, `print` | text to model, and model to a form |
//! | `resolve`, `fault` | whether a reader reads a writer, and the words for why not |
//! | `decode`, `encode` | data to JSON, and back |
//! | `decimal`, `time` | the logical types that need arithmetic |

mod decimal;
mod decode;
mod encode;
mod fault;
mod model;
mod parse;
mod print;
mod resolve;
mod time;

use crate::json::Json;
use crate::limits::{Budget, Exhausted, SCHEMA_BYTES_MAX};
use crate::{Form, Incompatibility, Invalid, Mismatch, New, Source, Strictness};
use model::Model;
pub(crate) use print::canonical;

pub(crate) struct Schema(Model);

impl Schema {
    pub(crate) fn parse(
        text: &str,
        references: &[Source<'_>],
        strictness: Strictness,
    ) -> Result<Self, Invalid> {
        let schema = Self(parse::parse(text, references, strictness).map_err(Invalid)?);
        // A form can be longer than the text, and must parse again. `Normalized` is never longer than `Identity`.
        if [Form::Stored, Form::Identity].iter().any(|it| schema.text(*it).len() > SCHEMA_BYTES_MAX)
        {
            return Err(Invalid(format!(
                "with its names written in full, the schema has more than {SCHEMA_BYTES_MAX} bytes"
            )));
        }
        Ok(schema)
    }

    pub(crate) fn text(&self, form: Form) -> String {
        let flawed = self.0.flawed.clone().filter(|_| form == Form::Stored);
        flawed.unwrap_or_else(|| print::print(&self.0, form))
    }

    pub(crate) fn cannot_read(
        &self,
        writer: &Self,
        new: New,
        budget: &mut Budget,
    ) -> Result<Vec<Incompatibility>, Exhausted> {
        resolve::cannot_read(&self.0, &writer.0, new, budget)
    }

    pub(crate) fn decode(&self, data: &[u8]) -> Result<String, Mismatch> {
        decode::decode(&self.0, data).map_err(Mismatch)
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, Mismatch> {
        let value = Json::parse(json).map_err(Mismatch)?;
        encode::encode(&self.0, &value, json.len()).map_err(Mismatch)
    }
}

/// For a [`Likeness`](crate::Likeness).
pub(crate) fn spellings(text: &str, references: &[Source<'_>]) -> Result<[String; 2], Invalid> {
    let model = parse::parse(text, references, Strictness::Lenient).map_err(Invalid)?;
    Ok([Form::Identity, Form::Normalized].map(|form| print::flat(&model, form)))
}

/// A value for a message. A long one is cut.
fn brief(value: &Json) -> String {
    match value {
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        Json::String(text) => crate::json::quote(&cut(text)),
        Json::Number(text) => cut(text),
        Json::Null | Json::Bool(_) => value.to_string(),
    }
}

fn cut(text: &str) -> String {
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// A list for a message, such as `a, b or c`. A long one is cut.
fn list<T: AsRef<str>>(items: impl ExactSizeIterator<Item = T>, word: &str) -> String {
    const SHOWN: usize = 5;
    let count = items.len();
    let mut parts: Vec<String> = items.take(SHOWN).map(|it| it.as_ref().to_owned()).collect();
    if count > SHOWN {
        parts.push(format!("{} more", count - SHOWN));
    }
    match parts.pop() {
        None => "nothing".to_owned(),
        Some(last) if parts.is_empty() => last,
        Some(last) => format!("{} {word} {last}", parts.join(", ")),
    }
}

/// One step of the path to a value.
#[derive(Clone, Copy)]
enum Step<'a> {
    Field(&'a str),
    Item(usize),
    /// Any item of an array.
    Items,
    /// Any value of a map.
    Values,
}

/// Such as `Order.lines[2].price`.
fn path<'a>(start: &str, steps: impl Iterator<Item = Step<'a>>) -> String {
    steps.fold(start.to_owned(), |path, step| match step {
        Step::Field(name) if path.is_empty() => cut(name),
        Step::Field(name) => path + "." + &cut(name),
        Step::Item(index) => format!("{path}[{index}]"),
        Step::Items => path + "[]",
        Step::Values => path + "{}",
    })
}

fn located(path: &str, fault: &str) -> String {
    if path.is_empty() { fault.to_owned() } else { format!("{path}: {fault}") }
}
