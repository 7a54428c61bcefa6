//! Batches that were read from segments and verified, kept for the readers that will want them next (ADR 27).
//!
//! A large read takes a [`Run`] from the disk, past the page cache. Readers of the same offsets share that read and its check, and one that
//! arrives during the read waits for it. The `log-read` threads load the next run before a reader asks for it.
//!
//! Runs belong to a [`Segment`](crate::segment::Segment), whose bytes never change: a truncation, compaction or repair makes a new one.
//! So nothing is ever invalidated. `contents.rs` decides what stays.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex, MutexGuard};
use thalweg_env::Clock;
use thalweg_types::Offset;

use crate::chunk::{FileRange, FileSlice};

mod buffers;
mod contents;
mod run;
mod turns;

use buffers::ReadBuffers;
use contents::Contents;
pub(crate) use run::Run;
use turns::DiskTurns;

/// What one read takes from the disk if it is kept: a huge page, which costs the kernel half as much as small ones.
pub(crate) const RUN_BYTES: usize = 2 << 20;

/// The largest read ahead, however much a reader asks for.
const AHEAD_BYTES_MAX: usize = 8 << 20;

/// Reads ahead at a time. A disk is faster with several.
pub(crate) const READ_THREADS: usize = 4;

/// Reads ahead that may wait. Beyond that the disk is the limit, and readers do their own.
const QUEUED_MAX: usize = 256;

/// The read cache of one log dir.
#[derive(Debug)]
pub(crate) struct ReadCache {
    pub(crate) buffers: Arc<ReadBuffers>,
    pub(crate) turns: DiskTurns,
    /// Bounds the buffers in use, so a run counts until the last response with a part of it is sent.
    bytes_max: usize,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// A [`Claim`] has ended.
    loaded: Condvar,
    /// There is something to read ahead, or the threads must stop.
    queued: Condvar,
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
    cache: &'a ReadCache,
    place: (u64, Offset),
}

impl ReadCache {
    /// Without threads, nothing is read ahead.
    pub(crate) fn new(bytes_max: usize, clock: Arc<dyn Clock>, has_threads: bool) -> Self {
        Self {
            buffers: Arc::default(),
            turns: DiskTurns::new(Arc::clone(&clock)),
            bytes_max,
            clock,
            state: Mutex::new(State { has_threads, ..State::default() }),
            loaded: Condvar::new(),
            queued: Condvar::new(),
        }
    }

    /// The batches of `range`, if they are here. Does not wait.
    pub(crate) fn find(&self, range: &FileRange) -> Option<FileSlice> {
        let run = self.state.lock().contents.run_with(range.segment.id, range.from)?.clone();
        Some(self.serve(&run, range))
    }

    /// Like [`ReadCache::find`], but waits for a read that is under way. It does not wait for one that is only queued.
    pub(crate) fn find_or_claim(&self, range: &FileRange) -> Lookup<'_> {
        let place = range.place();
        let mut state = self.state.lock();
        self.loaded.wait_while(&mut state, |state| state.loading.contains(&place));
        let Some(run) = state.contents.run_with(place.0, place.1).cloned() else {
            return Lookup::Miss(self.claim(&mut state, place));
        };
        drop(state);
        Lookup::Hit(self.serve(&run, range))
    }

    fn claim(&self, state: &mut State, place: (u64, Offset)) -> Claim<'_> {
        state.loading.insert(place);
        Claim { cache: self, place }
    }

    /// Takes a reader's part of `run`, and has what follows read ahead.
    pub(crate) fn serve(&self, run: &Run, range: &FileRange) -> FileSlice {
        let slice = range.wanted().part_of(&run.bytes);
        if slice.bytes.is_empty() {
            return slice;
        }
        let (segment, now_ns) = (range.segment.id, self.clock.monotonic_ns());
        let mut state = self.state.lock();
        state.contents.move_reader(segment, range.from, slice.next_offset, now_ns);
        let wanted_bytes = range.bytes_max.min(AHEAD_BYTES_MAX);
        let taken_to = run.position_after(&slice);
        let is_enough = |last: &Run| last.end_position - taken_to >= 2 * wanted_bytes as u64;
        let last = state.contents.last_following(segment, run, is_enough);
        let has_more = last.next_offset < range.end && last.end_position < range.written_bytes;
        if range.is_large() && has_more && !is_enough(last) {
            let (from, position) = (last.next_offset, Some(last.end_position));
            let next = FileRange { from, position, bytes_max: wanted_bytes, ..range.clone() };
            self.enqueue(&mut state, next);
        }
        slice
    }

    /// A reader will soon ask for `range`.
    pub(crate) fn expect(&self, range: &FileRange) {
        let (segment, from) = range.place();
        let mut state = self.state.lock();
        state.contents.move_reader(segment, from, from, self.clock.monotonic_ns());
        if state.contents.run_with(segment, from).is_none() {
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

    /// Whether a run of this size may be kept. Evicts others for it.
    pub(crate) fn make_room(&self, bytes: usize) -> bool {
        let is_short = || self.buffers.lent_bytes() + bytes > self.bytes_max;
        let mut state = self.state.lock();
        let mut evicted = state.contents.evict_passed(bytes, self.bytes_max);
        if evicted.is_empty() && is_short() {
            evicted.extend(state.contents.evict_farthest());
        }
        // Freeing memory may take a system call.
        drop(state);
        drop(evicted);
        !is_short()
    }

    /// Forgets readers that have left, and gives back the memory that nobody has used for a while.
    pub(crate) fn expire(&self) {
        let mut state = self.state.lock();
        let (expired, is_idle) = state.contents.expire(self.clock.monotonic_ns());
        drop(state);
        drop(expired);
        if is_idle {
            self.buffers.release_spare();
        }
    }

    /// The memory that reads of segments hold now.
    pub(crate) fn bytes(&self) -> usize {
        self.buffers.lent_bytes()
    }
}

impl Claim<'_> {
    /// Leaves `run` to other readers. [`ReadCache::make_room`] has allowed it.
    pub(crate) fn keep(self, run: &Run) {
        let now_ns = self.cache.clock.monotonic_ns();
        self.cache.state.lock().contents.insert(self.place.0, run.clone(), now_ns);
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.cache.state.lock().loading.remove(&self.place);
        self.cache.loaded.notify_all();
    }
}

// ---- Reading ahead ----

impl ReadCache {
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
            if state.loading.contains(&place) || !state.contents.is_wanted(place.0, place.1) {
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
