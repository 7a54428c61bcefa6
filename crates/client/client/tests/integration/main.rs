//! The client through its public interface, against the test broker and against real servers.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

mod admin;
mod avro;
mod connection;
mod consumer;
mod examples;
mod listener;
mod manual;
mod other_clients;
mod producer;
mod registry;
mod released;
mod security;
mod suite;
#[expect(dead_code, reason = "only its tests run, not its `main`")]
#[path = "../../examples/test_broker.rs"]
mod test_broker;
