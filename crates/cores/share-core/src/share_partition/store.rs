//! Converts a share-partition to the blocks that are stored, and back.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::Offset;
use thalweg_types::coordination::Now;

use super::{Progress, SharePartition};
use crate::block::{BLOCK_OFFSETS, Block, StoredState};
use crate::config::ShareConfig;

/// The changes that bring the stored state up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    pub frontier: Offset,
    /// The full content of each changed block, by ascending index.
    pub blocks: Vec<(i64, Block)>,
}

impl SharePartition {
    /// Rebuilds a share-partition from its stored state. `log_end` is the offset at which this leader's log diverges from the log that the
    /// state was stored for. The state at and after that offset describes records that were truncated, so it is dropped.
    pub fn load(
        frontier: Offset,
        blocks: Vec<(i64, Block)>,
        log_end: Option<Offset>,
        config: &ShareConfig,
        now: Now,
    ) -> Self {
        let end =
            log_end.filter(|_| !mutant!(Mutant::M69)).map_or(frontier, |end| end.min(frontier));
        let mut share_partition =
            Self { frontier: end.0, stored_frontier: frontier.0, ..Self::default() };
        let mut truncated = Vec::new();
        for (index, mut block) in blocks {
            let base = index * BLOCK_OFFSETS;
            truncated.extend(block.truncate(end.0 - base).then_some(index));
            for run in block.runs() {
                for position in 0..run.count {
                    let progress = Progress {
                        key: run.keys.get(usize::from(position)).copied(),
                        deliveries: run.deliveries,
                    };
                    share_partition.restore(
                        base + i64::from(run.first + position),
                        progress,
                        &run.state,
                        config,
                        now,
                    );
                }
            }
        }
        share_partition.changed_blocks = truncated.into_iter().collect();
        share_partition
    }

    pub fn frontier(&self) -> Offset {
        Offset(self.frontier)
    }

    pub fn has_changes(&self) -> bool {
        !self.changed_blocks.is_empty() || self.frontier != self.stored_frontier
    }

    /// Returns the changes since the last call.
    pub fn take_changes(&mut self, config: &ShareConfig) -> Changes {
        self.stored_frontier = self.frontier;
        let indexes = std::mem::take(&mut self.changed_blocks).into_iter();
        Changes {
            frontier: self.frontier(),
            blocks: indexes.map(|index| (index, self.block(index, config))).collect(),
        }
    }

    /// A record that was stored as acquired gets a full lock duration, because the former leader may have just renewed its lock.
    fn restore(
        &mut self,
        offset: i64,
        progress: Progress,
        state: &StoredState,
        config: &ShareConfig,
        now: Now,
    ) {
        match state {
            StoredState::Available { due } => {
                self.make_available(offset, progress, due.filter(|_| !mutant!(Mutant::M65)))
            }
            StoredState::Acquired(_) if mutant!(Mutant::M62) => {
                self.make_available(offset, progress, None)
            }
            StoredState::Acquired(member_id) => self.mark_acquired(
                offset,
                progress,
                *member_id,
                now.moment.saturating_add_ms(config.lock_ms),
            ),
            StoredState::DeadLettering { .. } if mutant!(Mutant::M67) => {
                return self.finish(offset, progress);
            }
            StoredState::DeadLettering { cause } => {
                drop(self.dead_lettering.insert(offset, (progress, Arc::clone(cause))))
            }
        }
        match progress.key {
            Some(key) => self.join_key_queue(offset, key),
            None => self.note_unkeyed(offset),
        }
    }

    /// Without order by key, an acquired record is stored as available, and its current delivery is not counted. A new leader then delivers
    /// the record again.
    fn block(&self, index: i64, config: &ShareConfig) -> Block {
        let offsets = index * BLOCK_OFFSETS..=index * BLOCK_OFFSETS + (BLOCK_OFFSETS - 1);
        let acquired = self.acquired.range(offsets.clone()).map(|(offset, acquired)| {
            if config.is_ordered {
                (*offset, (acquired.progress, StoredState::Acquired(acquired.member_id)))
            } else {
                let progress = Progress {
                    deliveries: acquired.progress.deliveries.saturating_sub(1),
                    ..acquired.progress
                };
                (*offset, (progress, StoredState::Available { due: None }))
            }
        });
        let available = self.available.range(offsets.clone());
        let available = available.map(|(offset, record)| {
            (*offset, (record.progress, StoredState::Available { due: record.due }))
        });
        let dead_lettering = self.dead_lettering.range(offsets);
        let dead_lettering = dead_lettering.map(|(offset, (progress, cause))| {
            (*offset, (*progress, StoredState::DeadLettering { cause: Arc::clone(cause) }))
        });
        let mut block = Block::default();
        for (offset, (progress, state)) in
            acquired.chain(available).chain(dead_lettering).collect::<BTreeMap<_, _>>()
        {
            block.push((offset % BLOCK_OFFSETS) as u16, progress.deliveries, state, progress.key);
        }
        block
    }
}
