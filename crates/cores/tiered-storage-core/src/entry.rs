//! What manifests and pages say about one object, in 80 bytes.
//!
//! ```text
//!  object id 36 | start 8 | end 8 | bytes 8 | index bytes 4 | largest timestamp 8 | append time 8
//! ```

use std::ops::Range;

use bytes::BufMut;
use thalweg_types::{ObjectId, Offset, Timestamp};

use crate::format::{FormatError, Reader, put_object, require};

/// These limits are far above anything that is written. They keep a corrupt size from causing a huge read or an overflow.
const INDEX_BYTES_MAX: u32 = 64 << 20;
const BYTES_MAX: u64 = 1 << 50;

/// Describes one `.records` object, or sums up the unexpired entries of one `.page`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// The id includes the cluster, because a restored cluster continues its source's manifest.
    pub object: ObjectId,
    pub start: Offset,
    pub end: Offset,
    /// The size of the batches. In a `.records` object, the footer begins at this position.
    pub bytes: u64,
    /// The size of the footer, or of the page.
    pub index_bytes: u32,
    /// [`Timestamp::NONE`] if no record has one.
    pub max_timestamp: Timestamp,
    /// No batch was appended later.
    pub appended_at: Timestamp,
}

impl Entry {
    /// The manifest's line for a page whose unexpired entries are `entries`. Returns `None` if there are none.
    pub fn of_page(object: ObjectId, index_bytes: u32, entries: &[Self]) -> Option<Self> {
        let sum = entries.iter().copied().reduce(|sum, next| Self {
            end: next.end,
            bytes: sum.bytes.saturating_add(next.bytes),
            max_timestamp: sum.max_timestamp.max(next.max_timestamp),
            appended_at: sum.appended_at.max(next.appended_at),
            ..sum
        })?;
        Some(Self { object, index_bytes, ..sum })
    }

    pub fn holding(entries: &[Self], offset: Offset) -> Option<Self> {
        let at = entries.partition_point(|entry| entry.end <= offset);
        entries.get(at).filter(|entry| entry.start <= offset).copied()
    }

    /// The entries with any of these offsets.
    pub fn overlapping<'a>(entries: &'a [Self], offsets: &Range<Offset>) -> &'a [Self] {
        let later = &entries[entries.partition_point(|entry| entry.end <= offsets.start)..];
        &later[..later.partition_point(|entry| entry.start < offsets.end)]
    }

    /// Replaces the entries that cover the same offsets with this entry.
    pub fn replace_in(self, entries: &mut Vec<Self>) {
        let first = entries.partition_point(|entry| entry.start < self.start);
        let end = entries.partition_point(|entry| entry.end <= self.end);
        entries.splice(first..end, [self]);
    }

    /// The time by which retention and compaction judge the object's age: its newest timestamp or its last append, whichever is later.
    pub fn newest_timestamp(&self) -> Timestamp {
        self.max_timestamp.max(self.appended_at)
    }

    pub fn footer_positions(&self) -> Range<u64> {
        self.bytes..self.bytes + u64::from(self.index_bytes)
    }

    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        put_object(bytes, self.object);
        bytes.put_i64(self.start.0);
        bytes.put_i64(self.end.0);
        bytes.put_u64(self.bytes);
        bytes.put_u32(self.index_bytes);
        bytes.put_i64(self.max_timestamp.0);
        bytes.put_i64(self.appended_at.0);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let entry = Self {
            object: reader.object()?,
            start: Offset(reader.i64()?),
            end: Offset(reader.i64()?),
            bytes: reader.u64()?,
            index_bytes: reader.u32()?,
            max_timestamp: Timestamp(reader.i64()?),
            appended_at: Timestamp(reader.i64()?),
        };
        require((Offset::ZERO..entry.end).contains(&entry.start), "an entry has no offsets")?;
        let has_size = (1..=BYTES_MAX).contains(&entry.bytes)
            && (1..=INDEX_BYTES_MAX).contains(&entry.index_bytes);
        require(has_size, "an entry has an impossible size")?;
        Ok(entry)
    }
}

/// O3: each entry begins where the one before it ends.
pub(crate) fn require_dense<'a>(
    entries: impl Iterator<Item = &'a Entry> + Clone,
) -> Result<(), FormatError> {
    let mut pairs = entries.clone().zip(entries.skip(1));
    require(pairs.all(|(entry, next)| entry.end == next.start), "its entries have a gap or overlap")
}
