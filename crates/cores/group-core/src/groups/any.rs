//! A group of any type, and the operations common to all.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_types::{ErrorCode, GroupId, MemberId, Moment, TopicName};

use crate::Token;
use crate::offsets::Expiry;
use crate::record::Record;
use crate::request::{CommitOffsets, FetchOffsets};
use crate::response::ListedGroup;
use crate::step::Step;
use crate::{classic, consumer, share, streams};

#[derive(Debug)]
pub(crate) enum AnyGroup {
    Classic(classic::Group),
    Consumer(consumer::Group),
    Share(share::Group),
    Streams(streams::Group),
}

impl AnyGroup {
    pub(super) fn start(&mut self, step: &mut Step<'_>) {
        match self {
            Self::Classic(group) => group.start(step),
            Self::Consumer(group) => group.start(step),
            Self::Share(group) => group.start(step),
            Self::Streams(group) => group.start(step),
        }
    }

    pub(super) fn handle_deadline(&mut self, step: &mut Step<'_>) {
        match self {
            Self::Classic(group) => group.handle_deadline(step),
            Self::Consumer(group) => group.handle_deadline(step),
            Self::Share(group) => group.handle_deadline(step),
            Self::Streams(group) => group.handle_deadline(step),
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        match self {
            Self::Classic(group) => group.next_deadline(),
            Self::Consumer(group) => group.next_deadline(),
            Self::Share(group) => group.next_deadline(),
            Self::Streams(group) => group.next_deadline(),
        }
    }

    /// Clients of the classic protocol see the metadata themselves.
    pub(super) fn metadata_changed(&mut self) {
        match self {
            Self::Classic(_) | Self::Share(_) => {}
            Self::Consumer(group) => group.metadata_changed(),
            Self::Streams(group) => group.metadata_changed(),
        }
    }

    /// Heartbeats of the consumer protocol are answered at once.
    pub(super) fn cancel(&mut self, token: Token) {
        match self {
            Self::Classic(group) => group.cancel(token),
            Self::Consumer(_) | Self::Share(_) | Self::Streams(_) => {}
        }
    }

    /// Whether the group can be dropped without a record.
    pub(super) fn is_forgettable(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_forgettable(),
            Self::Consumer(_) | Self::Share(_) | Self::Streams(_) => false,
        }
    }

    /// Whether the group has neither members nor pending member ids. A share group is in use until it is deleted.
    pub(super) fn is_unused(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_unused(),
            Self::Consumer(group) => group.is_empty(),
            Self::Streams(group) => group.members.is_empty(),
            Self::Share(_) => false,
        }
    }

    /// Whether the group takes the protocol of its next member. It keeps its offsets.
    pub(crate) fn may_change_type(&self) -> bool {
        !matches!(self, Self::Share(_)) && self.member_count() == 0
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.member_count(),
            Self::Consumer(group) => group.member_count(),
            Self::Share(group) => group.member_count(),
            Self::Streams(group) => group.members.len(),
        }
    }

    // ---- Orphans ----

    pub(super) fn for_each_member(&self, visit: impl FnMut(&MemberId)) {
        match self {
            Self::Classic(group) => group.member_ids().for_each(visit),
            Self::Consumer(group) => group.member_ids().for_each(visit),
            // Nobody waits for the partitions of such a member.
            Self::Share(_) => {}
            // A gateway is never a member of a streams group.
            Self::Streams(_) => {}
        }
    }

    pub(super) fn has_dynamic_member(&self, id: &MemberId) -> bool {
        match self {
            Self::Classic(group) => group.has_dynamic_member(id),
            Self::Consumer(group) => group.has_dynamic_member(id),
            Self::Share(_) | Self::Streams(_) => false,
        }
    }

    /// Whether a member, other than the orphans, has nothing to read.
    pub(super) fn waits_for_partitions(&self, is_orphan: impl Fn(&MemberId) -> bool) -> bool {
        match self {
            Self::Classic(group) => group.is_collecting_joins(),
            Self::Consumer(group) => group.idle_members().any(|id| !is_orphan(id)),
            Self::Share(_) | Self::Streams(_) => false,
        }
    }

    pub(super) fn remove_members(&mut self, ids: &BTreeSet<MemberId>, step: &mut Step<'_>) {
        match self {
            Self::Classic(group) => group.remove_members(ids, step),
            Self::Consumer(group) => group.remove_members(ids, step),
            Self::Share(_) | Self::Streams(_) => {}
        }
    }

    // ---- Offsets ----

    pub(super) fn check_commit(
        &mut self,
        step: &Step<'_>,
        commit: &CommitOffsets,
    ) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_commit(step, commit),
            Self::Consumer(group) => group.members.check_commit(commit),
            Self::Streams(group) => group.members.check_commit(commit),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// A fetch from a classic group names no epoch, so any caller may read.
    pub(super) fn check_fetch(&self, fetch: &FetchOffsets) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(_) | Self::Share(_) => Ok(()),
            Self::Consumer(group) => group.members.check_fetch(fetch),
            Self::Streams(group) => group.members.check_fetch(fetch),
        }
    }

    pub(super) fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_offset_delete(),
            // The caller checks each topic, and refuses subscribed ones.
            Self::Consumer(_) | Self::Streams(_) => Ok(()),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    pub(super) fn is_subscribed(&self, topic: &TopicName) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
            Self::Streams(group) => group.is_subscribed_to(topic),
            Self::Share(_) => false,
        }
    }

    /// The topics that the members are known to subscribe to. A share group keeps track of its topics itself.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<&TopicName> {
        match self {
            Self::Classic(group) => group.subscribed_topics().collect(),
            Self::Consumer(group) => group.subscribed_topics(),
            Self::Streams(group) => group.subscribed_topics(),
            Self::Share(_) => BTreeSet::new(),
        }
    }

    pub(super) fn expiry(&self) -> Expiry {
        match self {
            Self::Classic(group) => group.expiry(),
            Self::Consumer(group) => group.expiry(),
            Self::Streams(group) => group.expiry(),
            Self::Share(_) => Expiry::SinceCommit,
        }
    }

    // ---- The group itself ----

    pub(super) fn list(&self, id: &GroupId) -> ListedGroup {
        let (name, state) = match self {
            Self::Classic(group) => return group.list(),
            Self::Share(group) => return group.list(),
            Self::Consumer(group) => ("consumer", group.state()),
            Self::Streams(group) => ("streams", group.state()),
        };
        let (group, protocol_type) = (id.clone(), Arc::from(name));
        ListedGroup { group, protocol_type, state: state.into_str(), group_type: name }
    }

    /// Checks that the group may be deleted. After success the caller must remove it.
    pub(super) fn delete(&mut self) -> Result<(), ErrorCode> {
        let is_empty = self.member_count() == 0;
        match self {
            Self::Classic(group) => group.delete(),
            _ if is_empty => Ok(()),
            _ => Err(ErrorCode::NonEmptyGroup),
        }
    }

    /// The records that delete the group.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<Record> {
        match self {
            Self::Classic(group) if group.is_stored() => vec![Record::Group(id.clone(), None)],
            Self::Classic(_) => Vec::new(),
            Self::Consumer(group) => group.tombstones(),
            Self::Streams(group) => group.tombstones(),
            Self::Share(group) => group.tombstones(),
        }
    }
}
