//! The decisions of a mirror's copier and of its commands, as a deterministic core. The crate `mirror` carries them out.
//!
//! | rule | what | where |
//! |---|---|---|
//! | | which topics and groups are meant, and how each topic stands | `selection.rs`, `survey.rs`, `configs.rs` |
//! | N1, N4 | what to append, and when a compacted topic is stale | `follow.rs`, `old_formats.rs` |
//! | N4 | whether two logs contradict each other | `entry.rs`, `compare.rs`, `last_values.rs` |
//! | N6 | when a round is complete, and which offsets it commits | `round.rs` |
//! | N7 | when a planned promotion loses nothing, and what came too late for it | `promotion.rs`, `silence.rs`, `late.rs` |
//! | N8 | the requests that give Kafka the same offsets | `way_back.rs` |
//! | N9 | which side owns what | `owners.rs` |
//! | | lag and the time left | `pace.rs` |
//! | | which topics a reported problem names | `problem.rs` |
//!
//! The servers' rules are in `metadata-core/src/mirror.rs` (N3) and `log-core/src/mirror.rs` (N2, N5).

pub mod compare;
pub mod configs;
mod entry;
pub mod follow;
mod last_values;
pub mod late;
pub mod old_formats;
mod owners;
mod pace;
pub mod problem;
pub mod promotion;
pub mod round;
mod selection;
pub mod silence;
pub mod survey;
#[cfg(test)]
mod test_log;
pub mod way_back;

use thalweg_metadata_core::HaltCause;
use thalweg_record::BatchError;
use thalweg_types::{Offset, TopicPartition};

pub use entry::{Entry, entries};
pub use last_values::LastValues;
pub use owners::Owners;
pub use pace::{Pace, Progress};
pub use selection::{Patterns, Selection, application_of};

/// Where a log begins and ends, as its readers see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    pub start: Offset,
    /// The last stable offset.
    pub stable: Offset,
    /// The high watermark.
    pub end: Offset,
}

/// The way that records and offsets flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// From the source to this cluster.
    Forward,
    /// From this cluster to the source (N8).
    Back,
}

/// Why a partition must no longer be copied (N4).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Halt {
    pub cause: HaltCause,
    pub reason: String,
}

/// What a round or a command waits for.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum Obstacle {
    #[display("{at} has a transaction open since offset {first}")]
    OpenTransaction { at: TopicPartition, first: Offset },
    #[display("{at} has a lag of {lag}")]
    Behind { at: TopicPartition, lag: i64 },
    /// Anything else, in words.
    Other(String),
}

impl Bounds {
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }
}

impl Direction {
    /// Where things come from and where they go, as a message says it.
    pub fn places(self) -> (&'static str, &'static str) {
        match self {
            Self::Forward => ("at the source", "here"),
            Self::Back => ("here", "at the source"),
        }
    }
}

impl Halt {
    pub fn diverged(reason: impl Into<String>) -> Self {
        Self { cause: HaltCause::Diverged, reason: reason.into() }
    }
}

impl From<BatchError> for Halt {
    fn from(error: BatchError) -> Self {
        let reason = match error {
            // A sound one has been converted.
            BatchError::Magic(format @ (0 | 1)) => {
                format!("a message of format {format} is corrupt or too large")
            }
            error => error.to_string(),
        };
        Self { cause: HaltCause::Unreadable, reason }
    }
}
