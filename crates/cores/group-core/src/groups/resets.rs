//! Resets the offsets of a group while it runs (G8).
//!
//! One decision removes every member and stores the offsets. The members find themselves unknown,
//! join again as after a lost session, and fetch the offsets. A commit that names a removed member
//! is refused like any other of a stranger. An offset that waits in an open transaction is dropped,
//! as after any later commit.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{ErrorCode, GroupId, Moment};

use super::{AnyGroup, Groups};
use crate::request::CommitOffsets;
use crate::response::TopicErrors;
use crate::step::Step;

/// Longer than a member with Kafka's default session can stay unaware of its removal.
const REJOIN_MS: u64 = 60_000;

/// The groups whose members were removed a moment ago.
///
/// Some clients that have just lost their place commit once more, without an epoch. The group is
/// empty then, and would take that for a tool's commit.
#[derive(Debug, Default)]
pub(super) struct Resets(BTreeMap<GroupId, Moment>);

impl Resets {
    pub(super) fn check(&self, step: &Step<'_>, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        let is_recent = self.0.get(&commit.group).is_some_and(|until| step.now.moment < *until);
        if is_recent && commit.generation_or_epoch < 0 {
            return Err(ErrorCode::UnknownMemberId);
        }
        Ok(())
    }
}

impl Groups {
    pub(super) fn reset(
        &mut self,
        step: &mut Step<'_>,
        commit: &CommitOffsets,
    ) -> Vec<TopicErrors> {
        match self.remove_all_members(step, &commit.group) {
            Ok(()) => self.offsets.commit(step, commit),
            Err(error) => commit.refused(error),
        }
    }

    /// The records of the removal come first, because an append may end between two records.
    fn remove_all_members(&mut self, step: &mut Step<'_>, id: &GroupId) -> Result<(), ErrorCode> {
        let group = match self.groups.get_mut(id) {
            None => return Ok(()),
            Some(AnyGroup::Share(_)) => return Err(ErrorCode::GroupIdNotFound),
            Some(group) if group.member_count() == 0 => return Ok(()),
            // Their state would no longer match their offsets.
            Some(AnyGroup::Streams(_)) => return Err(ErrorCode::NonEmptyGroup),
            Some(AnyGroup::Classic(it)) if it.runs_streams() => {
                return Err(ErrorCode::NonEmptyGroup);
            }
            Some(group) => group,
        };
        // This refuses members that are no consumers, such as the workers of Kafka Connect.
        group.check_offset_delete()?;
        let mut members = BTreeSet::new();
        group.for_each_member(|member| _ = members.insert(member.clone()));
        group.remove_members(&members, step);
        let now = step.now.moment;
        self.resets.0.retain(|_, until| now < *until);
        self.resets.0.insert(id.clone(), now.saturating_add_ms(REJOIN_MS));
        Ok(())
    }
}
