//! Records that were fetched but not delivered, kept for the next fetch from their offset.
//!
//! They belong to no reader. The caller checks a reader's permission before it fetches, and the broker then confirms that the log still
//! starts before them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_metadata_core::Image;
use thalweg_types::{IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::fetched::Fetched;

const BYTES_MAX: usize = 64 << 20;

/// Compaction and erasure do not reach these records, so they expire this long after they came, however often they are asked for.
const TIME_MAX: Duration = Duration::from_secs(5);

/// What an entry takes besides its records.
const ENTRY_BYTES: usize = 512;

/// A smaller slice is copied, because it would keep the whole message alive in which it came.
const COPIED_BYTES_MAX: usize = 32 << 10;

/// A partition for as long as an offset means the same records: a new topic of the same name, or an unclean election, makes it another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Log {
    partition: PartitionIndex,
    pub(super) topic_id: TopicId,
    leader_epoch: LeaderEpoch,
    is_read_committed: bool,
}

pub(super) type Position = (Log, Offset);

/// For each answer in a run of records, the offset at which it ends and the time at which it expires.
#[derive(Debug, Clone, Default)]
pub(crate) struct Expiries(Vec<(Offset, Instant)>);

/// Where fetched records came from, and when.
#[derive(Debug, Clone)]
pub struct Origin {
    pub(crate) log: Log,
    pub(crate) expiries: Expiries,
}

#[derive(Debug)]
pub(crate) struct Kept {
    runtime: Handle,
    entries: Arc<Mutex<Entries>>,
}

#[derive(Debug, Default)]
struct Entries {
    by_position: BTreeMap<Position, (Instant, Fetched, Expiries)>,
    by_expiry: BTreeSet<(Instant, Position)>,
    bytes: usize,
    has_sweeper: bool,
}

impl Log {
    pub(super) fn of(
        image: &Image,
        at: &TopicPartition,
        isolation: IsolationLevel,
    ) -> Option<Self> {
        Some(Self {
            partition: at.partition,
            topic_id: image.topic(at.topic.as_str())?.id,
            leader_epoch: image.partition(at.topic.as_str(), at.partition)?.leader_epoch,
            is_read_committed: isolation == IsolationLevel::ReadCommitted,
        })
    }

    pub(super) fn isolation(self) -> IsolationLevel {
        if self.is_read_committed {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        }
    }
}

impl Expiries {
    /// Adds records that have just come.
    pub(super) fn add(&mut self, end: Offset) {
        self.0.push((end, Instant::now() + TIME_MAX));
    }

    pub(super) fn append(&mut self, mut next: Self) {
        self.0.append(&mut next.0);
    }
}

impl Kept {
    pub(crate) fn new(runtime: Handle) -> Self {
        Self { runtime, entries: Arc::default() }
    }

    /// Keeps an answer that has just come.
    pub(super) fn put(&self, position: Position, fetched: Fetched) {
        let Some(end) = fetched.end_offset() else { return };
        let mut expiries = Expiries::default();
        expiries.add(end);
        self.put_back(position, fetched, expiries);
    }

    /// Keeps the records until the oldest of them expires. The entries that expire first make room.
    pub(crate) fn put_back(
        &self,
        position: Position,
        mut fetched: Fetched,
        mut expiries: Expiries,
    ) {
        expiries.0.retain(|(end, _)| *end > position.1);
        let expiry = expiries.0.iter().map(|(_, expiry)| *expiry).min();
        let Some(expiry) = expiry.filter(|_| !fetched.batches.is_empty()) else { return };
        for slice in fetched.batches.iter_mut().filter(|it| it.len() < COPIED_BYTES_MAX) {
            *slice = Bytes::copy_from_slice(slice);
        }
        let mut entries = self.entries.lock();
        entries.remove(position);
        entries.bytes += ENTRY_BYTES + fetched.size_bytes();
        entries.by_position.insert(position, (expiry, fetched, expiries));
        entries.by_expiry.insert((expiry, position));
        entries.evict();
        if !std::mem::replace(&mut entries.has_sweeper, true) {
            self.runtime.spawn(sweep(Arc::downgrade(&self.entries)));
        }
    }

    pub(super) fn take(&self, position: Position) -> Option<(Fetched, Expiries)> {
        let mut entries = self.entries.lock();
        entries.evict();
        entries.remove(position)
    }

    pub(super) fn has(&self, position: Position) -> bool {
        self.entries.lock().by_position.contains_key(&position)
    }
}

impl Entries {
    fn remove(&mut self, position: Position) -> Option<(Fetched, Expiries)> {
        let (expiry, fetched, expiries) = self.by_position.remove(&position)?;
        self.by_expiry.remove(&(expiry, position));
        self.bytes -= ENTRY_BYTES + fetched.size_bytes();
        Some((fetched, expiries))
    }

    fn evict(&mut self) {
        while let Some(&(expiry, position)) = self.by_expiry.first()
            && (self.bytes > BYTES_MAX || expiry <= Instant::now())
        {
            self.remove(position);
        }
    }
}

/// Frees the memory when nobody fetches any more. It ends with the last entry.
async fn sweep(entries: Weak<Mutex<Entries>>) {
    loop {
        sleep(TIME_MAX).await;
        let Some(entries) = entries.upgrade() else { return };
        let mut entries = entries.lock();
        entries.evict();
        if entries.by_expiry.is_empty() {
            entries.has_sweeper = false;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::Uuid;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn records_are_taken_once_and_bounded_in_size_and_time() {
        let log = Log {
            partition: PartitionIndex(0),
            topic_id: TopicId(Uuid::default()),
            leader_epoch: LeaderEpoch(1),
            is_read_committed: false,
        };
        let kept = Kept::new(Handle::current());
        let fetched = Fetched { batches: vec![vec![0; 1 << 20].into()], ..Fetched::NOTHING };
        let mut expiries = Expiries::default();
        expiries.add(Offset(100));
        (0..100).for_each(|it| kept.put_back((log, Offset(it)), fetched.clone(), expiries.clone()));
        let is_there = |offset| kept.take((log, Offset(offset))).is_some();
        assert_eq!([36, 37, 99, 99].map(is_there), [false, true, true, false]);

        // Putting records back does not prolong their time, and later ones have their own.
        sleep(TIME_MAX / 2).await;
        let (_, mut expiries) = kept.take((log, Offset(98))).unwrap();
        expiries.add(Offset(200));
        (99..102)
            .for_each(|it| kept.put_back((log, Offset(it)), fetched.clone(), expiries.clone()));
        sleep(TIME_MAX / 2).await;
        assert_eq!([99, 100].map(is_there), [false, true]);
        sleep(2 * TIME_MAX).await;
        assert_eq!(kept.entries.lock().bytes, 0);
    }
}
