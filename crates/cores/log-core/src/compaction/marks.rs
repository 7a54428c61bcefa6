//! K4 and K7: when a replica can continue its log with batches that another replica has compacted.
//!
//! Removed records are harmless to a reader that reaches the records which replaced them. Two things break that:
//!
//! - The replacement was a tombstone and is erased too. A follower that has the old value would never delete it.
//! - An unclean election has lost the replacement. The key is then missing, although other replicas have its old value.
//!
//! Marks bound both risks for all batches of a log, whichever replica cleaned them. So a follower stores its leader's marks before it
//! receives cleaned batches, and applies the same rules if it leads later.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{LeaderEpoch, Offset};

use crate::epochs::{EpochEnd, EpochIndex};

/// What compaction may have removed from a log. While a follower catches up, the offsets can lie beyond its log end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Marks {
    /// Every removed record was replaced by a record below this end, and every settled transaction has its marker below it. The epoch
    /// is that of the last offset below it.
    pub cleaned: EpochEnd,
    /// Tombstones and markers below this offset may be missing, and so are all records that they deleted or aborted.
    pub erased_to: Offset,
    /// The last epoch whose leader began with an unfinished copy of a compacted log. Other replicas may have keys that it lacks.
    pub rebased_in: LeaderEpoch,
}

/// What a follower must store before its leader accepts it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Adoption {
    /// Keep the log and [extend](Marks::extend) its marks.
    Extend(EpochEnd),
    /// Drop all records, begin at `at`, and then take these marks.
    Restart { at: Offset, marks: Marks },
}

impl Marks {
    /// Of a log from which nothing was removed.
    pub const NONE: Self = Self {
        cleaned: EpochEnd { epoch: LeaderEpoch::NONE, end_offset: Offset::ZERO },
        erased_to: Offset::ZERO,
        rebased_in: LeaderEpoch::NONE,
    };

    /// As the leader, whose log has these marks, `epochs` and `offsets`: what a follower must do first. The follower's log is a prefix
    /// of the leader's. An in-sync or eligible replica has everything that was ever cleaned, so it is never asked to restart.
    pub fn adoption(
        &self,
        epochs: &EpochIndex,
        offsets: std::ops::Range<Offset>,
        follower: &Self,
        follower_end: Offset,
    ) -> Option<Adoption> {
        // A leader that has erased less would send values whose tombstones the next leader may lack again.
        let has_erased_less = self.erased_to < follower.erased_to && !mutant!(Mutant::M45);
        let may_miss_deletion = (follower.erased_to < self.erased_to || has_erased_less)
            && follower_end < self.erased_to.max(follower.erased_to);
        // A restart could only bring the same cleaned end again, even if this log does not know its epoch.
        let lost_replacement = follower.cleaned != self.cleaned
            && !follower.allow_truncation(follower_end)
            && !follower.are_within(epochs, offsets.end);
        if may_miss_deletion || lost_replacement || follower.rebased_in != self.rebased_in {
            return Some(Adoption::Restart { at: offsets.start, marks: *self });
        }
        let is_uncovered = follower_end.max(follower.cleaned.end_offset) < self.cleaned.end_offset;
        is_uncovered.then_some(Adoption::Extend(self.cleaned))
    }

    /// Whether the log with these `epochs` and `log_end` has all records for which others were removed.
    pub fn are_within(&self, epochs: &EpochIndex, log_end: Offset) -> bool {
        epochs.divergence(self.cleaned.epoch, self.cleaned.end_offset, log_end).is_none()
    }

    /// K7: whether a log that ends at `log_end` still has the replacement of every removed record.
    pub fn allow_truncation(&self, log_end: Offset) -> bool {
        log_end >= self.cleaned.end_offset || mutant!(Mutant::M41)
    }

    /// Notes that records may be missing in favour of records below `cleaned`.
    pub fn extend(&mut self, cleaned: EpochEnd) {
        if cleaned.end_offset > self.cleaned.end_offset {
            self.cleaned = cleaned;
        }
    }

    /// The marks that a log must store before it leads in `epoch`; `None` if they stay. They change only if an unclean election has
    /// chosen an unfinished copy. All other replicas then copy this log again.
    pub fn rebased(
        &self,
        epoch: LeaderEpoch,
        epochs: &EpochIndex,
        log_end: Offset,
    ) -> Option<Self> {
        (log_end < self.cleaned.end_offset).then(|| Self {
            cleaned: epochs.ending_at(log_end),
            erased_to: self.erased_to.min(log_end),
            rebased_in: epoch,
        })
    }
}

impl Default for Marks {
    fn default() -> Self {
        Self::NONE
    }
}
