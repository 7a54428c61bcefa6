//! Large reads take turns with flushes.
//!
//! A flush is several requests to the disk, and each of them would wait behind whatever read is queued. So while producers are at work, reads
//! go in small pieces, one at a time, and none begins in the middle of a flush.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use thalweg_env::Clock;

/// Producers count as at work for this long after a flush.
const BUSY_NS: u64 = 100_000_000;

/// A flush waits for one such read at most. With 256 KiB, that doubled the latency of small batches.
const PIECE_BYTES_MIN: u64 = 64 << 10;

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
    fn is_busy(&self) -> bool {
        self.clock.monotonic_ns() < self.flushes.lock().busy_until_ns
    }

    /// If producers are at work, waits for a turn and has one piece read. `read` is told how large that may be.
    pub(crate) fn take<T>(&self, read: impl FnOnce(u64) -> T) -> Option<T> {
        let _turn = self.is_busy().then(|| self.reading.lock())?;
        Some(read(self.wait_for_flush()))
    }

    /// Returns the size of the next piece. Where flushes follow each other without a pause, readers get one piece for each. So a piece is
    /// twice a flush, and a reader that lags still gains on its producers.
    fn wait_for_flush(&self) -> u64 {
        let mut flushes = self.flushes.lock();
        let ended_count = flushes.ended_count;
        let is_the_same = |now: &mut Flushes| now.is_running && now.ended_count == ended_count;
        self.flush_ended.wait_while_for(&mut flushes, is_the_same, WAIT_MAX);
        flushes.last_bytes.saturating_mul(2).max(PIECE_BYTES_MIN)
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

    fn piece(turns: &DiskTurns) -> Option<u64> {
        turns.take(|bytes| bytes)
    }

    #[test]
    fn reads_go_in_pieces_only_beside_flushes_and_keep_ahead_of_them() {
        let clock = Arc::new(SimClock::new(Timestamp(0)));
        let turns = DiskTurns::new(clock.clone());
        drop(turns.begin_flush());
        assert_eq!(piece(&turns), None);
        turns.begin_flush().bytes = Some(1000);
        assert_eq!(piece(&turns), Some(PIECE_BYTES_MIN));
        turns.begin_flush().bytes = Some(500_000);
        assert_eq!(piece(&turns), Some(1_000_000));
        clock.advance_ms(100);
        assert_eq!(piece(&turns), None);
    }

    #[test]
    fn a_read_waits_for_the_flush_under_way_but_not_for_ever() {
        let turns = DiskTurns::new(Arc::new(SimClock::new(Timestamp(0))));
        turns.begin_flush().bytes = Some(1000);
        let (_hanging, begun) = (turns.begin_flush(), Instant::now());
        assert!(piece(&turns).is_some());
        assert!(begun.elapsed() >= WAIT_MAX);
    }
}
