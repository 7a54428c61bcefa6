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
//! | `clusters` | what the two sides must offer; `kafka` is the source over Kafka's protocol |
//! | `copier` | the process that runs all the time |
//! | `round` | moves the groups' offsets |
//! | `promote`, `demote`, `sync`, `verify`, `topics` | the commands |
//!
//! The decisions are in `thalweg-mirror-core`.

mod clusters;
mod copier;
mod demote;
mod error;
mod kafka;
mod logs;
mod patience;
mod promote;
pub mod properties;
mod round;
mod sync;
mod topics;
mod verify;

pub use clusters::{
    Cluster, Clusters, Commit, Group, GroupOffsets, NewTopic, Report, Setup, Source, Target,
    TopicReport,
};
pub use copier::run_copier;
pub use error::Error;
pub use kafka::Kafka;
pub use patience::Patience;
pub use promote::{Forced, force, forcible};
pub use topics::Chosen;
pub use verify::Verified;
