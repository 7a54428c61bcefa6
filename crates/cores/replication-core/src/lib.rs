//! The rules by which the replicas of one partition agree, as a deterministic core.
//!
//! A [`Replica`] is one broker's role for one partition: leader, follower or neither. Its inputs are metadata, messages from other
//! replicas, progress of the local log, and deadlines. Its outputs are [`Action`]s. It reads no clock, sends nothing and touches no log.
//! Its driver does that under the partition's lock, and reports the results.
//!
//! ```text
//!  metadata ─────► Replica ─ leader ───► Action::Propose ───► controller ─┐
//!     ▲                │ └── follower ─► Action::Handshake, Truncate ...  │
//!     └────────────────┼──────────────────────────────────────────────────┘
//!  own log: appended, flushed ─►┘    next_push, take_report: what to send when there is room on a stream
//! ```
//!
//! The leader pushes batches, and keeps a cursor for each follower. Its driver calls [`Replica::next_push`] when the stream has room, and
//! [`Replica::pushed`] to say how far it got. A follower's driver sends every report from [`Replica::take_report`]. Neither path allocates.
//!
//! Which rule of docs/internals/rules.md is where:
//!
//! | rule | what | where |
//! |---|---|---|
//! | R1 | handshake: refusals, divergence, progress | `leader/handshake.rs` |
//! | R2 | truncation, guard G-HW | `follower/truncation.rs` |
//! | R3 | high watermark, applied high watermark | `leader/high_watermark.rs` |
//! | R4 | when an append is admitted, and when its outcome is unknown | `leader/admission.rs` |
//! | R5, R6 | who joins and who leaves the in-sync replicas | `leader/membership.rs` |
//! | R8 | proposals and their outcomes | `leader/isr.rs`, `leader/membership.rs` |
//! | R11 | a leader that may have been replaced serves only committed records, and fences itself without a controller | `lease.rs`, `leader/admission.rs` |
//! | R13 | nothing happens before the broker's own registration is applied; damaged replicas do not lead | `replica.rs` |
//! | R14 | a leader after an unclean election is alone until it has recovered | `leader/membership.rs` |
//! | R19 | what counts as durable when the topic's durability changes | `leader/durable.rs` |
//! | K4, K7 | a follower misses no deletion, and a compacted log is not truncated | `leader/handshake.rs`, `follower/truncation.rs` |
//! | B52 | what a follower refuses from its leader | `follower/push.rs` |
//!
//! The controller decides R7, R9, R10, R12, R14 and R15, in `metadata-core`. [`EpochIndex`](thalweg_log_core::EpochIndex) computes the
//! epoch ends for R1 and R2.
//!
//! Times are [`Moment`](thalweg_types::Moment)s, used for lag and retries. No safety rule depends on them.
//!
//! The driver must use each replica from one thread at a time. After every input it must drain [`Replica::poll_action`] and execute the
//! actions in order, before the next input. It must deliver a proposal at most once per attempt, and always report its outcome or its loss.

mod action;
mod follower;
mod leader;
mod lease;
mod log_ends;
mod message;
mod partition;
mod replica;

pub use action::{AckFailure, Action, Halt};
pub use follower::{Follower, PushRefusal};
pub use leader::{AppendRefusal, HandshakeRefusal, Leader, OutOfSync, ReportRefusal};
pub use lease::{ControllerLease, Lease};
pub use log_ends::{LogEnds, LogView};
pub use message::{
    AlterOutcome, BatchSpan, Fitness, Handshake, HandshakeAnswer, Proposal, Push, PushCursor,
    Report, Verdict,
};
pub use partition::{Identity, Metadata, Partition, Peer, Timing};
pub use replica::{Replica, Role};
