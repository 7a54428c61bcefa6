//! The keys of a leader's newest records, from the position of its index to the end of its log.
//!
//! They cannot go into the store yet: a record may be uncommitted, or of an open transaction, or behind one. They are read only when a call
//! needs them, so a writer pays nothing.

use std::collections::HashMap;
use std::sync::Arc;

use thalweg_record::{BatchError, BatchHeader, Batches, ControlRecord};
use thalweg_storage::Chunk;
use thalweg_types::{LeaderEpoch, Offset, ProducerId, TransactionResult};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::index::Index;
use super::store::{KeyHash, Version};

const READ_BYTES: usize = 4 << 20;
/// So many offsets need no share of the broker's budget, so that a quiet partition never waits for busy ones.
const FREE_OFFSETS: usize = 256;

pub(crate) struct Recent {
    /// Uncommitted records may be gone in a later epoch.
    epoch: LeaderEpoch,
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    /// The oldest first, and without aborted ones.
    seen: HashMap<KeyHash, Vec<Seen>>,
    /// The records of open transactions.
    open: HashMap<ProducerId, Vec<(KeyHash, Offset)>>,
    share: Option<OwnedSemaphorePermit>,
}

#[derive(Clone, Copy)]
pub(crate) struct Seen {
    pub(crate) version: Version,
    /// It counts once this offset is committed: its own, or that of its transaction's marker. [`Offset::MAX`] while there is none.
    pub(crate) decided_by: Offset,
}

impl Default for Recent {
    fn default() -> Self {
        let (start, end) = (Offset::ZERO, Offset::ZERO);
        Self {
            epoch: LeaderEpoch::NONE,
            start,
            end,
            seen: HashMap::new(),
            open: HashMap::new(),
            share: None,
        }
    }
}

impl Recent {
    pub(crate) fn of(&self, key: KeyHash) -> &[Seen] {
        self.seen.get(&key).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub(crate) fn enter(&mut self, epoch: LeaderEpoch) {
        if self.epoch != epoch {
            *self = Self { epoch, ..Self::default() };
        }
    }

    /// Forgets the records that the store has, or that have left the log.
    pub(crate) fn begin_at(&mut self, start: Offset) {
        if start >= self.end {
            *self = Self { epoch: self.epoch, start, end: start, ..Self::default() };
        } else if start > self.start {
            self.start = start;
            self.seen.retain(|_, seen| {
                seen.retain(|it| it.version.offset >= start);
                !seen.is_empty()
            });
        }
    }

    /// Takes a permit for each offset up to `end`. Returns whether the budget had them.
    pub(crate) fn reserve(&mut self, budget: &Arc<Semaphore>, end: Offset) -> bool {
        let count = usize::try_from(end.records_since(self.start)).unwrap_or(0);
        let held = self.share.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let lacking = u32::try_from(count.saturating_sub(FREE_OFFSETS + held)).unwrap_or(u32::MAX);
        let Ok(mut share) = Arc::clone(budget).try_acquire_many_owned(lacking) else {
            return false;
        };
        self.share.take().into_iter().for_each(|held| share.merge(held));
        self.share = share.split(count.saturating_sub(FREE_OFFSETS));
        true
    }

    /// Reads on, by a few megabytes at most. Returns whether it has got to `end`.
    pub(crate) fn read_to(&mut self, index: &Index, end: Offset, may_wait: bool) -> bool {
        if self.end >= end {
            return true;
        }
        let Ok(slice) = index.partition().log().read(self.end, end, READ_BYTES, true) else {
            return false;
        };
        if !may_wait && slice.chunks.iter().any(|it| matches!(it, Chunk::File(_))) {
            return false;
        }
        // The index's own task meets the same error, and reports it.
        let slices = slice.load().unwrap_or_default();
        let mut batches = slices.iter().flat_map(|bytes| Batches::new(bytes));
        let _ = batches.try_for_each(|batch| {
            batch.and_then(|(header, batch)| self.add(index, &header, batch))
        });
        self.end >= end
    }

    fn add(&mut self, index: &Index, header: &BatchHeader, batch: &[u8]) -> Result<(), BatchError> {
        if let Some(marker) = ControlRecord::parse(header, batch)? {
            self.decide(header, marker.result);
        } else if !header.attributes.is_control() && !header.is_empty() {
            for (key, version) in index.versions(batch, self.end)? {
                let mut decided_by = version.offset;
                if header.attributes.is_transactional() {
                    self.open.entry(header.producer_id).or_default().push((key, version.offset));
                    decided_by = Offset::MAX;
                }
                self.seen.entry(key).or_default().push(Seen { version, decided_by });
            }
        }
        self.end = header.next_offset().max(self.end);
        Ok(())
    }

    fn decide(&mut self, marker: &BatchHeader, result: TransactionResult) {
        for (key, offset) in self.open.remove(&marker.producer_id).into_iter().flatten().rev() {
            let Some(seen) = self.seen.get_mut(&key) else { continue };
            let Ok(place) = seen.binary_search_by_key(&offset, |it| it.version.offset) else {
                continue;
            };
            match result {
                TransactionResult::Commit => seen[place].decided_by = marker.base_offset,
                TransactionResult::Abort => drop(seen.remove(place)),
            }
        }
    }
}
