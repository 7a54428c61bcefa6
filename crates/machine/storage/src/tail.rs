//! The newest batches of a log, in memory: the received bytes themselves.
//!
//! Readers that keep up are served from here without touching a file. A batch must stay until it is in its segment; after that, only the
//! dir's most recent batches stay.
//!
//! The budget is shared by all logs of the dir and counts batches, so a batch must not keep a much larger buffer alive: with spare room
//! behind it, it is copied into one of its own size. The tail cannot see memory that precedes the batch or was split off, so the code that
//! takes batches out of requests must take care of that.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use thalweg_log_core::Placement;
use thalweg_record::BatchHeader;
use thalweg_types::{AbortedRange, Offset};

use crate::replay::Note;

mod aborts;

use aborts::RecentAborts;

/// A buffer with more spare room than this is not kept for the sake of its batch.
const SPARE_BYTES_MAX: usize = 4096;

/// An empty tail keeps the room for at least so many batches.
const ROOM_KEPT: usize = 16;

/// Memory of all tails of a dir, and how much of it waits for its segment.
#[derive(Debug, Default)]
pub(crate) struct TailBudget {
    bytes: AtomicU64,
    unwritten_bytes: AtomicU64,
    appended_bytes: AtomicU64,
}

/// One log's newest batches, oldest first, without gaps.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    batches: VecDeque<TailBatch>,
    /// How many from the front are in their segments.
    written: usize,
    aborts: RecentAborts,
}

#[derive(Debug, Clone)]
pub(crate) struct TailBatch {
    pub(crate) bytes: Bytes,
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
    pub(crate) placement: Placement,
    /// Its place among the batches of all logs, in bytes. See [`Shared::arrival`](crate::dir::Shared::arrival).
    pub(crate) arrival: u64,
    /// Boxed, so that logs without transactions do not pay for it.
    pub(crate) note: Option<Box<Note>>,
}

impl TailBudget {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Of all batches so far.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn unwritten_bytes(&self) -> u64 {
        self.unwritten_bytes.load(Ordering::Relaxed)
    }
}

impl TailBatch {
    pub(crate) fn new(
        bytes: Bytes,
        header: &BatchHeader,
        placement: Placement,
        arrival: u64,
        note: Option<Note>,
    ) -> Self {
        Self {
            bytes,
            base_offset: header.base_offset,
            next_offset: header.next_offset(),
            placement,
            arrival,
            note: note.map(Box::new),
        }
    }
}

/// The batch as it is kept: its own buffer, or a copy when that is much larger than the batch.
pub(crate) fn into_kept(batch: BytesMut) -> Bytes {
    if batch.capacity() > batch.len() + SPARE_BYTES_MAX.max(batch.len() / 4) {
        Bytes::copy_from_slice(&batch)
    } else {
        batch.freeze()
    }
}

impl Tail {
    pub(crate) fn push(&mut self, batch: TailBatch, budget: &TailBudget) {
        let bytes = batch.bytes.len() as u64;
        budget.bytes.fetch_add(bytes, Ordering::Relaxed);
        budget.unwritten_bytes.fetch_add(bytes, Ordering::Relaxed);
        budget.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
        if let Some(entry) = batch.note.as_deref().and_then(Note::entry) {
            self.aborts.push(entry);
        }
        self.batches.push_back(batch);
    }

    /// Adds the aborts that overlap `offsets` and have their marker here to `found`.
    pub(crate) fn find_aborted(&self, offsets: &Range<Offset>, found: &mut Vec<AbortedRange>) {
        self.aborts.find(offsets, found);
    }

    /// The batches that hold `from` and what follows; `None` when `from` is older than the tail or at its end.
    pub(crate) fn from(&self, from: Offset) -> Option<impl Iterator<Item = &TailBatch>> {
        let first = self.batches.front()?;
        if from < first.base_offset || self.batches.back()?.next_offset <= from {
            return None;
        }
        let at = self.batches.partition_point(|batch| batch.next_offset <= from);
        Some(self.batches.range(at..))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &TailBatch> {
        self.batches.iter()
    }

    /// The batches that are not in their segments yet.
    pub(crate) fn unwritten(&self) -> impl Iterator<Item = &TailBatch> {
        self.batches.range(self.written..)
    }

    /// Those of them that begin at or after `offset`.
    pub(crate) fn unwritten_from(&self, offset: Offset) -> impl Iterator<Item = &TailBatch> {
        let at = self.batches.partition_point(|batch| batch.base_offset < offset);
        self.batches.range(at.max(self.written)..)
    }

    /// The next `count` batches are in their segments now.
    pub(crate) fn mark_written(&mut self, count: usize, budget: &TailBudget) {
        let end = self.written + count;
        let bytes: u64 = self.batches.range(self.written..end).map(|b| b.bytes.len() as u64).sum();
        budget.unwritten_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.written = end;
    }

    /// Lets go of written batches that arrived before `position`.
    pub(crate) fn evict_below(&mut self, position: u64, budget: &TailBudget) {
        while self.written > 0
            && let Some(batch) = self.batches.pop_front_if(|b| b.arrival < position)
        {
            self.evicted(&batch, budget);
        }
    }

    /// Lets go of written batches that end at or below `offset`.
    pub(crate) fn evict_below_offset(&mut self, offset: Offset, budget: &TailBudget) {
        while self.written > 0
            && let Some(batch) = self.batches.pop_front_if(|b| b.next_offset <= offset)
        {
            self.evicted(&batch, budget);
        }
    }

    fn evicted(&mut self, batch: &TailBatch, budget: &TailBudget) {
        self.written -= 1;
        budget.bytes.fetch_sub(batch.bytes.len() as u64, Ordering::Relaxed);
        if batch.note.is_some() {
            self.aborts.evict_through(batch.base_offset);
        }
        // Otherwise every log would keep the room for its largest burst ever.
        let needed = self.batches.len().max(ROOM_KEPT);
        if self.batches.capacity() > 4 * needed {
            self.batches.shrink_to(needed);
        }
    }

    /// Lets go of the batches that reach past `offset`, all of which are written.
    pub(crate) fn truncate(&mut self, offset: Offset, budget: &TailBudget) {
        while let Some(batch) = self.batches.pop_back_if(|b| b.next_offset > offset) {
            budget.bytes.fetch_sub(batch.bytes.len() as u64, Ordering::Relaxed);
        }
        self.written = self.written.min(self.batches.len());
        self.aborts.truncate(offset);
    }

    /// Lets go of everything.
    pub(crate) fn clear(&mut self, budget: &TailBudget) {
        let unwritten: u64 = self.unwritten().map(|batch| batch.bytes.len() as u64).sum();
        let all: u64 = self.batches.iter().map(|batch| batch.bytes.len() as u64).sum();
        budget.unwritten_bytes.fetch_sub(unwritten, Ordering::Relaxed);
        budget.bytes.fetch_sub(all, Ordering::Relaxed);
        self.batches.clear();
        self.written = 0;
        self.aborts = RecentAborts::default();
    }
}
