//! Records that were fetched but not delivered, kept for the next fetch from their offset.
//!
//! They belong to no reader. The caller checks a reader's permission before it fetches, and the broker then confirms that the log still
//! starts before them.
//!
//! A slice keeps the whole message alive in which it came, so the budget counts those messages. Records that fill less than half of
//! theirs are copied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_metadata_core::Image;
use thalweg_types::{IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::session::{LinkSession, Watched};
use crate::fetched::Fetched;
use crate::wire::fetch::PIECE_BYTES;

/// Compaction and erasure do not reach these records, so they expire this long after they came, however often they are asked for.
const TIME_MAX: Duration = Duration::from_secs(5);

/// What an entry takes besides its records.
const ENTRY_BYTES: usize = 512;

/// A partition for as long as an offset means the same records: a new topic of the same name, or an unclean election, makes it another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Log {
    partition: PartitionIndex,
    pub(super) topic_id: TopicId,
    leader_epoch: LeaderEpoch,
    is_read_committed: bool,
}

pub(super) type Position = (Log, Offset);

/// The answers in which a run of records came.
#[derive(Debug, Clone, Default)]
pub(crate) struct Arrivals {
    /// For each answer, the offset at which it ends and the time at which it expires.
    expiries: Vec<(Offset, Instant)>,
    /// An estimate of the memory that the run's slices keep alive.
    pinned_bytes: usize,
}

/// Where fetched records came from, and when.
#[derive(Debug, Clone)]
pub struct Origin {
    pub(crate) log: Log,
    pub(crate) arrivals: Arrivals,
    /// Where a partition without new records is watched.
    pub(super) watch: Option<(Arc<LinkSession>, Watched)>,
}

#[derive(Debug)]
pub(crate) struct Kept {
    runtime: Handle,
    entries: Arc<Mutex<Entries>>,
}

#[derive(Debug, Default)]
struct Entries {
    by_position: BTreeMap<Position, (Instant, Fetched, Arrivals)>,
    by_expiry: BTreeSet<(Instant, Position)>,
    bytes: usize,
    bytes_max: usize,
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

impl Arrivals {
    /// Adds `bytes` of records that have just come. They may share a message with other partitions' records.
    pub(super) fn add(&mut self, end: Offset, bytes: usize) {
        self.expiries.push((end, Instant::now() + TIME_MAX));
        self.pinned_bytes += bytes + PIECE_BYTES;
    }

    /// Both parts of a run that was cut name all its answers. Each is kept once, or the list would double whenever the parts are joined.
    pub(super) fn append(&mut self, mut next: Self) {
        self.expiries.append(&mut next.expiries);
        self.expiries.sort_unstable();
        self.expiries.dedup_by_key(|(end, _)| *end);
        self.pinned_bytes += next.pinned_bytes;
    }
}

impl Kept {
    pub(crate) fn new(runtime: Handle, bytes_max: usize) -> Self {
        Self { runtime, entries: Arc::new(Mutex::new(Entries { bytes_max, ..Entries::default() })) }
    }

    /// Keeps an answer that has just come.
    pub(super) fn put(&self, position: Position, fetched: Fetched) {
        let Some(end) = fetched.end_offset() else { return };
        let mut arrivals = Arrivals::default();
        arrivals.add(end, fetched.size_bytes());
        self.put_back(position, fetched, arrivals);
    }

    /// Keeps the records until the oldest of them expires. The entries that expire first make room.
    pub(crate) fn put_back(
        &self,
        position: Position,
        mut fetched: Fetched,
        mut arrivals: Arrivals,
    ) {
        arrivals.expiries.retain(|(end, _)| *end > position.1);
        let expiry = arrivals.expiries.iter().map(|(_, expiry)| *expiry).min();
        let Some(expiry) = expiry.filter(|_| !fetched.batches.is_empty()) else { return };
        let bytes = fetched.size_bytes();
        if bytes < arrivals.pinned_bytes / 2 {
            fetched.batches.iter_mut().for_each(|slice| *slice = Bytes::copy_from_slice(slice));
            arrivals.pinned_bytes = bytes;
        }
        let mut entries = self.entries.lock();
        entries.remove(position);
        entries.bytes += ENTRY_BYTES + arrivals.pinned_bytes;
        entries.by_position.insert(position, (expiry, fetched, arrivals));
        entries.by_expiry.insert((expiry, position));
        entries.evict();
        if !std::mem::replace(&mut entries.has_sweeper, true) {
            self.runtime.spawn(sweep(Arc::downgrade(&self.entries)));
        }
    }

    pub(super) fn take(&self, position: Position) -> Option<(Fetched, Arrivals)> {
        let mut entries = self.entries.lock();
        entries.evict();
        entries.remove(position)
    }

    pub(super) fn has(&self, position: Position) -> bool {
        self.entries.lock().by_position.contains_key(&position)
    }
}

impl Entries {
    fn remove(&mut self, position: Position) -> Option<(Fetched, Arrivals)> {
        let (expiry, fetched, arrivals) = self.by_position.remove(&position)?;
        self.by_expiry.remove(&(expiry, position));
        self.bytes -= ENTRY_BYTES + arrivals.pinned_bytes;
        Some((fetched, arrivals))
    }

    fn evict(&mut self) {
        while let Some(&(expiry, position)) = self.by_expiry.first()
            && (self.bytes > self.bytes_max || expiry <= Instant::now())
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

    fn log() -> Log {
        Log {
            partition: PartitionIndex(0),
            topic_id: TopicId(Uuid::default()),
            leader_epoch: LeaderEpoch(1),
            is_read_committed: false,
        }
    }

    fn arrived(bytes: usize) -> Arrivals {
        let mut arrivals = Arrivals::default();
        arrivals.add(Offset(100), bytes);
        arrivals
    }

    #[tokio::test(start_paused = true)]
    async fn records_are_taken_once_and_bounded_in_size_and_time() {
        let (log, kept) = (log(), Kept::new(Handle::current(), 64 << 20));
        // With the rest of its messages, it counts as 1 MiB.
        let fetched = Fetched { batches: vec![vec![0; PIECE_BYTES].into()], ..Fetched::NOTHING };
        let arrivals = arrived(PIECE_BYTES);
        (0..100).for_each(|it| kept.put_back((log, Offset(it)), fetched.clone(), arrivals.clone()));
        let is_there = |offset| kept.take((log, Offset(offset))).is_some();
        assert_eq!([36, 37, 99, 99].map(is_there), [false, true, true, false]);

        // Putting records back does not prolong their time, and later ones have their own.
        sleep(TIME_MAX / 2).await;
        let (_, mut arrivals) = kept.take((log, Offset(98))).unwrap();
        arrivals.add(Offset(200), 0);
        (99..102)
            .for_each(|it| kept.put_back((log, Offset(it)), fetched.clone(), arrivals.clone()));
        sleep(TIME_MAX / 2).await;
        assert_eq!([99, 100].map(is_there), [false, true]);
        sleep(2 * TIME_MAX).await;
        assert_eq!(kept.entries.lock().bytes, 0);
    }

    #[tokio::test]
    async fn a_small_part_of_a_message_is_copied_once_and_lets_the_message_go() {
        let (position, kept) = ((log(), Offset(0)), Kept::new(Handle::current(), 64 << 20));
        let message = Bytes::from(vec![0; PIECE_BYTES]);
        let part = Fetched { batches: vec![message.slice(..64 << 10)], ..Fetched::NOTHING };

        kept.put_back(position, part, arrived(64 << 10));
        assert!(message.is_unique());

        let (copy, arrivals) = kept.take(position).unwrap();
        kept.put_back(position, copy.clone(), arrivals);
        assert_eq!(kept.take(position).unwrap().0.batches[0].as_ptr(), copy.batches[0].as_ptr());
    }

    #[test]
    fn joining_the_parts_of_a_run_again_names_each_answer_once() {
        let mut arrivals = Arrivals::default();
        arrivals.add(Offset(10), 100);
        arrivals.add(Offset(20), 100);
        let before = arrivals.expiries.clone();
        for _ in 0..10 {
            arrivals.append(arrivals.clone());
        }
        assert_eq!(arrivals.expiries, before);
    }
}
