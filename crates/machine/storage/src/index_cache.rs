//! The offset indexes that readers have loaded, within one budget for a log dir.
//!
//! Writing loads none, so memory does not grow with the stored bytes. An index that was not used since the last search for room goes first.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use thalweg_log_core::IndexEntry;

/// What a slot in the queue counts for. Those of deleted segments leave it only in a search for room.
const QUEUED_BYTES: usize = 128;

#[derive(Debug)]
pub(crate) struct IndexCache {
    bytes_max: usize,
    bytes: AtomicUsize,
    /// No slot's lock is taken while this is held.
    queue: Mutex<VecDeque<Weak<Slot>>>,
}

/// Where a segment has its index while that is loaded.
#[derive(Debug)]
pub(crate) struct Slot {
    cache: Arc<IndexCache>,
    entries: RwLock<Option<Vec<IndexEntry>>>,
    is_used: AtomicBool,
    /// It cannot be loaded again, and so is never evicted.
    is_pinned: AtomicBool,
}

impl IndexCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, bytes: AtomicUsize::new(0), queue: Mutex::default() }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Evicts indexes until the budget holds. One that is being loaded stays, however large it is.
    fn make_room(&self, loading: Option<&Slot>) {
        let count = self.queue.lock().len();
        for _ in 0..2 * count {
            if self.bytes() <= self.bytes_max {
                return;
            }
            let Some(queued) = self.queue.lock().pop_front() else { return };
            let slot = queued.upgrade();
            let is_loading = |slot: &Slot| loading.is_some_and(|it| std::ptr::eq(it, slot));
            match slot {
                Some(slot) if is_loading(&slot) || slot.is_used.swap(false, Ordering::Relaxed) => {
                    self.queue.lock().push_back(queued);
                    continue;
                }
                Some(slot) => slot.evict(),
                None => {}
            }
            self.bytes.fetch_sub(QUEUED_BYTES, Ordering::Relaxed);
        }
    }
}

impl Slot {
    pub(crate) fn new(cache: Arc<IndexCache>) -> Arc<Self> {
        let (entries, is_used, is_pinned) = Default::default();
        Arc::new(Self { cache, entries, is_used, is_pinned })
    }

    /// `None` if the index is not loaded.
    pub(crate) fn with<T>(&self, look: impl FnOnce(&[IndexEntry]) -> T) -> Option<T> {
        let found = look(self.entries.read().as_deref()?);
        self.is_used.store(true, Ordering::Relaxed);
        Some(found)
    }

    pub(crate) fn load(self: &Arc<Self>, entries: Vec<IndexEntry>) {
        if self.change(|loaded| loaded.replace(entries).is_none()) {
            self.cache.bytes.fetch_add(QUEUED_BYTES, Ordering::Relaxed);
            self.cache.queue.lock().push_back(Arc::downgrade(self));
        }
        self.cache.make_room(Some(self));
    }

    /// Loads `entries` for good.
    pub(crate) fn pin(&self, entries: Vec<IndexEntry>) {
        self.change(|loaded| {
            self.is_pinned.store(true, Ordering::Release);
            *loaded = Some(entries);
        });
    }

    /// Adds those of `new` that follow its last entry, if it is loaded.
    pub(crate) fn extend(&self, new: &[IndexEntry]) {
        self.change(|loaded| {
            let Some(entries) = loaded else { return };
            let last = entries.last().map(|last| last.position);
            if entries.capacity() - entries.len() < new.len() {
                // Doubling would leave half of the budget unused.
                entries.reserve_exact(new.len().max(entries.len() / 8));
            }
            entries.extend(new.iter().filter(|entry| Some(entry.position) > last));
        });
        self.cache.make_room(None);
    }

    /// Also ends a pin.
    pub(crate) fn unload(&self) {
        self.change(|loaded| {
            self.is_pinned.store(false, Ordering::Release);
            loaded.take()
        });
    }

    fn evict(&self) {
        self.change(|loaded| loaded.take_if(|_| !self.is_pinned.load(Ordering::Acquire)));
    }

    fn change<T>(&self, change: impl FnOnce(&mut Option<Vec<IndexEntry>>) -> T) -> T {
        let bytes =
            |it: &Option<Vec<_>>| it.as_ref().map_or(0, Vec::capacity) * size_of::<IndexEntry>();
        let mut loaded = self.entries.write();
        let before = bytes(&loaded);
        let result = change(&mut loaded);
        self.cache.bytes.fetch_add(bytes(&loaded), Ordering::Relaxed);
        self.cache.bytes.fetch_sub(before, Ordering::Relaxed);
        result
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.unload();
    }
}
