//! Identifies the metadata's history, to detect controllers that were restored to a state older than a node has seen (C6).
//!
//! Restored controllers reuse log indexes for other facts, so an index alone identifies nothing. But they always begin with an election,
//! and each active controller opens a *tenure* with a random id. So two histories diverge where a tenure begins:
//!
//! ```text
//!  tenure a ──── tenure b ──┬── tenure b goes on ── tenure c      what the brokers saw
//!                     copy  └── tenure x                          what the restored controllers write
//! ```

use thalweg_types::{LogIndex, NodeId, Uuid};

/// How many tenures are remembered. A node that was down for more of them is assumed to have the same history.
pub const TENURES_MAX: usize = 128;

/// The history of an image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lineage {
    /// Oldest first. Empty until the cluster has the feature level.
    pub tenures: Vec<Tenure>,
    /// How often the metadata was taken back from a broker (C7).
    pub recoveries: u32,
    /// The disks whose logs the last recovery compared, each with what it had seen then.
    pub compared: Vec<(NodeId, Seen)>,
}

/// The period during which one controller is active.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tenure {
    pub id: Uuid,
    /// The index after the last entry that its controller found applied. The tenure's own fact comes later, after Raft's blank entries,
    /// whose indexes another history may have given to facts. `None` until that fact is applied.
    pub first: Option<LogIndex>,
}

/// How far a node has followed the metadata, and in which history. The default is a node that has seen nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Seen {
    pub recoveries: u32,
    /// `None`: before the first one.
    pub tenure: Option<Uuid>,
    pub index: LogIndex,
}

/// How a broker's disk relates to the controllers' history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Descent {
    Known,
    /// It has seen metadata that the controllers lack.
    Ahead,
    /// A recovery went on without it. Its logs may have other records under the same leader epochs.
    Sidelined,
}

impl Lineage {
    /// The history and position of a node that has applied this history up to `index`.
    pub fn seen_at(&self, index: LogIndex) -> Seen {
        Seen { recoveries: self.recoveries, tenure: self.tenures.last().map(|it| it.id), index }
    }

    /// Whether this history, which ends at `end`, has passed through `seen`.
    pub fn contains(&self, end: LogIndex, seen: Seen) -> bool {
        let own = self.tenures.iter().rposition(|tenure| Some(tenure.id) == seen.tenure);
        let next = match own {
            Some(own) => own + 1,
            None if seen.tenure.is_none() || self.tenures.len() >= TENURES_MAX => 0,
            None => return false,
        };
        match self.tenures.get(next).and_then(|tenure| tenure.first) {
            Some(first) => seen.index < first,
            None => seen.index <= end,
        }
    }

    /// This history, continued by the tenure `id`.
    pub(crate) fn continued_by(&self, id: Uuid) -> Self {
        let mut next = self.clone();
        next.tenures.push(Tenure { id, first: None });
        next.tenures.drain(..next.tenures.len().saturating_sub(TENURES_MAX));
        next
    }

    /// This history, with a new tenure beginning at `first`.
    pub(crate) fn begun_at(&self, first: LogIndex) -> Self {
        let mut committed = self.clone();
        for tenure in &mut committed.tenures {
            tenure.first.get_or_insert(first);
        }
        committed
    }
}
