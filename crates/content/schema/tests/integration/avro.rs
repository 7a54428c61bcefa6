//! Avro.

mod compatibility;
mod data;
mod forms;
mod generator;
mod limits;
mod oracle;

use thalweg_schema::limits::Budget;
use thalweg_schema::{Format, Incompatibility, Invalid, New, Schema, Source, Strictness};

/// In these tests, `'` stands for the quotation mark of JSON.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str, references: &[&str], strictness: Strictness) -> Result<Schema, Invalid> {
    let texts: Vec<String> = references.iter().map(|it| json(it)).collect();
    let sources: Vec<_> = texts.iter().map(|text| Source { name: "other", text }).collect();
    Schema::parse(Format::Avro, &json(text), &sources, strictness)
}

#[track_caller]
fn schema(text: &str) -> Schema {
    parse(text, &[], Strictness::Strict).expect("the schema is valid")
}

#[track_caller]
fn refusal(text: &str) -> String {
    parse(text, &[], Strictness::Strict).err().expect("the schema is invalid").0
}

/// Each field is its name, a colon, its type, and perhaps more members.
fn record(name: &str, fields: &[impl AsRef<str>]) -> String {
    let fields = fields.iter().filter_map(|it| it.as_ref().split_once(':'));
    let fields: Vec<_> =
        fields.map(|(name, of)| format!("{{'name':'{name}','type':{of}}}")).collect();
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

fn faults(reader: &Schema, writer: &Schema, new: New) -> Vec<Incompatibility> {
    reader.cannot_read(writer, new, &mut Budget::default())
}
