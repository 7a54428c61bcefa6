//! Keeps batches that were written or read in memory that the kernel may take back (ADR 43), and reads ahead of consumers (ADR 27).
//!
//! The segment writer copies here what consumers may still ask for. A large read takes a [`Run`] from the disk, past the page cache. Readers of
//! the same offsets share that read and its check, and one that arrives during the read waits for it. The `log-read` threads load the next
//! run before a reader asks for it. A reader that finds its batches taken by the kernel reads the disk.
//!
//! Runs belong to a [`Segment`], whose bytes never change: a truncation, compaction or repair makes a new one. So nothing is ever
//! invalidated. `contents.rs` decides what stays.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Condvar, Mutex, MutexGuard};
use thalweg_env::Clock;
use thalweg_env::discardable::{self, Held, Pool};
use thalweg_types::Offset;

use crate::chunk::{FileRange, FileSlice, Wanted};
use crate::segment::Segment;
use crate::tail::TailBatch;

mod contents;
mod run;
mod turns;

use contents::Contents;
pub(crate) use run::Run;
use turns::DiskTurns;

/// The largest run of several written batches.
const WRITTEN_RUN_BYTES: usize = 4 << 20;

/// How long evicted memory waits for further written batches.
const SPARE_NS: u64 = 1_000_000_000;

/// Smaller parts are copied together, so that a reader of a slow partition gets a full response.
const LENT_BYTES_MIN: usize = 256 << 10;

/// The largest read ahead, however much a reader asks for.
const AHEAD_BYTES_MAX: usize = 8 << 20;

/// Reads ahead at a time. A disk is faster with several.
pub(crate) const READ_THREADS: usize = 4;

/// Reads ahead that may wait. Beyond that the disk is the limit, and readers do their own.
const QUEUED_MAX: usize = 256;

/// The cache of one log dir.
#[derive(Debug)]
pub(crate) struct BacklogCache {
    pub(crate) pool: Pool,
    pub(crate) turns: DiskTurns,
    keeps_written: bool,
    /// What reads ahead and unsent responses may keep from the kernel. Beyond it, readers get copies.
    held_bytes_max: usize,
    clock: Arc<dyn Clock>,
    /// When, on the monotonic clock, written batches were last kept.
    kept_ns: AtomicU64,
    hit_bytes: AtomicU64,
    miss_bytes: AtomicU64,
    state: Mutex<State>,
    /// A [`Claim`] has ended.
    loaded: Condvar,
    /// There is something to read ahead, or the threads must stop.
    queued: Condvar,
}

/// The size of the backlog cache, and what it has saved since the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheFigures {
    /// At most this much is in memory. The kernel does not tell what it has taken.
    pub bytes: u64,
    /// What reads ahead and unsent responses hold, and the kernel therefore cannot take.
    pub held_bytes: u64,
    /// What readers got without a read of a file.
    pub hit_bytes: u64,
    /// What they got by such a read, also if it was made ahead of them.
    pub miss_bytes: u64,
}

#[derive(Debug, Default)]
struct State {
    contents: Contents,
    /// The reads under way, by segment and first offset.
    loading: BTreeSet<(u64, Offset)>,
    ahead: VecDeque<FileRange>,
    running_ahead: usize,
    has_threads: bool,
}

/// What the cache has for a reader that may wait.
pub(crate) enum Lookup<'a> {
    Hit(FileSlice),
    Miss(Claim<'a>),
}

/// The duty to read from one offset on. Other readers of that offset wait until it is dropped.
pub(crate) struct Claim<'a> {
    cache: &'a BacklogCache,
    place: (u64, Offset),
}

impl BacklogCache {
    /// The bound is the sum of the two sizes, and written batches may take only the first. Without threads, nothing is read ahead.
    pub(crate) fn new(
        free_bytes_max: usize,
        read_bytes_max: usize,
        clock: Arc<dyn Clock>,
        has_threads: bool,
    ) -> Self {
        let free_bytes_max = if discardable::is_supported() { free_bytes_max } else { 0 };
        let contents = Contents::new(free_bytes_max, free_bytes_max.saturating_add(read_bytes_max));
        Self {
            // A dir without threads is stepped by a test or a simulator, whose run must depend on its seed alone.
            pool: if has_threads { Pool::default() } else { Pool::that_never_offers() },
            turns: DiskTurns::new(Arc::clone(&clock)),
            keeps_written: free_bytes_max > 0,
            held_bytes_max: read_bytes_max,
            clock,
            kept_ns: AtomicU64::new(0),
            hit_bytes: AtomicU64::new(0),
            miss_bytes: AtomicU64::new(0),
            state: Mutex::new(State { contents, has_threads, ..State::default() }),
            loaded: Condvar::new(),
            queued: Condvar::new(),
        }
    }

    /// `segment` has these consecutive batches now.
    pub(crate) fn keep(&self, segment: &Arc<Segment>, mut batches: &[TailBatch]) {
        while self.keeps_written
            && let Some(first) = batches.first()
        {
            let position = first.placement.position;
            let end_of =
                |it: &TailBatch| (it.placement.position - position) as usize + it.bytes.len();
            let within =
                |bytes| &batches[..batches.partition_point(|it| end_of(it) <= bytes).max(1)];
            let most = within(WRITTEN_RUN_BYTES).last().map_or(0, end_of);
            let spare = self.pool.take_spare(first.bytes.len(), most);
            let Some(mut pages) = spare.or_else(|| self.pool.take(most)) else { return };
            let (copied, mut bytes) = (within(pages.len()), 0);
            for batch in copied {
                pages[bytes..end_of(batch)].copy_from_slice(&batch.bytes);
                bytes = end_of(batch);
            }
            pages.truncate(bytes);
            let Some((run, _)) = Run::new(pages, 0..bytes, position) else { return };
            let evicted =
                self.change(|contents, now_ns| contents.insert(segment, run, None, now_ns));
            let unshared = |run| Arc::into_inner(Arc::<Run>::into_inner(run)?.memory);
            evicted.into_iter().filter_map(unshared).for_each(|it| self.pool.recycle(it));
            self.kept_ns.store(self.clock.monotonic_ns(), Ordering::Relaxed);
            batches = &batches[copied.len()..];
        }
    }

    /// Returns the runs that have left, so that they are freed without the lock.
    fn change(&self, change: impl FnOnce(&mut Contents, u64)) -> Vec<Arc<Run>> {
        let mut state = self.state.lock();
        change(&mut state.contents, self.clock.monotonic_ns());
        std::mem::take(&mut state.contents.gone)
    }

    /// Frees what nobody can ask for any more.
    pub(crate) fn expire(&self) {
        self.change(Contents::expire);
        if self.clock.monotonic_ns() >= self.kept_ns.load(Ordering::Relaxed) + SPARE_NS {
            self.pool.free_spare();
        }
    }

    pub(crate) fn figures(&self) -> CacheFigures {
        CacheFigures {
            bytes: self.state.lock().contents.bytes() as u64,
            held_bytes: self.pool.held_bytes() as u64,
            hit_bytes: self.hit_bytes.load(Ordering::Relaxed),
            miss_bytes: self.miss_bytes.load(Ordering::Relaxed),
        }
    }

    /// A reader has got so many bytes from a file.
    pub(crate) fn count_miss(&self, bytes: usize) {
        self.miss_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    #[cfg(test)]
    pub(crate) fn discard(&self) {
        self.state.lock().contents.discard();
    }
}

// ---- Reading ----

impl BacklogCache {
    /// The batches of `range`, if the first one is here. Does not wait.
    pub(crate) fn find(&self, range: &FileRange) -> Option<FileSlice> {
        let run = self.state.lock().contents.run_with(range.segment.id, range.from).cloned()?;
        self.serve(run, range)
    }

    /// Like [`BacklogCache::find`], but waits for a read that is under way. It does not wait for one that is only queued.
    pub(crate) fn find_or_claim(&self, range: &FileRange) -> Lookup<'_> {
        let place = range.place();
        let mut state = self.state.lock();
        loop {
            self.loaded.wait_while(&mut state, |state| state.loading.contains(&place));
            let Some(run) = state.contents.run_with(place.0, place.1).cloned() else {
                return Lookup::Miss(self.claim(&mut state, place));
            };
            if let Some(slice) = MutexGuard::unlocked(&mut state, || self.serve(run, range)) {
                return Lookup::Hit(slice);
            }
        }
    }

    fn claim(&self, state: &mut State, place: (u64, Offset)) -> Claim<'_> {
        state.loading.insert(place);
        Claim { cache: self, place }
    }

    /// Whether a run of this size may be read and kept.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.pool.held_bytes() + bytes <= self.held_bytes_max
    }

    /// Takes a reader's part of `run`, and has what follows read ahead. `None` if the kernel has taken it.
    pub(crate) fn serve(&self, mut run: Arc<Run>, range: &FileRange) -> Option<FileSlice> {
        let (mut first, mut taken_to) = self.part(&run, range, &range.wanted())?;
        self.count(&run, range, range.from, &first);
        let is_small = |part: &FileSlice| (1..LENT_BYTES_MIN).contains(&part.bytes.len());
        let mut parts = vec![first.bytes.clone()];
        let mut bytes = first.bytes.len();
        while is_small(&first) && first.next_offset == run.offsets.end && bytes < range.bytes_max {
            let (from, bytes_max) = (first.next_offset, range.bytes_max - bytes);
            let next = self.state.lock().contents.run_with(range.segment.id, from).cloned();
            let Some(next) = next else { break };
            let rest = Wanted { offsets: from..range.end, bytes_max, at_least_one: false };
            let part = self.part(&next, range, &rest).filter(|(part, _)| is_small(part));
            let Some((part, end)) = part else { break };
            self.count(&next, range, from, &part);
            (run, taken_to, first.next_offset) = (next, end, part.next_offset);
            bytes += part.bytes.len();
            parts.push(part.bytes);
        }
        if bytes > 0 && range.is_large() {
            self.read_ahead_of(&run, taken_to, range);
        }
        if is_small(&first) || self.pool.held_bytes() > self.held_bytes_max {
            first.bytes = parts.concat().into();
        }
        Some(first)
    }

    fn part(&self, run: &Run, range: &FileRange, wanted: &Wanted) -> Option<(FileSlice, u64)> {
        let part = run.part(wanted);
        if part.is_none() {
            self.change(|contents, _| contents.remove_lost(range.segment.id, run));
        }
        part
    }

    fn count(&self, run: &Run, range: &FileRange, from: Offset, part: &FileSlice) {
        let (got, now_ns) = ((from, part.next_offset), self.clock.monotonic_ns());
        let is_hit = self.state.lock().contents.served(range.segment.id, run, got, now_ns);
        let counter = if is_hit { &self.hit_bytes } else { &self.miss_bytes };
        counter.fetch_add(part.bytes.len() as u64, Ordering::Relaxed);
    }
}

impl Claim<'_> {
    /// Leaves `run` to other readers. [`BacklogCache::has_room`] has allowed it.
    pub(crate) fn keep(self, segment: &Arc<Segment>, run: Arc<Run>, held: Held) {
        self.cache.change(|contents, now_ns| contents.insert(segment, run, Some(held), now_ns));
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.cache.state.lock().loading.remove(&self.place);
        self.cache.loaded.notify_all();
    }
}

// ---- Reading ahead ----

impl BacklogCache {
    /// Sees to it that two more fetches' worth is here, after the position `taken_to` in `run`.
    fn read_ahead_of(&self, run: &Run, taken_to: u64, range: &FileRange) {
        let bytes_max = range.bytes_max.min(AHEAD_BYTES_MAX);
        let is_enough = |last: &Run| last.end_position - taken_to >= 2 * bytes_max as u64;
        let (mut state, mut last) = (self.state.lock(), run);
        while !is_enough(last)
            && let Some(next) = state.contents.run_with(range.segment.id, last.offsets.end)
        {
            last = next;
        }
        let (from, position) = (last.offsets.end, last.end_position);
        if !is_enough(last) && from < range.end && position < range.written_bytes {
            let next = FileRange { from, position: Some(position), bytes_max, ..range.clone() };
            self.enqueue(&mut state, next);
        }
    }

    /// A reader will soon ask for `range`.
    pub(crate) fn expect(&self, range: &FileRange) {
        let mut state = self.state.lock();
        if state.contents.run_with(range.segment.id, range.from).is_none() {
            let bytes_max = range.bytes_max.min(AHEAD_BYTES_MAX);
            self.enqueue(&mut state, FileRange { bytes_max, ..range.clone() });
        }
    }

    fn enqueue(&self, state: &mut State, range: FileRange) {
        let place = range.place();
        let is_known =
            state.loading.contains(&place) || state.ahead.iter().any(|it| it.place() == place);
        if state.has_threads && !is_known && state.ahead.len() < QUEUED_MAX {
            state.ahead.push_back(range);
            if state.running_ahead < self.running_ahead_max() {
                self.queued.notify_one();
            }
        }
    }

    fn running_ahead_max(&self) -> usize {
        if self.turns.is_busy() { 1 } else { READ_THREADS }
    }

    pub(crate) fn read_ahead_forever(&self) {
        let mut state = self.state.lock();
        while state.has_threads {
            let may_run = state.running_ahead < self.running_ahead_max();
            let Some(range) = state.ahead.pop_front_if(|_| may_run) else {
                self.queued.wait(&mut state);
                continue;
            };
            let place = range.place();
            // Its reader may have come first.
            if state.loading.contains(&place) || state.contents.run_with(place.0, place.1).is_some()
            {
                continue;
            }
            let claim = self.claim(&mut state, place);
            state.running_ahead += 1;
            MutexGuard::unlocked(&mut state, move || range.read_ahead(claim));
            state.running_ahead -= 1;
        }
    }

    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.has_threads = false;
        state.ahead.clear();
        self.queued.notify_all();
    }
}
