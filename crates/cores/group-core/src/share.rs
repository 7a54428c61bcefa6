//! Share groups (KIP-932). Every member is assigned every partition of its topics, so only the members and the group's epoch are stored.
//!
//! The leaders of those partitions hand out the records, and store their windows here: see `share/windows.rs`.

mod calls;
mod members;
#[cfg(test)]
mod tests;
mod windows;

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_share_core::{Block, Changes};
use thalweg_types::{
    ErrorCode, GroupEpoch, GroupId, LeaderEpoch, MemberEpoch, MemberId, Offset, TopicId,
    TopicIdPartition, TopicName, Uuid,
};

use crate::alarm::Alarm;
use crate::record::{Head, Record, ShareRecord};
use crate::response::{ConsumerHeartbeatAnswer, ListedGroup};
use crate::step::Step;
use members::Member;
use windows::StoredWindow;

/// The group type and the protocol type that ListGroups shows.
const GROUP_TYPE: &str = "share";

/// A call about one share group.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    Heartbeat(Heartbeat),
    /// A leader takes over a window. Unless that must exist, it is created if it is missing, and so is the group.
    Load {
        at: TopicIdPartition,
        leader_epoch: LeaderEpoch,
        must_exist: bool,
    },
    Store(Vec<Store>),
    DescribeOffsets,
    /// Sets new frontiers, below which everything but the dying records is finished. Creates the group if it is missing.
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

/// What a leader has changed in one window.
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
    /// Of the windows that have a position, and whose topic exists.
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
    /// Below the frontier.
    pub unfinished: i64,
}

#[derive(Debug)]
pub(crate) struct Group {
    id: GroupId,
    epoch: GroupEpoch,
    members: BTreeMap<MemberId, Member>,
    windows: BTreeMap<TopicIdPartition, StoredWindow>,
    alarm: Alarm,
}

impl Group {
    fn new(id: GroupId) -> Self {
        Self {
            id,
            epoch: GroupEpoch(0),
            members: BTreeMap::new(),
            windows: BTreeMap::new(),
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

    /// For a group without members. Its own record goes last.
    pub(crate) fn tombstones(&self) -> Vec<Record> {
        let windows = self.windows.iter().flat_map(|(at, window)| window.tombstones(*at));
        windows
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
            ShareRecord::Group(epoch) => self.epoch = epoch.unwrap_or(self.epoch),
            ShareRecord::Member(id, Some(stored)) => {
                self.members.entry(id).or_default().stored = stored
            }
            ShareRecord::Member(id, None) => drop(self.members.remove(&id)),
            ShareRecord::Head(at, head) => self.change_window(at, |window| window.head = head),
            ShareRecord::Block(at, index, block) => {
                self.change_window(at, |window| window.set_block(index, block))
            }
        }
    }

    fn raise_epoch(&mut self, step: &mut Step<'_>) {
        self.emit(step, ShareRecord::Group(Some(GroupEpoch(self.epoch.0.saturating_add(1)))));
    }
}
