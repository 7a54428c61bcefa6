//! Errors of routing, and which errors are worth a retry.

use thalweg_rpc::Setback::{
    Away, Busy, CallerBehind, Leaderless, NodeBehind, Silent, UnknownPartition,
};
use thalweg_rpc::{Error, LeaderHint};
use thalweg_types::{ErrorCode, Outcome, TopicId, TopicPartition};

/// Whether a call was refused because of where it went: it may succeed elsewhere, or here a little later.
pub(crate) fn is_misrouted(error: &Error) -> bool {
    error.outcome == Outcome::NotApplied
        && error.is_setback(&[Away, Leaderless, CallerBehind, UnknownPartition])
}

/// Whether a read may succeed at another broker, or at this one later. A leader epoch mismatch is returned to the reader instead.
pub(crate) fn is_read_elsewhere(error: &Error) -> bool {
    error.is_setback(&[Away, Leaderless, Silent, UnknownPartition])
}

/// Whether a read has failed only because the leader is missing, busy or changing.
pub fn is_about_leader(error: &Error) -> bool {
    error.is_setback(&[Away, Leaderless, Silent, Busy])
}

/// Whether the error ends once the partition has a leader that knows of it.
pub fn awaits_leader(error: &Error) -> bool {
    is_about_leader(error) || error.is_setback(&[UnknownPartition, CallerBehind, NodeBehind])
}

/// Removes the leader's internal address, which clients must not see.
pub(crate) fn for_clients(error: Error) -> Error {
    let Error { leader, .. } = error;
    let leader = leader.map(|hint| Box::new(LeaderHint { endpoint: None, ..*hint }));
    Error { leader, ..error }
}

/// The node is unreachable; nothing was applied.
pub(crate) fn unavailable(message: impl Into<String>) -> Error {
    let error = Error::new(ErrorCode::BrokerNotAvailable, message).not_applied();
    Error { retriable: true, ..error }
}

/// The partition has no leader.
pub(crate) fn leaderless(at: &TopicPartition) -> Error {
    Error::new(ErrorCode::LeaderNotAvailable, format!("{at} currently has no leader")).not_applied()
}

pub(crate) fn unknown_topic_id(id: TopicId) -> Error {
    Error::new(ErrorCode::UnknownTopicId, format!("there is no topic {id}")).not_applied()
}

pub(crate) fn unknown_partition(at: &TopicPartition) -> Error {
    Error::new(ErrorCode::UnknownTopicOrPartition, format!("there is no partition {at}"))
        .not_applied()
}
