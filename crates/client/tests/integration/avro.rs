//! Avro against a mock of the schema registry.
