//! Runs share groups (KIP-932): the share-partitions that a leader has loaded, and the share sessions of Kafka's clients.
//!
//! ```text
//!   ShareFetch, ShareAcknowledge ─► Sessions ─┐                            ┌─► SharePartitionManager ─► Host: log, coordinator,
//!                                             ├─► ShareFetcher ─► Leaders ─┤                                  dead letters
//!   Take, Settle, Receive ─► a gateway ───────┘                            └─► routed to the managers of other nodes
//! ```
//!
//! A session lives on the node that its client is connected to, and a share-partition lives on its partition's leader. The rules of a
//! share-partition are in `share-core`. This crate decides when its state is stored, and therefore when a member may get its answer. Brokers,
//! gateways and the test broker all run this crate.

mod fetcher;
mod host;
mod manager;
mod sessions;

pub use fetcher::ShareFetcher;
pub use host::{Host, View};
pub use manager::{SharePartitionManager, Totals};
pub use sessions::Sessions;
