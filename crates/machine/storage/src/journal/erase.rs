//! Removing old frames from the journal's files: they hold records that a log may have erased since.
//!
//! Freeing a file only replaces its header, and the next generation overwrites only as much as it uses. So each file has two positions:
//!
//! ```text
//!   | header | written since the last marking | stale ........ | zeros ...... |
//!                                         fresh end        used end
//! ```
//!
//! [`Journal::mark_stale`] makes everything stale that was written so far. Appends overwrite some of it at no cost, and
//! [`Journal::erase_stale`] writes zeros over the rest. It does so only in free files and never touches a header, so a crash at any write
//! leaves recovery nothing new to handle. The positions are not stored: after a start, every file that was found is stale to its end.

use std::io;

use thalweg_env::fs::{BLOCK_BYTES, is_out_of_space};

use super::space::fill;
use super::{FILE_HEADER_BYTES, FileSlot, Inner, Journal};

/// Zeros written by one call. The file is not available for appends meanwhile, and the segment writer has other work.
const STEP_BYTES: u64 = 4 << 20;

/// Where a file may hold frames, as positions in the file. The frames of the active generation count when it ends.
#[derive(Debug, Clone, Copy)]
pub(super) struct Remains {
    fresh_end: u64,
    used_end: u64,
}

/// The outcome of [`Journal::erase_stale`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Erasing {
    /// Zeros were written.
    Zeroed,
    /// The active file was ended. A pass of the segment writer can free it now.
    Switched,
    /// Nothing can be done until a file is freed or prepared.
    Waiting,
    /// No file holds anything stale.
    Done,
}

// ---- Remains ----

impl Remains {
    /// Of a new file.
    pub(super) const NONE: Self = Self::unknown(FILE_HEADER_BYTES);

    /// Anything may lie below `used_end`.
    pub(super) const fn unknown(used_end: u64) -> Self {
        Self { fresh_end: FILE_HEADER_BYTES, used_end }
    }

    fn is_stale(self) -> bool {
        self.fresh_end < self.used_end
    }
}

impl Inner {
    /// The remains of the active file, if its generation ends now.
    pub(super) fn active_remains(&self) -> Remains {
        let Remains { fresh_end, used_end } = self.active.slot.remains;
        let end = self.position - self.active.base_position;
        let is_fresh = self.active.number >= self.first_fresh_generation;
        Remains {
            fresh_end: if is_fresh { fresh_end.max(end) } else { fresh_end },
            used_end: used_end.max(end),
        }
    }
}

// ---- Erasing ----

impl Journal {
    /// Makes all frames so far stale. For the segment writer only: then no file is in preparation, where this would miss it.
    pub(crate) fn mark_stale(&self) {
        let inner = &mut *self.inner.lock();
        inner.first_fresh_generation = inner.next_generation;
        let used = inner.live.iter_mut().chain([&mut inner.active]).map(|it| &mut it.slot);
        for slot in used.chain(&mut inner.free) {
            slot.remains = Remains::unknown(slot.remains.used_end);
        }
    }

    /// Takes one step towards files without stale frames. After a full disk it may be called again. `next_piece` as in
    /// [`Journal::prepare_ahead`].
    pub(crate) fn erase_stale(&self, mut next_piece: impl FnMut() -> usize) -> io::Result<Erasing> {
        let mut inner = self.inner.lock();
        // Free files come first, so that the active one is followed by a clean one.
        if let Some(at) = inner.free.iter().position(|slot| slot.remains.is_stale()) {
            let mut slot = inner.free.remove(at);
            inner.in_preparation_bytes += slot.bytes;
            drop(inner);
            let zeroed = zero_last_part(&mut slot, &mut next_piece);
            let mut inner = self.inner.lock();
            inner.in_preparation_bytes -= slot.bytes;
            inner.free.push(slot);
            return zeroed.map(|()| Erasing::Zeroed);
        }
        if inner.live.iter().any(|generation| generation.slot.remains.is_stale()) {
            return Ok(Erasing::Waiting);
        }
        if !inner.active_remains().is_stale() {
            return Ok(Erasing::Done);
        }
        if inner.free.is_empty() {
            drop(inner);
            // Below the reserve, nothing else prepares a file. A failure harms nothing, and the next call tries again.
            let _ = self.prepare_ahead(next_piece);
            return Ok(Erasing::Waiting);
        }
        Ok(self.switch_file(&mut inner, 0).map_or(Erasing::Waiting, |()| Erasing::Switched))
    }
}

/// Overwrites the stale end that a reuse has left in a file, before the file is offered again. Under full load, appends take it at once.
pub(super) fn zero_leftover(
    slot: &mut FileSlot,
    next_piece: &mut dyn FnMut() -> usize,
) -> io::Result<()> {
    let was_reused = slot.remains.fresh_end > FILE_HEADER_BYTES;
    if !was_reused || !slot.remains.is_stale() {
        return Ok(());
    }
    zero_last_part(slot, next_piece)
        .or_else(|error| if is_out_of_space(&error) { Ok(()) } else { Err(error) })
}

/// Overwrites the end of a free file's stale part, durably.
fn zero_last_part(slot: &mut FileSlot, next_piece: &mut dyn FnMut() -> usize) -> io::Result<()> {
    let Remains { fresh_end, used_end } = slot.remains;
    let start = fresh_end.max(used_end.saturating_sub(STEP_BYTES));
    const { assert!(FILE_HEADER_BYTES.is_multiple_of(BLOCK_BYTES as u64), "`fill` rounds down") };
    fill(&*slot.file, start, used_end, next_piece)?;
    slot.remains.used_end = start;
    Ok(())
}
