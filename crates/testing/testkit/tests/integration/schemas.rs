//! The schema registry: its REST API, its commands, other people's serializers, and gateways that register at once under kills.

mod clients;
mod commands;
mod flink;
mod import;
mod kills;
mod rest;
mod spellings;

use thalweg_testkit::{Finished, Operator, finish};

fn run(at: &impl Operator, line: &str, input: impl AsRef<[u8]>) -> Finished {
    finish(&mut at.command_of(line), input.as_ref())
}

/// An Avro record whose fields are all integers with a default, so that any two are compatible.
fn avro(fields: &[&str]) -> String {
    let fields =
        fields.iter().map(|name| serde_json::json!({ "name": name, "type": "int", "default": 0 }));
    serde_json::json!({ "type": "record", "name": "Order", "fields": fields.collect::<Vec<_>>() })
        .to_string()
}

fn add(at: &impl Operator, subject: &str, schema: &str) {
    run(at, &format!("schema add {subject} - --type avro"), schema).expect_success();
}
