//! Which late commits a consumer-protocol group accepts (G2), and when its offsets expire.

use thalweg_types::{MemberEpoch, PartitionIndex, TopicId};

use super::group::Group;
use crate::offsets::Expiry;
use crate::request::CommitOffsets;

impl Group {
    /// Whether the commit names an earlier epoch of its member, which has owned all of `partitions` ever since.
    pub(crate) fn has_kept(
        &self,
        commit: &CommitOffsets,
        partitions: &[(TopicId, PartitionIndex)],
    ) -> bool {
        let epoch = MemberEpoch(commit.generation_or_epoch);
        self.members.get(&commit.member).is_some_and(|member| member.has_kept(epoch, partitions))
    }

    /// While the group has members, only offsets of unsubscribed topics expire.
    pub(crate) fn expiry(&self) -> Expiry {
        if self.is_empty() { Expiry::SinceEmpty(self.empty_since) } else { Expiry::SinceCommit }
    }
}
