//! Protobuf.

mod check;
mod data;
mod forms;
mod limits;
mod places;

use thalweg_schema::{Form, Format, Invalid, Schema, Source, Strictness};

const FORMS: [Form; 3] = [Form::Stored, Form::Identity, Form::Normalized];
/// It has every construct of proto2, and is its own stored form.
const EVERYTHING: &str = include_str!("protobuf/everything.proto");

fn parse(text: &str, references: &[(&str, &str)]) -> Result<Schema, Invalid> {
    let references: Vec<_> = references.iter().map(|&(name, text)| Source { name, text }).collect();
    Schema::parse(Format::Protobuf, text, &references, Strictness::Strict)
}

fn schema(text: &str) -> Schema {
    parse(text, &[]).expect("the schema is valid")
}

/// As an import or the store gives it.
fn lenient(text: &str) -> Schema {
    Schema::parse(Format::Protobuf, text, &[], Strictness::Lenient).expect("the schema is valid")
}

fn refusal(text: &str) -> String {
    parse(text, &[]).err().expect("the schema is invalid").0
}

fn proto3(declarations: &str) -> String {
    format!("syntax = \"proto3\"; package p; {declarations}")
}

fn forms(schema: &Schema) -> [String; 3] {
    FORMS.map(|form| schema.text(form))
}
