//! Who may commit offsets for a group of the classic protocol.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::ErrorCode;

use super::Group;
use super::state::State;
use crate::request::CommitOffsets;
use crate::step::Step;

impl Group {
    /// Only members of the current generation may commit, so a former owner cannot overwrite the new owner's offsets. An empty group also
    /// accepts commits without a generation. A commit counts as a heartbeat.
    pub(crate) fn check_commit(
        &mut self,
        step: &Step<'_>,
        commit: &CommitOffsets,
    ) -> Result<(), ErrorCode> {
        let claims_generation = commit.generation_or_epoch >= 0;
        if !claims_generation && self.is_empty() {
            return Ok(());
        }
        if !claims_generation && commit.member.is_empty() && commit.instance.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_generation(commit)?;
        match self.state {
            // The member knows this generation, but must fetch its assignment first.
            State::CompletingRebalance(_) => Err(ErrorCode::RebalanceInProgress),
            State::Dead => Err(ErrorCode::CoordinatorNotAvailable),
            State::Empty | State::PreparingRebalance(_) | State::Stable(_) => {
                self.renew_session(step, &commit.member);
                Ok(())
            }
        }
    }

    /// A commit through a producer does not count as a heartbeat. It is accepted during a rebalance, because a refused producer could only
    /// abort.
    pub(crate) fn check_transactional_commit(
        &self,
        commit: &CommitOffsets,
    ) -> Result<(), ErrorCode> {
        if commit.generation_or_epoch < 0 && self.is_empty() {
            return Ok(());
        }
        self.check_generation(commit)
    }

    fn check_generation(&self, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        self.check_member(&commit.member, commit.instance.as_ref())?;
        if commit.generation_or_epoch != self.generation.0 && !mutant!(Mutant::M21) {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok(())
    }

    /// Offsets may be deleted only while they are unused. For a group of consumers, the caller checks that topic by topic.
    pub(crate) fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            State::Dead => Err(ErrorCode::GroupIdNotFound),
            State::Empty => Ok(()),
            _ if self.is_consuming() => Ok(()),
            _ => Err(ErrorCode::NonEmptyGroup),
        }
    }
}
