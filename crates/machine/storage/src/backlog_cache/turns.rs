//! Large reads take turns with flushes.
//!
//! A flush is several requests to the disk, and each of them would wait behind whatever read is queued. So while producers are at work, reads
//! go in small pieces, one at a time, and none begins in the middle of a flush.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use thalweg_env::Clock;
use thalweg_env::fs::BLOCK_BYTES;

/// Producers count as at work for this long after a flush.
const BUSY_NS: u64 = 100_000_000;

/// A flush waits for one such read at most. With 256 KiB, that doubled the latency of small batches.
const PIECE_BYTES_MIN: usize = 64 << 10;

/// A flush that hangs does not stop the readers too.
const WAIT_MAX: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct DiskTurns {
    clock: Arc<dyn Clock>,
    flushes: Mutex<Flushes>,
    flush_ended: Condvar,
    /// Held while a piece is read.
    reading: Mutex<()>,
}

#[derive(Debug, Default)]
struct Flushes {
    is_running: bool,
    ended_count: u64,
    busy_until_ns: u64,
    last_bytes: u64,
}

/// A flush under way. It ends when this is dropped.
pub(crate) struct FlushTurn<'a> {
    turns: &'a DiskTurns,
    /// What it has flushed; `None` if there was nothing to do.
    pub(crate) bytes: Option<u64>,
}

impl DiskTurns {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        let (flushes, flush_ended, reading) = Default::default();
        Self { clock, flushes, flush_ended, reading }
    }

    pub(crate) fn begin_flush(&self) -> FlushTurn<'_> {
        self.flushes.lock().is_running = true;
        FlushTurn { turns: self, bytes: None }
    }

    /// Whether producers are waiting for the disk.
    pub(super) fn is_busy(&self) -> bool {
        self.clock.monotonic_ns() < self.flushes.lock().busy_until_ns
    }

    /// Fills `blocks` as far as the file goes, and returns how far that is. `read` gets a part of them and where that begins.
    pub(crate) fn read<E>(
        &self,
        blocks: &mut [u8],
        mut read: impl FnMut(&mut [u8], u64) -> Result<usize, E>,
    ) -> Result<usize, E> {
        let mut filled = 0;
        while filled < blocks.len() {
            let turn = self.is_busy().then(|| (self.reading.lock(), self.wait_for_flush()));
            let left = blocks.len() - filled;
            let wanted = turn.as_ref().map_or(left, |(_, piece_bytes)| left.min(*piece_bytes));
            let got = read(&mut blocks[filled..filled + wanted], filled as u64)?;
            filled += got;
            if got < wanted {
                break;
            }
        }
        Ok(filled)
    }

    /// Returns the size of the next piece. Where flushes follow each other without a pause, readers get one piece for each. So a piece is
    /// twice a flush, and a reader that lags still gains on its producers.
    fn wait_for_flush(&self) -> usize {
        let mut flushes = self.flushes.lock();
        let ended_count = flushes.ended_count;
        let is_the_same = |now: &mut Flushes| now.is_running && now.ended_count == ended_count;
        self.flush_ended.wait_while_for(&mut flushes, is_the_same, WAIT_MAX);
        let flushed = usize::try_from(flushes.last_bytes).unwrap_or(usize::MAX);
        flushed.saturating_mul(2).max(PIECE_BYTES_MIN) / BLOCK_BYTES * BLOCK_BYTES
    }
}

impl Drop for FlushTurn<'_> {
    fn drop(&mut self) {
        let mut flushes = self.turns.flushes.lock();
        flushes.is_running = false;
        flushes.ended_count += 1;
        if let Some(bytes) = self.bytes {
            flushes.busy_until_ns = self.turns.clock.monotonic_ns() + BUSY_NS;
            flushes.last_bytes = bytes;
        }
        drop(flushes);
        self.turns.flush_ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use thalweg_env::SimClock;
    use thalweg_types::Timestamp;

    use super::*;

    const MIB: usize = 1 << 20;

    /// The sizes in which 2 MiB are asked of a file of `file_bytes`.
    fn pieces(turns: &DiskTurns, file_bytes: usize) -> Vec<usize> {
        let mut sizes = Vec::new();
        let filled = turns.read(&mut vec![0; 2 * MIB], |part, at| {
            assert_eq!(at, sizes.iter().sum::<usize>() as u64);
            sizes.push(part.len());
            Ok::<_, ()>(part.len().min(file_bytes - at as usize))
        });
        assert_eq!(filled, Ok(file_bytes.min(2 * MIB)));
        sizes
    }

    #[test]
    fn reads_go_in_pieces_only_beside_flushes_and_keep_ahead_of_them() {
        let clock = Arc::new(SimClock::new(Timestamp(0)));
        let turns = DiskTurns::new(clock.clone());
        drop(turns.begin_flush());
        assert_eq!(pieces(&turns, 9 * MIB), [2 * MIB]);
        turns.begin_flush().bytes = Some(1000);
        assert_eq!(pieces(&turns, 9 * MIB), [PIECE_BYTES_MIN; 32]);
        assert_eq!(pieces(&turns, PIECE_BYTES_MIN + 1).len(), 2);
        turns.begin_flush().bytes = Some(MIB as u64 / 2);
        assert_eq!(pieces(&turns, 9 * MIB), [MIB; 2]);
        clock.advance_ms(100);
        assert_eq!(pieces(&turns, 9 * MIB), [2 * MIB]);
    }

    #[test]
    fn a_read_waits_for_the_flush_under_way_but_not_for_ever() {
        let turns = DiskTurns::new(Arc::new(SimClock::new(Timestamp(0))));
        turns.begin_flush().bytes = Some(1000);
        let (_hanging, begun) = (turns.begin_flush(), Instant::now());
        assert_eq!(pieces(&turns, 1).len(), 1);
        assert!(begun.elapsed() >= WAIT_MAX);
    }
}
