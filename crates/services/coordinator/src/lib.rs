//! The coordinator service: serves the groups, committed offsets and transactions of the partitions assigned to it.
//!
//! ```text
//!   Kafka clients ──► KafkaBackend ──┐                      ┌── Shell: coordinator-runtime hosting a core, one per partition
//!   other nodes ─► InternalService ──┴─► Coordinator ─► Shards ┤
//!                                                           └── LogPort: the partition's leader, over gRPC
//! ```
//!
//! It keeps nothing on disk. The controller assigns it partitions of `__consumer_offsets` and `__transaction_state` through the metadata,
//! and it loads and serves them until the assignment changes. `group-core` and `txn-core` make the decisions, and `coordinator-runtime`
//! ensures that each partition has only one writer. This crate connects them to the network: it translates requests and routes them to the
//! partition of their group or transactional id, and sends appends and transaction markers to the partition leaders.
//!
//! | question | file |
//! |---|---|
//! | which partitions are served at present? | `shards.rs` |
//! | which cores are hosted, on which topics? | `tenant.rs`; they are `groups.rs` and `transactions.rs` |
//! | where do markers go? | `transactions/orders.rs`; for pending offsets `group_markers.rs` |
//! | how is the log reached? | `log_port.rs`, then `routes` |
//! | which Kafka calls are served, and how? | `kafka.rs`, then `coordinator/calls.rs`; the crate `kafka-coordination` translates them |
//! | what do gateways, brokers and other coordinators ask? | `internal.rs` |

mod coordinator;
mod group_markers;
mod groups;
mod internal;
mod kafka;
mod log_port;
mod member;
mod metrics;
mod shards;
mod tenant;
#[cfg(test)]
mod testing;
mod transactions;

pub use coordinator::{Coordinator, CoordinatorOptions, Parts};
pub use internal::{CALLS_MAX, InternalService};
pub use kafka::KafkaBackend;
pub use metrics::Metrics;
