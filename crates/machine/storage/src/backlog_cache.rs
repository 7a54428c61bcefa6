//! The *backlog cache*: the part of the page cache that holds a log dir's segments (ADR 62).
//!
//! The kernel keeps the pages, reads ahead, and takes them back when it needs memory. This only counts what was written and read, and drops
//! the oldest pages at the configured bound. Written and read pages wait in separate queues, and each kind may fill what the other leaves
//! free. When both need more, each gets half.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_env::Clock;

use crate::segment::Segment;

mod queue;
mod turns;

use queue::Queue;
use turns::DiskTurns;

/// The cache of one log dir.
#[derive(Debug)]
pub(crate) struct BacklogCache {
    pub(crate) turns: DiskTurns,
    written_bytes_max: u64,
    /// The rest of the bound.
    read_bytes_max: u64,
    grains: Mutex<Grains>,
    hit_bytes: AtomicU64,
    miss_bytes: AtomicU64,
}

/// The size of the backlog cache, and what it has saved since the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheFigures {
    /// What was written or read and has not been dropped. The kernel does not tell what it has taken.
    pub bytes: u64,
    /// What readers got from pages that this process had written or read before.
    pub hit_bytes: u64,
    /// What they got from other pages, also if the kernel had read those ahead.
    pub miss_bytes: u64,
}

#[derive(Debug, Default)]
struct Grains {
    written: Queue,
    read: Queue,
}

impl BacklogCache {
    /// The bound is the sum of the two sizes, and written batches may take only the first.
    pub(crate) fn new(written_bytes_max: u64, read_bytes_max: u64, clock: Arc<dyn Clock>) -> Self {
        let (grains, hit_bytes, miss_bytes) = Default::default();
        let turns = DiskTurns::new(clock);
        Self { turns, written_bytes_max, read_bytes_max, grains, hit_bytes, miss_bytes }
    }

    pub(crate) fn keeps_written(&self) -> bool {
        self.written_bytes_max > 0
    }

    /// These bytes went through the page cache, and are synced.
    pub(crate) fn wrote(&self, segment: &Arc<Segment>, positions: &Range<u64>) {
        let Grains { written, read } = &mut *self.grains.lock();
        written.add(segment, positions, read);
    }

    /// A reader has got these bytes. See [`CacheFigures`] for what is a hit.
    pub(crate) fn served(
        &self,
        segment: &Arc<Segment>,
        positions: &Range<u64>,
        was_in_memory: bool,
    ) {
        let Grains { written, read } = &mut *self.grains.lock();
        let (bytes, new_bytes) =
            (positions.end - positions.start, read.add(segment, positions, written));
        let miss_bytes = if was_in_memory { new_bytes.min(bytes) } else { bytes };
        self.miss_bytes.fetch_add(miss_bytes, Ordering::Relaxed);
        self.hit_bytes.fetch_add(bytes - miss_bytes, Ordering::Relaxed);
    }

    /// Drops the oldest pages beyond the bound. May wait for the disk.
    pub(crate) fn trim(&self) {
        let mut grains = self.grains.lock();
        grains.written.remove_deleted();
        grains.read.remove_deleted();
        let excess = Vec::from_iter(std::iter::from_fn(|| self.pop_excess(&mut grains)));
        drop(grains);
        for (segment, positions) in excess {
            if let Some(file) = segment.upgrade().and_then(|segment| segment.log_file().ok()) {
                file.forget(positions);
            }
        }
    }

    fn pop_excess(&self, grains: &mut Grains) -> Option<(Weak<Segment>, Range<u64>)> {
        let bytes_max = self.written_bytes_max.saturating_add(self.read_bytes_max);
        let (written, is_over) = (grains.written.bytes(), grains.bytes() > bytes_max);
        if written > self.written_bytes_max || (is_over && written > bytes_max / 2) {
            grains.written.pop()
        } else {
            is_over.then(|| grains.read.pop())?
        }
    }

    pub(crate) fn figures(&self) -> CacheFigures {
        CacheFigures {
            bytes: self.grains.lock().bytes(),
            hit_bytes: self.hit_bytes.load(Ordering::Relaxed),
            miss_bytes: self.miss_bytes.load(Ordering::Relaxed),
        }
    }
}

impl Grains {
    fn bytes(&self) -> u64 {
        self.written.bytes() + self.read.bytes()
    }
}
