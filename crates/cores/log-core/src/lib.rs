//! The rules of one partition log, as a deterministic core.
//!
//! This crate decides which offset a batch gets, whether it is a duplicate, when a segment rolls, what retention deletes and where a log is
//! truncated. It reads no clock, touches no file and starts no thread: time is an argument, and the changes to make on disk are returned as
//! values, which `storage` executes.
//!
//! [`PartitionLog`] ties the parts together in the two-step shape of every core: `decide_*` and `plan_*` read the state and refuse bad
//! input with typed errors; `apply_*` and the other mutators repeat what was decided and cannot fail. Recovery replays the same
//! mutators, so that a restarted log and one that never stopped are the same.
//!
//! ```text
//! log_start <= last_stable <= high_watermark <= log_end        offsets.rs   positions, and who may move them
//! a batch -> its offsets, or a refusal                         append.rs    what may be appended
//! epoch -> start offset                                        epochs.rs    which leader wrote what (KIP-101, KIP-279)
//! producer id -> epoch, last five batches                      producers.rs what is a repetition (KIP-98)
//! request id -> its batch                                      producers/requests.rs the same without a producer
//! open transactions, their markers                             marker.rs    what ends one; guards.rs: what may open one (KIP-890)
//! aborted ranges                                               aborts.rs    what a reader of committed records skips
//! [segment][segment][active segment]                           segment.rs   where the files end
//! leader epoch, end, chain                                     chain.rs     what an append continues
//! another cluster's batch -> holes, or a refusal               mirror.rs    what a mirror topic stores
//! clean end, marks                                             compaction.rs which records compaction removes
//! ```
//!
//! Other crates deal with the encoding of records (`record`), files and journals (`storage`), and replicas (`replication-core`).

mod aborts;
mod append;
mod chain;
pub mod compaction;
mod config;
mod epochs;
mod guards;
mod index;
mod marker;
mod mirror;
mod offsets;
mod partition_log;
mod producers;
pub mod retention;
mod segment;
#[cfg(test)]
mod test_batch;
mod truncation;

pub use aborts::{AbortBlock, AbortEntry};
pub use append::{AppendDecision, AppendError, Origin, TimestampLimits};
pub use chain::{Chain, Continuation, ContinuationError};
pub use config::{CleanupPolicy, CompactionConfig, LogConfig};
pub use epochs::{EpochEnd, EpochEntry, EpochIndex, InvalidEpochs};
pub use guards::{GUARDS_MAX, Guard, Guards};
pub use index::{IndexEntry, TimeIndexEntry, entry_for, position_of, scan_start_for_timestamp};
pub use marker::MarkerError;
pub use mirror::{MirrorError, MirroredBatch, is_mirrored, unmarked};
pub use offsets::LogOffsets;
pub use partition_log::{LogStartError, PartitionLog, RecoveredLog};
pub use producers::{
    BATCHES_KEPT, CorruptSnapshot, Grace, LastMarker, OVERDUE_UNCOUNTED_MAX, OpenTransaction,
    PRODUCER_BYTES, PRODUCERS_MAX, ProducerBatch, ProducerError, ProducerState, ProducerStates,
    REQUEST_ID_BYTES, Request, Requests, SequenceCheck,
};
pub use segment::{
    Placement, RollReason, SegmentFacts, holding, jitter_ms, roll_reason, with_timestamp_from,
};
pub use truncation::{Cut, TruncateError, TruncationPlan};
