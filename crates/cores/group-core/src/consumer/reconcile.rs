//! Moves a member from its current assignment to its target, one step for each heartbeat.
//!
//! ```text
//!               partitions to revoke                      the member no longer reports them
//!   Stable ─────────────────────────► UnrevokedPartitions ───────────────────────────────┐
//!     │ ▲                                                                                │
//!     │ │ it has all partitions of its target                                            │
//!     │ └──────────────────── UnreleasedPartitions ◄──────── some are still another's ───┤
//!     │                                │     ▲                                           │
//!     └────────────────────────────────┼─────┴───────────────────────────────────────────┘
//!                                      └─► partitions to revoke: UnrevokedPartitions
//! ```
//!
//! A member first revokes partitions, and confirms that by leaving them out of its owned partitions. Only then does it get the target's
//! epoch and the target's free partitions. A partition is free when no other member owns it or still has to revoke it. This is G3: a
//! partition is assigned only after each earlier owner has confirmed the revocation or left the group.
//!
//! A partition that is missing from a report was either revoked, or assigned and not yet taken up. The protocol does not distinguish the
//! two. So a partition counts as revoked only if it is missing from a report sent after the request to revoke it, or if the member never
//! received it. Kafka trusts any report at once.
//!
//! A member that has missed an answer sends a full report. That report is trusted at once, because the member would never confirm revoking
//! a partition that it has not received. The exception is the partitions that came with the epoch it names.
//!
//! This relies on two things. A member's requests arrive in the order it sent them. A member whose answer was lost takes up no more
//! partitions before its next answer.

use thalweg_client_core::PartitionSet;
use thalweg_types::{AssignmentEpoch, MemberEpoch, PartitionIndex, TopicId};

/// A member's progress towards its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// It owns the target of its epoch.
    Stable,
    /// It has to revoke partitions first.
    UnrevokedPartitions,
    /// It waits for partitions that other members have to revoke.
    UnreleasedPartitions,
    /// Written by a newer version. The member must rejoin.
    Unknown,
}

/// A member's current assignment, as stored in its record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Current {
    pub(crate) state: MemberState,
    pub(crate) epoch: MemberEpoch,
    /// The previous epoch: that of the last answer known to have arrived.
    pub(crate) previous_epoch: MemberEpoch,
    pub(crate) assigned: PartitionSet,
    /// The partitions that it has to revoke.
    pub(crate) revoking: PartitionSet,
}

/// A member's target assignment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) partitions: &'a PartitionSet,
}

/// The partitions that a member reports in a heartbeat.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnedReport<'a> {
    /// `None` if the heartbeat omits them. The member may then own everything that it was sent.
    pub(crate) owned: Option<&'a PartitionSet>,
    pub(crate) may_take_up: &'a MayTakeUp,
}

/// The assigned partitions that a member has certainly received. It may be about to take them up without reporting them yet.
#[derive(Debug)]
pub(crate) enum MayTakeUp {
    All,
    Only(PartitionSet),
}

/// A member in an unknown state has not reported that it owns nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MustRejoin;

impl Current {
    pub(crate) const NEW: Self = Self {
        state: MemberState::Stable,
        epoch: MemberEpoch(0),
        previous_epoch: MemberEpoch(0),
        assigned: PartitionSet::EMPTY,
        revoking: PartitionSet::EMPTY,
    };

    /// Whether the member has reached the target of `epoch`.
    pub(crate) fn is_reconciled_to(&self, epoch: AssignmentEpoch) -> bool {
        self.state == MemberState::Stable && self.epoch.0 == epoch.0
    }

    /// The next step towards `target`, if any. `is_taken` says whether *another* member owns a partition or has to revoke it.
    pub(crate) fn reconcile(
        &self,
        target: Target<'_>,
        report: OwnedReport<'_>,
        is_taken: impl Fn(TopicId, PartitionIndex) -> bool,
    ) -> Result<Option<Self>, MustRejoin> {
        if self.is_reconciled_to(target.epoch) {
            return Ok(None);
        }
        let epoch = match self.state {
            MemberState::Stable | MemberState::UnreleasedPartitions => self.epoch,
            MemberState::UnrevokedPartitions if report.may_own(&self.revoking) => return Ok(None),
            // A new epoch, so that the timeout restarts for the next revocation.
            MemberState::UnrevokedPartitions => MemberEpoch(self.epoch.0.saturating_add(1)),
            MemberState::Unknown if report.owned.is_none_or(|owned| !owned.is_empty()) => {
                return Err(MustRejoin);
            }
            MemberState::Unknown => MemberEpoch(target.epoch.0),
        };
        let next = self.next(epoch, target, report, is_taken);
        Ok((next != *self).then_some(next))
    }

    fn next(
        &self,
        epoch: MemberEpoch,
        target: Target<'_>,
        report: OwnedReport<'_>,
        is_taken: impl Fn(TopicId, PartitionIndex) -> bool,
    ) -> Self {
        let kept = self.assigned.intersection(target.partitions);
        let revoking = self.assigned.difference(&kept);
        if !revoking.is_empty()
            && (report.may_take_up.any_of(&revoking) || report.may_own(&revoking))
        {
            let state = MemberState::UnrevokedPartitions;
            return self.moved(state, epoch, kept, revoking);
        }
        let missing = target.partitions.difference(&kept);
        let free = missing.filtered(|topic, partition| !is_taken(topic, partition));
        let state = if free.len() < missing.len() {
            MemberState::UnreleasedPartitions
        } else {
            MemberState::Stable
        };
        self.moved(state, MemberEpoch(target.epoch.0), kept.union(&free), PartitionSet::EMPTY)
    }

    fn moved(
        &self,
        state: MemberState,
        epoch: MemberEpoch,
        assigned: PartitionSet,
        revoking: PartitionSet,
    ) -> Self {
        let previous_epoch = if epoch == self.epoch { self.previous_epoch } else { self.epoch };
        Self { state, epoch, previous_epoch, assigned, revoking }
    }
}

impl MayTakeUp {
    pub(crate) const NOTHING: Self = Self::Only(PartitionSet::EMPTY);

    fn any_of(&self, partitions: &PartitionSet) -> bool {
        match self {
            Self::All => true,
            Self::Only(heard) => !heard.is_disjoint(partitions),
        }
    }
}

impl OwnedReport<'_> {
    /// Whether the member may own any of `partitions`.
    fn may_own(&self, partitions: &PartitionSet) -> bool {
        self.owned.is_none_or(|owned| !owned.is_disjoint(partitions))
    }
}

#[cfg(test)]
mod tests;
