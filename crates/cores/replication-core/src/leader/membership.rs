//! R5 and R6: which replicas the leader proposes to add to or remove from the in-sync replicas. R8: how it handles the outcome.
//!
//! Only one proposal is in flight, and it either adds or removes. So a removal never fails because of a joining replica.

use std::collections::VecDeque;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{BrokerEpoch, Durability, Moment, NodeId};

use super::Leader;
use super::progress::{Follower, FollowerPosition};
use crate::action::Action;
use crate::message::{AlterOutcome, Fitness, Proposal};

impl Leader {
    /// Proposes any change that is due, or retries after a proposal with an unknown outcome.
    pub(super) fn propose_changes(&mut self, now: Moment, actions: &mut VecDeque<Action>) {
        if self.isr.is_retry_due(now) {
            // The old proposal may be wrong by now. The committed set is always safe, and committing it again ends the uncertainty.
            let isr = self.isr.committed().to_vec();
            self.propose(isr, actions);
        } else if self.isr.may_propose(now)
            && let Some(isr) = self.wanted_isr(now)
        {
            self.propose(isr, actions);
        }
    }

    /// The in-sync replicas to propose; `None` if they are unchanged and there is no recovery or newly proven replica to report.
    fn wanted_isr(&self, now: Moment) -> Option<Vec<NodeId>> {
        let committed = self.isr.committed();
        let leaves = |f: &&Follower| committed.contains(&f.node) && self.must_leave(f, now);
        let joins = |f: &&Follower| !committed.contains(&f.node) && self.may_join(f, now);
        if self.followers.iter().any(|follower| leaves(&follower)) {
            let leaving = |id: &NodeId| self.followers.iter().any(|f| f.node == *id && leaves(&f));
            return Some(committed.iter().copied().filter(|id| !leaving(id)).collect());
        }
        if self.followers.iter().any(|follower| joins(&follower)) {
            let joining = self.followers.iter().filter(joins).map(|follower| follower.node);
            return Some(committed.iter().copied().chain(joining).collect());
        }
        let has_news = self.has_recovered() || self.newly_proven().next().is_some();
        has_news.then(|| committed.to_vec())
    }

    fn propose(&mut self, isr: Vec<NodeId>, actions: &mut VecDeque<Action>) {
        let proposal = Proposal {
            attempt: self.isr.next_attempt(),
            leader: self.me.node,
            broker_epoch: self.me.broker_epoch,
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            isr: isr.into_iter().map(|node| (node, self.session_of(node))).collect(),
            recovering: self.partition.recovering && !self.has_recovered(),
            unfit: self.unfit().collect(),
            proven: self.newly_proven().collect(),
        };
        self.isr.propose(proposal.clone());
        actions.push_back(Action::Propose(proposal));
    }

    fn unfit(&self) -> impl Iterator<Item = NodeId> {
        let is_unfit =
            |f: &&Follower| f.reported().is_some_and(|reported| reported.fitness != Fitness::Fit);
        self.followers.iter().filter(is_unfit).map(|follower| follower.node)
    }

    /// The broker epoch from the replica's handshake or, without one, from its registration (KIP-903).
    fn session_of(&self, node: NodeId) -> BrokerEpoch {
        if node == self.me.node {
            return self.me.broker_epoch;
        }
        let Some(follower) = self.followers.iter().find(|follower| follower.node == node) else {
            return BrokerEpoch::NONE;
        };
        let registered = follower.peer.map_or(BrokerEpoch::NONE, |peer| peer.broker_epoch);
        follower.reported().map_or(registered, |reported| reported.broker_epoch)
    }

    // ---- R5 ----

    /// All conditions of R5, except that no proposal is in flight.
    pub(super) fn may_join(&self, follower: &Follower, now: Moment) -> bool {
        let Some(durable_end) = self.durable_end_of(follower) else { return false };
        self.is_eligible_to_join(follower)
            && durable_end >= self.ends.high_watermark
            && (durable_end >= self.epoch_start_offset || mutant!(Mutant::M1))
            && !self.is_lagging(follower, now)
            && follower.reported().is_some_and(|it| it.log_start >= self.required_log_start)
    }

    /// The conditions of R5 other than progress. A leader that has not recovered adds no replica (R14).
    pub(super) fn is_eligible_to_join(&self, follower: &Follower) -> bool {
        let (Some(reported), Some(peer)) = (follower.reported(), follower.peer) else {
            return false;
        };
        let FollowerPosition { broker_epoch, dir_id, fitness, .. } = reported;
        !self.partition.recovering
            && (*broker_epoch == peer.broker_epoch || mutant!(Mutant::M4))
            && *dir_id == peer.dir_id
            && peer.live
            && *fitness == Fitness::Fit
    }

    // ---- R6 ----

    fn must_leave(&self, follower: &Follower, now: Moment) -> bool {
        let is_unfit = follower.reported().is_some_and(|reported| reported.fitness != Fitness::Fit);
        is_unfit || self.is_lagging(follower, now)
    }

    /// Whether the follower's durable end has been behind for longer than the lag limit.
    pub(super) fn is_lagging(&self, follower: &Follower, now: Moment) -> bool {
        !self.is_caught_up(follower)
            && now.ms_since(follower.behind_since()) > self.timing.lag_ms_max
    }

    fn is_caught_up(&self, follower: &Follower) -> bool {
        self.durable_end_of(follower).is_some_and(|end| end >= self.ends.log_end)
    }

    /// When the next follower that is behind exceeds the lag limit.
    pub(super) fn lag_deadline(&self, now: Moment) -> Option<Moment> {
        let behind = self.followers.iter().filter(|follower| !self.is_caught_up(follower));
        behind
            .map(|follower| follower.behind_since().saturating_add_ms(self.timing.lag_ms_max + 1))
            .filter(|deadline| *deadline > now)
            .min()
    }

    // ---- R14, R19 ----

    /// Whether the leader from an unclean election is durable up to its epoch's start, while the registration still says that it is
    /// recovering.
    pub(super) fn has_recovered(&self) -> bool {
        self.partition.recovering && self.own_durable_end() >= self.epoch_start_offset
    }

    /// Replicas that have flushed everything committed, but are still unproven in the registration.
    fn newly_proven(&self) -> impl Iterator<Item = NodeId> {
        let unproven = match self.durable.durability() {
            Durability::Fsync => &self.partition.unproven[..],
            Durability::Replicated => &[],
        };
        unproven.iter().copied().filter(|node| self.is_proven(*node))
    }

    fn is_proven(&self, node: NodeId) -> bool {
        if self.ends.high_watermark < self.epoch_start_offset {
            return false;
        }
        let flushed_end = if node == self.me.node {
            Some(self.ends.flushed_end)
        } else {
            let follower = self.followers.iter().find(|follower| follower.node == node);
            follower.and_then(Follower::reported).map(|reported| reported.flushed_end)
        };
        flushed_end.is_some_and(|end| end >= self.ends.high_watermark)
    }

    // ---- R8 ----

    pub(crate) fn handle_alter_outcome(
        &mut self,
        attempt: u32,
        outcome: &AlterOutcome,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) {
        let retry_at = now.saturating_add_ms(self.timing.retry_ms);
        match outcome {
            AlterOutcome::Committed(partition) => {
                self.apply_registration(partition, None, now, actions)
            }
            AlterOutcome::Refused(code) => self.isr.refused(attempt, *code, retry_at),
            AlterOutcome::Lost => self.isr.lost(attempt, retry_at),
        }
        self.advance(now, actions);
        self.propose_changes(now, actions);
    }
}
