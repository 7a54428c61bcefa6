//! Writes consecutive batches of one segment to its file, through the page cache or past it. Nothing is durable before the file's sync.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::atomic::Ordering;

use thalweg_env::fs::{BLOCK_BYTES, File};

use super::write_behind::{bytes_of, failed_sync};
use crate::dir::Shared;
use crate::tail::TailBatch;

/// From this size on, a write that need not be cached goes past the page cache. A smaller one is cheaper as one request to the disk than as
/// three (`env`'s `direct.rs`), and the disk can take it beside those of other logs.
pub(super) const UNCACHED_BYTES_MIN: u64 = 512 << 10;

/// A write through the page cache ends at a multiple of this. The kernel then keeps its pages in groups of this size, which are cheap to
/// send. Larger groups would cost memory, because a socket that refers to one page holds the whole group.
const CACHED_PIECE_BYTES: u64 = 256 << 10;

/// The disk begins with this much while the rest is still being copied.
const WRITEBACK_BYTES: u64 = 1 << 20;

/// The bytes that are still to be written, and where they belong.
struct Unwritten<'a> {
    slices: VecDeque<&'a [u8]>,
    position: u64,
    end: u64,
}

/// Has the disk begin to write the batches.
pub(super) fn write_at_once(
    file: &dyn File,
    batches: &[TailBatch],
    is_cached: bool,
) -> io::Result<()> {
    let Some(mut rest) = Unwritten::of(batches) else { return Ok(()) };
    let (position, end) = (rest.position, rest.end);
    if is_cached || end - position < UNCACHED_BYTES_MIN {
        return rest.write_cached(file, end);
    }
    file.write_all_uncached_at(&mut rest.take(end), position)?;
    file.start_writeback();
    Ok(())
}

/// Writes the batches at the segment writer's pace.
pub(super) fn write_paced(
    shared: &Shared,
    file: &dyn File,
    batches: &[TailBatch],
    is_cached: bool,
) -> io::Result<()> {
    let (Some(mut rest), mut pacer) = (Unwritten::of(batches), shared.pacer()) else {
        return Ok(());
    };
    while rest.position < rest.end {
        let (position, piece_bytes) = (rest.position, pacer.next_piece() as u64);
        // A partial block would go through the page cache, and a partial group would be split.
        let unit = if is_cached { CACHED_PIECE_BYTES.min(piece_bytes) } else { BLOCK_BYTES as u64 };
        let end = rest.end.min((position + piece_bytes) / unit * unit);
        if is_cached {
            rest.write_cached(file, end)?;
            file.await_writeback().map_err(failed_sync)?;
        } else {
            file.write_all_uncached_at(&mut rest.take(end), position)?;
        }
        shared.written_behind_bytes.fetch_add(end - position, Ordering::Relaxed);
        pacer.wrote(end - position);
    }
    pacer.rest();
    Ok(())
}

impl<'a> Unwritten<'a> {
    fn of(batches: &'a [TailBatch]) -> Option<Self> {
        let position = batches.first()?.placement.position;
        let slices = batches.iter().map(|batch| &batch.bytes[..]).collect();
        Some(Self { slices, position, end: position + bytes_of(batches) })
    }

    /// Writes up to the position `end`, and starts the write-back.
    fn write_cached(&mut self, file: &dyn File, end: u64) -> io::Result<()> {
        let mut started = self.position;
        while self.position < end {
            let position = self.position;
            let piece_end = end.min((position + 1).next_multiple_of(CACHED_PIECE_BYTES));
            file.write_all_vectored_at(&mut self.take(piece_end), position)?;
            if piece_end == end || piece_end - started >= WRITEBACK_BYTES {
                file.start_writeback();
                started = piece_end;
            }
        }
        Ok(())
    }

    /// Removes the bytes up to the position `end`.
    fn take(&mut self, end: u64) -> Vec<IoSlice<'a>> {
        let mut taken = Vec::new();
        while self.position < end
            && let Some(first) = self.slices.pop_front()
        {
            let count = (end - self.position).min(first.len() as u64);
            let (now, later) = first.split_at(count as usize);
            taken.push(IoSlice::new(now));
            if !later.is_empty() {
                self.slices.push_front(later);
            }
            self.position += count;
        }
        taken
    }
}
