//! The states of a classic group, each with the fields that exist only in that state.

use std::collections::BTreeSet;

use thalweg_types::{MemberId, Moment};

#[derive(Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(const_into_str)]
pub(super) enum State {
    /// Without members.
    Empty,
    /// Waiting for members to join or rejoin.
    PreparingRebalance(JoinPhase),
    /// A generation has begun. Waiting for the leader's assignment.
    CompletingRebalance(SyncPhase),
    /// The assignment is stored.
    Stable(SyncPhase),
    /// Deleted. No request reaches a group in this state.
    Dead,
}

/// When the join phase ends.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct JoinPhase {
    pub(super) deadline: Moment,
    /// Set if the group was empty before. It then waits for members that it does not know yet.
    pub(super) initial: Option<InitialDelay>,
}

/// The wait for an empty group's first members. It repeats while new members arrive, up to the rebalance timeout.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct InitialDelay {
    pub(super) newcomers: bool,
    pub(super) delay_ms: u64,
    /// The time left for further delays after this one.
    pub(super) remaining_ms: u64,
}

/// The members of this generation that have not sent SyncGroup yet.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SyncPhase {
    pub(super) missing: BTreeSet<MemberId>,
    /// When missing members are removed; `None` if there is no such deadline.
    pub(super) deadline: Option<Moment>,
}

impl State {
    /// Whether the transition from `previous` to this state is allowed.
    pub(super) fn may_follow(&self, previous: &Self) -> bool {
        match self {
            Self::Empty => matches!(previous, Self::PreparingRebalance(_)),
            Self::PreparingRebalance(_) => {
                matches!(previous, Self::Empty | Self::CompletingRebalance(_) | Self::Stable(_))
            }
            Self::CompletingRebalance(_) => matches!(previous, Self::PreparingRebalance(_)),
            Self::Stable(_) => matches!(previous, Self::CompletingRebalance(_)),
            Self::Dead => matches!(previous, Self::Empty),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_is_prepared_completed_and_stable_in_this_order_only() {
        let preparing =
            || State::PreparingRebalance(JoinPhase { deadline: Moment(0), initial: None });
        let completing = || State::CompletingRebalance(SyncPhase::default());
        let stable = || State::Stable(SyncPhase::default());
        let states = [State::Empty, preparing(), completing(), stable(), State::Dead];
        let mut allowed = Vec::new();
        for from in &states {
            let to = states.iter().filter(|to| to.may_follow(from)).map(State::into_str);
            allowed.push((from.into_str(), to.collect::<Vec<_>>()));
        }
        assert_eq!(
            allowed,
            [
                ("Empty", vec!["PreparingRebalance", "Dead"]),
                ("PreparingRebalance", vec!["Empty", "CompletingRebalance"]),
                ("CompletingRebalance", vec!["PreparingRebalance", "Stable"]),
                ("Stable", vec!["PreparingRebalance"]),
                ("Dead", vec![]),
            ]
        );
    }
}
