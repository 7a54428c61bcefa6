//! The unit of the backlog cache.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_env::discardable::{Discardable, Held, Pages};
use thalweg_record::Batches;
use thalweg_types::Offset;

use crate::chunk::{FileSlice, Wanted};

/// A reader holds and walks about this much before and after what it takes.
const STRIDE_BYTES: usize = 64 << 10;

/// What a run counts as at least, so that the cache's index stays a small part of the cache.
const WEIGHT_BYTES_MIN: usize = 64 << 10;

/// Consecutive whole batches of one segment. They were verified when they came into memory (D2).
#[derive(Debug)]
pub(crate) struct Run {
    pub(super) memory: Arc<Discardable>,
    pub(super) offsets: Range<Offset>,
    /// In the segment's file.
    pub(super) end_position: u64,
    /// The offset and the place in `memory` of the first batch, of one in each stride, and of the end.
    marks: Vec<(Offset, usize)>,
}

impl Run {
    /// `None` if `place` has no batch. `position` is where the first one lies in its file. The kernel may take the pages once the hold is dropped.
    pub(crate) fn new(
        pages: Pages,
        place: Range<usize>,
        position: u64,
    ) -> Option<(Arc<Self>, Held)> {
        let (mut marks, mut end) = (Vec::new(), (Offset::NONE, place.start));
        for (header, batch) in Batches::new(&pages[place.clone()]).map_while(Result::ok) {
            if marks.last().is_none_or(|(_, marked)| end.1 - marked >= STRIDE_BYTES) {
                marks.push((header.base_offset, end.1));
            }
            end = (header.next_offset(), end.1 + batch.len());
        }
        let offsets = marks.first()?.0..end.0;
        marks.push(end);
        let end_position = position + (end.1 - place.start) as u64;
        let held = pages.seal();
        Some((Arc::new(Self { memory: held.memory(), offsets, end_position, marks }), held))
    }

    pub(super) fn weight_bytes(&self) -> usize {
        self.memory.bytes().max(WEIGHT_BYTES_MIN)
    }

    /// The wanted batches, which begin in this run, and where they end in the file. `None` if the kernel has taken any of them.
    pub(super) fn part(&self, wanted: &Wanted) -> Option<(FileSlice, u64)> {
        let second = self.marks.partition_point(|(offset, _)| *offset <= wanted.offsets.start);
        let (start, reach) = (self.marks[second - 1].1, self.marks[second].1);
        let is_short = |(offset, place): &(Offset, usize)| {
            place.saturating_sub(reach) < wanted.bytes_max && *offset < wanted.offsets.end
        };
        let last = self.marks.len() - 1;
        let end = self.marks[self.marks.partition_point(is_short).clamp(second, last)].1;
        let held = Bytes::from_owner(self.memory.hold(start..end)?);
        let slice = wanted.part_of(&held);
        let taken_to = slice.bytes.as_ptr_range().end.addr().wrapping_sub(held.as_ptr().addr());
        // An empty slice points nowhere.
        let taken_to = if slice.bytes.is_empty() { start } else { start + taken_to };
        Some((slice, self.end_position - (self.marks[last].1 - taken_to) as u64))
    }
}
