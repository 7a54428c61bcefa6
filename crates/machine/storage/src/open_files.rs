//! How many segment files of a log dir are open at a time: the least recently used one is closed for the next.
//!
//! A closed file is opened again when it is needed. Files whose name is gone or means another file by now are *kept*: they cannot be opened
//! again, do not count, and close when their last reader lets go.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_env::fs::File;

use crate::damage::Damages;
use crate::index_cache::IndexCache;

/// Of all files that may be open, this part is closed at a time besides the one that is too many.
const SPARE_SHARE: usize = 64;

/// The open files of one log dir.
#[derive(Debug)]
pub(crate) struct OpenFiles {
    files_max: usize,
    uses: AtomicU64,
    /// What readers of these files met.
    pub(crate) damages: Damages,
    pub(crate) indexes: Arc<IndexCache>,
    /// Keyed by address, and may include files that were closed since. A thread that waits for this lock holds no place's lock.
    open: Mutex<HashMap<usize, Weak<FileSlot>>>,
}

/// Where a segment has its file while that is open.
#[derive(Debug, Default)]
pub(crate) struct FileSlot {
    pub(crate) file: Mutex<Option<Arc<dyn File>>>,
    /// Number of the last use; larger is later.
    used: AtomicU64,
    kept: AtomicBool,
}

impl FileSlot {
    /// The file must not be closed any more: its name does not lead to it.
    pub(crate) fn keep(&self) {
        self.kept.store(true, Ordering::Release);
    }

    /// Closes the file, unless it is kept. Those who use it now keep what they hold.
    pub(crate) fn close(&self) {
        let mut file = self.file.lock();
        // Checked under the lock. A file is marked as kept before its name is removed, and is reopened then if necessary.
        if !self.kept.load(Ordering::Acquire) {
            *file = None;
        }
    }

    fn counts(&self) -> bool {
        !self.kept.load(Ordering::Acquire) && self.file.lock().is_some()
    }
}

impl OpenFiles {
    pub(crate) fn new(files_max: usize, index_bytes_max: usize) -> Self {
        Self {
            files_max: files_max.max(1),
            uses: AtomicU64::new(0),
            damages: Damages::default(),
            indexes: Arc::new(IndexCache::new(index_bytes_max)),
            open: Mutex::default(),
        }
    }

    pub(crate) fn used(&self, place: &FileSlot) {
        place.used.store(self.uses.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// A place got a file: closes others if that is one too many. The caller holds no place's lock.
    pub(crate) fn opened(&self, place: &Arc<FileSlot>) {
        self.used(place);
        let address = Arc::as_ptr(place).addr();
        let mut open = self.open.lock();
        // Under a high limit, the entries of deleted segments would otherwise pile up.
        if open.len() == open.capacity() {
            open.retain(|_, other| other.strong_count() > 0);
            // With room for as many again, the table is not searched for each file.
            let count = open.len();
            open.reserve(count);
        }
        open.insert(address, Arc::downgrade(place));
        if open.len() <= self.files_max {
            return;
        }
        open.retain(|_, other| other.upgrade().is_some_and(|other| other.counts()));
        let Some(surplus) = open.len().checked_sub(self.files_max + 1) else { return };
        let others = open.iter().filter(|(other, _)| **other != address);
        let mut by_use: Vec<(u64, Arc<FileSlot>)> = others
            .filter_map(|(_, other)| other.upgrade())
            .map(|other| (other.used.load(Ordering::Relaxed), other))
            .collect();
        by_use.sort_unstable_by_key(|(used, _)| *used);
        // Close a few more than necessary, because each search costs time in proportion to the number of files.
        for (_, oldest) in by_use.into_iter().take(surplus + 1 + self.files_max / SPARE_SHARE) {
            open.remove(&Arc::as_ptr(&oldest).addr());
            oldest.close();
        }
    }

    /// Files open now, without the kept ones.
    pub(crate) fn count(&self) -> usize {
        let open = self.open.lock();
        open.values().filter(|place| place.upgrade().is_some_and(|place| place.counts())).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_segments_leave_no_entries_under_a_high_limit() {
        let files = OpenFiles::new(1_000_000, 0);
        for _ in 0..1_000 {
            files.opened(&Arc::default());
        }
        assert!(files.open.lock().len() < 10);
    }
}
