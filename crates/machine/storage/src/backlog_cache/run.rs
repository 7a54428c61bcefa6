//! The unit of the read cache.

use std::ops::Range;

use bytes::Bytes;
use thalweg_types::Offset;

use crate::chunk::FileSlice;

/// Consecutive whole batches of one segment, from one read, all verified (D2).
#[derive(Debug, Clone)]
pub(crate) struct Run {
    pub(crate) bytes: Bytes,
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
    /// In the segment's file.
    pub(crate) end_position: u64,
    /// The size of the buffer that `bytes` lie in.
    pub(crate) memory_bytes: usize,
}

impl Run {
    pub(super) fn offsets(&self) -> Range<Offset> {
        self.base_offset..self.next_offset
    }

    /// Where a part of this run ends in the segment's file.
    pub(super) fn position_after(&self, part: &FileSlice) -> u64 {
        let rest = self.bytes.as_ptr_range().end.addr() - part.bytes.as_ptr_range().end.addr();
        self.end_position - rest as u64
    }
}
