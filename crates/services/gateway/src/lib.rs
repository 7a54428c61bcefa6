//! The gateway service: the public edge, over gRPC and over the Kafka protocol.
//!
//! It translates public requests into calls to the brokers ([`thalweg_routes::BrokerPort`]), the coordinators
//! ([`thalweg_routes::CoordinatorPort`]) and the controller, or into lookups in the metadata image, and translates the results back. It
//! keeps no state of its own, so any number of gateways can serve the same cluster.
//!
//! ```text
//!  clients ─► rpc's stack ─► Producer ─► batches, by key ──────► BrokerPort::produce
//!                            Consumer ─► records or batches ◄─── BrokerPort::fetch
//!                            Queue ────► grants, settlements ◄── the leaders' windows
//!                            Registry ─► a copy of `__schemas` ◄──── BrokerPort::fetch, produce
//!                            Admin ────► controller (changes), image (questions)
//!                            Security ─► controller (changes), image and audit log (questions)
//!                            groups, transactions ─► CoordinatorPort::call
//!                            health, reflection
//!  Kafka clients ─► kafka's listener ─► KafkaBackend ─► the same ways
//! ```
//!
//! | topic | modules |
//! |---|---|
//! | gRPC clients in groups | `consumer::subscribe` |
//! | how many records a worker may acquire, and for how long | `pace`, `queue::in_flight` |
//! | group lag and its diagnosis | `groups::lag`, `groups::diagnose::rules` |
//! | transactions over gRPC | `producer::transactions`; for operators `transactions` |
//! | the permissions that each method needs | `rights::table` |
//! | what streams do when the gateway stops | `drain` |
//! | faults that a test has ordered | `faults` |
//! | quotas | `throttle` |
//! | when a call may fetch and send records, and how many | `room`, `budgets`, `consumer::reader` |
//! | sharing threads among users | `turns` |
//! | reading the audit log | `security::audit` |

mod admin;
mod audit_entries;
mod budgets;
mod call;
mod cluster_metrics;
mod consumer;
mod convert;
mod coordinators;
mod decode;
mod drain;
mod faults;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod groups;
mod health;
mod idle_workers;
mod kafka;
mod metrics;
mod mirror;
mod options;
mod pace;
mod producer;
mod queue;
mod reflection;
mod registry;
mod rights;
mod room;
mod security;
mod service;
mod shared;
mod short_reads;
mod streams;
mod throttle;
mod ticks;
mod topic_configs;
mod transactions;
mod turns;

pub use cluster_metrics::register_cluster_metrics;
pub use kafka::{Advertised, KafkaBackend, KafkaOptions, KafkaParts};
pub use metrics::Metrics;
pub use options::{GatewayOptions, calls_budget};
pub use service::{Gateway, GatewayHandle, StartError, stream_limit};
pub use shared::Parts;
pub use thalweg_share::Sessions as ShareSessions;
