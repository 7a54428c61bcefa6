//! JSON Schema. `boon`, an independent validator, is the oracle.

mod bounds;
mod compatibility;
mod data;
mod forms;
mod oracle;

use thalweg_schema::limits::Budget;
use thalweg_schema::{Format, Incompatibility, Invalid, New, Schema, Source, Strictness};

const DRAFT_4: &str = r#""$schema":"http://json-schema.org/draft-04/schema#""#;
const DRAFT_2019: &str = r#""$schema":"https://json-schema.org/draft/2019-09/schema""#;
const DRAFT_2020: &str = r#""$schema":"https://json-schema.org/draft/2020-12/schema""#;

/// Tests write `'` for `"`, and `@4`, `@19` and `@20` for a `$schema` member.
fn spell(text: &str) -> String {
    let drafts = [("@4", DRAFT_4), ("@19", DRAFT_2019), ("@20", DRAFT_2020)];
    drafts.iter().fold(text.replace('\'', "\""), |text, (short, long)| text.replace(short, long))
}

fn parse(text: &str, references: &[(&str, &str)]) -> Result<Schema, Invalid> {
    let texts: Vec<_> = references.iter().map(|it| spell(it.1)).collect();
    let sources: Vec<_> =
        references.iter().zip(&texts).map(|(it, text)| Source { name: it.0, text }).collect();
    Schema::parse(Format::Json, &spell(text), &sources, Strictness::Strict)
}

fn linked(text: &str, references: &[(&str, &str)]) -> Schema {
    parse(text, references).unwrap_or_else(|error| panic!("{text:.300}: {error}"))
}

fn schema(text: &str) -> Schema {
    linked(text, &[])
}

fn refusal(text: &str) -> String {
    parse(text, &[]).err().map(|it| it.0).unwrap_or_default()
}

/// Empty if the value is valid.
fn complaint(schema: &Schema, value: &str) -> String {
    schema.encode(&spell(value), None).err().map(|it| it.0).unwrap_or_default()
}

fn faults(writer: &Schema, reader: &Schema) -> Vec<Incompatibility> {
    reader.cannot_read(writer, New::Reader, &mut Budget::default())
}

/// Such as `a.b RULE, c RULE`.
fn rules(writer: &Schema, reader: &Schema) -> String {
    let each = faults(writer, reader).into_iter().map(|it| format!("{} {}", it.path, it.rule));
    each.map(|it| it.trim().to_owned()).collect::<Vec<_>>().join(", ")
}
