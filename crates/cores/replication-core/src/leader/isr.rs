//! The leader's view of the in-sync replicas: the committed set and pending proposals (KIP-497, R8).
//!
//! ```text
//!  committed ──propose──► pending ──committed, or newer registration──► committed
//!                            │ ▲
//!            definite refusal│ └─ no answer, any other error: retry, and keep waiting for every proposed replica
//!                            ▼
//!                        committed
//! ```
//!
//! The *maximal* set is the committed set plus every replica in a proposal that may still be applied. The high watermark waits for all of
//! them. So whichever proposal the controller commits, every electable replica has all committed records.

use thalweg_invariants::{Mutant, QUORUM_SUPERSET, check, mutant};
use thalweg_types::{ErrorCode, Moment, NodeId, PartitionEpoch};

use crate::message::Proposal;

#[derive(Debug, Clone, Hash)]
pub(super) struct Isr {
    committed: Vec<NodeId>,
    partition_epoch: PartitionEpoch,
    state: State,
    /// The number of the latest proposal in this leader epoch.
    attempts: u32,
}

#[derive(Debug, Clone, Hash)]
enum State {
    Settled {
        /// After a refusal nothing is proposed before this.
        not_before: Moment,
    },
    Pending(Pending),
}

/// The proposals on the current partition epoch. At most one of them can be committed.
#[derive(Debug, Clone, Hash)]
struct Pending {
    latest: Proposal,
    /// Every replica that any of them would keep or add.
    proposed: Vec<NodeId>,
    /// One of them has an unknown outcome. It may be applied even after a later one is refused.
    uncertain: bool,
    /// `None` while the latest one is in flight.
    retry_at: Option<Moment>,
}

impl Isr {
    pub(super) fn new(
        committed: Vec<NodeId>,
        partition_epoch: PartitionEpoch,
        now: Moment,
    ) -> Self {
        let state = State::Settled { not_before: now };
        Self { committed, partition_epoch, state, attempts: 0 }
    }

    pub(super) fn committed(&self) -> &[NodeId] {
        &self.committed
    }

    pub(super) fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, State::Pending(_))
    }

    /// Whether no proposal is pending and the backoff after a refusal is over.
    pub(super) fn may_propose(&self, now: Moment) -> bool {
        matches!(self.state, State::Settled { not_before } if now >= not_before)
    }

    /// Whether the high watermark waits for `node`.
    pub(super) fn is_in_maximal(&self, node: NodeId) -> bool {
        self.committed.contains(&node) || (self.is_proposed(node) && !mutant!(Mutant::M2))
    }

    pub(super) fn maximal(&self) -> impl Iterator<Item = NodeId> {
        let proposed = match &self.state {
            State::Settled { .. } => &[][..],
            State::Pending(pending) => &pending.proposed,
        };
        let added = proposed.iter().filter(|node| !self.committed.contains(node));
        self.committed.iter().chain(added).copied()
    }

    fn is_proposed(&self, node: NodeId) -> bool {
        matches!(&self.state, State::Pending(pending) if pending.proposed.contains(&node))
    }

    pub(super) fn next_attempt(&mut self) -> u32 {
        self.attempts += 1;
        self.attempts
    }

    /// The maximal set takes effect here, before the proposal is sent.
    pub(super) fn propose(&mut self, proposal: Proposal) {
        let (mut proposed, uncertain) = match &mut self.state {
            State::Settled { .. } => (Vec::new(), false),
            State::Pending(before) => (std::mem::take(&mut before.proposed), before.uncertain),
        };
        for (node, _) in &proposal.isr {
            if !proposed.contains(node) {
                proposed.push(*node);
            }
        }
        self.state =
            State::Pending(Pending { latest: proposal, proposed, uncertain, retry_at: None });
        let waits_for_all = self.committed.iter().all(|node| self.is_in_maximal(*node));
        check!(QUORUM_SUPERSET, waits_for_all, "maximal set of {self:?}");
    }

    /// A registration with this partition epoch is committed. Proposals on older epochs can no longer be applied.
    pub(super) fn commit(&mut self, isr: &[NodeId], partition_epoch: PartitionEpoch, now: Moment) {
        if partition_epoch <= self.partition_epoch {
            return;
        }
        self.partition_epoch = partition_epoch;
        self.committed.clear();
        self.committed.extend_from_slice(isr);
        self.state = State::Settled { not_before: now };
    }

    /// The controller refused the proposal `attempt`. The proposal is withdrawn only if the code shows that the partition epoch is current
    /// *and* that nothing was applied, and if no earlier attempt may still be in flight.
    pub(super) fn refused(&mut self, attempt: u32, code: ErrorCode, retry_at: Moment) {
        let nothing_was_applied =
            matches!(code, ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted);
        let State::Pending(pending) = &mut self.state else { return };
        if pending.latest.attempt != attempt {
            return;
        }
        if (nothing_was_applied && !pending.uncertain) || mutant!(Mutant::M5) {
            self.state = State::Settled { not_before: retry_at };
        } else {
            pending.uncertain |= !nothing_was_applied;
            pending.retry_at = Some(retry_at);
        }
    }

    /// The outcome of the proposal `attempt` is unknown.
    pub(super) fn lost(&mut self, attempt: u32, retry_at: Moment) {
        self.refused(attempt, ErrorCode::RequestTimedOut, retry_at);
    }

    pub(super) fn is_retry_due(&self, now: Moment) -> bool {
        self.retry_at().is_some_and(|at| now >= at)
    }

    fn retry_at(&self) -> Option<Moment> {
        match &self.state {
            State::Pending(pending) => pending.retry_at,
            State::Settled { .. } => None,
        }
    }

    /// The end of the current backoff.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        match &self.state {
            State::Pending(pending) => pending.retry_at,
            State::Settled { not_before } => Some(*not_before),
        }
    }
}
