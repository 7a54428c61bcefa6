//! Parts of segments that are in the page cache, in the order in which they will be dropped.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};

use crate::segment::Segment;

/// A segment is dropped in aligned pieces of this size, which no group of pages in the kernel exceeds.
const GRAIN_BYTES: u64 = 2 << 20;

/// A segment's address, which its entry in the queue keeps from being reused, and the position at which a grain begins.
type Key = (usize, u64);

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Oldest first.
    order: VecDeque<(Weak<Segment>, u64)>,
    /// How far each grain has been used. Thousands of small segments must count neither as whole grains nor as nothing.
    sizes: HashMap<Key, u64>,
    bytes: u64,
}

impl Queue {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// A grain that is already in this queue or in `other` keeps its place. Returns by how much both have grown.
    pub(super) fn add(
        &mut self,
        segment: &Arc<Segment>,
        positions: &Range<u64>,
        other: &mut Self,
    ) -> u64 {
        let before = self.bytes + other.bytes;
        let first = positions.start / GRAIN_BYTES * GRAIN_BYTES;
        for start in (first..positions.end).step_by(GRAIN_BYTES as usize) {
            let key = (Arc::as_ptr(segment).addr(), start);
            let queue = if other.sizes.contains_key(&key) { &mut *other } else { &mut *self };
            let size = queue.sizes.entry(key).or_insert_with(|| {
                queue.order.push_back((Arc::downgrade(segment), start));
                0
            });
            let growth = (positions.end - start).min(GRAIN_BYTES).saturating_sub(*size);
            *size += growth;
            queue.bytes += growth;
        }
        self.bytes + other.bytes - before
    }

    /// Removes the oldest grain, and returns its positions.
    pub(super) fn pop(&mut self) -> Option<(Weak<Segment>, Range<u64>)> {
        let (segment, start) = self.order.pop_front()?;
        self.bytes -= self.sizes.remove(&(segment.as_ptr().addr(), start)).unwrap_or(0);
        Some((segment, start..start + GRAIN_BYTES))
    }

    /// The pages of a deleted file go with it.
    pub(super) fn remove_deleted(&mut self) {
        self.order.retain(|(segment, start)| {
            let exists = segment.strong_count() > 0;
            if !exists {
                self.bytes -= self.sizes.remove(&(segment.as_ptr().addr(), *start)).unwrap_or(0);
            }
            exists
        });
    }
}
