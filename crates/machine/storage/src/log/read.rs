//! Reading batches from the tail or from a segment.
//!
//! Replicas get every batch. Consumers get no empty ones, because several Kafka clients stall on them or misread them.
//! For the same reason, a first batch that may have lost all records from the consumer's offset on is followed by another one.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_record::{BatchHeader, HEADER_BYTES, surely_has_record_from, without_empty_batches};
use thalweg_types::Offset;

use super::{Log, State};
use crate::chunk::{Chunk, FileRange, ReadSlice};
use crate::error::ReadError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Audience {
    Replica,
    Consumer,
}

impl Log {
    /// Records from `from` up to, not including, `end`, which must be a batch boundary such as the high watermark or the log end.
    ///
    /// Gives whole batches of at most `bytes_max` bytes together; with `at_least_one`, the first batch even if it alone is larger. What
    /// is in memory comes as it is; what is on disk comes as a place to read. Does not wait for a disk. Empty when `from >= end`. Fails
    /// with `OutOfRange` for an offset below the log start or above the log end.
    pub fn read(
        &self,
        from: Offset,
        end: Offset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<ReadSlice, ReadError> {
        self.read_for(Audience::Replica, from..end, bytes_max, at_least_one)
    }

    /// Like [`Log::read`], for a consumer. Pass a file range to [`Log::load_records`].
    pub fn read_records(
        &self,
        from: Offset,
        end: Offset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<ReadSlice, ReadError> {
        self.read_for(Audience::Consumer, from..end, bytes_max, at_least_one)
    }

    /// Reads a file range without its empty batches. If it has no others, reads on until it finds some. Waits for the disk.
    pub fn load_records(&self, mut range: FileRange) -> Result<Vec<Bytes>, ReadError> {
        let FileRange { from, end, bytes_max, at_least_one, .. } = range;
        loop {
            let slice = range.read()?;
            let batches = without_empty_batches(slice.bytes);
            if !batches.is_empty() || slice.next_offset == range.from {
                let needs_next =
                    at_least_one && !batches.is_empty() && !surely_has_record_from(&batches, from);
                let mut found = vec![batches];
                if needs_next {
                    // The next fetch reports a failure. It must not hide this batch.
                    found.extend(self.load_one(slice.next_offset, end).unwrap_or_default());
                }
                return Ok(found);
            }
            if slice.next_offset == end {
                return Ok(Vec::from_iter(closing_hole(&self.state.lock(), from, end)));
            }
            let next = self.read_records(slice.next_offset, end, bytes_max, at_least_one)?;
            match next.chunks.first() {
                Some(Chunk::File(next)) => range = next.clone(),
                _ => return next.load(),
            }
        }
    }

    /// The first batch with records from the batch boundary `from` on.
    fn load_one(&self, from: Offset, end: Offset) -> Result<Vec<Bytes>, ReadError> {
        let slice = self.read_records(from, end, 1, true)?;
        match slice.chunks.first() {
            Some(Chunk::File(range)) => self.load_records(range.clone()),
            _ => slice.load(),
        }
    }

    fn read_for(
        &self,
        audience: Audience,
        Range { start: from, end }: Range<Offset>,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<ReadSlice, ReadError> {
        let mut state = self.state.lock();
        let offsets = state.core.offsets();
        if from < offsets.log_start() || from > offsets.log_end() {
            return Err(ReadError::OutOfRange {
                offset: from,
                log_start: offsets.log_start(),
                log_end: offsets.log_end(),
            });
        }
        let end = end.min(offsets.log_end());
        state.has_consumers |= audience == Audience::Consumer;
        if from >= end {
            return Ok(ReadSlice::default());
        }
        if let Some(batches) = state.tail.from(from) {
            let mut slice = ReadSlice::default();
            let mut needs_one = at_least_one;
            for batch in batches {
                if audience == Audience::Consumer && batch.bytes.len() == HEADER_BYTES {
                    if batch.next_offset == end
                        && slice.chunks.is_empty()
                        && let Some(hole) = closing_hole(&state, from, end)
                    {
                        return Ok(ReadSlice {
                            bytes: hole.len(),
                            chunks: vec![Chunk::Tail(hole)],
                        });
                    }
                    continue;
                }
                let fits = slice.bytes + batch.bytes.len() <= bytes_max || needs_one;
                if batch.next_offset > end || !fits {
                    break;
                }
                needs_one = needs_one
                    && audience == Audience::Consumer
                    && !surely_has_record_from(&batch.bytes, from);
                slice.bytes += batch.bytes.len();
                slice.chunks.push(Chunk::Tail(batch.bytes.clone()));
            }
            return Ok(slice);
        }
        let below = state.segments.range(..=from).next_back();
        let Some((_, segment)) = below else { return Ok(ReadSlice::default()) };
        let segment = Arc::clone(segment);
        let epochs = state.core.epochs().clone();
        // A read that finds only holes continues in the next segments. A mirror topic has such segments without having cleaned them.
        let is_cleaned = from < state.core.compaction().marks.cleaned.end_offset;
        let may_be_holes = is_cleaned
            || state.core.segment_holding(from).is_some_and(|it| it.max_timestamp.is_none());
        let reachable_bytes = may_be_holes.then(|| state.core.size_bytes());
        drop(state);
        let written_bytes = segment.written_bytes();
        let left = usize::try_from(reachable_bytes.unwrap_or(written_bytes)).unwrap_or(usize::MAX);
        let range = FileRange {
            segment,
            written_bytes,
            epochs,
            from,
            end,
            bytes_max,
            at_least_one,
            cache: Arc::clone(&self.shared.backlog_cache),
        };
        Ok(ReadSlice { chunks: vec![Chunk::File(range)], bytes: bytes_max.min(left) })
    }
}

/// What a consumer gets if only empty batches lie between `from` and `end`: normally nothing, because a record follows later.
///
/// A log ends without a record only after data loss: an unclean election, or damage that was given up. A consumer could then never
/// reach the end, so it gets one hole.
fn closing_hole(state: &State, from: Offset, end: Offset) -> Option<Bytes> {
    let core = &state.core;
    let is_final =
        end == core.offsets().log_end() && end >= core.compaction().marks.cleaned.end_offset;
    let start = from.max(Offset(end.0 - i64::from(i32::MAX)));
    let hole = BatchHeader::hole(start..end, core.epochs().ending_at(end).epoch)?;
    is_final.then(|| Bytes::copy_from_slice(&hole.to_bytes()))
}
