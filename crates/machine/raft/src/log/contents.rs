//! The log in memory: the vote, the purged position, and every entry after that position.
//!
//! Recovery replays the files' frames through the same methods that live operation uses, so both arrive at the same log. Entries stay in
//! memory because every reader wants the latest ones. A snapshot every few thousand entries bounds their number. If a few entries are
//! already too large, [`Relief`] says what to do.

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use crate::types::{Entry, LogId, Payload, Vote};

/// The memory of a fact besides its bytes: its handle and its reference count. Most facts are smaller than that.
const FACT_OVERHEAD_BYTES: usize = 64;

/// The log without its files.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    vote: Option<Vote>,
    purged: Option<LogId>,
    /// What the first entry follows. The purged position, except while a recovery has not yet read how far the log was purged.
    floor: Option<LogId>,
    /// Consecutive.
    entries: VecDeque<Entry>,
    /// The memory of the facts in all entries together.
    size_bytes: usize,
}

/// What makes a log smaller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relief {
    /// No entry can go before a newer snapshot covers it.
    Snapshot,
    /// The entries up to and including `last` can go.
    Purge { last: u64 },
}

/// An entry that does not follow the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("log entry {index} is out of sequence: expected index {expected}")]
pub(crate) struct Hole {
    pub(crate) index: u64,
    pub(crate) expected: u64,
}

impl Contents {
    /// The log as the header of its oldest file tells it: the files before it are gone, entries follow `last`.
    pub(crate) fn behind(vote: Option<Vote>, purged: Option<LogId>, last: Option<LogId>) -> Self {
        Self { vote, purged, floor: last.max(purged), ..Self::default() }
    }

    pub(crate) fn save_vote(&mut self, vote: Vote) {
        self.vote = Some(vote);
    }

    pub(crate) fn append(&mut self, entry: Entry) -> Result<(), Hole> {
        let index = entry.log_id.index;
        match self.last() {
            Some(last) if last.index.checked_add(1) != Some(index) => {
                Err(Hole { index, expected: last.index.saturating_add(1) })
            }
            _ => {
                self.size_bytes += memory_bytes(&entry);
                self.entries.push_back(entry);
                Ok(())
            }
        }
    }

    /// Drops the entries behind `last`, or all of them.
    pub(crate) fn truncate(&mut self, last: Option<LogId>) {
        let keep = last.map_or(0, |last| self.position(last.index.saturating_add(1)));
        self.drop_entries(keep..);
        if self.entries.is_empty() {
            self.floor = self.floor.min(last).max(self.purged);
        }
    }

    /// Drops the entries up to and including `last`. A position behind the end drops them all: a snapshot replaced the log.
    pub(crate) fn purge(&mut self, last: LogId) {
        self.drop_entries(..self.position(last.index.saturating_add(1)));
        self.purged = self.purged.max(Some(last));
        if self.floor.is_none_or(|floor| floor.index < last.index) {
            self.floor = Some(last);
        }
    }

    fn drop_entries(&mut self, range: impl RangeBounds<usize>) {
        let dropped_bytes: usize =
            self.entries.drain(range).map(|entry| memory_bytes(&entry)).sum();
        self.size_bytes -= dropped_bytes;
    }

    /// What to do about a log of more than `bytes_max`, whose entries up to `snapshot` are in a snapshot. Half of that may stay: purging
    /// costs a flush, and a member that is slightly behind need not load a snapshot.
    pub(crate) fn relief(&self, snapshot: Option<u64>, bytes_max: usize) -> Option<Relief> {
        if self.size_bytes <= bytes_max {
            return None;
        }
        let mut left_bytes = self.size_bytes;
        let covered = self.entries.iter().take_while(|entry| Some(entry.log_id.index) <= snapshot);
        let purged = covered.take_while(|entry| {
            let is_too_much = left_bytes > bytes_max / 2;
            left_bytes -= memory_bytes(entry);
            is_too_much
        });
        let last = purged.last().map(|entry| entry.log_id.index);
        Some(last.map_or(Relief::Snapshot, |last| Relief::Purge { last }))
    }

    /// Whether the entries follow what was purged, with nothing lost between.
    pub(crate) fn is_complete(&self) -> bool {
        self.floor <= self.purged
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(crate) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The last entry's position, or that which an entry would have to follow.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.floor)
    }

    /// The entries of the range that the log holds.
    pub(crate) fn read(&self, range: impl RangeBounds<u64>) -> Vec<Entry> {
        let from = match range.start_bound() {
            Bound::Included(index) => self.position(*index),
            Bound::Excluded(index) => self.position(index.saturating_add(1)),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => self.position(index.saturating_add(1)),
            Bound::Excluded(index) => self.position(*index),
            Bound::Unbounded => self.entries.len(),
        };
        self.entries.range(from.min(to)..to).cloned().collect()
    }

    fn position(&self, index: u64) -> usize {
        self.entries.partition_point(|entry| entry.log_id.index < index)
    }
}

fn memory_bytes(entry: &Entry) -> usize {
    let Payload::Normal(facts) = &entry.payload else { return 0 };
    facts.size_bytes() + facts.0.len() * FACT_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Facts, LeaderId};

    fn id(term: u64, index: u64) -> LogId {
        LogId { leader_id: LeaderId { term, node_id: 1 }, index }
    }

    fn log(indexes: std::ops::Range<u64>) -> Contents {
        let mut contents = Contents::default();
        for index in indexes {
            contents.append(Entry { log_id: id(1, index), payload: Payload::Blank }).unwrap();
        }
        contents
    }

    fn indexes(contents: &Contents, range: impl RangeBounds<u64>) -> Vec<u64> {
        contents.read(range).iter().map(|entry| entry.log_id.index).collect()
    }

    #[test]
    fn a_hole_is_refused() {
        let mut contents = log(0..3);

        let refused = contents.append(Entry { log_id: id(1, 4), payload: Payload::Blank });

        assert_eq!(refused, Err(Hole { index: 4, expected: 3 }));
        contents.truncate(None);
        contents.purge(id(1, 7));
        let refused = contents.append(Entry { log_id: id(1, 7), payload: Payload::Blank });
        assert_eq!(refused, Err(Hole { index: 7, expected: 8 }));
    }

    #[test]
    fn a_range_reads_what_there_is_of_it() {
        let mut contents = log(0..10);
        contents.purge(id(1, 3));

        assert_eq!(indexes(&contents, 0..6), [4, 5]);
        assert_eq!(indexes(&contents, 8..100), [8, 9]);
        assert_eq!(indexes(&contents, 5..=6), [5, 6]);
        assert_eq!(indexes(&contents, ..), [4, 5, 6, 7, 8, 9]);
        #[expect(clippy::reversed_empty_ranges, reason = "a reader may ask for it")]
        let reversed = indexes(&contents, 7..5);
        assert_eq!(reversed, []);
    }

    #[test]
    fn truncating_and_purging_move_the_last_position() {
        let mut contents = log(0..10);

        contents.truncate(Some(id(1, 5)));
        assert_eq!(contents.last(), Some(id(1, 5)));
        contents.purge(id(1, 5));
        assert_eq!((contents.purged(), contents.last()), (Some(id(1, 5)), Some(id(1, 5))));
        contents.purge(id(1, 2));
        assert_eq!(contents.purged(), Some(id(1, 5)));
    }

    #[test]
    fn a_few_large_entries_are_too_much_as_well() {
        let mut contents = log(0..3);
        let append = |contents: &mut Contents, index| {
            let payload = Payload::Normal(Facts(vec![vec![0; 100 - FACT_OVERHEAD_BYTES].into()]));
            contents.append(Entry { log_id: id(1, index), payload }).unwrap();
        };
        (3..13).for_each(|index| append(&mut contents, index));
        assert_eq!(contents.relief(None, 1000), None, "ten of a hundred bytes");

        append(&mut contents, 13);
        assert_eq!(contents.relief(None, 1000), Some(Relief::Snapshot));
        assert_eq!(contents.relief(Some(5), 1000), Some(Relief::Purge { last: 5 }));
        assert_eq!(contents.relief(Some(13), 1000), Some(Relief::Purge { last: 8 }), "half stays");

        contents.purge(id(1, 5));
        assert_eq!(contents.relief(Some(5), 800), None);
        assert_eq!(contents.relief(Some(5), 700), Some(Relief::Snapshot));
        contents.truncate(Some(id(1, 12)));
        assert_eq!(contents.relief(Some(5), 700), None);
    }

    #[test]
    fn small_facts_count_with_the_memory_that_they_take() {
        let mut contents = Contents::default();
        let payload = Payload::Normal(Facts(vec![vec![0; 20].into(); 20]));
        contents.append(Entry { log_id: id(1, 0), payload }).unwrap();
        assert_eq!(contents.relief(None, 1000), Some(Relief::Snapshot));
    }
}
