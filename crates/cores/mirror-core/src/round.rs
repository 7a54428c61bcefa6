//! A round reads the groups' offsets, then the logs' ends, and commits the offsets once the records up to those ends have arrived (N6).
//!
//! It is not enough that an offset lies within its own topic. A program's input offset could arrive while its output does not, and that
//! work would be lost.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::MirrorState;
use thalweg_types::{LeaderEpoch, Offset, TopicPartition};

use crate::survey::{Standing, Topic};
use crate::{Bounds, Direction, Obstacle};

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

/// Said of a topic that [may be hidden](Topic::may_be_hidden).
pub const MAY_BE_HIDDEN: &str = "is not copied yet, or is hidden by your permissions here";

/// Why no offset may follow in `direction`: records of this topic do not arrive, and any group may have written them.
pub fn hold(topic: &Topic, direction: Direction) -> Option<String> {
    let (there, here) = topic.partition_counts();
    let has_halted = topic.is(|it| !it.halts.is_empty());
    let is_due = topic.is(|it| it.is_copied() && it.writes_back == (direction == Direction::Back));
    let why = match (topic.standing, direction) {
        (Standing::InUse, Direction::Forward) => "is not copied",
        (_, Direction::Back) if topic.lacks_way_back() && !mutant!(Mutant::M116) => {
            return Some(without_way_back(topic.name.as_str()));
        }
        (_, Direction::Back) if topic.may_be_hidden => MAY_BE_HIDDEN,
        _ if !is_due => return None,
        // The source has deleted it, so what a group wrote there is gone on purpose.
        (Standing::Unlisted, Direction::Forward) if has_halted => return None,
        _ if has_halted => "has halted",
        _ if topic.direction().is_none() => "is not copied at present",
        (_, Direction::Back) if here > there => "has partitions that the source lacks",
        _ => return None,
    };
    Some(format!("topic {} {why}, so a group that writes to it could skip work", topic.name))
}

/// The [`hold`] of a topic whose new records stay here. A file's way back holds or fails as a whole.
pub fn without_way_back(topic: &str) -> String {
    format!("topic {topic} has no way back, so a group that writes to it could skip work")
}

/// Whether the offsets here are left from before a demotion that may have lost their results. The source's then replace them.
pub fn has_void_offsets(topic: &Topic) -> bool {
    topic.is(|it| it.state != MirrorState::Promoted && it.epoch > 1 && it.recovery_point.is_none())
}

/// One group's offsets in one partition, as a round sees them.
#[derive(Debug, Clone, Copy)]
pub struct Positions<'a> {
    /// At their owner: when the round began, in the round before, and after `present` was read.
    pub read: &'a Committed,
    pub before: Option<&'a Committed>,
    pub latest: Offset,
    /// On the other side.
    pub present: Option<&'a Committed>,
    /// See [`has_void_offsets`].
    pub is_void: bool,
}

impl Positions<'_> {
    /// Whether the round commits `read`.
    ///
    /// A copy that is ahead was read on trial, or its group has moved without a command. It moves back only when the owner shows that the
    /// group still lives there. Until then the operator is asked.
    pub fn is_due(self) -> bool {
        let Self { read, before, latest, present: Some(present), is_void } = self else {
            return true;
        };
        if present.offset <= read.offset {
            before != Some(read)
                && (present.offset, &present.metadata) != (read.offset, &read.metadata)
        } else {
            let has_changed =
                before.map_or_else(|| mutant!(Mutant::M100), |it| it.offset != read.offset);
            // Otherwise a slow round would undo a later one.
            latest < present.offset && (has_changed || is_void)
        }
    }
}

impl Committed {
    /// With an epoch that the other cluster's leaders have not reached, Java's consumer silently reads nothing.
    #[must_use]
    pub fn for_other_side(&self) -> Self {
        let leader_epoch = if mutant!(Mutant::M89) { self.leader_epoch } else { LeaderEpoch::NONE };
        Self { leader_epoch, ..self.clone() }
    }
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
    fn a_topic_that_permissions_may_hide_holds_the_way_back() {
        let missing = |may_be_hidden| Topic {
            name: "orders".parse().unwrap(),
            standing: Standing::Missing,
            there: None,
            here: None,
            pause: None,
            may_be_hidden,
        };
        assert_eq!(hold(&missing(false), Direction::Back), None);
        assert!(hold(&missing(true), Direction::Back).is_some_and(|it| it.contains("hidden")));
    }

    #[test]
    fn a_copy_moves_back_only_when_its_owner_shows_life_or_after_a_demotion() {
        let commits = |[read, latest]: [i64; 2],
                       before: Option<i64>,
                       present: Option<i64>,
                       is_void| {
            let (before, present) = (before.map(committed), present.map(committed));
            let (before, present) = (before.as_ref(), present.as_ref());
            Positions { read: &committed(read), before, latest: Offset(latest), present, is_void }
                .is_due()
        };
        assert!(commits([5, 5], Some(5), None, false), "it is missing");
        assert!(commits([7, 7], None, Some(5), false) && commits([7, 7], Some(5), Some(5), false));
        assert!(commits([3, 3], Some(5), Some(5), false), "a reset");
        assert!(commits([4, 4], Some(3), Some(9), false), "a trial, and the real group goes on");
        assert!(commits([3, 3], None, Some(5), true), "the old side after a disaster");
        assert!(!commits([3, 3], None, Some(5), false), "it may have moved");
        assert!(!commits([4, 5], Some(3), Some(5), false), "a slow round");
        assert!(!commits([5, 5], Some(5), Some(0), false), "a reset of the copy");
    }

    #[test]
    fn it_keeps_its_metadata_and_loses_its_epoch() {
        let expected = Committed { leader_epoch: LeaderEpoch::NONE, ..committed(5) };
        assert_eq!(committed(5).for_other_side(), expected);
    }
}
