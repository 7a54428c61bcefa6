//! O6 and O7: what garbage collection may delete.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{LeaderEpoch, ObjectName, RemoteLog};

/// The lowest name that can still become part of a remote log. `leader_epoch` is the partition's epoch in the same metadata, or `None` if
/// its topic was deleted.
pub fn settled(remote_log: &RemoteLog, leader_epoch: Option<LeaderEpoch>) -> ObjectName {
    leader_epoch
        .map_or(ObjectName::MAX, |epoch| remote_log.settled.max(ObjectName::first_of(epoch)))
}

/// Whether nothing can ever need an object again. `settled` and `is_reached` refer to the oldest kept backup.
pub fn is_garbage(name: ObjectName, settled: ObjectName, is_reached: bool) -> bool {
    !is_reached && (name < settled || mutant!(Mutant::M73))
}

/// Whether garbage collection may continue. The holds must be listed after the floor was raised: a restore that writes its hold later then
/// sees the floor, and accepts only a backup that is kept.
pub fn may_delete(hold_count: usize) -> bool {
    hold_count == 0 || mutant!(Mutant::M74)
}
