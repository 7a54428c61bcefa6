//! The names of the topics that the system writes.

use thalweg_types::TopicName;

use crate::access::AUDIT_TOPIC;

/// Stores the schema registry.
pub const SCHEMAS_TOPIC: &str = "__schemas";

/// Whether the topic is one that nodes append to as ordinary producers, and that clients can neither write nor delete (S9).
pub fn is_reserved_topic(name: &str) -> bool {
    matches!(name, AUDIT_TOPIC | SCHEMAS_TOPIC)
}

/// Whether the system writes the topic: a coordinator's, or a reserved one.
pub fn is_internal_topic(name: &TopicName) -> bool {
    name.is_internal() || is_reserved_topic(name.as_str())
}
