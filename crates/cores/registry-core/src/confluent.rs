//! The features of Confluent's API that this registry lacks. The REST API refuses them, and an import reports them.

use serde_json::Value;

/// Unsupported JSON members of a schema or a config. Silently dropping one would change what a client does: without its encryption rule, it
/// would write clear text.
pub const UNSUPPORTED: [&str; 16] = [
    "metadata",
    "ruleSet",
    "ruleset",
    "schemaTags",
    "schemaTagsToAdd",
    "schemaTagsToRemove",
    "alias",
    "aliasForDeks",
    "validateFields",
    "validateNewSchemas",
    "compatibilityPolicy",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

/// Whether a member asks only for what this registry does anyway. Clients send `false`, and objects whose members are all empty.
pub fn changes_nothing(name: &str, value: &Value) -> bool {
    match (name, value) {
        ("validateNewSchemas", Value::Bool(is_on)) => *is_on,
        ("compatibilityPolicy", Value::String(it)) if it.eq_ignore_ascii_case("STRICT") => true,
        // They are about rules and tags, which no schema has here.
        ("validateRules" | "propagateSchemaTags", _) => true,
        _ => is_empty(value),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_empty),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

/// A subject without the mark of the default context, which is the only context here.
pub fn unqualified(subject: &str) -> &str {
    subject.strip_prefix(":.:").unwrap_or(subject)
}
