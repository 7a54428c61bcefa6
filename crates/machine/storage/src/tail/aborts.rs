//! The aborts whose markers are in the tail.

use std::ops::Range;

use thalweg_log_core::{AbortBlock, AbortEntry};
use thalweg_types::{AbortedRange, Offset};

/// Blocks go only as a whole, so the first may have entries that are in a segment too.
#[derive(Debug, Default)]
pub(super) struct RecentAborts {
    blocks: Vec<AbortBlock>,
    /// One for each block.
    entries: Vec<Vec<AbortEntry>>,
}

impl RecentAborts {
    pub(super) fn push(&mut self, entry: AbortEntry) {
        if self.entries.last().is_none_or(|last| last.len() == AbortBlock::ENTRIES_MAX) {
            self.blocks.push(AbortBlock::new(&entry));
            self.entries.push(Vec::new());
        }
        let last = self.blocks.len() - 1;
        self.blocks[last].push(&entry);
        self.entries[last].push(entry);
    }

    pub(super) fn find(&self, offsets: &Range<Offset>, found: &mut Vec<AbortedRange>) {
        let entries = AbortBlock::search(&self.blocks, offsets).flat_map(|at| &self.entries[at]);
        found.extend(entries.filter(|entry| entry.overlaps(offsets)).map(|entry| entry.range));
    }

    /// The marker at `offset` has left the tail, as have those before it.
    pub(super) fn evict_through(&mut self, offset: Offset) {
        let count = self.blocks.partition_point(|block| block.last_offset() <= offset);
        self.blocks.drain(..count);
        self.entries.drain(..count);
    }

    /// Forgets the markers from `offset` on.
    pub(super) fn truncate(&mut self, offset: Offset) {
        let whole = self.blocks.partition_point(|block| block.last_offset() < offset);
        self.blocks.truncate(whole);
        let rest = self.entries.split_off(whole).into_iter().flatten();
        rest.take_while(|entry| entry.range.last_offset < offset)
            .for_each(|entry| self.push(entry));
    }
}
