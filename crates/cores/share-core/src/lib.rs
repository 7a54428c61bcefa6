//! The rules of a *share-partition*: the progress of one share group in one partition (KIP-932).
//!
//! ```text
//!                            acquire                   accept
//!   frontier ─► available ───────────► acquired ──────────────────────────────────► finished
//!                   ▲                     │                                            ▲
//!                   │ release, lock       │ reject, or the                             │ the dead letter
//!                   │ expiry, session end │ last delivery ends                         │ is committed
//!                   └─────────────────────┴─────────────────────► dead-lettering ──────┘
//! ```
//!
//! The *frontier* is the first offset that the group has not looked at yet. A record below the frontier that is in none of the three states
//! is *finished*, which covers both final states of KIP-932. A group *gives up* a record that is rejected or has used all its deliveries.
//! If the group has no dead-letter topic, such a record is finished at once.
//!
//! A [`SharePartition`] does no I/O. Its host reads the log for it, and stores its [`Changes`].
//!
//! | question | file |
//! |---|---|
//! | what can be configured for a group? | `config.rs` |
//! | when may an available record be delivered? | `share_partition.rs` |
//! | what happens if order by key is switched on later? | `share_partition/keys.rs` |
//! | which records does a fetch acquire? | `share_partition/acquire.rs` |
//! | how does a delivery end? | `share_partition/acknowledge.rs` |
//! | which records count as lag? | `share_partition/due.rs` |
//! | what do other nodes ask of a leader? | `call.rs` |
//! | what is stored? | `share_partition/store.rs`, `block.rs` |

mod block;
mod call;
mod config;
mod share_partition;

pub use block::{BLOCK_OFFSETS, Block, Run, ShareMemberId, StoredState};
pub use call::{
    Acknowledgements, AcquireRequest, AcquireResult, Leaders, RequestedPartition, ShareAnswer,
    ShareCall, ShareError, SharePartitionStatus,
};
pub use config::{DELAY_MS_MAX, DELIVER_AT_HEADER, DeadLetters, ShareConfig, delivery_time};
pub use share_partition::{
    Ack, AckError, AckType, AcquiredRange, Acquisition, CAUSE_BYTES_MAX, Changes, Due, FetchBudget,
    Outcomes, PendingAcquisition, PendingDeadLetter, Read, RecordCounts, SessionEnd,
    SharePartition, UNFINISHED_MAX,
};
pub use thalweg_client_core::Hidden;
