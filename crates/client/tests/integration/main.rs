//! The client through its public interface, against the test broker and against real servers.

mod admin;
mod avro;
mod connection;
mod consumer;
mod examples;
mod listener;
mod producer;
mod security;
