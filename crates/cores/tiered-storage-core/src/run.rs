//! Checked blocks in memory, and what a consumer gets of them.
//!
//! The rules are the same as for the local log. A consumer gets no empty batches. After compaction, the first batch may have no record at
//! or after the consumer's offset, and then another batch is added. A run that ends in such batches therefore also holds the next batch
//! with records, so that it can answer a read at any of its offsets without another run.

use bytes::Bytes;
use thalweg_record::{Batches, surely_has_record_from, without_empty_batches};
use thalweg_types::{AbortedRange, Offset};

use crate::footer::{Aborted, Block};
use crate::format::FormatError;

/// Adjacent blocks of one object.
#[derive(Debug)]
pub struct Run {
    pieces: Vec<Piece>,
    /// Set while the run still needs the next batch with records. There is no record between the run and this offset.
    open_end: Option<Offset>,
    memory_bytes: usize,
}

/// A block without its empty batches.
#[derive(Debug)]
struct Piece {
    end: Offset,
    batches: Bytes,
    aborted: Aborted,
}

/// What one read gives.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Slice {
    /// Each holds one or more whole batches.
    pub batches: Vec<Bytes>,
    pub bytes: usize,
    /// The aborted transactions of exactly these batches, ordered by first offset.
    pub aborted: Vec<AbortedRange>,
    /// Where the reader continues. If only empty batches are left, this is the end of the remote log, and the next record is in the local
    /// log.
    pub next_offset: Offset,
}

impl Run {
    /// Checks `bytes`, which were read for `blocks` (D2).
    pub fn new(blocks: &[Block], aborted: &Aborted, mut bytes: Bytes) -> Result<Self, FormatError> {
        let mut run = Self { pieces: Vec::new(), open_end: None, memory_bytes: bytes.len() };
        for block in blocks {
            let stored = bytes.split_to(block.bytes.min(bytes.len()));
            block.check(&stored)?;
            let last = Batches::new(&stored).flatten().last();
            let is_whole = last.is_some_and(|(it, _)| it.record_count > it.last_offset_delta);
            run.open_end = (!is_whole).then_some(block.end);
            let batches = without_empty_batches(stored);
            if batches.len() < block.bytes {
                run.memory_bytes += batches.len();
            }
            run.push(block.end, batches, aborted);
        }
        Ok(run)
    }

    /// Where to look for the next batch with records, if the run needs it and the remote log goes on up to `end`.
    pub fn lacks(&self, end: Offset) -> Option<Offset> {
        self.open_end.filter(|open_end| *open_end < end)
    }

    /// Takes the first batch with records out of `next`, which begins where [`lacks`](Self::lacks) said.
    pub fn follow_with(&mut self, next: &Self) {
        for piece in &next.pieces {
            if let Some(Ok((header, batch))) = Batches::new(&piece.batches).next() {
                self.memory_bytes += batch.len();
                self.push(header.next_offset(), Bytes::copy_from_slice(batch), &piece.aborted);
                self.open_end = None;
                return;
            }
            self.open_end = Some(piece.end);
        }
    }

    /// Whole batches from the one that holds `from` and below `end`, of at most `bytes_max` together. With `at_least_one`, a record comes
    /// whatever its size.
    pub fn slice(&self, from: Offset, end: Offset, bytes_max: usize, at_least_one: bool) -> Slice {
        let mut slice = Slice { next_offset: from, ..Slice::default() };
        let (mut needs_one, mut is_full) = (at_least_one, false);
        for piece in self.pieces.iter().filter(|piece| piece.end > from) {
            let mut taken = 0..0;
            for (header, batch) in Batches::new(&piece.batches).flatten() {
                if header.next_offset() <= from {
                    taken = taken.end + batch.len()..taken.end + batch.len();
                    continue;
                }
                if header.next_offset() > end {
                    break;
                }
                is_full = slice.bytes + batch.len() > bytes_max && !needs_one;
                if is_full {
                    break;
                }
                needs_one = needs_one && !surely_has_record_from(batch, from);
                taken.end += batch.len();
                slice.bytes += batch.len();
                slice.aborted.extend(piece.aborted.of(&header));
                slice.next_offset = header.next_offset();
            }
            if !taken.is_empty() {
                slice.batches.push(piece.batches.slice(taken));
            }
            if is_full {
                break;
            }
        }
        if slice.batches.is_empty() && !is_full {
            slice.next_offset = end;
        }
        slice.aborted.sort_unstable_by_key(|range| range.first_offset);
        slice.aborted.dedup();
        slice
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn push(&mut self, end: Offset, batches: Bytes, aborted: &Aborted) {
        let aborted = aborted.among(&batches);
        self.memory_bytes += aborted.memory_bytes();
        self.pieces.push(Piece { end, batches, aborted });
    }
}
