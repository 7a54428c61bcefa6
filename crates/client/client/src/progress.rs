//! How far a consumer has come, in the form in which it is committed.

use std::collections::BTreeMap;

use thalweg_types::{
    GroupId, InstanceId, LeaderEpoch, MemberId, Offset, TopicId, TopicName, TopicPartition,
};

use crate::record::Record;

/// Offsets to commit, with the member in whose name they are committed.
///
/// A consumer makes one. Pass it to the consumer's `commit`, or to a transaction's `add_offsets`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    pub(crate) group: GroupId,
    /// Empty if the consumer chose its partitions itself.
    pub(crate) member_id: MemberId,
    /// The generation or the member epoch; -1 without a member.
    pub(crate) generation: i32,
    pub(crate) instance_id: Option<InstanceId>,
    /// The number of the consumer's latest assignment. A partition that was assigned again later is not committed.
    pub(crate) assignment: u64,
    /// Of the assigned topics, as far as the cluster has ids.
    pub(crate) topic_ids: BTreeMap<TopicName, TopicId>,
    pub(crate) offsets: BTreeMap<TopicPartition, Commit>,
}

/// What is committed for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Commit {
    /// The next offset to read.
    pub(crate) offset: Offset,
    /// Of the record before `offset`, if known.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) metadata: String,
}

impl Progress {
    /// The same member without any offset, to be filled with [`finish`](Self::finish) or [`set`](Self::set).
    #[must_use]
    pub fn cleared(mut self) -> Self {
        self.offsets.clear();
        self
    }

    /// Marks `record`, and everything before it in its partition, as finished.
    pub fn finish<K, V>(&mut self, record: &Record<K, V>) {
        let commit = Commit {
            offset: Offset(record.offset.0.saturating_add(1)),
            leader_epoch: record.leader_epoch,
            metadata: String::new(),
        };
        self.offsets.insert(record.partition.clone(), commit);
    }

    /// Sets the offset at which the group shall go on reading `partition`, and a text to store with it.
    pub fn set(&mut self, partition: TopicPartition, next: Offset, metadata: &str) {
        let commit =
            Commit { offset: next, leader_epoch: LeaderEpoch::NONE, metadata: metadata.to_owned() };
        self.offsets.insert(partition, commit);
    }

    /// Each partition with the next offset to read.
    pub fn offsets(&self) -> impl Iterator<Item = (&TopicPartition, Offset)> {
        self.offsets.iter().map(|(partition, commit)| (partition, commit.offset))
    }

    /// Whether there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }
}
