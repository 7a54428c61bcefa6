//! Avro's own JSON writes a character for each byte, while ours uses base64. Many strings are valid in both.

use serde_json::Value;

/// Whether an Avro schema has a type that the two write differently. Its references are not looked at.
pub fn has_bytes(schema: &str) -> bool {
    match serde_json::from_str(schema.trim_start_matches('\u{feff}')) {
        Ok(json) => names_bytes(&json),
        // The registry also takes schemas with comments.
        Err(_) => schema.contains("\"bytes\"") || schema.contains("\"fixed\""),
    }
}

fn names_bytes(schema: &Value) -> bool {
    match schema {
        Value::String(name) => name == "bytes" || name == "fixed",
        Value::Array(parts) => parts.iter().any(names_bytes),
        _ => ["type", "fields", "items", "values"]
            .iter()
            .filter_map(|it| schema.get(it))
            .any(names_bytes),
    }
}
