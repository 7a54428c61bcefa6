//! What the committed log says of groups: the generation or the members' epochs, who owns what, and what is committed.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_group_core::record::{
    AssignedPartitions, CurrentAssignment, GroupMetadata, MemberKey, StreamsRecord,
};
use thalweg_group_core::{Record, record};
use thalweg_types::{GroupId, MemberId};

use super::classic::read_share;
use super::consumer::partitions_of;
use super::streams::as_partitions;

#[derive(Debug, Default)]
pub(crate) struct View {
    groups: BTreeMap<GroupId, Group>,
    /// Every offset that was ever committed, by group and partition.
    offsets: BTreeMap<(GroupId, i32), Vec<i64>>,
}

/// As its last records say.
#[derive(Debug, Default)]
struct Group {
    classic: Option<GroupMetadata>,
    current: BTreeMap<MemberId, CurrentAssignment>,
    /// Those of `current` that speak the classic protocol.
    classic_members: BTreeSet<MemberId>,
    /// The last member that was given each partition, and in which epoch.
    given: BTreeMap<i32, (MemberId, i32)>,
}

/// Who has a partition, with the generation or epoch in which it has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) epoch: i32,
    pub(super) owns: BTreeSet<i32>,
}

impl View {
    /// Takes in the next record. What it breaks of G1 and G3 is told.
    pub(super) fn apply(&mut self, record: &Record) -> Result<(), String> {
        let Some(id) = record.group() else { return Ok(()) };
        let group = self.groups.entry(id.clone()).or_default();
        match record {
            Record::Group(_, metadata) => group.classic = metadata.clone(),
            Record::ConsumerMember(key, Some(member)) if member.classic.is_some() => {
                group.classic_members.insert(key.member.clone());
            }
            Record::CurrentAssignment(key, None) => {
                group.current.remove(&key.member);
            }
            Record::CurrentAssignment(key, Some(current)) => {
                let own = owned(current);
                let other = group.current.iter().find(|(member, other)| {
                    **member != key.member && !owned(other).is_disjoint(&own)
                });
                if let Some((other, theirs)) = other {
                    return Err(format!(
                        "G3: {} is given {own:?}, {other} has {:?}",
                        key.member,
                        owned(theirs)
                    ));
                }
                let before = group.current.get(&key.member).map(owned).unwrap_or_default();
                for partition in own.difference(&before) {
                    group.given.insert(*partition, (key.member.clone(), current.epoch.0));
                }
                group.current.insert(key.member.clone(), current.clone());
            }
            Record::Offset(key, value) => {
                let history = self.offsets.entry((key.group.clone(), key.partition.0)).or_default();
                let offset = value.as_ref().map_or(-1, |value| value.offset.0);
                let last = history.last().copied().unwrap_or(-1);
                history.push(offset);
                if offset < last {
                    return Err(format!(
                        "G1: {} {}: {offset} is committed after {last}",
                        key.group, key.partition
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Where a member is, if it is in the group.
    pub(super) fn place(&self, group: &GroupId, member: &MemberId) -> Option<Place> {
        let group = self.groups.get(group)?;
        if let Some(current) = group.current.get(member) {
            return Some(Place { epoch: current.epoch.0, owns: owned(current) });
        }
        let classic = group.classic.as_ref()?;
        let member = classic.members.iter().find(|known| known.member == *member)?;
        let owns = read_share(&member.assignment).unwrap_or_default();
        Some(Place { epoch: classic.generation.0, owns })
    }

    /// The epoch in which a member that speaks the consumer protocol was given a partition that nobody was given since.
    pub(super) fn given_in(
        &self,
        group: &GroupId,
        member: &MemberId,
        partition: i32,
    ) -> Option<i32> {
        let group = self.groups.get(group).filter(|group| group.current.contains_key(member))?;
        let (owner, epoch) = group.given.get(&partition)?;
        (owner == member && !group.classic_members.contains(member)).then_some(*epoch)
    }

    /// Whether the group goes by the consumer protocol, and this is one of its members.
    pub(super) fn has_by_heartbeat(&self, group: &GroupId, member: &MemberId) -> bool {
        self.groups
            .get(group)
            .and_then(|group| group.current.get(member))
            .is_some_and(|current| current.epoch.0 >= 0)
    }

    pub(super) fn has_been_committed(&self, group: &GroupId, partition: i32, offset: i64) -> bool {
        let history = self.offsets.get(&(group.clone(), partition));
        history.is_some_and(|history| history.contains(&offset))
    }

    /// What is committed now; `None` where nothing is.
    pub(super) fn committed(&self, group: &GroupId, partition: i32) -> Option<i64> {
        self.offsets.get(&(group.clone(), partition))?.last().copied()
    }
}

fn owned(current: &CurrentAssignment) -> BTreeSet<i32> {
    let of = |lists: &AssignedPartitions| partitions_of(lists);
    let mut owned = of(&current.assigned);
    owned.extend(of(&current.pending_revocation));
    owned
}

/// Reads a stored record as `group-core` does. `None`: not one of a group. Active tasks are judged as the partitions that they read.
pub(super) fn read(key: &bytes::Bytes, value: Option<&bytes::Bytes>) -> Option<Record> {
    Some(match record::decode(key, value).ok().flatten()? {
        Record::Streams(group, StreamsRecord::Current(member, current)) => {
            Record::CurrentAssignment(
                MemberKey { group, member },
                current.as_ref().map(as_partitions),
            )
        }
        record => record,
    })
}
