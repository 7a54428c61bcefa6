//! Mirror topics: the fact that ties a topic to its source, and who may append in each state (N3).
//!
//! ```text
//!  create ──► Mirroring ◄──► Draining ──► Promoted ──► Demoted ──► Mirroring
//!                 └────────────┴─ force ─────▲────────────┘
//! ```
//!
//! An ordinary topic can be demoted too. A deleted topic loses the fact, so a restored one never resumes by itself.

mod leases;
mod owners;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Offset, PartitionIndex, Timestamp, TopicId};

pub use leases::{WAY_BACK_LEASE_MS, WayBackLeases};
pub use owners::{Owned, Owner, Ownership};

/// What the cluster knows of a topic that mirrors another cluster's, or once did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    pub source: MirrorSource,
    pub state: MirrorState,
    /// Raised whenever the source or the direction of copying changes, which fences the copiers that have not noticed. From 1.
    pub epoch: u32,
    /// The copier writes this topic's records to the source (N8).
    pub writes_back: bool,
    /// The promotion did not ask the source.
    pub is_forced: bool,
    /// When the state began.
    pub since: Timestamp,
    /// The copy has everything that was written before this time. It is renewed rarely, so the truth may be later.
    pub current_at: Timestamp,
    /// The start of the last complete round, also renewed rarely.
    pub recovery_point: Option<Timestamp>,
    pub halts: BTreeMap<HaltCause, Halt>,
    /// Of a promoted topic: it has all the source's records before these offsets. Later ones came too late (N7).
    pub source_ends: BTreeMap<PartitionIndex, Offset>,
    /// The source's configs as they were last copied, without those that have their default. One that differs from them was set here.
    pub followed_configs: Option<BTreeMap<String, String>>,
    /// It keeps its own retention while it mirrors, because following the source's log start would delete records that only it has.
    pub keeps_history: bool,
}

/// The topic of the same name in the other cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorSource {
    pub cluster_id: String,
    /// Zero if that cluster has no topic ids.
    pub topic_id: TopicId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum MirrorState {
    /// Only the copier appends.
    Mirroring,
    /// The same, but a promotion is under way, so producers are told to retry.
    Draining,
    /// Only clients append.
    Promoted,
    /// Only the markers of open transactions are appended, until the source has all that this topic has.
    Demoted,
}

/// Why partitions are no longer copied (N4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum HaltCause {
    /// The two logs contradict each other.
    Diverged,
    /// A tombstone or a marker may have been erased before it was copied.
    Stale,
    /// A batch cannot be stored.
    Unreadable,
}

/// The partitions that have halted for one cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Halt {
    pub partitions: BTreeSet<PartitionIndex>,
    /// What happened to the first of them.
    pub reason: String,
}

impl Mirror {
    /// Whether the copier has records to move, in either direction.
    pub fn is_copied(&self) -> bool {
        self.state != MirrorState::Promoted || self.writes_back
    }

    pub fn is_halted(&self, partition: PartitionIndex) -> bool {
        self.halts.values().any(|halt| halt.partitions.contains(&partition))
    }
}

impl MirrorState {
    pub fn admits_clients(self) -> bool {
        self == Self::Promoted || (self == Self::Draining && mutant!(Mutant::M99))
    }

    pub fn admits_copier(self) -> bool {
        matches!(self, Self::Mirroring | Self::Draining)
    }
}
