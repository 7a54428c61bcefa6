//! From a window to blocks, and back.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::Offset;
use thalweg_types::coordination::Now;

use super::{Progress, Window};
use crate::block::{BLOCK_OFFSETS, Block, Stored};
use crate::config::ShareConfig;

/// What brings the stored window up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    pub frontier: Offset,
    /// Whole blocks, by ascending index.
    pub blocks: Vec<(i64, Block)>,
}

impl Window {
    /// `log_end` is where this log stops being the one that the window was stored for. Records from there on are other records.
    pub fn load(
        frontier: Offset,
        blocks: Vec<(i64, Block)>,
        log_end: Option<Offset>,
        config: &ShareConfig,
        now: Now,
    ) -> Self {
        let end =
            log_end.filter(|_| !mutant!(Mutant::M69)).map_or(frontier, |end| end.min(frontier));
        let mut window = Self { frontier: end.0, stored_frontier: frontier.0, ..Self::default() };
        let mut truncated = Vec::new();
        for (index, mut block) in blocks {
            let base = index * BLOCK_OFFSETS;
            truncated.extend(block.truncate(end.0 - base).then_some(index));
            for run in block.runs() {
                for place in 0..run.count {
                    let progress = Progress {
                        key: run.keys.get(usize::from(place)).copied(),
                        deliveries: run.deliveries,
                    };
                    window.restore(
                        base + i64::from(run.first + place),
                        progress,
                        &run.state,
                        config,
                        now,
                    );
                }
            }
        }
        window.changed_blocks = truncated.into_iter().collect();
        window
    }

    pub fn frontier(&self) -> Offset {
        Offset(self.frontier)
    }

    pub fn has_changes(&self) -> bool {
        !self.changed_blocks.is_empty() || self.frontier != self.stored_frontier
    }

    /// What has changed since the last call.
    pub fn take_changes(&mut self, config: &ShareConfig) -> Changes {
        self.stored_frontier = self.frontier;
        let indexes = std::mem::take(&mut self.changed_blocks).into_iter();
        Changes {
            frontier: self.frontier(),
            blocks: indexes.map(|index| (index, self.block(index, config))).collect(),
        }
    }

    /// A stored hold gets a whole lock, because the former leader may have just renewed it.
    fn restore(
        &mut self,
        offset: i64,
        progress: Progress,
        state: &Stored,
        config: &ShareConfig,
        now: Now,
    ) {
        match state {
            Stored::Free { due } => {
                self.wait(offset, progress, due.filter(|_| !mutant!(Mutant::M65)))
            }
            Stored::Held(_) if mutant!(Mutant::M62) => self.wait(offset, progress, None),
            Stored::Held(holder) => {
                self.hold(offset, progress, *holder, now.moment.saturating_add_ms(config.lock_ms))
            }
            Stored::Dying { .. } if mutant!(Mutant::M67) => return self.finish(offset, progress),
            Stored::Dying { cause } => {
                drop(self.dying.insert(offset, (progress, Arc::clone(cause))))
            }
        }
        match progress.key {
            Some(key) => self.join_lane(offset, key),
            None => self.note_unkeyed(offset),
        }
    }

    /// Without order by key, a hold is stored as if it had not been granted: a new leader grants the record again.
    fn block(&self, index: i64, config: &ShareConfig) -> Block {
        let offsets = index * BLOCK_OFFSETS..=index * BLOCK_OFFSETS + (BLOCK_OFFSETS - 1);
        let held = self.held.range(offsets.clone()).map(|(offset, held)| match config.is_ordered {
            true => (*offset, (held.progress, Stored::Held(held.holder))),
            false => {
                let progress = Progress {
                    deliveries: held.progress.deliveries.saturating_sub(1),
                    ..held.progress
                };
                (*offset, (progress, Stored::Free { due: None }))
            }
        });
        let waiting = self.waiting.range(offsets.clone());
        let waiting =
            waiting.map(|(offset, one)| (*offset, (one.progress, Stored::Free { due: one.due })));
        let dying = self.dying.range(offsets);
        let dying = dying.map(|(offset, (progress, cause))| {
            (*offset, (*progress, Stored::Dying { cause: Arc::clone(cause) }))
        });
        let mut block = Block::default();
        for (offset, (progress, state)) in
            held.chain(waiting).chain(dying).collect::<BTreeMap<_, _>>()
        {
            block.push((offset % BLOCK_OFFSETS) as u16, progress.deliveries, state, progress.key);
        }
        block
    }
}
