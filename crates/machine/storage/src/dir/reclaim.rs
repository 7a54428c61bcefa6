//! The thread that frees the blocks of large deleted segments in steps, so that flushes do not wait for it.
//!
//! Retention and the deletion of logs hand their segments over. Without threads, or with little space left, blocks are freed at once.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::{DiskSpace, Inner, Throttle};
use crate::segment::Segment;

/// Each waiting segment keeps a file open. Further ones are freed at once.
const WAITING_MAX: usize = 64;

#[derive(Debug)]
pub(super) enum Deleted {
    /// Its files have no names any more.
    Segment(Arc<Segment>),
    /// The renamed folder of a deleted log, and the large segments in it.
    Folder(PathBuf, Vec<Arc<Segment>>),
}

impl Inner {
    pub(super) fn reclaim_segment(&self, segment: Arc<Segment>) {
        if self.shared.has_threads
            && segment.is_slow_to_free()
            && self.reclaimable.lock().len() < WAITING_MAX
        {
            self.reclaim_later(Deleted::Segment(segment));
        }
    }

    pub(super) fn reclaim_folder(&self, folder: PathBuf, mut segments: Vec<Arc<Segment>>) {
        segments.retain(|segment| segment.is_slow_to_free());
        if self.shared.has_threads && !segments.is_empty() {
            self.reclaim_later(Deleted::Folder(folder, segments));
        } else {
            self.trash.lock().push(folder);
            self.shared.wake_writer();
        }
    }

    fn reclaim_later(&self, deleted: Deleted) {
        self.reclaimable.lock().push_back(deleted);
        self.shared.background.wake();
    }

    pub(super) fn reclaim_forever(&self) {
        loop {
            let wake_count = self.shared.background.wake_count();
            if self.shared.is_stopping() {
                return;
            }
            let next = self.reclaimable.lock().pop_front();
            match next {
                Some(deleted) => self.reclaim(deleted),
                None => self.shared.background.sleep(wake_count, Duration::MAX),
            }
        }
    }

    pub(super) fn reclaim_throttle(&self) -> Throttle {
        let shared = Arc::clone(&self.shared);
        Throttle::new(&self.shared, move || {
            let DiskSpace { available_bytes, reserve_bytes, is_low, .. } = shared.room.space();
            (!is_low && available_bytes / 2 > reserve_bytes).then_some(u64::MAX)
        })
    }

    fn reclaim(&self, deleted: Deleted) {
        let throttle = &mut self.reclaim_throttle();
        match deleted {
            Deleted::Segment(segment) => segment.reclaim_deleted(throttle),
            Deleted::Folder(folder, segments) => {
                // The next start removes the rest.
                let segments = segments.into_iter().take_while(|_| !self.shared.is_stopping());
                segments.for_each(|segment| segment.reclaim_from(&folder, throttle));
                self.reclaim_folder(folder, Vec::new());
            }
        }
    }
}
