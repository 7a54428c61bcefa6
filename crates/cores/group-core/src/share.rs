//! Share groups (KIP-932). Every member is assigned every partition of its topics, so only the members and the group's epoch are stored.
//!
//! The leaders of those partitions hand out the records, and store their share-partitions here: see `share/share_partitions.rs`.

mod calls;
mod members;
mod share_partitions;
#[cfg(test)]
mod tests;
mod topic_names;

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_share_core::{Block, Changes};
use thalweg_types::{
    ErrorCode, GroupEpoch, GroupId, LeaderEpoch, MemberEpoch, MemberId, Moment, Offset, TopicId,
    TopicIdPartition, TopicName, Uuid,
};

use crate::alarm::Alarm;
use crate::record::{Head, Record, ShareRecord};
use crate::response::{ConsumerHeartbeatAnswer, ListedGroup};
use crate::step::Step;
use members::Member;
use share_partitions::StoredSharePartition;

/// The group type and the protocol type that ListGroups shows.
const GROUP_TYPE: &str = "share";

/// A call about one share group.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    Heartbeat(Heartbeat),
    /// A leader takes over a share-partition. Unless the call requires it to exist, a missing share-partition or group is created.
    Load {
        at: TopicIdPartition,
        leader_epoch: LeaderEpoch,
        must_exist: bool,
    },
    /// Returns a share-partition as it is stored, and changes nothing.
    Read(TopicIdPartition),
    Store(Vec<Store>),
    DescribeOffsets,
    /// Sets new frontiers. All records below them are finished, except those that are waiting for their dead letter. Creates the group if
    /// it is missing.
    AlterOffsets(Vec<(TopicIdPartition, Offset)>),
    DeleteOffsets(Vec<TopicId>),
}

/// ShareGroupHeartbeat. `None` means unchanged.
#[derive(Debug, Clone, PartialEq)]
pub struct Heartbeat {
    pub member: MemberId,
    /// 0 joins, -1 leaves.
    pub member_epoch: MemberEpoch,
    pub rack: Option<Arc<str>>,
    pub subscribed_names: Option<Vec<TopicName>>,
}

/// What a leader has changed in one share-partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Store {
    pub at: TopicIdPartition,
    pub id: Uuid,
    pub sequence: i64,
    pub changes: Changes,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    Heartbeat(ConsumerHeartbeatAnswer),
    Loaded(Head, Vec<(i64, Block)>),
    /// The positions of the share-partitions that have one, and whose topic exists.
    Offsets(Vec<Position>),
    /// For a change: one code for each of its items, in order.
    Codes(Vec<ErrorCode>),
}

/// How far a group has come in one partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Position {
    pub topic: TopicName,
    pub at: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    /// The oldest unfinished offset, or else the frontier.
    pub start: Offset,
    pub frontier: Offset,
    /// The number of unfinished records below the frontier.
    pub unfinished: i64,
}

#[derive(Debug)]
pub(crate) struct Group {
    id: GroupId,
    epoch: GroupEpoch,
    /// Of the subscribed topics in this epoch, or 0 if that is not known.
    topics_hash: i64,
    members: BTreeMap<MemberId, Member>,
    share_partitions: BTreeMap<TopicIdPartition, StoredSharePartition>,
    /// Each with the time since which the cleanup has found no such topic.
    topic_names: BTreeMap<TopicName, Option<Moment>>,
    alarm: Alarm,
}

impl Group {
    fn new(id: GroupId) -> Self {
        Self {
            id,
            epoch: GroupEpoch(0),
            topics_hash: 0,
            members: BTreeMap::new(),
            share_partitions: BTreeMap::new(),
            topic_names: BTreeMap::new(),
            alarm: Alarm::default(),
        }
    }

    pub(crate) fn list(&self) -> ListedGroup {
        ListedGroup {
            group: self.id.clone(),
            protocol_type: GROUP_TYPE.into(),
            state: self.state(),
            group_type: GROUP_TYPE,
        }
    }

    /// The tombstones that delete a group without members. The group's own record goes last.
    pub(crate) fn tombstones(&self) -> Vec<Record> {
        let share_partitions = self
            .share_partitions
            .iter()
            .flat_map(|(at, share_partition)| share_partition.tombstones(*at));
        let names = self.topic_names.keys().map(|name| ShareRecord::Topic(name.clone(), None));
        names
            .chain(share_partitions)
            .chain([ShareRecord::Group(None)])
            .map(|record| Record::Share(self.id.clone(), record))
            .collect()
    }

    fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// Changes the state, and queues the record that does the same at a replay.
    fn emit(&mut self, step: &mut Step<'_>, record: ShareRecord) {
        step.record(Record::Share(self.id.clone(), record.clone()));
        self.apply(record);
    }

    fn apply(&mut self, record: ShareRecord) {
        match record {
            ShareRecord::Group(Some(stored)) => (self.epoch, self.topics_hash) = stored,
            ShareRecord::Group(None) => {}
            ShareRecord::Member(id, Some(stored)) => {
                self.members.entry(id).or_default().stored = stored
            }
            ShareRecord::Member(id, None) => drop(self.members.remove(&id)),
            ShareRecord::Topic(name, Some(())) => drop(self.topic_names.insert(name, None)),
            ShareRecord::Topic(name, None) => drop(self.topic_names.remove(&name)),
            ShareRecord::Head(at, head) => {
                self.change_share_partition(at, |share_partition| share_partition.head = head)
            }
            ShareRecord::Block(at, index, block) => self
                .change_share_partition(at, |share_partition| {
                    share_partition.set_block(index, block)
                }),
        }
    }

    fn raise_epoch(&mut self, topics_hash: i64, step: &mut Step<'_>) {
        let epoch = GroupEpoch(self.epoch.0.saturating_add(1));
        self.emit(step, ShareRecord::Group(Some((epoch, topics_hash))));
    }
}
