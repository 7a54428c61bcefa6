//! Routes each request to its group, and answers requests for groups that do not exist.

use std::collections::BTreeSet;

use thalweg_types::coordination::RESETTING_EPOCH;
use thalweg_types::{ErrorCode, GroupId};

use super::{AnyGroup, Groups};
use crate::classic;
use crate::config::ID_BYTES_MAX;
use crate::request::{
    CommitInTransaction, CommitOffsets, DeleteOffsets, FetchOffsets, Heartbeat, Leave, ListGroups,
    Sync,
};
use crate::response::{
    CommittedInTransaction, DeletedOffsets, DescribedGroup, FetchedOffsets, Joined, Left,
    LeftMember, ListedGroup, ListedGroups, Response, Synced, TopicErrors,
};
use crate::step::Step;
use crate::{Refusal, Token};

/// The state shown for a group that only has offsets.
const SIMPLE_GROUP_STATE: &str = "Empty";

impl Groups {
    // ---- Membership ----

    /// Creates a group for its first member, in place of an empty one of another type. If `admit` refuses the member, nothing changes.
    pub(crate) fn create<T>(
        &mut self,
        id: &GroupId,
        step: &mut Step<'_>,
        admit: impl FnOnce(&mut Step<'_>) -> Result<(AnyGroup, T), Refusal>,
    ) -> Result<T, Refusal> {
        if !self.groups.contains(id) && self.groups.len() >= step.config.groups_max {
            let message = "cannot create the group: its __consumer_offsets partition has the \
                           maximum number of groups";
            return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message));
        }
        let mut tried = Step::new(step.config, step.topics, step.now);
        let (group, answer) = admit(&mut tried)?;
        self.remove_group(step, id);
        step.effects.records.append(&mut tried.effects.records);
        self.groups.insert(id.clone(), group);
        Ok(answer)
    }

    pub(super) fn join(&mut self, step: &mut Step<'_>, joining: classic::Joining) {
        let (token, id) = (joining.token, joining.join.group.clone());
        let refused = |error| Response::Join(Joined::refused(joining.join.member.clone(), error));
        if let Err(error) = classic::check_join(&joining.join, step.config) {
            return step.answer(token, refused(error));
        }
        if !self.groups.contains(&id) {
            if !joining.join.member.is_empty() {
                return step.answer(token, refused(ErrorCode::UnknownMemberId));
            }
            if self.groups.len() >= step.config.groups_max {
                return step.answer(token, refused(ErrorCode::CoordinatorNotAvailable));
            }
        }
        let gives_way = |it: &AnyGroup| !matches!(it, AnyGroup::Classic(_)) && it.may_change_type();
        if self.groups.get(&id).is_some_and(gives_way) {
            self.remove_group(step, &id);
        }
        let new = || AnyGroup::Classic(classic::Group::new(id.clone(), step.now.wall));
        match self.groups.get_or_insert_with(&id, new) {
            AnyGroup::Classic(group) => group.join(step, joining),
            AnyGroup::Share(_) | AnyGroup::Streams(_) => {
                step.answer(token, refused(ErrorCode::InconsistentGroupProtocol))
            }
            AnyGroup::Consumer(group) => {
                let classic::Joining { client, fresh, join, .. } = &joining;
                let was_classic = group.speaks_classic();
                let mut joined = group.join_classic(join, client, *fresh, step);
                if !was_classic {
                    joined = self.downgrade_after_join(join, joined, step);
                }
                step.answer(token, Response::Join(joined));
            }
        }
    }

    pub(super) fn sync(&mut self, step: &mut Step<'_>, token: Token, sync: Sync) {
        match self.groups.get_mut(&sync.group) {
            Some(AnyGroup::Classic(group)) => group.sync(step, token, sync),
            Some(AnyGroup::Consumer(group)) => {
                let synced = group.sync_classic(&sync, step);
                step.answer(token, Response::Sync(synced));
            }
            Some(AnyGroup::Share(_) | AnyGroup::Streams(_)) | None => {
                let refused = Synced::refused(ErrorCode::UnknownMemberId);
                step.answer(token, Response::Sync(refused));
            }
        }
    }

    pub(super) fn heartbeat(&mut self, step: &mut Step<'_>, heartbeat: &Heartbeat) -> ErrorCode {
        match self.groups.get_mut(&heartbeat.group) {
            Some(AnyGroup::Classic(group)) => group.heartbeat(step, heartbeat),
            Some(AnyGroup::Consumer(group)) => group.heartbeat_classic(heartbeat, step),
            Some(AnyGroup::Share(_) | AnyGroup::Streams(_)) | None => ErrorCode::UnknownMemberId,
        }
    }

    pub(super) fn leave(&mut self, step: &mut Step<'_>, leave: &Leave) -> Left {
        if leave.members.len() > step.config.call_items_max {
            return Left { error: ErrorCode::InvalidRequest, members: Vec::new() };
        }
        match self.groups.get_mut(&leave.group) {
            Some(AnyGroup::Classic(group)) => group.leave(step, leave),
            Some(AnyGroup::Consumer(group)) => {
                let left = group.leave_classic(leave, step);
                self.downgrade_if_classic(&leave.group, step);
                left
            }
            Some(AnyGroup::Share(_) | AnyGroup::Streams(_)) | None => {
                let unknown = leave.members.iter().map(|leaving| LeftMember {
                    member: leaving.member.clone(),
                    instance: leaving.instance.clone(),
                    error: ErrorCode::UnknownMemberId,
                });
                Left { error: ErrorCode::None, members: unknown.collect() }
            }
        }
    }

    // ---- Offsets ----

    pub(super) fn commit(
        &mut self,
        step: &mut Step<'_>,
        commit: &CommitOffsets,
    ) -> Vec<TopicErrors> {
        if commit.generation_or_epoch == RESETTING_EPOCH && check_size(step, commit).is_ok() {
            return self.reset(step, commit);
        }
        match self.check_commit(step, commit) {
            Ok(()) => self.offsets.commit(step, commit),
            Err(ErrorCode::StaleMemberEpoch) if self.is_harmless_late_commit(step, commit) => {
                self.offsets.commit(step, commit)
            }
            Err(error) => commit.refused(error),
        }
    }

    /// A commit was in flight while its member's epoch rose (KIP-1251). It is accepted if no other member has owned its partitions since
    /// (G2) and it does not undo a later commit (G1). This does not apply to classic members, which may give up all partitions at every
    /// join.
    fn is_harmless_late_commit(&self, step: &Step<'_>, commit: &CommitOffsets) -> bool {
        let Some(partitions) = self.offsets.advanced_by(step, commit) else { return false };
        match self.groups.get(&commit.group) {
            Some(AnyGroup::Consumer(group)) => group.has_kept(commit, &partitions),
            Some(AnyGroup::Streams(group)) => group.has_kept(commit, &partitions, step.topics),
            _ => false,
        }
    }

    fn check_commit(&mut self, step: &Step<'_>, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        check_size(step, commit)?;
        self.resets.check(step, commit)?;
        match self.groups.get_mut(&commit.group) {
            Some(group) => group.check_commit(step, commit),
            // A commit without a generation needs no group.
            None if commit.generation_or_epoch < 0 => Ok(()),
            None if commit.knows_consumer_protocol => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// The member is checked after the verification, because the group may change while that is under way.
    pub(super) fn commit_in_transaction(
        &mut self,
        step: &mut Step<'_>,
        token: Token,
        request: &CommitInTransaction,
    ) -> CommittedInTransaction {
        let commit = &request.commit;
        if let Err(error) =
            check_size(step, commit).and_then(|()| self.offsets.check_producer(request))
        {
            return CommittedInTransaction::Decided(commit.refused(error));
        }
        if let Some(guard) = self.offsets.guard_needed(step, token, request) {
            return CommittedInTransaction::Unverified(guard);
        }
        CommittedInTransaction::Decided(match self.check_transactional_member(step, commit) {
            Ok(()) => self.offsets.commit_pending(step, request),
            Err(error) => commit.refused(error),
        })
    }

    /// A consumer that has lost its partitions must not commit through a producer (KIP-447). Producers know only the classic errors.
    fn check_transactional_member(
        &self,
        step: &Step<'_>,
        commit: &CommitOffsets,
    ) -> Result<(), ErrorCode> {
        if let Some(AnyGroup::Share(_)) = self.groups.get(&commit.group) {
            return Err(ErrorCode::GroupIdNotFound);
        }
        self.resets.check(step, commit)?;
        // Older producers name no member. They rely on one transactional id per input partition.
        if commit.generation_or_epoch < 0 && commit.member.is_empty() && commit.instance.is_none() {
            return Ok(());
        }
        let checked = match self.groups.get(&commit.group) {
            Some(AnyGroup::Classic(group)) => group.check_transactional_commit(commit),
            Some(AnyGroup::Consumer(group)) => group.members.check_transactional_commit(commit),
            Some(AnyGroup::Streams(group)) => group.members.check_transactional_commit(commit),
            None if commit.generation_or_epoch < 0 => Ok(()),
            Some(AnyGroup::Share(_)) | None => Err(ErrorCode::IllegalGeneration),
        };
        match checked {
            Err(ErrorCode::StaleMemberEpoch) if self.is_harmless_late_commit(step, commit) => {
                Ok(())
            }
            Err(ErrorCode::StaleMemberEpoch) => Err(ErrorCode::IllegalGeneration),
            checked => checked,
        }
    }

    pub(super) fn fetch(&self, step: &Step<'_>, fetch: &FetchOffsets) -> FetchedOffsets {
        let asked = fetch.topics.iter().flatten();
        let partitions: usize = asked.map(|topic| topic.partitions.len()).sum();
        if partitions > step.config.call_partitions_max {
            return FetchedOffsets { error: ErrorCode::InvalidRequest, topics: Vec::new() };
        }
        // A missing group is no error: the answer is empty, or has the offsets of a simple group.
        if let Some(Err(error)) =
            self.groups.get(&fetch.group).map(|group| group.check_fetch(fetch))
        {
            return FetchedOffsets { error, topics: Vec::new() };
        }
        FetchedOffsets { error: ErrorCode::None, topics: self.offsets.fetch(step, fetch) }
    }

    pub(super) fn delete_offsets(
        &mut self,
        step: &mut Step<'_>,
        delete: &DeleteOffsets,
    ) -> DeletedOffsets {
        let partitions: usize = delete.topics.iter().map(|topic| topic.partitions.len()).sum();
        let group = self.groups.get(&delete.group);
        let check = match group {
            _ if partitions > step.config.call_partitions_max => Err(ErrorCode::InvalidRequest),
            Some(group) => group.check_offset_delete(),
            None if self.offsets.has(&delete.group) => check_may_forget(step, &delete.group),
            None => Err(ErrorCode::GroupIdNotFound),
        };
        if let Err(error) = check {
            return DeletedOffsets { error, topics: Vec::new() };
        }
        let topics = self
            .offsets
            .delete(step, delete, |topic| group.is_some_and(|group| group.is_subscribed(topic)));
        DeletedOffsets { error: ErrorCode::None, topics }
    }

    // ---- Groups ----

    pub(super) fn list(&self, list: &ListGroups) -> ListedGroups {
        let passes = |filter: &[std::sync::Arc<str>], word: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(word))
        };
        let with_entry = self.groups.iter().map(|(id, group)| group.list(id));
        let simple = self.offsets.group_ids().filter(|id| !self.groups.contains(id));
        let simple = simple.map(|id| ListedGroup {
            group: id.clone(),
            protocol_type: std::sync::Arc::default(),
            state: SIMPLE_GROUP_STATE,
            group_type: classic::GROUP_TYPE,
        });
        let groups = with_entry
            .chain(simple)
            .filter(|group| {
                passes(&list.states, group.state) && passes(&list.types, group.group_type)
            })
            .collect();
        ListedGroups { error: ErrorCode::None, groups }
    }

    /// Describes each group once, even if it is named twice.
    pub(super) fn describe(&self, step: &Step<'_>, ids: &[GroupId]) -> Vec<DescribedGroup> {
        if ids.len() > step.config.call_items_max {
            let refused = |id| DescribedGroup::refused(id, ErrorCode::InvalidRequest);
            return ids.iter().map(refused).collect();
        }
        let ids: BTreeSet<&GroupId> = ids.iter().collect();
        ids.into_iter().map(|id| self.describe_one(id)).collect()
    }

    fn describe_one(&self, id: &GroupId) -> DescribedGroup {
        match self.groups.get(id) {
            Some(AnyGroup::Classic(group)) => group.describe(),
            None if self.offsets.has(id) => DescribedGroup {
                error: ErrorCode::None,
                state: SIMPLE_GROUP_STATE,
                ..DescribedGroup::refused(id, ErrorCode::None)
            },
            Some(_) => DescribedGroup {
                error_message: Some(format!("Group {id} is not a classic group.")),
                ..DescribedGroup::refused(id, ErrorCode::GroupIdNotFound)
            },
            None => DescribedGroup {
                error_message: Some(format!("Group {id} not found.")),
                ..DescribedGroup::refused(id, ErrorCode::GroupIdNotFound)
            },
        }
    }

    /// Deletes each group once, even if it is named twice.
    pub(super) fn delete(
        &mut self,
        step: &mut Step<'_>,
        ids: Vec<GroupId>,
    ) -> Vec<(GroupId, ErrorCode)> {
        if ids.len() > step.config.call_items_max {
            return ids.into_iter().map(|id| (id, ErrorCode::InvalidRequest)).collect();
        }
        let ids: BTreeSet<GroupId> = ids.into_iter().collect();
        ids.into_iter()
            .map(|id| {
                let error = self.delete_one(step, &id).err().unwrap_or(ErrorCode::None);
                (id, error)
            })
            .collect()
    }

    fn delete_one(&mut self, step: &mut Step<'_>, id: &GroupId) -> Result<(), ErrorCode> {
        match self.groups.get_mut(id) {
            Some(group) => group.delete()?,
            None if self.offsets.has(id) => check_may_forget(step, id)?,
            None => return Err(ErrorCode::GroupIdNotFound),
        }
        self.offsets.delete_group(step, id);
        self.remove_group(step, id);
        Ok(())
    }
}

/// For a group that only has offsets. Without those of a queue's bookkeeping, every dead letter would be pending again.
fn check_may_forget(step: &Step<'_>, id: &GroupId) -> Result<(), ErrorCode> {
    if step.topics.is_bookkeeping(id) { Err(ErrorCode::PolicyViolation) } else { Ok(()) }
}

fn check_size(step: &Step<'_>, commit: &CommitOffsets) -> Result<(), ErrorCode> {
    if commit.group.as_str().len() > ID_BYTES_MAX {
        return Err(ErrorCode::InvalidGroupId);
    }
    let partitions: usize = commit.topics.iter().map(|topic| topic.partitions.len()).sum();
    if partitions > step.config.call_partitions_max {
        return Err(ErrorCode::InvalidCommitOffsetSize);
    }
    Ok(())
}
