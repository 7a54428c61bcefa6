//! A round reads the groups' offsets, then the logs' ends, and commits the offsets once the records up to those ends have arrived (N6).
//!
//! It is not enough that an offset lies within its own topic. A program's input offset could arrive while its output does not, and that
//! work would be lost.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{LeaderEpoch, Offset, TopicPartition};

use crate::{Bounds, Obstacle};

/// A group's position in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: String,
}

pub type Offsets = BTreeMap<TopicPartition, Committed>;

/// What keeps a log that stands at `copy` from completing a round that found the other one ending at `end`.
///
/// The last stable offset counts, because a forced promotion would abort what is still open.
pub fn obstacle(at: &TopicPartition, end: Offset, copy: Bounds) -> Option<Obstacle> {
    if copy.stable >= end || mutant!(Mutant::M90) {
        None
    } else if copy.end >= end {
        Some(Obstacle::OpenTransaction { at: at.clone(), first: copy.stable })
    } else {
        Some(Obstacle::Behind { at: at.clone(), lag: end.records_since(copy.end) })
    }
}

/// What to commit where the group has `present`, if its origin has `read` now and had `before` in the last round.
///
/// An offset moves back only if it has done so at its origin. Otherwise a slow round would undo a later one, or the work of a group that has
/// moved already.
pub fn to_commit(
    read: &Committed,
    before: Option<&Committed>,
    present: Option<&Committed>,
) -> Option<Committed> {
    let is_due = match (present, before) {
        (None, _) => true,
        (Some(_), Some(before)) if before == read => false,
        (Some(present), _) if present.offset == read.offset => present.metadata != read.metadata,
        (Some(_), Some(before)) if read.offset < before.offset => true,
        (Some(_), None) if mutant!(Mutant::M100) => true,
        (Some(present), _) => present.offset < read.offset,
    };
    // With an epoch that the other cluster's leaders have not reached, Java's consumer silently reads nothing.
    let leader_epoch = if mutant!(Mutant::M89) { read.leader_epoch } else { LeaderEpoch::NONE };
    is_due.then(|| Committed { leader_epoch, ..read.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed(offset: i64) -> Committed {
        Committed {
            offset: Offset(offset),
            leader_epoch: LeaderEpoch(40),
            metadata: "kept".to_owned(),
        }
    }

    #[test]
    fn an_offset_moves_back_only_after_a_reset_at_its_origin() {
        let commits = |read, before: Option<i64>, present: Option<i64>| {
            let (before, present) = (before.map(committed), present.map(committed));
            to_commit(&committed(read), before.as_ref(), present.as_ref()).is_some()
        };
        assert!(commits(5, Some(5), None), "it is missing");
        assert!(commits(7, None, Some(5)) && commits(7, Some(5), Some(5)));
        assert!(commits(3, Some(5), Some(5)), "a reset");
        assert!(!commits(3, None, Some(5)), "the first round");
        assert!(!commits(4, Some(3), Some(5)), "a slow round");
        assert!(!commits(5, Some(5), Some(0)), "a reset of the copy");
    }

    #[test]
    fn it_keeps_its_metadata_and_loses_its_epoch() {
        let expected = Committed { leader_epoch: LeaderEpoch::NONE, ..committed(5) };
        let other = Committed { metadata: String::new(), ..committed(5) };
        assert_eq!(to_commit(&committed(5), None, Some(&other)), Some(expected));
    }
}
