//! Which runs the backlog cache keeps.
//!
//! Written and read runs wait in separate queues, and each kind may fill what the other leaves free. When both need more, each gets half. So
//! a consumer of old records cannot displace the newest, and producers cannot displace a backlog that is read again. What was read for a
//! reader that has not reached it yet stays, also against the kernel, because it would only be read twice.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use thalweg_env::discardable::Held;
use thalweg_types::Offset;

use super::Run;
use crate::segment::Segment;

/// A reader that has not taken its run for this long has left.
const AWAITED_NS: u64 = 5_000_000_000;

/// A cache that is only for reads drops a run that nobody has used for this long.
const IDLE_NS: u64 = 30_000_000_000;

/// A segment's id, and the offset after a run.
type Key = (u64, Offset);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Written,
    /// Read from the disk, and no reader has reached its end.
    Awaited,
    Read,
}

#[derive(Debug, Default)]
pub(super) struct Contents {
    written_bytes_max: usize,
    bytes_max: usize,
    /// By the segment's id.
    segments: HashMap<u64, Cached>,
    /// By [`Kind`].
    queues: [Queue; 3],
    next_ticket: u64,
    /// What has left. The caller drops it without the lock, because that takes system calls.
    pub(super) gone: Vec<Arc<Run>>,
}

#[derive(Debug)]
struct Cached {
    segment: Weak<Segment>,
    /// By their next offset. They may overlap, but none contains another.
    entries: BTreeMap<Offset, Entry>,
}

#[derive(Debug)]
struct Entry {
    run: Arc<Run>,
    /// While it is awaited.
    held: Option<Held>,
    kind: Kind,
    ticket: u64,
    /// A reader of the batches from here on is the one for whom the disk has read them.
    unserved_from: Offset,
}

#[derive(Debug, Default)]
struct Queue {
    /// By ticket, with the time on the monotonic clock at which each was queued.
    keys: BTreeMap<u64, (Key, u64)>,
    bytes: usize,
}

impl Contents {
    pub(super) fn new(written_bytes_max: usize, bytes_max: usize) -> Self {
        Self { written_bytes_max, bytes_max, ..Self::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.queues.iter().map(|queue| queue.bytes).sum()
    }

    fn queue(&self, kind: Kind) -> &Queue {
        &self.queues[kind as usize]
    }

    fn entries_after(&self, segment: u64, offset: Offset) -> impl Iterator<Item = &Entry> {
        let after = move |cached| Cached::after(cached, offset);
        self.segments.get(&segment).into_iter().flat_map(after)
    }

    pub(super) fn run_with(&self, segment: u64, offset: Offset) -> Option<&Arc<Run>> {
        let run = &self.entries_after(segment, offset).next()?.run;
        run.offsets.contains(&offset).then_some(run)
    }

    /// A run that is `held` was read for a reader, and any other was written.
    pub(super) fn insert(
        &mut self,
        segment: &Arc<Segment>,
        run: Arc<Run>,
        held: Option<Held>,
        now_ns: u64,
    ) {
        let kind = if held.is_some() { Kind::Awaited } else { Kind::Written };
        let (start, end) = (run.offsets.start, run.offsets.end);
        if self.run_with(segment.id, start).is_some_and(|known| known.offsets.end >= end) {
            return;
        }
        let overlapping = self.entries_after(segment.id, start).map(|it| it.run.offsets.clone());
        let contained = overlapping.take_while(|it| it.end <= end).filter(|it| it.start >= start);
        for offsets in Vec::from_iter(contained) {
            self.remove((segment.id, offsets.end));
        }
        let ticket = self.enqueue(kind, (segment.id, end), run.weight_bytes(), now_ns);
        let unserved_from = if kind == Kind::Written { end } else { start };
        let new = || Cached { segment: Arc::downgrade(segment), entries: BTreeMap::new() };
        let cached = self.segments.entry(segment.id).or_insert_with(new);
        cached.entries.insert(end, Entry { run, held, kind, ticket, unserved_from });
        while let Some(oldest) = self.excess() {
            self.remove(oldest);
        }
    }

    fn excess(&self) -> Option<Key> {
        let bytes_max = self.bytes_max;
        let (written, is_over) = (self.queue(Kind::Written).bytes, self.bytes() > bytes_max);
        let kind = if written > self.written_bytes_max || (is_over && written > bytes_max / 2) {
            Kind::Written
        } else {
            is_over.then_some(Kind::Read)?
        };
        self.queue(kind).keys.values().next().map(|(key, _)| *key)
    }

    fn enqueue(&mut self, kind: Kind, key: Key, bytes: usize, now_ns: u64) -> u64 {
        self.next_ticket += 1;
        let queue = &mut self.queues[kind as usize];
        queue.keys.insert(self.next_ticket, (key, now_ns));
        queue.bytes += bytes;
        self.next_ticket
    }

    fn dequeue(&mut self, kind: Kind, ticket: u64, bytes: usize) {
        let queue = &mut self.queues[kind as usize];
        queue.keys.remove(&ticket);
        queue.bytes -= bytes;
    }

    fn entry_mut(&mut self, (segment, end): Key) -> Option<&mut Entry> {
        self.segments.get_mut(&segment)?.entries.get_mut(&end)
    }

    /// A reader has got `from..to` of `run`. Returns whether that has spared the disk a read.
    pub(super) fn served(
        &mut self,
        segment: u64,
        run: &Run,
        (from, to): (Offset, Offset),
        now_ns: u64,
    ) -> bool {
        let key = (segment, run.offsets.end);
        let Some(entry) = self.entry_mut(key) else { return false };
        let is_hit = from < entry.unserved_from;
        entry.unserved_from = entry.unserved_from.max(to);
        if entry.kind != Kind::Written && to == run.offsets.end {
            self.mark_read(key, now_ns);
        }
        is_hit
    }

    /// Makes it the newest of the read runs.
    fn mark_read(&mut self, key: Key, now_ns: u64) {
        let Some(entry) = self.entry_mut(key) else { return };
        let (kind, old, bytes) = (entry.kind, entry.ticket, entry.run.weight_bytes());
        self.dequeue(kind, old, bytes);
        let ticket = self.enqueue(Kind::Read, key, bytes, now_ns);
        if let Some(entry) = self.entry_mut(key) {
            (entry.kind, entry.ticket, entry.held) = (Kind::Read, ticket, None);
        }
    }

    fn remove(&mut self, (segment, end): Key) {
        let entry = self.segments.get_mut(&segment).and_then(|it| it.entries.remove(&end));
        if let Some(Entry { run, kind, ticket, .. }) = entry {
            self.dequeue(kind, ticket, run.weight_bytes());
            self.gone.push(run);
        }
    }

    /// The kernel has taken `run`. Also removes the lost runs that follow it, so that they are read ahead.
    pub(super) fn remove_lost(&mut self, segment: u64, run: &Run) {
        let following = self.entries_after(segment, run.offsets.end).map(|it| &it.run);
        let lost = following.take_while(|it| it.memory.seems_lost()).map(|it| it.offsets.end);
        for end in Vec::from_iter(lost.chain([run.offsets.end])) {
            self.remove((segment, end));
        }
    }

    /// Removes the runs of segments that are gone, which may hold erased records, and gives up on readers that have left.
    pub(super) fn expire(&mut self, now_ns: u64) {
        let dead = self.segments.iter().filter(|(_, cached)| cached.segment.strong_count() == 0);
        let keys = dead.flat_map(|(id, cached)| cached.entries.keys().map(|end| (*id, *end)));
        Vec::from_iter(keys).into_iter().for_each(|key| self.remove(key));
        while let Some(key) = self.older_than(Kind::Awaited, AWAITED_NS, now_ns) {
            self.mark_read(key, now_ns);
        }
        while self.written_bytes_max == 0
            && let Some(key) = self.older_than(Kind::Read, IDLE_NS, now_ns)
        {
            self.remove(key);
        }
        self.segments.retain(|_, cached| !cached.entries.is_empty());
    }

    fn older_than(&self, kind: Kind, age_ns: u64, now_ns: u64) -> Option<Key> {
        let (key, queued_ns) = self.queue(kind).keys.values().next()?;
        (now_ns >= queued_ns + age_ns).then_some(*key)
    }

    #[cfg(test)]
    pub(super) fn discard(&self) {
        let entries = self.segments.values().flat_map(|cached| cached.entries.values());
        entries.for_each(|entry| entry.run.memory.discard());
    }
}

impl Cached {
    fn after(&self, offset: Offset) -> impl Iterator<Item = &Entry> {
        self.entries.range(Offset(offset.0 + 1)..).map(|(_, entry)| entry)
    }
}
