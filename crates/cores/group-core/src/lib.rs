//! The rules for the groups and offsets of one partition of `__consumer_offsets`.
//!
//! ```text
//!        calls, deadlines, metadata                    stored records
//!                   │                                        │
//!                   ▼                                        ▼
//!   Groups ─── handle*: decides and applies              replay: applies
//!     ├─ classic    groups whose clients compute the assignment (JoinGroup, SyncGroup, ...)
//!     ├─ consumer   groups that get their assignment in heartbeat answers (KIP-848)
//!     ├─ streams    groups that get the tasks of a Kafka Streams topology in the same way (KIP-1071)
//!     ├─ share      groups whose members share every partition, and their stored state (KIP-932)
//!     └─ offsets    what groups have committed, and what transactions are about to commit
//!                   │
//!                   ▼
//!                Effects: records to append, and answers to send once these and all earlier records are committed
//! ```
//!
//! The core never waits, reads a clock or generates randomness. Each decision is applied at once. If its records fail to reach the log, or
//! the outcome is unknown, the shell discards the whole [`Groups`] and replays the log. So there is no undo, and every rule sees one state:
//! the one that the log will have when all decisions are stored.
//!
//! Some state is only in memory and is lost with the coordinator: pending requests, a rebalance in progress, and session deadlines.
//! Anything that a client may rely on is stored before the client learns of it.
//!
//! | question | file |
//! |---|---|
//! | what do the bytes in the topic mean? | `record.rs`, `record/` |
//! | which states has a group of the classic protocol? | `classic/state.rs` |
//! | who may commit? | `classic/commit.rs`, `membership/members.rs`, then `offsets/commit.rs` |
//! | what happens to offsets in a transaction? | `offsets/transactions.rs`, `offsets/pending.rs` |
//! | when does an offset expire? | `offsets/expiry.rs` |
//! | where does a group start in a partition that was added? | `offsets/added.rs`, `groups/first_uses.rs` |
//! | how does the consumer protocol assign partitions? | `consumer.rs` has the map of the rules |
//! | how does a streams group get its tasks? | `streams.rs` |
//! | what do those two protocols share? | `membership.rs` |
//! | what is stored of a share group, and who may change it? | `share.rs`, `share/share_partitions.rs` |
//! | what happens to the members of a gateway that is gone? | `groups/orphans.rs` |
//! | how is a running group reset? | `groups/resets.rs` |
//! | how does a request reach its group, and what if there is none? | `groups/calls.rs` |
//! | what is refused for its size? | `config.rs` |
//! | how do classic members compute an assignment? | `classic.rs` in `client-core` |

mod alarm;
mod alarms;
mod classic;
mod config;
mod consumer;
mod groups;
mod membership;
mod offsets;
pub mod record;
mod refusal;
pub mod request;
pub mod response;
pub mod share;
mod step;
pub mod streams;
#[cfg(test)]
mod testing;
mod topics;

pub use config::{GroupConfig, ID_BYTES_MAX, Migration};
pub use groups::{Counts, Groups};
pub use offsets::Guard;
pub use record::Record;
pub use refusal::Refusal;
pub use request::{Client, GroupCall, Request};
pub use response::Response;
pub use thalweg_client_core::assignor::Assignor;
pub use thalweg_client_core::{InvalidPattern, Pattern, REGEX_BYTES_MAX};
pub use thalweg_types::coordination::{Now, Token};
pub use topics::{OwnTimes, Renamed, TopicFacts, Topics};

/// The result of one input. Its records go into one batch if they fit; records that must be stored together always fit.
pub type Effects = thalweg_types::coordination::Effects<Record, Response>;
