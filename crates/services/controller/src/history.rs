//! The latest committed entries, for watchers that resume.
//!
//! Not every index of the metadata log holds records (a new leader's first entry has none). So each entry names the previous entry with
//! records: a watcher that has applied that one has missed nothing.

use std::collections::VecDeque;
use std::sync::Arc;

use thalweg_metadata_core::{Position, Record};
use thalweg_raft::PROPOSAL_BYTES_MAX;
use thalweg_types::LogIndex;

/// Entries kept. A watcher further behind gets a snapshot, which is cheaper than very many entries.
const ENTRIES_MAX: usize = 4096;

/// Records kept in all entries together. Entries differ in size by four orders of magnitude.
const RECORDS_MAX: usize = 100_000;

/// Encoded size of all kept records. A few records with long values can be large too.
const BYTES_MAX: usize = 4 * PROPOSAL_BYTES_MAX;

/// A run of committed entries without gaps, the latest last.
#[derive(Debug, Default)]
pub(crate) struct History {
    entries: VecDeque<Arc<CommittedEntry>>,
    record_count: usize,
    size_bytes: usize,
    /// Index of the last entry, even if no entry is kept.
    last: LogIndex,
}

/// One committed entry.
#[derive(Debug)]
pub(crate) struct CommittedEntry {
    pub(crate) position: Position,
    /// Index of the previous entry that held records.
    pub(crate) previous: LogIndex,
    pub(crate) records: Vec<Record>,
    /// Encoded size of the records.
    pub(crate) size_bytes: usize,
}

/// How far a watcher is behind.
#[derive(Debug)]
pub(crate) enum Behind {
    /// It needs these entries; none if it is up to date.
    By(Vec<Arc<CommittedEntry>>),
    /// The entries that it needs are not kept, so it needs a snapshot.
    TooFar,
    /// It has applied entries that this node has not.
    Ahead,
}

impl History {
    /// Forgets all entries, after the state was replaced by one at index `last`.
    pub(crate) fn restart(&mut self, last: LogIndex) {
        *self = Self { last, ..Self::default() };
    }

    pub(crate) fn push(&mut self, position: Position, records: Vec<Record>, size_bytes: usize) {
        self.record_count += records.len();
        self.size_bytes += size_bytes;
        let previous = std::mem::replace(&mut self.last, position.index);
        self.entries.push_back(Arc::new(CommittedEntry {
            position,
            previous,
            records,
            size_bytes,
        }));
        while self.is_too_much() {
            let Some(oldest) = self.entries.pop_front() else { break };
            self.record_count -= oldest.records.len();
            self.size_bytes -= oldest.size_bytes;
        }
    }

    fn is_too_much(&self) -> bool {
        self.entries.len() > ENTRIES_MAX
            || self.record_count > RECORDS_MAX
            || self.size_bytes > BYTES_MAX
    }

    /// Whether this node is behind a watcher that has applied up to `applied`.
    pub(crate) fn is_behind(&self, applied: LogIndex) -> bool {
        applied > self.last
    }

    /// The entries after index `applied`.
    pub(crate) fn since(&self, applied: LogIndex) -> Behind {
        if applied == self.last {
            return Behind::By(Vec::new());
        }
        if applied > self.last {
            return Behind::Ahead;
        }
        let next = self.entries.partition_point(|entry| entry.previous < applied);
        match self.entries.get(next) {
            Some(entry) if entry.previous == applied => {
                Behind::By(self.entries.range(next..).cloned().collect())
            }
            _ => Behind::TooFar,
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{ControllerEpoch, ProducerId};

    use super::*;

    fn push(history: &mut History, index: u64, record_count: usize, size_bytes: usize) {
        let position = Position { index: LogIndex(index), controller_epoch: ControllerEpoch(1) };
        let record = Record::ProducerIdsAllocated { next_producer_id: ProducerId(1) };
        history.push(position, vec![record; record_count], size_bytes);
    }

    fn indexes(behind: Behind) -> Vec<u64> {
        match behind {
            Behind::By(entries) => entries.iter().map(|entry| entry.position.index.0).collect(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_watcher_gets_what_follows_its_last_entry_although_indexes_have_gaps() {
        let mut history = History::default();
        history.restart(LogIndex(3));
        push(&mut history, 5, 1, 4);
        push(&mut history, 9, 1, 4);
        assert_eq!(indexes(history.since(LogIndex(3))), [5, 9]);
        assert_eq!(indexes(history.since(LogIndex(5))), [9]);
        assert_eq!(indexes(history.since(LogIndex(9))), [0; 0]);
        assert!(matches!(history.since(LogIndex(2)), Behind::TooFar));
        assert!(matches!(history.since(LogIndex(7)), Behind::TooFar));
        assert!(matches!(history.since(LogIndex(10)), Behind::Ahead));
    }

    #[test]
    fn what_is_kept_is_bounded_by_facts_and_their_bytes_too() {
        for (record_count, size_bytes) in [(RECORDS_MAX / 2, 4), (1, BYTES_MAX / 2)] {
            let mut history = History::default();
            for index in 1..=3 {
                push(&mut history, index, record_count, size_bytes);
            }
            assert!(matches!(history.since(LogIndex(0)), Behind::TooFar));
            assert_eq!(indexes(history.since(LogIndex(1))), [2, 3]);
        }
    }
}
