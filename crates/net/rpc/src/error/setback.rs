//! The errors that pass by themselves, by their cause. Whoever retries says which causes it waits for.

use thalweg_types::ErrorCode;

use super::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setback {
    /// The node is unreachable, or no longer the leader.
    Away,
    /// No answer has come in time.
    Silent,
    Leaderless,
    /// The leader cannot serve this call yet.
    Busy,
    /// The node has not heard of the partition yet, or it is deleted.
    UnknownPartition,
    /// The node knows a later leader epoch than the caller.
    CallerBehind,
    /// The caller knows a later leader epoch than the node.
    NodeBehind,
    /// The coordinator is moving or loading.
    NoCoordinator,
    /// The member's epoch or generation is out of date.
    Rebalance,
}

impl Error {
    /// Whether it has one of these causes.
    pub fn is_setback(&self, causes: &[Setback]) -> bool {
        use ErrorCode as Code;
        causes.contains(&match self.code {
            Code::NetworkException | Code::BrokerNotAvailable | Code::NotLeaderOrFollower => {
                Setback::Away
            }
            Code::RequestTimedOut => Setback::Silent,
            Code::LeaderNotAvailable => Setback::Leaderless,
            Code::OffsetNotAvailable
            | Code::ReplicaNotAvailable
            | Code::ThrottlingQuotaExceeded => Setback::Busy,
            Code::UnknownTopicOrPartition | Code::UnknownTopicId => Setback::UnknownPartition,
            Code::FencedLeaderEpoch => Setback::CallerBehind,
            Code::UnknownLeaderEpoch => Setback::NodeBehind,
            Code::CoordinatorNotAvailable
            | Code::CoordinatorLoadInProgress
            | Code::NotCoordinator => Setback::NoCoordinator,
            Code::StaleMemberEpoch
            | Code::FencedMemberEpoch
            | Code::UnknownMemberId
            | Code::IllegalGeneration
            | Code::RebalanceInProgress => Setback::Rebalance,
            _ => return false,
        })
    }
}
