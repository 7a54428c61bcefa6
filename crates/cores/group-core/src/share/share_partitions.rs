//! The stored share-partitions of a share group. Each consists of a head record and its blocks.
//!
//! A share-partition has one writer: the leader that loaded it last, and therefore knows its id. A long append can break off after any
//! record, so each change writes its records in an order in which every prefix is safe.
//!
//! When a group first uses a topic, the topic's last partition gets a head. A partition beyond the last head was therefore added later, and
//! the group reads it from its first record (KAFKA-20742). So it does in a topic that was created again: see `topic_names.rs`.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_share_core::{BLOCK_OFFSETS, Block};
use thalweg_types::{
    ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid,
};

use super::{Group, Position, Response, Store};
use crate::Refusal;
use crate::record::{Head, ShareRecord};
use crate::step::Step;
use crate::topics::Topics;

const NO_HEAD: Head = Head {
    id: Uuid::ZERO,
    leader_epoch: LeaderEpoch::NONE,
    sequence: 0,
    frontier: Offset::NONE,
    frontier_epoch: LeaderEpoch::NONE,
};

const ADDED_HEAD: Head = Head { frontier: Offset::ZERO, ..NO_HEAD };

#[derive(Debug, Default)]
pub(super) struct StoredSharePartition {
    /// `None` if a deletion broke off.
    pub(super) head: Option<Head>,
    blocks: BTreeMap<i64, Block>,
    /// Whether the last cleanup did not find its topic.
    was_missed: bool,
}

impl StoredSharePartition {
    pub(super) fn set_block(&mut self, index: i64, block: Option<Block>) {
        match block {
            Some(block) => self.blocks.insert(index, block),
            None => self.blocks.remove(&index),
        };
    }

    /// The head goes first: without their blocks, unfinished records would pass for finished.
    pub(super) fn tombstones(&self, at: TopicIdPartition) -> impl Iterator<Item = ShareRecord> {
        let blocks = self.blocks.keys().map(move |index| ShareRecord::Block(at, *index, None));
        [ShareRecord::Head(at, None)].into_iter().chain(blocks)
    }
}

impl Group {
    /// Removes the share-partitions of deleted topics, and returns the number of tombstones. This node's metadata may be older than a
    /// share-partition, so a topic must be missing at two cleanups in a row.
    pub(crate) fn purge_share_partitions(&mut self, step: &mut Step<'_>) -> usize {
        self.tidy_names(step);
        let topics = step.topics;
        self.remove_share_partitions(step, |at, share_partition| {
            let may_return = topics.renamed().is_some_and(|it| it.contains_key(&at.topic_id));
            let is_missing = topics.name_of(at.topic_id).is_none() && !may_return;
            std::mem::replace(&mut share_partition.was_missed, is_missing) && is_missing
        })
    }

    pub(super) fn load(
        &mut self,
        at: TopicIdPartition,
        leader_epoch: LeaderEpoch,
        id: Uuid,
        step: &mut Step<'_>,
    ) -> Result<Response, Refusal> {
        self.note_partitions(at, step);
        let before = self.head(at);
        if leader_epoch < before.leader_epoch && !mutant!(Mutant::M52) {
            let message =
                format!("the leader of epoch {} has taken over the partition", before.leader_epoch);
            return Err(Refusal::new(ErrorCode::FencedLeaderEpoch, message));
        }
        // Remove the records that an interrupted store has left beyond the frontier.
        self.truncate(at, before.frontier, step);
        let head = Head { id, leader_epoch, sequence: 0, ..before };
        self.emit(step, ShareRecord::Head(at, Some(head)));
        self.note_name(at.topic_id, step);
        Ok(self.read(at))
    }

    pub(super) fn read(&self, at: TopicIdPartition) -> Response {
        let blocks = self.blocks(at).map(|(index, block)| (*index, block.clone()));
        Response::Loaded(self.head(at), blocks.collect())
    }

    /// The blocks go first: the new frontier would finish the records that they lack.
    pub(super) fn store(
        &mut self,
        Store { at, id, sequence, changes }: Store,
        step: &mut Step<'_>,
    ) -> ErrorCode {
        let before = self.head(at);
        if id != before.id && !mutant!(Mutant::M51) || before == NO_HEAD {
            return ErrorCode::FencedStateEpoch;
        }
        if sequence == before.sequence || sequence < before.sequence && !mutant!(Mutant::M53) {
            return ErrorCode::None;
        }
        let head = Head {
            sequence,
            frontier: changes.frontier,
            frontier_epoch: before.leader_epoch,
            ..before
        };
        if mutant!(Mutant::M54) {
            self.emit(step, ShareRecord::Head(at, Some(head)));
        }
        for (index, block) in changes.blocks {
            self.store_block(at, index, block, step);
        }
        self.emit(step, ShareRecord::Head(at, Some(head)));
        ErrorCode::None
    }

    /// The head goes first, because its new id stops the leader's stores. Records that are waiting for their dead letter still get it,
    /// unless the reset makes them deliverable again (Q4).
    pub(super) fn reset(
        &mut self,
        at: TopicIdPartition,
        frontier: Offset,
        id: Uuid,
        step: &mut Step<'_>,
    ) {
        self.note_partitions(at, step);
        let (before, frontier) = (self.head(at), frontier.max(Offset::NONE));
        // This epoch lets the next leader notice if an unclean leader election has put other records below the frontier.
        let frontier_epoch = step.topics.leader_epoch(at).filter(|_| frontier != Offset::NONE);
        let head = Head {
            id,
            leader_epoch: before.leader_epoch,
            sequence: 0,
            frontier,
            frontier_epoch: frontier_epoch.unwrap_or(LeaderEpoch::NONE),
        };
        self.emit(step, ShareRecord::Head(at, Some(head)));
        self.note_name(at.topic_id, step);
        self.truncate(at, frontier.min(before.frontier), step);
        let dead_lettering: Vec<_> =
            self.blocks(at).map(|(index, block)| (*index, block.dead_lettering())).collect();
        dead_lettering
            .into_iter()
            .for_each(|(index, block)| self.store_block(at, index, block, step));
    }

    pub(super) fn has_position(&self, at: TopicIdPartition) -> bool {
        self.head(at).frontier != Offset::NONE
    }

    /// Returns the number of tombstones.
    pub(super) fn remove_share_partitions(
        &mut self,
        step: &mut Step<'_>,
        mut is_gone: impl FnMut(TopicIdPartition, &mut StoredSharePartition) -> bool,
    ) -> usize {
        let mut tombstones = Vec::new();
        for (at, share_partition) in &mut self.share_partitions {
            if is_gone(*at, share_partition) {
                tombstones.extend(share_partition.tombstones(*at));
            }
        }
        let count = tombstones.len();
        tombstones.into_iter().for_each(|record| self.emit(step, record));
        count
    }

    /// The positions include those of added partitions that no leader has loaded yet.
    pub(super) fn positions(&self, topics: &dyn Topics) -> Vec<Position> {
        let position = |at: TopicIdPartition, head: Head| {
            let Head { frontier, leader_epoch, .. } = head;
            let first = self.blocks(at).find_map(|(index, block)| {
                Some(index * BLOCK_OFFSETS + i64::from(block.runs().first()?.first))
            });
            Some(Position {
                topic: topics.name_of(at.topic_id).filter(|_| frontier != Offset::NONE)?,
                at,
                leader_epoch,
                start: first.map_or(frontier, |first| frontier.min(Offset(first))),
                frontier,
                unfinished: self.blocks(at).map(|(_, block)| block.record_count()).sum(),
            })
        };
        let mut positions = Vec::new();
        for &at in self.share_partitions.keys() {
            positions.extend(position(at, self.head(at)));
            if self.last_head(at.topic_id) == Some(at.partition.0) {
                let added = at.partition.0 + 1..partition_count(topics, at.topic_id);
                positions.extend(added.filter_map(|it| position(sibling(at, it), ADDED_HEAD)));
            }
        }
        let named = self.topic_names.keys().filter_map(|name| topics.topic(name.as_str()));
        for topic in named.filter(|topic| self.last_head(topic.id).is_none()) {
            let at = |it| TopicIdPartition { topic_id: topic.id, partition: PartitionIndex(it) };
            positions.extend((0..topic.partitions).filter_map(|it| position(at(it), ADDED_HEAD)));
        }
        positions
    }

    pub(super) fn change_share_partition(
        &mut self,
        at: TopicIdPartition,
        change: impl FnOnce(&mut StoredSharePartition),
    ) {
        let share_partition = self.share_partitions.entry(at).or_default();
        change(share_partition);
        if share_partition.head.is_none() && share_partition.blocks.is_empty() {
            self.share_partitions.remove(&at);
        }
    }

    /// On the first use of a topic, marks its last partition. Later, writes heads for the partitions that were added, up to this one. They
    /// are written in ascending order, so after an interruption the rest are still beyond the last head.
    fn note_partitions(&mut self, at: TopicIdPartition, step: &mut Step<'_>) {
        let is_created_again = || self.known_name(at.topic_id, step.topics).is_some();
        let Some(last) = self.last_head(at.topic_id).or_else(|| is_created_again().then_some(-1))
        else {
            let last = partition_count(step.topics, at.topic_id) - 1;
            if last > at.partition.0 {
                self.emit(step, ShareRecord::Head(sibling(at, last), Some(NO_HEAD)));
            }
            return;
        };
        for index in last + 1..=at.partition.0 {
            self.emit(step, ShareRecord::Head(sibling(at, index), Some(ADDED_HEAD)));
        }
    }

    fn last_head(&self, topic_id: TopicId) -> Option<i32> {
        let at = |index| TopicIdPartition { topic_id, partition: PartitionIndex(index) };
        let mut share_partitions = self.share_partitions.range(at(0)..=at(i32::MAX));
        share_partitions
            .rfind(|(_, share_partition)| share_partition.head.is_some())
            .map(|(at, _)| at.partition.0)
    }

    fn head(&self, at: TopicIdPartition) -> Head {
        self.share_partitions
            .get(&at)
            .and_then(|share_partition| share_partition.head)
            .unwrap_or(NO_HEAD)
    }

    fn blocks(&self, at: TopicIdPartition) -> impl Iterator<Item = (&i64, &Block)> {
        self.share_partitions
            .get(&at)
            .into_iter()
            .flat_map(|share_partition| &share_partition.blocks)
    }

    /// Most blocks are finished before they are ever stored, and those need no tombstone.
    fn store_block(&mut self, at: TopicIdPartition, index: i64, block: Block, step: &mut Step<'_>) {
        let block = Some(block).filter(|block| !block.is_empty());
        if self
            .share_partitions
            .get(&at)
            .and_then(|share_partition| share_partition.blocks.get(&index))
            != block.as_ref()
        {
            self.emit(step, ShareRecord::Block(at, index, block));
        }
    }

    /// Drops the stored records from `end` on.
    fn truncate(&mut self, at: TopicIdPartition, end: Offset, step: &mut Step<'_>) {
        let reaching = self.blocks(at).filter(|(index, _)| **index >= end.0 / BLOCK_OFFSETS);
        for (index, mut block) in
            reaching.map(|(index, block)| (*index, block.clone())).collect::<Vec<_>>()
        {
            block.truncate(end.0 - index * BLOCK_OFFSETS);
            self.store_block(at, index, block, step);
        }
    }
}

fn sibling(at: TopicIdPartition, index: i32) -> TopicIdPartition {
    TopicIdPartition { partition: PartitionIndex(index), ..at }
}

fn partition_count(topics: &dyn Topics, id: TopicId) -> i32 {
    topics.name_of(id).and_then(|name| topics.topic(name.as_str())).map_or(0, |it| it.partitions)
}
