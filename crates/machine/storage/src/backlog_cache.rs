//! The *backlog cache*: the part of the page cache that holds a log dir's segments (ADR 62).
//!
//! The kernel keeps the pages, reads ahead, and takes them back when it needs memory. This only counts what was written and read, and drops
//! the oldest pages at the configured bound. Written and read pages wait in separate queues, and each kind may fill what the other leaves
//! free. When both need more, each gets half.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_env::Clock;
use thalweg_env::fs::File;
use thalweg_env::page_cache::{Lender, Lent};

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
    /// The rest of the bound. It also bounds what is lent.
    read_bytes_max: u64,
    grains: Mutex<Grains>,
    lent_bytes: AtomicU64,
    hit_bytes: AtomicU64,
    miss_bytes: AtomicU64,
}

/// The size of the backlog cache, and what it has saved since the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheFigures {
    /// What was written or read and has not been dropped. The kernel does not tell what it has taken.
    pub bytes: u64,
    /// What unsent responses refer to.
    pub held_bytes: u64,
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

/// Keeps a segment's file whole until a part of it has been sent.
struct Loan {
    cache: Arc<BacklogCache>,
    segment: Arc<Segment>,
    bytes: u64,
}

impl BacklogCache {
    /// The bound is the sum of the two sizes, and written batches may take only the first.
    pub(crate) fn new(written_bytes_max: u64, read_bytes_max: u64, clock: Arc<dyn Clock>) -> Self {
        let (grains, lent_bytes, hit_bytes, miss_bytes) = Default::default();
        let turns = DiskTurns::new(clock);
        Self { turns, written_bytes_max, read_bytes_max, grains, lent_bytes, hit_bytes, miss_bytes }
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
    pub(crate) fn served(&self, segment: &Arc<Segment>, positions: &Range<u64>, is_hit: bool) {
        let counter = if is_hit { &self.hit_bytes } else { &self.miss_bytes };
        counter.fetch_add(positions.end - positions.start, Ordering::Relaxed);
        if !is_hit {
            let Grains { written, read } = &mut *self.grains.lock();
            read.add(segment, positions, written);
        }
    }

    /// The bytes for a socket, which nobody else may read. `None` if too much is lent already.
    pub(crate) fn lend(
        self: &Arc<Self>,
        segment: &Arc<Segment>,
        positions: Range<u64>,
    ) -> Option<Bytes> {
        let bytes = positions.end - positions.start;
        let lent_bytes = self.lent_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let loan = Loan { cache: Arc::clone(self), segment: Arc::clone(segment), bytes };
        if lent_bytes > self.read_bytes_max {
            return None;
        }
        let lent = Lent::new(loan, positions.clone())?;
        self.served(segment, &positions, true);
        Some(Bytes::from_owner(lent))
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
            held_bytes: self.lent_bytes.load(Ordering::Relaxed),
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

impl Lender for Loan {
    /// A truncated segment has no file any more.
    fn file(&self) -> io::Result<Arc<dyn File>> {
        self.segment.log_file()
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.cache.lent_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
