//! The stored windows of a share group.
//!
//! A window has one writer: the leader that loaded it last, and so knows its id. A long append can break off after any record. So each
//! change writes its records in an order in which every beginning loses nothing.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_share_core::{BLOCK_OFFSETS, Block};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition, Uuid};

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

    /// The head goes first, because its new id stops the leader's stores.
    pub(super) fn reset(
        &mut self,
        at: TopicIdPartition,
        frontier: Offset,
        id: Uuid,
        step: &mut Step<'_>,
    ) {
        let head = Head {
            id,
            leader_epoch: self.head(at).leader_epoch,
            frontier: frontier.max(Offset::NONE),
            ..NO_HEAD
        };
        self.emit(step, ShareRecord::Head(at, Some(head)));
        self.truncate(at, Offset::ZERO, step);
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

    pub(super) fn positions(&self, topics: &dyn Topics) -> Vec<Position> {
        let position = |(at, window): (&TopicIdPartition, &StoredWindow)| {
            let Head { frontier, leader_epoch, .. } =
                window.head.filter(|head| head.frontier != Offset::NONE)?;
            let first = window.blocks.iter().find_map(|(index, block)| {
                Some(index * BLOCK_OFFSETS + i64::from(block.runs().first()?.first))
            });
            Some(Position {
                topic: topics.name_of(at.topic_id)?,
                at: *at,
                leader_epoch,
                start: first.map_or(frontier, |first| frontier.min(Offset(first))),
                frontier,
                unfinished: window.blocks.values().map(Block::record_count).sum(),
            })
        };
        self.windows.iter().filter_map(position).collect()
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
