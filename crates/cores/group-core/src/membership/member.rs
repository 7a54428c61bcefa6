//! One member: what its records say, what it has reported, and its deadlines.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{InstanceId, MemberEpoch, Moment};

use super::{AWAY, Current, MemberState, Report, Set, Target};
use crate::classic::REBALANCE_TIMEOUT_MS_MIN;

/// The record that describes a member.
pub(crate) trait Metadata {
    /// Of a member whose record has not been replayed yet.
    fn unknown() -> Self;
    fn instance(&self) -> Option<&InstanceId>;
    fn rebalance_timeout_ms(&self) -> i32;

    /// Set while the member speaks the classic protocol.
    fn classic_session_timeout_ms(&self) -> Option<i32> {
        None
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Member<M, S: Set> {
    pub(crate) metadata: M,
    pub(crate) current: Current<S>,
    /// For each item, the epoch since which the member is known to have owned it without a break.
    pub(crate) owned_since: BTreeMap<S::Item, MemberEpoch>,
    /// The items that it is known to have taken up. Not stored.
    pub(super) confirmed: S,
    /// It has sent no heartbeat since the load. A relay may be repeating one that the last coordinator decided and did not answer.
    pub(crate) is_just_loaded: bool,
    pub(crate) deadlines: Deadlines,
}

/// The member is removed at the earliest of these. They are not stored: a new coordinator restarts them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Deadlines {
    /// For its next heartbeat.
    pub(crate) session: Option<Moment>,
    /// For giving up what is no longer in its target, with the epoch in which it has to.
    pub(crate) revocation: Option<(MemberEpoch, Moment)>,
    /// For rejoining. Classic members only.
    pub(crate) join: Option<Moment>,
    /// For fetching its assignment. Classic members only.
    pub(crate) sync: Option<Moment>,
}

impl<M: Metadata, S: Set> Member<M, S> {
    pub(super) fn new() -> Self {
        Self {
            metadata: M::unknown(),
            current: Current::new(),
            owned_since: BTreeMap::new(),
            confirmed: S::default(),
            is_just_loaded: false,
            deadlines: Deadlines::default(),
        }
    }

    pub(crate) fn instance(&self) -> Option<&InstanceId> {
        self.metadata.instance()
    }

    pub(crate) fn is_away(&self) -> bool {
        self.current.epoch == AWAY
    }

    pub(super) fn speaks_classic(&self) -> bool {
        self.metadata.classic_session_timeout_ms().is_some()
    }

    pub(crate) fn rebalance_timeout_ms(&self) -> u64 {
        let stated = u64::try_from(self.metadata.rebalance_timeout_ms());
        stated.unwrap_or(0).max(REBALANCE_TIMEOUT_MS_MIN)
    }

    /// The member's next step towards `target`, if any. Nobody can take up an item for which `exists` is false.
    pub(crate) fn next_step(
        &self,
        target: &Target<'_, S>,
        report: &Report<'_, S>,
        is_taken: impl Fn(&S::Item) -> bool,
        exists: impl Fn(&S::Item) -> bool,
    ) -> Option<Current<S>> {
        let is_revoked =
            |item: &S::Item| self.current.revoking.has(item) && self.confirmed.has(item);
        self.current.reconcile(target, report, is_taken, |item| !is_revoked(item) && exists(item))
    }

    /// The assignment of a static member that leaves for a while. It has stopped working, so pending revocations are complete.
    pub(crate) fn away(&self) -> Current<S> {
        Current { epoch: AWAY, revoking: S::default(), ..self.current.clone() }
    }

    /// The assignment that a returning member inherits from this one: its items, but not its epoch.
    pub(crate) fn bequeathed(&self) -> Current<S> {
        Current { epoch: MemberEpoch(0), previous_epoch: MemberEpoch(0), ..self.current.clone() }
    }

    /// Whether `epoch` is an earlier one of this member, which has owned all of `items` ever since (G2).
    pub(crate) fn has_kept(&self, epoch: MemberEpoch, items: &[S::Item]) -> bool {
        let is_kept = |item| self.owned_since.get(item).is_some_and(|since| *since <= epoch);
        epoch < self.current.epoch && (items.iter().all(is_kept) || mutant!(Mutant::M122))
    }

    pub(super) fn renew_session(&mut self, group_timeout_ms: u64, now: Moment) {
        let own = self.metadata.classic_session_timeout_ms().and_then(|ms| u64::try_from(ms).ok());
        self.deadlines.session = Some(now.saturating_add_ms(own.unwrap_or(group_timeout_ms)));
    }

    /// Starts the time for a revocation, unless it is running in this epoch already. Classic members revoke before they rejoin.
    pub(super) fn expect_revocation(&mut self, is_due: bool, now: Moment) {
        let epoch = self.current.epoch;
        let running = self.deadlines.revocation.filter(|(since, _)| *since == epoch);
        let deadline =
            running.unwrap_or_else(|| (epoch, now.saturating_add_ms(self.rebalance_timeout_ms())));
        self.deadlines.revocation = (is_due && !self.speaks_classic()).then_some(deadline);
    }

    pub(super) fn start(&mut self, group_timeout_ms: u64, now: Moment) {
        self.is_just_loaded = true;
        self.renew_session(group_timeout_ms, now);
        let is_due = self.current.state == MemberState::Unrevoked && !self.is_away();
        self.expect_revocation(is_due, now);
    }
}

impl Deadlines {
    /// The earliest.
    pub(crate) fn next(&self) -> Option<Moment> {
        let revocation = self.revocation.map(|(_, deadline)| deadline);
        [self.session, revocation, self.join, self.sync].into_iter().flatten().min()
    }
}
