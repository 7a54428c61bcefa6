//! The stored windows of a share group.
//!
//! A window has one writer: the leader that loaded it last, and so knows its id. A long append can break off after any record. So each
//! change writes its records in an order in which every beginning loses nothing.
//!
//! When a group meets a topic, its last partition gets a head. So a partition beyond the last head was added later, and the group reads it
//! from its first record (KAFKA-20742).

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
pub(super) struct StoredWindow {
    /// `None` if a deletion broke off.
    pub(super) head: Option<Head>,
    blocks: BTreeMap<i64, Block>,
    /// Whether the last cleanup did not find its topic.
    was_missed: bool,
}

impl StoredWindow {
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
    /// Removes the windows of deleted topics, and returns the number of tombstones. This node's metadata may be older than a window, so a
    /// topic must be missing at two cleanups in a row.
    pub(crate) fn purge_windows(&mut self, step: &mut Step<'_>) -> usize {
        let topics = step.topics;
        self.remove_windows(step, |at, window| {
            let may_return = topics.renamed().is_some_and(|it| it.contains_key(&at.topic_id));
            let is_missing = topics.name_of(at.topic_id).is_none() && !may_return;
            std::mem::replace(&mut window.was_missed, is_missing) && is_missing
        })
    }

    pub(super) fn load(
        &mut self,
        at: TopicIdPartition,
        leader_epoch: LeaderEpoch,
        id: Uuid,
        step: &mut Step<'_>,
    ) -> Result<Response, Refusal> {
        self.meet(at, step);
        let before = self.head(at);
        if leader_epoch < before.leader_epoch && !mutant!(Mutant::M52) {
            let message =
                format!("the leader of epoch {} has taken over the partition", before.leader_epoch);
            return Err(Refusal::new(ErrorCode::FencedLeaderEpoch, message));
        }
        // What a store that broke off has left beyond the frontier.
        self.truncate(at, before.frontier, step);
        let head = Head { id, leader_epoch, sequence: 0, ..before };
        self.emit(step, ShareRecord::Head(at, Some(head)));
        Ok(Response::Loaded(
            head,
            self.blocks(at).map(|(index, block)| (*index, block.clone())).collect(),
        ))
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

    /// The head goes first, because its new id stops the leader's stores. Dying records that are not delivered again keep their right to a
    /// letter (Q4).
    pub(super) fn reset(
        &mut self,
        at: TopicIdPartition,
        frontier: Offset,
        id: Uuid,
        step: &mut Step<'_>,
    ) {
        self.meet(at, step);
        let (before, frontier) = (self.head(at), frontier.max(Offset::NONE));
        // With it, the next leader notices if an unclean election has put other records below the frontier.
        let frontier_epoch = step.topics.leader_epoch(at).filter(|_| frontier != Offset::NONE);
        let head = Head {
            id,
            leader_epoch: before.leader_epoch,
            sequence: 0,
            frontier,
            frontier_epoch: frontier_epoch.unwrap_or(LeaderEpoch::NONE),
        };
        self.emit(step, ShareRecord::Head(at, Some(head)));
        self.truncate(at, frontier.min(before.frontier), step);
        let dying: Vec<_> = self.blocks(at).map(|(index, block)| (*index, block.dying())).collect();
        dying.into_iter().for_each(|(index, block)| self.store_block(at, index, block, step));
    }

    pub(super) fn has_position(&self, at: TopicIdPartition) -> bool {
        self.head(at).frontier != Offset::NONE
    }

    /// Returns the number of tombstones.
    pub(super) fn remove_windows(
        &mut self,
        step: &mut Step<'_>,
        mut is_gone: impl FnMut(TopicIdPartition, &mut StoredWindow) -> bool,
    ) -> usize {
        let mut tombstones = Vec::new();
        for (at, window) in &mut self.windows {
            if is_gone(*at, window) {
                tombstones.extend(window.tombstones(*at));
            }
        }
        let count = tombstones.len();
        tombstones.into_iter().for_each(|record| self.emit(step, record));
        count
    }

    /// With the added partitions that no leader has loaded yet.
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
        for &at in self.windows.keys() {
            positions.extend(position(at, self.head(at)));
            if self.last_head(at.topic_id) == Some(at.partition.0) {
                let added = at.partition.0 + 1..partition_count(topics, at.topic_id);
                positions.extend(added.filter_map(|it| position(beside(at, it), ADDED_HEAD)));
            }
        }
        positions
    }

    pub(super) fn change_window(
        &mut self,
        at: TopicIdPartition,
        change: impl FnOnce(&mut StoredWindow),
    ) {
        let window = self.windows.entry(at).or_default();
        change(window);
        if window.head.is_none() && window.blocks.is_empty() {
            self.windows.remove(&at);
        }
    }

    /// Notes which partitions the topic has, or which were added up to this one. Heads ascend, so a break leaves the rest beyond the last.
    fn meet(&mut self, at: TopicIdPartition, step: &mut Step<'_>) {
        let Some(last) = self.last_head(at.topic_id) else {
            let last = partition_count(step.topics, at.topic_id) - 1;
            if last > at.partition.0 {
                self.emit(step, ShareRecord::Head(beside(at, last), Some(NO_HEAD)));
            }
            return;
        };
        for index in last + 1..=at.partition.0 {
            self.emit(step, ShareRecord::Head(beside(at, index), Some(ADDED_HEAD)));
        }
    }

    fn last_head(&self, topic_id: TopicId) -> Option<i32> {
        let at = |index| TopicIdPartition { topic_id, partition: PartitionIndex(index) };
        let mut windows = self.windows.range(at(0)..=at(i32::MAX));
        windows.rfind(|(_, window)| window.head.is_some()).map(|(at, _)| at.partition.0)
    }

    fn head(&self, at: TopicIdPartition) -> Head {
        self.windows.get(&at).and_then(|window| window.head).unwrap_or(NO_HEAD)
    }

    fn blocks(&self, at: TopicIdPartition) -> impl Iterator<Item = (&i64, &Block)> {
        self.windows.get(&at).into_iter().flat_map(|window| &window.blocks)
    }

    /// Most blocks are finished before they are ever stored, and those need no tombstone.
    fn store_block(&mut self, at: TopicIdPartition, index: i64, block: Block, step: &mut Step<'_>) {
        let block = Some(block).filter(|block| !block.is_empty());
        if self.windows.get(&at).and_then(|window| window.blocks.get(&index)) != block.as_ref() {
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

fn beside(at: TopicIdPartition, index: i32) -> TopicIdPartition {
    TopicIdPartition { partition: PartitionIndex(index), ..at }
}

fn partition_count(topics: &dyn Topics, id: TopicId) -> i32 {
    topics.name_of(id).and_then(|name| topics.topic(name.as_str())).map_or(0, |it| it.partitions)
}
