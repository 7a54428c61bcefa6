//! R4 and R11: when a leader accepts appends, and when it may serve readers.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Acks, ErrorCode, LeaderEpoch, NodeId, Outcome};

use super::Leader;
use super::progress::Follower;
use crate::lease::Lease;

/// Why an append is refused. The records were certainly not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AppendRefusal {
    #[error("this broker does not lead the partition in epoch {epoch}")]
    NotLeader { leader: Option<NodeId>, epoch: LeaderEpoch },
    #[error("this broker has lost contact with the controller and may no longer be the leader")]
    SelfFenced,
    #[error("this broker is shutting down")]
    ShuttingDown,
    #[error("the partition is about to change its leader or its replicas")]
    Draining,
    #[error("not enough in-sync replicas: {in_sync} in sync, {required} required")]
    NotEnoughReplicas { in_sync: usize, required: u32 },
    #[error(
        "in-sync replica {follower} is not responding, and cannot be left out while the \
         controllers have no quorum"
    )]
    NoQuorum { follower: NodeId },
}

impl AppendRefusal {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader { .. } | Self::SelfFenced | Self::ShuttingDown | Self::Draining => {
                ErrorCode::NotLeaderOrFollower
            }
            Self::NotEnoughReplicas { .. } | Self::NoQuorum { .. } => ErrorCode::NotEnoughReplicas,
        }
    }

    pub fn outcome(&self) -> Outcome {
        Outcome::NotApplied
    }
}

impl Leader {
    /// The epoch to append in. With `acks=all` the producer is answered when the high watermark passes its records in the same epoch. A
    /// duplicate batch waits for the original.
    pub(crate) fn admit_append(&self, acks: Acks) -> Result<LeaderEpoch, AppendRefusal> {
        if self.is_stopping {
            return Err(AppendRefusal::ShuttingDown);
        }
        if self.lease == Lease::Ended {
            return Err(AppendRefusal::SelfFenced);
        }
        // With `acks=0` nobody waits, and nobody would send a refused batch again.
        if acks != Acks::None && self.drain_deadline().is_some() {
            return Err(AppendRefusal::Draining);
        }
        if acks == Acks::All && !self.partition.has_enough_in_sync() {
            let in_sync = self.partition.isr.len();
            return Err(AppendRefusal::NotEnoughReplicas {
                in_sync,
                required: self.partition.min_isr,
            });
        }
        // The batch could not be committed, and a refusal is the only outcome that its producer can be sure of.
        if acks != Acks::None
            && self.lease == Lease::WithoutQuorum
            && let Some(lost) = self.followers.iter().find(|it| self.holds_up_commits(it))
        {
            return Err(AppendRefusal::NoQuorum { follower: lost.node });
        }
        Ok(self.epoch)
    }

    fn holds_up_commits(&self, follower: &Follower) -> bool {
        let is_connected = follower.reported().is_some_and(|it| it.stream.is_some());
        self.isr.is_in_maximal(follower.node) && !is_connected
    }

    /// Whether this replica may serve readers as the leader.
    pub(crate) fn may_serve_readers(&self) -> bool {
        self.lease != Lease::Ended
    }

    /// Whether it is certain that the controller has not replaced this leader for missing heartbeats. A partition with a single replica has
    /// no other candidate, and cannot get one without this leader.
    pub(crate) fn may_acknowledge_alone(&self) -> bool {
        match self.lease {
            Lease::Sure => true,
            Lease::InDoubt | Lease::WithoutQuorum => self.followers.is_empty(),
            Lease::Ended => false,
        }
    }

    /// Whether it is certain that no other leader has acted.
    ///
    /// The first successor would be an in-sync or an eligible replica (I5), except by an unclean election. So the others are waited for as
    /// well, until most brokers have no controller that could hold one.
    pub(crate) fn surely_leads(&self) -> bool {
        let may_succeed = |it: &&Follower| {
            self.lease == Lease::InDoubt
                || self.isr.is_in_maximal(it.node)
                || self.partition.eligible.contains(&it.node)
        };
        let mut unconfirmed = self.followers.iter().filter(may_succeed).filter(|it| !it.confirms);
        match self.lease {
            Lease::Sure => true,
            Lease::InDoubt | Lease::WithoutQuorum => {
                unconfirmed.nth(mutant!(Mutant::M139).into()).is_none()
            }
            Lease::Ended => false,
        }
    }

    pub(crate) fn handle_confirmations(&mut self, confirms: impl Fn(NodeId) -> bool) {
        self.followers.iter_mut().for_each(|it| it.confirms = confirms(it.node));
    }
}
