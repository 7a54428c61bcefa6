//! A piece of a file in memory, for walking forwards from batch to batch.

use std::io;

use thalweg_env::fs::File;

/// How much is read at a time.
const WALK_BYTES: usize = 16 << 10;

#[derive(Debug, Default)]
pub(crate) struct Window {
    bytes: Vec<u8>,
    position: u64,
}

impl Window {
    /// At least `bytes` bytes from `position` on, or as many as there are before `end`.
    pub(crate) fn at(
        &mut self,
        file: &dyn File,
        position: u64,
        bytes: usize,
        end: u64,
    ) -> io::Result<&[u8]> {
        self.at_with(|piece| file.read_exact_at(piece, position), position, bytes, end)
    }

    /// Likewise. If the window lacks them, `fill` must read from `position` on.
    pub(super) fn at_with<E>(
        &mut self,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
        position: u64,
        bytes: usize,
        end: u64,
    ) -> Result<&[u8], E> {
        let left = usize::try_from(end.saturating_sub(position)).unwrap_or(usize::MAX);
        let bytes = bytes.min(left);
        let within = position.checked_sub(self.position).and_then(|at| usize::try_from(at).ok());
        let held = within.is_some_and(|at| at.saturating_add(bytes) <= self.bytes.len());
        if !held {
            let mut piece = std::mem::take(&mut self.bytes);
            piece.resize(bytes.max(WALK_BYTES).min(left), 0);
            fill(&mut piece)?;
            (self.bytes, self.position) = (piece, position);
        }
        let at = usize::try_from(position - self.position).unwrap_or(0);
        Ok(&self.bytes[at..])
    }
}
