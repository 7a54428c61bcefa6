//! The names of states, the same in commands and on pages.

use thalweg_proto::admin::v1 as proto;

pub fn group_state(state: proto::GroupState) -> &'static str {
    match state {
        proto::GroupState::Unspecified => "unknown",
        proto::GroupState::Empty => "empty",
        proto::GroupState::PreparingRebalance => "preparing-rebalance",
        proto::GroupState::CompletingRebalance => "completing-rebalance",
        proto::GroupState::Assigning => "assigning",
        proto::GroupState::Reconciling => "reconciling",
        proto::GroupState::Stable => "stable",
        proto::GroupState::Dead => "dead",
        proto::GroupState::NotReady => "not-ready",
    }
}

pub fn group_type(r#type: proto::GroupType) -> &'static str {
    match r#type {
        proto::GroupType::Unspecified => "unknown",
        proto::GroupType::Classic => "classic",
        proto::GroupType::Consumer => "consumer",
        proto::GroupType::Share => "share",
        proto::GroupType::Streams => "streams",
    }
}

/// As it is typed on the command line.
pub fn transaction_state(state: proto::TransactionState) -> &'static str {
    match state {
        proto::TransactionState::Unspecified => "unknown",
        proto::TransactionState::Empty => "empty",
        proto::TransactionState::Ongoing => "ongoing",
        proto::TransactionState::PrepareCommit => "prepare-commit",
        proto::TransactionState::PrepareAbort => "prepare-abort",
        proto::TransactionState::CompleteCommit => "complete-commit",
        proto::TransactionState::CompleteAbort => "complete-abort",
    }
}
