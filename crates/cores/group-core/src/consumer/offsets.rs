//! Who may commit and fetch the offsets of a consumer-protocol group (G2), and when they expire.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{ErrorCode, MemberEpoch, PartitionIndex, TopicId};

use super::group::Group;
use super::member::Member;
use crate::offsets::Expiry;
use crate::request::{CommitOffsets, FetchOffsets};

impl Group {
    /// A commit must name a member and its current epoch. This fences former owners: a member that has revoked a partition has a later
    /// epoch, and a removed member is unknown. Tools may commit while the group is empty.
    pub(crate) fn check_commit(&self, request: &CommitOffsets) -> Result<(), ErrorCode> {
        self.check_committer(request, request.knows_consumer_protocol)
    }

    /// Checks a commit through a producer. The request's version does not show which protocol the consumer uses.
    pub(crate) fn check_transactional_commit(
        &self,
        request: &CommitOffsets,
    ) -> Result<(), ErrorCode> {
        self.check_committer(request, true)
    }

    fn check_committer(
        &self,
        request: &CommitOffsets,
        knows_consumer_protocol: bool,
    ) -> Result<(), ErrorCode> {
        if request.generation_or_epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.members.get(&request.member).ok_or(ErrorCode::UnknownMemberId)?;
        if let Some(instance) = &request.instance
            && self.static_member(instance).is_some_and(|(owner, _)| *owner != request.member)
        {
            return Err(ErrorCode::FencedInstanceId);
        }
        if member.classic().is_none() && !knows_consumer_protocol {
            return Err(ErrorCode::UnsupportedVersion);
        }
        check_epoch(member, MemberEpoch(request.generation_or_epoch))
    }

    /// Whether the commit names an earlier epoch of its member, which has owned all of `partitions` ever since.
    pub(crate) fn has_kept(
        &self,
        commit: &CommitOffsets,
        partitions: &[(TopicId, PartitionIndex)],
    ) -> bool {
        let Some(member) = self.members.get(&commit.member) else { return false };
        let epoch = MemberEpoch(commit.generation_or_epoch);
        let is_kept =
            |partition| member.owned_since.get(partition).is_some_and(|since| *since <= epoch);
        epoch < member.current.epoch && partitions.iter().all(is_kept)
    }

    /// A caller that names no member may read.
    pub(crate) fn check_fetch(&self, request: &FetchOffsets) -> Result<(), ErrorCode> {
        let Some(id) = &request.member else { return Ok(()) };
        if id.is_empty() && request.member_epoch.0 < 0 {
            return Ok(());
        }
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        check_epoch(member, request.member_epoch)
    }

    /// While the group has members, only offsets of unsubscribed topics expire.
    pub(crate) fn expiry(&self) -> Expiry {
        if self.is_empty() { Expiry::SinceEmpty(self.empty_since) } else { Expiry::SinceCommit }
    }
}

fn check_epoch(member: &Member, received: MemberEpoch) -> Result<(), ErrorCode> {
    if received == member.current.epoch || mutant!(Mutant::M21) {
        Ok(())
    } else if member.classic().is_some() {
        Err(ErrorCode::IllegalGeneration)
    } else {
        Err(ErrorCode::StaleMemberEpoch)
    }
}
