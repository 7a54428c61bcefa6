//! The client through its public interface, against the test broker and against real servers.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

mod admin;
mod avro;
mod connection;
mod consumer;
mod examples;
mod listener;
mod producer;
mod security;
