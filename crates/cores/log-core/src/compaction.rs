//! Compaction: which records of a log are replaced by later ones with the same key, and when they are removed.
//!
//! ```text
//!  log start            clean end              end of the round        log end
//!      |------ clean -------|------- dirty -----------|--- dirty, not cleanable ---|
//!                           '-- 1. Mapping: keys -----'
//!      '---------- 2. Round: filters each batch ------'
//! ```
//!
//! [`plan()`] decides whether a round is due and where it ends. A [`Mapping`] notes the last offset of each dirty key, and the [`Round`]
//! made from it decides what becomes of each batch. The caller replaces the segments in [groups](next_group), oldest first, and stores
//! the [`State`] with each group. So a log is correct after any group.
//!
//! A round also *settles* transactions (K9): it removes aborted batches and makes committed ones ordinary. No batch needs the markers after
//! that, so they are erased like tombstones, in the order of the log. If committed batches kept their markers alive instead, markers would
//! go out of order, and one offset could not tell which ones a replica lacks (K4).
//!
//! Replicas clean independently. Their [`Marks`] tell whether one can continue with the batches of another.

mod marks;
mod offset_map;
mod plan;
mod round;

use thalweg_types::{Offset, Timestamp};

pub use marks::{Adoption, Marks};
pub use offset_map::MapLimits;
pub use plan::{
    Backlog, Cleanable, Occasion, Plan, Urgency, Wait, needs_roll, next_group, plan, plan_for,
};
pub use round::{Fate, Mapping, Round, Terms, stored_records};

/// What a replica stores about its compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct State {
    pub marks: Marks,
    /// Below this offset, this replica has at most one record of each key.
    pub clean_end: Offset,
    /// The first tombstone or marker below the clean end. It makes a round due even if nothing is dirty.
    pub tombstone: Option<Tombstone>,
}

/// A tombstone that a round has kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tombstone {
    pub offset: Offset,
    /// Its delete horizon, or [`Timestamp::NONE`] if it has none yet.
    pub horizon: Timestamp,
}

impl State {
    /// No batch that begins below this offset needs a marker.
    pub fn settled_to(&self) -> Offset {
        self.clean_end.max(self.marks.erased_to)
    }

    /// The state of a log that drops all its records. The marks stay until a leader replaces them, which is never unsafe.
    #[must_use]
    pub fn restarted(&self) -> Self {
        Self { marks: self.marks, ..Self::default() }
    }

    /// The state after committed batches in `offsets` were replaced by those of a replica in the state `source`. `None` if that could
    /// bring a deleted key back: each of the two must have applied the tombstones that the other has erased (K4).
    pub fn repaired(&self, offsets: &std::ops::Range<Offset>, source: &Self) -> Option<Self> {
        let has_applied = |state: &Self, erased_to: Offset| {
            erased_to <= offsets.start.max(state.clean_end).max(state.marks.erased_to)
        };
        let imported = source.marks.erased_to.min(offsets.end);
        let is_safe = self.marks.rebased_in == source.marks.rebased_in
            && has_applied(source, self.marks.erased_to)
            && has_applied(self, imported);
        let mut state = *self;
        if offsets.start < source.marks.cleaned.end_offset {
            state.marks.extend(source.marks.cleaned);
        }
        if offsets.start < imported {
            state.marks.erased_to = state.marks.erased_to.max(imported);
        }
        // The new batches may contain records that this replica had removed.
        state.clean_end = state.clean_end.min(offsets.start);
        is_safe.then_some(state)
    }
}

#[cfg(test)]
mod tests;
