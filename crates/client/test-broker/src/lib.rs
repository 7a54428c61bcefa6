//! A Kafka cluster inside the test process, with logs in memory and faults on demand.
//!
//! ```text
//!   client ── pipe or socket ──► node 1..n: Thalweg's Kafka listener ─► faults ─► one state: logs, groups, transactions
//! ```
//!
//! Thalweg's own cores handle sequences, groups, queues and transactions. Nothing is replicated: a record is committed when it is
//! appended. A pipe needs no socket and every timer is tokio's, so a test with `start_paused = true` skips over timeouts.
//!
//! There is no retention, compaction, TLS, SASL or fetch session.

#![deny(missing_docs)]

mod broker;
mod call;
mod calls;
mod network;
mod node;
mod options;
mod share;
mod shared;
mod state;

pub use broker::TestBroker;
pub use call::Call;
pub use options::Options;
pub use state::StoredRecord;
pub use thalweg_kafka::faults::Fault;
