//! The rules that clients follow, without I/O. The gateway and the command line are clients too.
//!
//! | question | module |
//! |---|---|
//! | which partition does a key belong to? | [`partitioner`] |
//! | when is a batch sent, sent again, or given up? | [`producer`] |
//! | what does a consumer fetch, and what does it hand out? | [`fetches`] |
//! | which batches does a reader never get? | `hidden` |
//! | how does a consumer stay in its group? | [`membership`] |
//! | how does a gateway learn that a partition was added? | [`added`] |
//! | which records may run at the same time, and what may be committed? | [`key_order`] |
//! | how does the leader of a classic group assign partitions? | [`classic`] |
//! | what do members send inside JoinGroup and SyncGroup? | [`embedded`] |
//! | how are partitions balanced with few moves? | [`assignor`] |
//! | which names does a regular expression match? | [`Pattern`] |
//!
//! Coordinators need the last three as well, so their cores depend on this crate. This crate depends on no other core.

pub mod added;
pub mod assignor;
pub mod classic;
pub mod fetches;
mod hidden;
pub mod key_order;
pub mod membership;
pub mod partitioner;
mod partitions;
mod pattern;
pub mod producer;
pub mod wire;

pub use hidden::Hidden;
pub use partitions::PartitionSet;
pub use pattern::{InvalidPattern, Pattern, REGEX_BYTES_MAX};
pub use thalweg_kafka_codec::{consumer_protocol as embedded, handwritten as codec};
