//! Order by key for records that the frontier passed without it.
//!
//! A window looks at keys only while the order is on. Once it is, nothing goes out until the window has read the keys of its unfinished
//! records (Q3). A stored record without a key may have one in the log, so a load reads those again too.

use thalweg_record::{BatchError, Batches, DecompressLimits, records};

use super::{Progress, Read, Window};
use crate::block::hash;
use crate::config::ShareConfig;

impl Window {
    /// The first record whose key has to be read before any grant.
    pub(super) fn next_unkeyed(&self, config: &ShareConfig) -> Option<i64> {
        self.unkeyed_from.filter(|_| config.is_ordered)
    }

    pub(super) fn note_unkeyed(&mut self, offset: i64) {
        self.unkeyed_from = Some(self.unkeyed_from.map_or(offset, |from| from.min(offset)));
    }

    /// Moves `unkeyed_from` on to the next unfinished record without a key, and at least to `start`.
    pub(super) fn skip_to_unkeyed(&mut self, start: i64) {
        let Some(from) = self.unkeyed_from.map(|from| from.max(start)) else { return };
        let held = self.held.range(from..).find(|it| it.1.progress.key.is_none());
        let waiting = self.waiting.range(from..).find(|it| it.1.progress.key.is_none());
        let dying = self.dying.range(from..).find(|it| it.1.0.key.is_none());
        let firsts = [held.map(|it| it.0), waiting.map(|it| it.0), dying.map(|it| it.0)];
        self.unkeyed_from = firsts.into_iter().flatten().min().copied();
    }

    /// Returns whether `read` has brought the window any further.
    pub(super) fn learn_keys(&mut self, read: &Read) -> Result<bool, BatchError> {
        let before = self.unkeyed_from;
        for batch in read.batches.iter().flat_map(|slice| Batches::new(slice)) {
            let (header, batch) = batch?;
            let end = header.next_offset().0;
            if self.unkeyed_from.is_some_and(|from| (read.from.0..end).contains(&from)) {
                for record in records(batch, &DecompressLimits::default())?.iter() {
                    let record = record?;
                    record.key.iter().for_each(|key| self.learn_key(record.offset.0, hash(key)));
                }
                self.skip_to_unkeyed(end);
            }
        }
        Ok(self.unkeyed_from != before)
    }

    /// Puts an unfinished record into its lane, which may have later records already.
    pub(super) fn join_lane(&mut self, offset: i64, key: u64) {
        let former = self.first_in_lane(key).unwrap_or(offset);
        self.lanes.insert((key, offset));
        self.ready.remove(&former);
        self.ready.remove(&offset);
        let later = former.max(offset);
        if former != offset && self.held.contains_key(&later) {
            self.overtakers.insert((key, later));
        }
        self.offer_first(key);
    }

    pub(super) fn is_overtaken(&self, key: u64) -> bool {
        self.overtakers.range((key, 0)..).next().is_some_and(|first| first.0 == key)
    }

    fn learn_key(&mut self, offset: i64, key: u64) {
        if let Some(progress) = self.progress_mut(offset).filter(|it| it.key.is_none()) {
            progress.key = Some(key);
            self.touch(offset);
            self.join_lane(offset, key);
        }
    }

    fn progress_mut(&mut self, offset: i64) -> Option<&mut Progress> {
        let held = self.held.get_mut(&offset).map(|it| &mut it.progress);
        let waiting = self.waiting.get_mut(&offset).map(|it| &mut it.progress);
        let dying = self.dying.get_mut(&offset).map(|it| &mut it.0);
        held.or(waiting).or(dying)
    }
}
