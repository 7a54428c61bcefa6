//! Why replicas are out of sync, for operators. No rule depends on it.

use thalweg_types::{Moment, NodeId, Offset};

use super::Leader;
use super::progress::Follower;
use crate::message::Fitness;

/// What keeps a replica out of the in-sync replicas, as its leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum OutOfSync {
    #[error("the follower's broker is not live")]
    NotLive,
    #[error("the follower has not requested replication in this leader epoch")]
    Unheard,
    #[error("the follower's replication stream is disconnected")]
    Disconnected,
    #[error("the follower's broker epoch or directory id does not match its registration")]
    OtherSession,
    #[error("the follower's data may be incomplete")]
    Unfit,
    #[error("the leader has not recovered from an unclean election")]
    Recovering,
    #[error(
        "the follower is behind: replicated up to {has}, sent up to {pushed_to}, the leader's log \
         ends at {log_end}"
    )]
    Behind { has: Offset, pushed_to: Offset, log_end: Offset },
    #[error("the follower has caught up; the request to add it to the in-sync replicas is pending")]
    Proposed,
    #[error(
        "the follower has caught up, but the controller has not added it to the in-sync replicas"
    )]
    Refused,
}

impl OutOfSync {
    /// Whether to warn if it lasts. A broker that is down is reported elsewhere.
    pub fn is_unexpected(&self) -> bool {
        !matches!(self, Self::NotLive)
    }
}

impl Leader {
    /// Every assigned replica that is not in sync, and why.
    pub fn out_of_sync(&self, now: Moment) -> impl Iterator<Item = (NodeId, OutOfSync)> {
        let is_out = |follower: &&Follower| !self.isr.committed().contains(&follower.node);
        let followers = self.followers.iter().filter(is_out);
        followers.map(move |follower| (follower.node, self.standing_of(follower, now)))
    }

    fn standing_of(&self, follower: &Follower, now: Moment) -> OutOfSync {
        if !follower.peer.is_some_and(|peer| peer.live) {
            return OutOfSync::NotLive;
        }
        let Some(reported) = follower.reported() else { return OutOfSync::Unheard };
        let Some(stream) = reported.stream else { return OutOfSync::Disconnected };
        if reported.fitness != Fitness::Fit {
            return OutOfSync::Unfit;
        }
        if self.partition.recovering {
            return OutOfSync::Recovering;
        }
        if !self.is_eligible_to_join(follower) {
            return OutOfSync::OtherSession;
        }
        if !self.may_join(follower, now) {
            let has = self.durable.end(reported.flushed_end, reported.log_end);
            let (pushed_to, log_end) = (stream.pushed_to, self.ends.log_end);
            return OutOfSync::Behind { has, pushed_to, log_end };
        }
        if self.isr.is_pending() { OutOfSync::Proposed } else { OutOfSync::Refused }
    }
}
