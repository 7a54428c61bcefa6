//! A mirror copies another cluster's topics with their offsets. This crate is a client of both sides, and has no state of its own (N2).
//!
//! ```text
//!  source ──fetch──► copier::forward ──append──► this cluster         records
//!  source ◄─produce─ copier::backward ◄──fetch── this cluster         the way back
//!  groups' offsets, then the logs' ends, then schemas ──► round       everything else
//! ```
//!
//! | module | job |
//! |---|---|
//! | `file`, `properties` | what an operator writes |
//! | `clusters` | what the two sides must offer; `kafka` is the source over Kafka's protocol, and `gateway` this cluster over gRPC |
//! | `source_writer` | every write to the source |
//! | `copier` | the process that runs all the time |
//! | `commands` | one module for each command |
//! | `logs`, `round`, `groups`, `topics` | what the copier and the commands share |
//!
//! The decisions are in `thalweg-mirror-core`.

mod clusters;
mod commands;
mod copier;
mod error;
pub mod file;
mod gateway;
mod groups;
mod kafka;
mod logs;
mod patience;
pub mod properties;
mod round;
mod source_writer;
mod topics;

pub use clusters::{
    Cluster, Clusters, Commit, Group, GroupOffsets, NewTopic, Producer, Report, Setup, Source,
    Target, TopicReport,
};
pub use commands::{
    Chosen, Conflict, Done, Forced, Loss, Next, Plan, Promote, Repeats, Run, Verified, force,
    forcible, next_step,
};
pub use copier::run_copier;
pub use error::Error;
pub use gateway::Gateway;
pub use kafka::Kafka;
pub use patience::Patience;
pub use source_writer::{SourceWriter, SourceWrites};
pub use topics::RULES_MAX;
