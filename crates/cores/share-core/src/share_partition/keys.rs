//! Applies order by key to records that the frontier passed while the order was off.
//!
//! A share-partition reads keys only while the order is on. After the order is switched on, nothing is delivered until the keys of all
//! unfinished records have been read (Q3). A record that was stored without a key may still have one in the log, so those records are read
//! again after every load.

use thalweg_record::{BatchError, Batches, DecompressLimits, records};

use super::{Progress, Read, SharePartition};
use crate::block::hash;
use crate::config::ShareConfig;

impl SharePartition {
    /// The first record whose key must be read before anything can be acquired.
    pub(super) fn next_unkeyed(&self, config: &ShareConfig) -> Option<i64> {
        self.unkeyed_from.filter(|_| config.is_ordered)
    }

    pub(super) fn note_unkeyed(&mut self, offset: i64) {
        self.unkeyed_from = Some(self.unkeyed_from.map_or(offset, |from| from.min(offset)));
    }

    /// Advances `unkeyed_from` to the next unfinished record without a known key, at or after `start`.
    pub(super) fn skip_to_unkeyed(&mut self, start: i64) {
        let Some(from) = self.unkeyed_from.map(|from| from.max(start)) else { return };
        let acquired = self.acquired.range(from..).find(|it| it.1.progress.key.is_none());
        let available = self.available.range(from..).find(|it| it.1.progress.key.is_none());
        let dead_lettering = self.dead_lettering.range(from..).find(|it| it.1.0.key.is_none());
        let firsts =
            [acquired.map(|it| it.0), available.map(|it| it.0), dead_lettering.map(|it| it.0)];
        self.unkeyed_from = firsts.into_iter().flatten().min().copied();
    }

    /// Reads the keys of unfinished records from `read`. Returns whether that made any progress.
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

    /// Adds an unfinished record to the queue of its key. The queue may already have later records, and one of them may be acquired.
    pub(super) fn join_key_queue(&mut self, offset: i64, key: u64) {
        let former = self.first_with_key(key).unwrap_or(offset);
        self.key_queues.insert((key, offset));
        self.ready.remove(&former);
        self.ready.remove(&offset);
        let later = former.max(offset);
        if former != offset && self.acquired.contains_key(&later) {
            self.acquired_out_of_order.insert((key, later));
        }
        self.unblock_first_with_key(key);
    }

    pub(super) fn has_acquired_out_of_order(&self, key: u64) -> bool {
        self.acquired_out_of_order.range((key, 0)..).next().is_some_and(|first| first.0 == key)
    }

    fn learn_key(&mut self, offset: i64, key: u64) {
        if let Some(progress) = self.progress_mut(offset).filter(|it| it.key.is_none()) {
            progress.key = Some(key);
            self.mark_changed(offset);
            self.join_key_queue(offset, key);
        }
    }

    fn progress_mut(&mut self, offset: i64) -> Option<&mut Progress> {
        let acquired = self.acquired.get_mut(&offset).map(|it| &mut it.progress);
        let available = self.available.get_mut(&offset).map(|it| &mut it.progress);
        let dead_lettering = self.dead_lettering.get_mut(&offset).map(|it| &mut it.0);
        acquired.or(available).or(dead_lettering)
    }
}
