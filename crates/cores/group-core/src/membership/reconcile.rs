//! Moves a member from its current assignment to its target, one step for each heartbeat.
//!
//! ```text
//!               items to revoke                  the member no longer reports them
//!   Stable ─────────────────────────► Unrevoked ───────────────────────────────┐
//!     │ ▲                                                                      │
//!     │ │ it has all items of its target                                       │
//!     │ └──────────────────── Unreleased ◄──────── some are still another's ───┤
//!     │                          │     ▲                                       │
//!     └──────────────────────────┼─────┴───────────────────────────────────────┘
//!                                └─► items to revoke: Unrevoked
//! ```
//!
//! A member first revokes items, and confirms that by leaving them out of its report. Only then does it get the target's epoch and the
//! target's free items. An item is free when no other member owns it or still has to revoke it. This is G3: an item is assigned only after
//! each earlier owner has confirmed the revocation or left the group.
//!
//! An item that is missing from a report was revoked, or never received, or is being taken up at this moment. The protocols do not tell
//! these apart, and Kafka trusts any report at once. Here it depends on the kind of [`Report`]. If one leaves a doubt, the member stays at
//! its epoch as `Unreleased`, and is sent the item again. It then takes the item up and reports it, after which a report without the item
//! has only one meaning. Asking it to revoke the item instead would not work, because a member that has never received it would not answer.
//!
//! This relies on a member's requests arriving in the order in which it sent them (ADR 66).

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{AssignmentEpoch, MemberEpoch};

use super::Set;

/// A member's progress towards its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum MemberState {
    /// It owns the target of its epoch.
    #[default]
    Stable,
    /// It has to revoke items first.
    Unrevoked,
    /// It waits for items that other members have to revoke, or has to report what it was sent.
    Unreleased,
    /// Written by a newer version. The member must rejoin.
    Unknown,
}

/// A member's current assignment, as stored in its record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Current<S> {
    pub(crate) state: MemberState,
    pub(crate) epoch: MemberEpoch,
    /// The previous epoch: that of the last answer known to have arrived.
    pub(crate) previous_epoch: MemberEpoch,
    pub(crate) assigned: S,
    /// The items that it has to revoke.
    pub(crate) revoking: S,
}

/// A member's target assignment.
#[derive(Debug)]
pub(crate) struct Target<'a, S> {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) items: &'a S,
}

/// What a heartbeat says about the items that its member owns.
#[derive(Debug)]
pub(crate) enum Report<'a, S> {
    /// Nothing. The member may own everything that it was sent.
    Unchanged,
    /// The member has received every answer, and has just finished a change. Its next change leads to the assignment that it was sent last.
    Acknowledged(&'a S),
    /// The member may have missed an answer, and may be in the middle of a change.
    Repeated(&'a S),
    /// The member is joining, and takes nothing up before it is answered.
    Complete(&'a S),
}

impl<S: Set> Current<S> {
    /// Of a member that has no record yet.
    pub(crate) fn new() -> Self {
        Self {
            state: MemberState::Stable,
            epoch: MemberEpoch(0),
            previous_epoch: MemberEpoch(0),
            assigned: S::default(),
            revoking: S::default(),
        }
    }

    /// Whether the member has reached the target of `epoch`.
    pub(crate) fn is_reconciled_to(&self, epoch: AssignmentEpoch) -> bool {
        self.state == MemberState::Stable && self.epoch.0 == epoch.0
    }

    /// The items that no other member may be given.
    pub(crate) fn held(&self) -> impl Iterator<Item = S::Item> {
        self.assigned.items().chain(self.revoking.items())
    }

    pub(crate) fn holds(&self, item: &S::Item) -> bool {
        self.assigned.has(item) || self.revoking.has(item)
    }

    /// The next step towards `target`, if any. `is_taken` says whether *another* member keeps this one from an item, and `may_take_up`
    /// whether this one could still take up an item that it does not report.
    pub(crate) fn reconcile(
        &self,
        target: &Target<'_, S>,
        report: &Report<'_, S>,
        is_taken: impl Fn(&S::Item) -> bool,
        may_take_up: impl Fn(&S::Item) -> bool,
    ) -> Option<Self> {
        if self.is_reconciled_to(target.epoch) {
            return None;
        }
        let is_in_doubt = |item: &S::Item| {
            matches!(report, Report::Repeated(owned) if !owned.has(item))
                && may_take_up(item)
                && !mutant!(Mutant::M123)
        };
        let epoch = match self.state {
            MemberState::Stable | MemberState::Unreleased => self.epoch,
            MemberState::Unrevoked if report.may_own(&self.revoking) => return None,
            MemberState::Unrevoked if self.revoking.any(is_in_doubt) => {
                let all = self.assigned.plus(&self.revoking);
                return Some(self.moved(MemberState::Unreleased, self.epoch, all, S::default()));
            }
            // A new epoch, so that the timeout restarts for the next revocation.
            MemberState::Unrevoked => MemberEpoch(self.epoch.0.saturating_add(1)),
            MemberState::Unknown if !report.owns_nothing() => return None,
            MemberState::Unknown => MemberEpoch(target.epoch.0),
        };
        let kept = self.assigned.select(|item| target.items.has(item));
        let surplus = self.assigned.select(|item| !target.items.has(item));
        let may_be_busy = matches!(report, Report::Unchanged | Report::Acknowledged(_));
        let next = if surplus.any(is_in_doubt) {
            self.moved(MemberState::Unreleased, epoch, self.assigned.clone(), S::default())
        } else if surplus.any(|_| may_be_busy) || surplus.any(|item| report.names(item)) {
            self.moved(MemberState::Unrevoked, epoch, kept, surplus)
        } else {
            let assigned = target.items.select(|item| kept.has(item) || !is_taken(item));
            let is_whole = assigned == *target.items;
            let state = if is_whole { MemberState::Stable } else { MemberState::Unreleased };
            self.moved(state, MemberEpoch(target.epoch.0), assigned, S::default())
        };
        (next != *self).then_some(next)
    }

    fn moved(&self, state: MemberState, epoch: MemberEpoch, assigned: S, revoking: S) -> Self {
        let previous_epoch = if epoch == self.epoch { self.previous_epoch } else { self.epoch };
        Self { state, epoch, previous_epoch, assigned, revoking }
    }
}

impl<S: Set> Report<'_, S> {
    pub(crate) fn owned(&self) -> Option<&S> {
        match self {
            Self::Unchanged => None,
            Self::Acknowledged(owned) | Self::Repeated(owned) | Self::Complete(owned) => {
                Some(owned)
            }
        }
    }

    fn names(&self, item: &S::Item) -> bool {
        self.owned().is_some_and(|owned| owned.has(item))
    }

    fn may_own(&self, items: &S) -> bool {
        self.owned().is_none() || items.any(|item| self.names(item))
    }

    fn owns_nothing(&self) -> bool {
        self.owned() == Some(&S::default())
    }
}

#[cfg(test)]
mod tests;
