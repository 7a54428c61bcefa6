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
use crate::{classic, consumer, share};

/// The group type and protocol type that ListGroups shows for consumer-protocol groups.
const CONSUMER_GROUP_TYPE: &str = "consumer";

#[derive(Debug)]
pub(crate) enum AnyGroup {
    Classic(classic::Group),
    Consumer(consumer::Group),
    Share(share::Group),
}

impl AnyGroup {
    pub(super) fn start(&mut self, step: &mut Step<'_>) {
        match self {
            Self::Classic(group) => group.start(step),
            Self::Consumer(group) => group.start(step),
            Self::Share(group) => group.start(step),
        }
    }

    pub(super) fn handle_deadline(&mut self, step: &mut Step<'_>) {
        match self {
            Self::Classic(group) => group.handle_deadline(step),
            Self::Consumer(group) => group.handle_deadline(step),
            Self::Share(group) => group.handle_deadline(step),
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        match self {
            Self::Classic(group) => group.next_deadline(),
            Self::Consumer(group) => group.next_deadline(),
            Self::Share(group) => group.next_deadline(),
        }
    }

    /// Clients of the classic protocol see the metadata themselves.
    pub(super) fn metadata_changed(&mut self) {
        match self {
            Self::Classic(_) | Self::Share(_) => {}
            Self::Consumer(group) => group.metadata_changed(),
        }
    }

    /// Heartbeats of the consumer protocol are answered at once.
    pub(super) fn cancel(&mut self, token: Token) {
        match self {
            Self::Classic(group) => group.cancel(token),
            Self::Consumer(_) | Self::Share(_) => {}
        }
    }

    /// Whether the group can be dropped without a record.
    pub(super) fn is_forgettable(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_forgettable(),
            Self::Consumer(_) | Self::Share(_) => false,
        }
    }

    /// Whether the group has neither members nor pending member ids. A share group is in use until it is deleted.
    pub(super) fn is_unused(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_unused(),
            Self::Consumer(group) => group.is_empty(),
            Self::Share(_) => false,
        }
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.member_count(),
            Self::Consumer(group) => group.member_count(),
            Self::Share(group) => group.member_count(),
        }
    }

    // ---- Orphans ----

    pub(super) fn for_each_member(&self, visit: impl FnMut(&MemberId)) {
        match self {
            Self::Classic(group) => group.member_ids().for_each(visit),
            Self::Consumer(group) => group.member_ids().for_each(visit),
            // Nobody waits for the partitions of such a member.
            Self::Share(_) => {}
        }
    }

    pub(super) fn has_dynamic_member(&self, id: &MemberId) -> bool {
        match self {
            Self::Classic(group) => group.has_dynamic_member(id),
            Self::Consumer(group) => group.has_dynamic_member(id),
            Self::Share(_) => false,
        }
    }

    /// Whether a member, other than the orphans, has nothing to read.
    pub(super) fn waits_for_partitions(&self, is_orphan: impl Fn(&MemberId) -> bool) -> bool {
        match self {
            Self::Classic(group) => group.is_collecting_joins(),
            Self::Consumer(group) => group.idle_members().any(|id| !is_orphan(id)),
            Self::Share(_) => false,
        }
    }

    pub(super) fn remove_members(&mut self, ids: &BTreeSet<MemberId>, step: &mut Step<'_>) {
        match self {
            Self::Classic(group) => group.remove_members(ids, step),
            Self::Consumer(group) => group.remove_members(ids, step),
            Self::Share(_) => {}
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
            Self::Consumer(group) => group.check_commit(commit),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// A fetch from a classic group names no epoch, so any caller may read.
    pub(super) fn check_fetch(&self, fetch: &FetchOffsets) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(_) | Self::Share(_) => Ok(()),
            Self::Consumer(group) => group.check_fetch(fetch),
        }
    }

    pub(super) fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_offset_delete(),
            // The caller checks each topic, and refuses subscribed ones.
            Self::Consumer(_) => Ok(()),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    pub(super) fn is_subscribed(&self, topic: &TopicName) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
            Self::Share(_) => false,
        }
    }

    /// The topics that the members are known to subscribe to. A share group keeps track of its topics itself.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<&TopicName> {
        match self {
            Self::Classic(group) => group.subscribed_topics().collect(),
            Self::Consumer(group) => group.subscribed_topics(),
            Self::Share(_) => BTreeSet::new(),
        }
    }

    pub(super) fn expiry(&self) -> Expiry {
        match self {
            Self::Classic(group) => group.expiry(),
            Self::Consumer(group) => group.expiry(),
            Self::Share(_) => Expiry::SinceCommit,
        }
    }

    // ---- The group itself ----

    pub(super) fn list(&self, id: &GroupId) -> ListedGroup {
        match self {
            Self::Classic(group) => group.list(),
            Self::Share(group) => group.list(),
            Self::Consumer(group) => ListedGroup {
                group: id.clone(),
                protocol_type: Arc::from(CONSUMER_GROUP_TYPE),
                state: group.state().name(),
                group_type: CONSUMER_GROUP_TYPE,
            },
        }
    }

    /// Checks that the group may be deleted. After success the caller must remove it.
    pub(super) fn delete(&mut self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.delete(),
            Self::Consumer(group) if group.is_empty() => Ok(()),
            Self::Share(group) if group.member_count() == 0 => Ok(()),
            Self::Consumer(_) | Self::Share(_) => Err(ErrorCode::NonEmptyGroup),
        }
    }

    /// The records that delete the group.
    pub(super) fn tombstones(&self, id: &GroupId) -> Vec<Record> {
        match self {
            Self::Classic(group) if group.is_stored() => vec![Record::Group(id.clone(), None)],
            Self::Classic(_) => Vec::new(),
            Self::Consumer(group) => group.tombstones(),
            Self::Share(group) => group.tombstones(),
        }
    }
}
