//! Share groups at work (KIP-932): the live windows of a leader, and the sessions of Kafka's clients.
//!
//! ```text
//!   ShareFetch, ShareAcknowledge ─► Sessions ─┐                     ┌─► Windows ─► Host: log, coordinator, dead letters
//!                                             ├─► Taker ─► Leaders ─┤
//!   Take, Settle, Receive ─► a gateway ───────┘                     └─► routed to other nodes' Windows
//! ```
//!
//! A session ends where its client's connection does. A window lives at its partition's leader. The rules of a window are in `share-core`.
//! This crate decides when they are stored, and so when a worker may be answered. Brokers, gateways and the test broker all run it.

mod host;
mod sessions;
mod taker;
mod windows;

pub use host::{Host, View};
pub use sessions::Sessions;
pub use taker::Taker;
pub use windows::{Totals, Windows};
