//! JSON Schema, drafts 4, 6, 7, 2019-09 and 2020-12.
//!
//! One model serves both the validation of data and the comparison of schemas, so that both count their steps and compare numbers exactly.
//!
//! | module | job |
//! |---|---|
//! | `keywords` | which keywords a draft has, and what their values must look like |
//! | `index` | checks the form of documents, and finds what a `$ref` names |
//! | `compile`, `model` | a schema as a graph of rules, without annotations or differences between drafts |
//! | `validate` | whether a value is valid |
//! | `check` | whether all values that are valid for one schema are valid for another |
//! | `value`, `format`, `meter` | exact values, `format`, and the cost of steps and patterns |

mod check;
mod compile;
mod format;
mod index;
mod keywords;
mod meter;
mod model;
mod validate;
mod value;

use serde::de::IgnoredAny;

use crate::json::Json;
use crate::limits::{Budget, DEPTH_MAX, Exhausted, decoded_bytes_max};
use crate::{Form, Incompatibility, Invalid, Mismatch, New, Source, Strictness};
use index::Index;
use meter::Meter;
use model::{Model, Test};
use value::Value;

/// Validation may take this many steps for each byte of data, beyond one budget.
const STEPS_PER_BYTE: usize = 16;

pub(crate) struct Schema {
    json: Json,
    /// The schema's original text, kept if it has a duplicate member.
    flawed: Option<String>,
    model: Model,
    /// Kept only if the model leaves a dynamic reference open: then equal models do not prove equal schemas.
    documents: Vec<(String, Value)>,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        references: &[Source<'_>],
        strictness: Strictness,
    ) -> Result<Self, Invalid> {
        let mut documents = Vec::new();
        for Source { name, text } in references {
            let value =
                Json::parse_schema(text.trim_start_matches('\u{feff}'), Strictness::Lenient)
                    .and_then(|(json, _)| Value::new(&json))
                    .map_err(|fault| Invalid(format!("the reference {}: {fault}", show(name))))?;
            documents.push(((*name).to_owned(), value));
        }
        let (json, flawed) = Json::parse_schema(text, strictness).map_err(Invalid)?;
        documents.push((String::new(), Value::new(&json).map_err(Invalid)?));
        let model = Index::new(&documents, strictness).and_then(compile::model).map_err(Invalid)?;
        if !model.nodes.iter().flat_map(|it| &it.rules).any(|it| it.test == Test::Dynamic) {
            documents = Vec::new();
        }
        Ok(Self { json, flawed, model, documents })
    }

    pub(crate) fn text(&self, form: Form) -> String {
        let flawed = self.flawed.clone().filter(|_| form == Form::Stored);
        flawed.unwrap_or_else(|| print(self.json.clone(), form))
    }

    pub(crate) fn cannot_read(
        &self,
        writer: &Self,
        new: New,
        budget: &mut Budget,
    ) -> Result<Vec<Incompatibility>, Exhausted> {
        if self.model == writer.model && self.documents == writer.documents {
            return Ok(Vec::new());
        }
        check::faults(&self.model, &writer.model, new, Meter::new(budget, 0))
    }

    /// Does not validate, because a search calls it for each record.
    pub(crate) fn decode(&self, data: &[u8]) -> Result<String, Mismatch> {
        let refuse = |fault: String| Mismatch(format!("it is not JSON: {fault}"));
        let text = str::from_utf8(data).map_err(|error| refuse(error.to_string()))?;
        let text = text.trim_start_matches('\u{feff}');
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| refuse(error.to_string()))?;
        let (compact, limit) = (compact(text)?, decoded_bytes_max(data));
        if compact.len() > limit {
            return Err(Mismatch(format!("it has more than {limit} bytes as JSON")));
        }
        Ok(compact)
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, Mismatch> {
        let mut budget = Budget::default();
        let mut meter = Meter::new(&mut budget, json.len().saturating_mul(STEPS_PER_BYTE));
        let json = Json::parse(json).map_err(Mismatch)?;
        let value = Value::new(&json).map_err(Mismatch)?;
        validate::explain(&self.model, &value, &mut meter).map_err(Mismatch)?;
        Ok(json.to_string().into_bytes())
    }
}

/// For a [`Likeness`](crate::Likeness). Other registries write a number in their own way.
pub(crate) fn spellings(text: &str) -> Result<[String; 2], Invalid> {
    let (json, _) = Json::parse_schema(text, Strictness::Lenient).map_err(Invalid)?;
    Ok([Form::Identity, Form::Normalized].map(|form| print(crate::avro::canonical(&json), form)))
}

fn print(mut json: Json, form: Form) -> String {
    if form != Form::Stored {
        json.sort_members();
    }
    if form == Form::Normalized {
        keywords::sort_sets(&mut json);
    }
    json.to_string()
}

/// Valid JSON without the blanks between its parts.
fn compact(text: &str) -> Result<String, Mismatch> {
    let mut out = String::with_capacity(text.len());
    let (mut copied, mut depth) = (0, 0);
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => {
                while let Some((_, b'\\')) = bytes.find(|it| matches!(it.1, b'"' | b'\\')) {
                    bytes.next();
                }
            }
            b'[' | b'{' if depth == DEPTH_MAX => {
                return Err(Mismatch(format!("it is nested more than {DEPTH_MAX} deep")));
            }
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b' ' | b'\t' | b'\r' | b'\n' => {
                out.push_str(&text[copied..at]);
                copied = at + 1;
            }
            _ => {}
        }
    }
    Ok(out + &text[copied..])
}

/// As much of `text` as a message repeats.
fn clip(text: &str) -> &str {
    &text[..text.floor_char_boundary(200)]
}

fn show(text: &str) -> String {
    crate::json::quote(clip(text))
}

/// One step of a path such as `lines[2].price`.
#[derive(Clone, Copy)]
enum Step<'a> {
    Member(&'a str),
    Item(usize),
    Items,
}

impl Step<'_> {
    /// Returns the previous length of `path`, so that the caller can undo the step.
    fn append_to(self, path: &mut String) -> usize {
        let before = path.len();
        match self {
            Self::Member(name) => path.extend([if before == 0 { "" } else { "." }, clip(name)]),
            Self::Item(at) => path.extend(["[", &at.to_string(), "]"]),
            Self::Items => path.push_str("[]"),
        }
        before
    }
}
