//! One round over one log: mapping the dirty keys, then deciding what becomes of each batch.
//!
//! | in a batch | result |
//! |---|---|
//! | nothing to remove | the same bytes |
//! | some records are replaced | the other records, with the same offsets, producer and codec |
//! | all records are replaced | a hole, or an empty batch if its producer's state needs it (K5) |
//! | tombstones | first a delete horizon; after that they are erased, in the order of the log (K4) |
//! | records without a key | they stay and are counted, because nothing replaces them |
//! | records of an aborted transaction | as if all were replaced; they replace nothing themselves |
//! | records of a committed transaction | as other records, in a batch that is no longer transactional |
//! | a marker | as a tombstone that nothing replaces |

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::BytesMut;
use thalweg_invariants::{Mutant, mutant};
use thalweg_record::{BatchError, BatchHeader, DecompressLimits, Record, Records, stamp_settled};
use thalweg_types::{AgreedTime, Offset, Timestamp};

use super::offset_map::{KeyHash, MapLimits, OffsetMap};
use super::plan::last_record;
use super::{Marks, State, Tombstone};
use crate::epochs::EpochEnd;
use crate::partition_log::PartitionLog;
use crate::producers::ProducerStates;

/// Keys that are hashed before they are inserted together.
const PENDING_KEYS_MAX: usize = 32;

/// Timestamps are stored as distances from the horizon. Clients that compute with doubles are exact only below 2^53.
const HORIZON_MAX: Timestamp = Timestamp(1 << 52);

/// The first half of a round.
#[derive(Debug)]
pub struct Mapping {
    map: OffsetMap,
    /// The offsets that the map covers. They end inside a batch if the map is full.
    mapped: Range<Offset>,
    /// The end of the last batch that was added.
    batch_end: Offset,
    pending: Vec<(KeyHash, Offset)>,
    has_keyless_records: bool,
    has_transactions: bool,
}

/// The inputs to the second half of a round, besides the log.
#[derive(Debug, Clone, Copy)]
pub struct Terms<'a> {
    pub now: AgreedTime,
    /// The durable log start. Records below it are removed.
    pub log_start: Offset,
    /// The states at [`Mapping::batch_end`]. Those at the log end would not do, because their batches can still be truncated.
    pub producers: &'a ProducerStates,
}

/// The second half of a round. Give it the batches from the log start on, in order and once each.
#[derive(Debug)]
pub struct Round {
    mapping: Mapping,
    /// The last offset of each mapped key, ascending and relative to the first mapped offset.
    survivors: Vec<u32>,
    /// Base offsets of the batches that producer states and request ids consist of.
    producer_batches: BTreeSet<Offset>,
    log_start: Offset,
    cleaned: EpochEnd,
    tombstones: Tombstones,
    keyless_count: u64,
}

#[derive(Debug)]
struct Tombstones {
    now: AgreedTime,
    /// For tombstones that this round meets first.
    horizon: Timestamp,
    last_record: Offset,
    erase_below: Option<Offset>,
    erased_to: Offset,
    first_kept: Option<Tombstone>,
}

/// What becomes of one batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    Unchanged,
    Rewritten(BytesMut),
    /// The header is the whole batch.
    Emptied(BatchHeader),
}

impl Mapping {
    /// `secret` must be unpredictable for producers.
    pub fn new(dirty_start: Offset, limits: MapLimits, secret: u128) -> Self {
        Self {
            map: OffsetMap::new(limits, secret),
            mapped: dirty_start..dirty_start,
            batch_end: dirty_start,
            pending: Vec::with_capacity(PENDING_KEYS_MAX),
            has_keyless_records: false,
            has_transactions: false,
        }
    }

    /// Maps the next batch. Returns false if the map is full. Add nothing more after that or after an error. The mapping is still valid
    /// then, and only ends earlier. `is_aborted` says whether the batch belongs to an aborted transaction.
    pub fn add(&mut self, batch: &[u8], is_aborted: bool) -> Result<bool, BatchError> {
        let header = BatchHeader::parse(batch)?;
        self.has_transactions |= header.attributes.is_transactional();
        if is_aborted || header.attributes.is_control() {
            self.batch_end = self.batch_end.max(header.next_offset());
            self.mapped.end = self.batch_end;
            return Ok(true);
        }
        let records = stored_records(batch)?;
        self.batch_end = self.batch_end.max(header.next_offset());
        for record in &records {
            let record = record?;
            match record.key {
                _ if record.offset < self.mapped.start => {}
                Some(key) => self.pending.push((self.map.hash(key), record.offset)),
                None => self.has_keyless_records = true,
            }
            if self.pending.len() == PENDING_KEYS_MAX && !self.insert_pending() {
                return Ok(false);
            }
        }
        let is_complete = self.insert_pending();
        if is_complete {
            self.mapped.end = self.batch_end;
        }
        Ok(is_complete)
    }

    fn insert_pending(&mut self) -> bool {
        self.map.preload(self.pending.iter().map(|(hash, _)| *hash));
        for (hash, offset) in self.pending.drain(..) {
            self.mapped.end = offset;
            let relative = relative(offset, self.mapped.start);
            if relative == u32::MAX || !self.map.insert(hash, relative) {
                return false;
            }
            self.mapped.end = Offset(offset.0 + 1);
        }
        true
    }

    /// The clean end after the round.
    pub fn end(&self) -> Offset {
        self.mapped.end
    }

    /// The end of the last batch that was added.
    pub fn batch_end(&self) -> Offset {
        self.batch_end
    }

    /// The round leaves tombstones as they are until [`Round::allow_erasure`].
    pub fn into_round(self, log: &PartitionLog, terms: Terms<'_>) -> Round {
        let Terms { now, log_start, producers } = terms;
        let remembered = producers.iter().filter(|(id, _)| log.producers().get(*id).is_some());
        let batches = remembered.flat_map(|(_, state)| {
            let marker = state.last_marker.map(|marker| marker.offset);
            state.batches.iter().map(|batch| batch.base_offset).chain(marker)
        });
        let requests = log.producers().requests().iter().map(|request| request.base_offset);
        let batches = batches.chain(requests.take_while(|offset| *offset < self.batch_end));
        // The outcome of a transaction may lie beyond the mapped batches, but it is committed.
        let has_markers = || log.producers().iter().any(|(_, state)| state.last_marker.is_some());
        let cleaned_end = if self.has_transactions || has_markers() {
            log.offsets().high_watermark().max(self.batch_end)
        } else {
            self.batch_end
        };
        let retention_ms = log.config().compaction.delete_retention_ms;
        Round {
            producer_batches: batches.collect(),
            cleaned: log.epochs().ending_at(cleaned_end),
            ..self.into_sole_round(now, log_start, retention_ms, last_record(log))
        }
    }

    /// A round over the only copy of the batches, which no replica continues and no producer's state is rebuilt from.
    pub fn into_sole_round(
        self,
        now: AgreedTime,
        log_start: Offset,
        delete_retention_ms: i64,
        last_record: Offset,
    ) -> Round {
        Round {
            survivors: self.map.sorted_offsets(),
            producer_batches: BTreeSet::new(),
            log_start,
            cleaned: Marks::NONE.cleaned,
            tombstones: Tombstones {
                now,
                horizon: now.latest().saturating_add_ms(delete_retention_ms).min(HORIZON_MAX),
                last_record,
                erase_below: None,
                erased_to: Offset::ZERO,
                first_kept: None,
            },
            keyless_count: 0,
            mapping: self,
        }
    }
}

impl Round {
    /// Sets [`Occasion::erase_below`](super::Occasion::erase_below) for the following batches.
    pub fn allow_erasure(&mut self, erase_below: Option<Offset>) {
        self.tombstones.erase_below = erase_below;
    }

    /// Decides on the next batch. Stop after an error: a batch that cannot be read may hold a value that a later tombstone deletes.
    /// `is_aborted` is as for [`Mapping::add`].
    pub fn filter(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        is_aborted: bool,
    ) -> Result<Fate, BatchError> {
        if header.base_offset >= self.end() {
            return Ok(Fate::Unchanged);
        }
        let offsets = header.base_offset..header.next_offset();
        let is_marker = header.attributes.is_control();
        let is_replaced = !is_marker && self.replaces_all(&offsets);
        if header.is_empty() || offsets.end <= self.log_start || is_aborted || is_replaced {
            return Ok(self.emptied(header));
        }
        let records = stored_records(batch)?;
        let survivors = self.survivors_in(&offsets);
        let horizon = self.tombstones.horizon_of(header);
        let (mut kept, mut has_tombstone) = (Vec::new(), false);
        for record in &records {
            let record = record?;
            if record.offset < self.end() {
                if !is_marker && self.is_obsolete(&record, &self.survivors[survivors.clone()]) {
                    continue;
                }
                let is_tombstone = is_marker || (record.key.is_some() && record.value.is_none());
                if is_tombstone && self.tombstones.erase(record.offset, header) {
                    continue;
                }
                has_tombstone |= is_tombstone;
                self.keyless_count += u64::from(record.key.is_none());
            }
            kept.push(record.offset);
        }
        let new_horizon = horizon.filter(|_| has_tombstone && horizon != header.delete_horizon());
        if kept.is_empty() {
            return Ok(self.emptied(header));
        }
        let is_whole = kept.len() == header.record_count as usize && new_horizon.is_none();
        let is_committed = header.attributes.awaits_marker();
        if is_whole && !is_committed {
            return Ok(Fate::Unchanged);
        }
        let mut new = if is_whole { batch.into() } else { records.filtered(&kept, new_horizon)? };
        if is_committed {
            stamp_settled(&mut new);
        }
        Ok(Fate::Rewritten(new))
    }

    /// Whether all batches in `offsets` become holes. They need not be read or filtered then.
    pub fn leaves_only_holes(&self, offsets: &Range<Offset>) -> bool {
        !self.mapping.has_transactions
            && self.replaces_all(offsets)
            && self.producer_batches.range(offsets.clone()).next().is_none()
    }

    /// The state to store together with the batches filtered so far, which end at `filtered_to`.
    pub fn state_after(&self, mut state: State, filtered_to: Offset) -> State {
        state.marks.extend(self.cleaned);
        if !mutant!(Mutant::M40) {
            state.marks.erased_to = state.marks.erased_to.max(self.tombstones.erased_to);
        }
        // If the round is interrupted, the old entry keeps another round due.
        let unfinished = state.tombstone.filter(|_| filtered_to < self.end());
        state.tombstone = self.tombstones.first_kept.or(unfinished);
        state.clean_end = state.clean_end.max(filtered_to.min(self.end()));
        state
    }

    /// The clean end after the round.
    pub fn end(&self) -> Offset {
        self.mapping.end()
    }

    /// The round relies on the log up to here, which must be durable before its first swap (K3).
    pub fn cleaned_end(&self) -> Offset {
        self.cleaned.end_offset
    }

    /// Records without a key in the batches filtered so far.
    pub fn keyless_count(&self) -> u64 {
        self.keyless_count
    }

    fn is_obsolete(&self, record: &Record<'_>, survivors: &[u32]) -> bool {
        let dirty_start = self.mapping.mapped.start;
        match record.key {
            _ if record.offset < self.log_start => true,
            None => false,
            Some(key) if record.offset < dirty_start => self.mapping.map.contains(key),
            Some(_) => survivors.binary_search(&relative(record.offset, dirty_start)).is_err(),
        }
    }

    fn replaces_all(&self, offsets: &Range<Offset>) -> bool {
        let Mapping { mapped, has_keyless_records, .. } = &self.mapping;
        let is_mapped = mapped.start <= offsets.start && offsets.end <= mapped.end;
        is_mapped && !has_keyless_records && self.survivors_in(offsets).is_empty()
    }

    fn survivors_in(&self, offsets: &Range<Offset>) -> Range<usize> {
        let index_of = |offset| {
            let relative = relative(offset, self.mapping.mapped.start);
            self.survivors.partition_point(|survivor| *survivor < relative)
        };
        index_of(offsets.start)..index_of(offsets.end)
    }

    fn emptied(&self, header: &BatchHeader) -> Fate {
        let is_needed =
            self.producer_batches.contains(&header.base_offset) && !mutant!(Mutant::M43);
        let empty = if is_needed { header.emptied() } else { header.to_hole() };
        if empty == *header { Fate::Unchanged } else { Fate::Emptied(empty) }
    }
}

impl Tombstones {
    /// The horizon that a batch with tombstones has after this round. A lowered retention brings it forward.
    fn horizon_of(&self, header: &BatchHeader) -> Option<Timestamp> {
        let new = self.erase_below.map(|_| self.horizon);
        header.delete_horizon().into_iter().chain(new).min()
    }

    /// Decides whether the tombstone at `offset` is erased, and notes the result.
    fn erase(&mut self, offset: Offset, header: &BatchHeader) -> bool {
        let is_erased = self.first_kept.is_none()
            && header.delete_horizon().is_some_and(|horizon| self.now.has_reached(horizon))
            && self.erase_below.is_some_and(|limit| offset < limit.min(self.last_record));
        if is_erased {
            self.erased_to = Offset(offset.0 + 1);
        } else {
            let horizon = self.horizon_of(header).unwrap_or(Timestamp::NONE);
            self.first_kept.get_or_insert(Tombstone { offset, horizon });
        }
        is_erased
    }
}

/// Saturates at both ends.
fn relative(offset: Offset, base: Offset) -> u32 {
    u32::try_from(offset.records_since(base).max(0)).unwrap_or(u32::MAX)
}

/// The records of a batch from a log. There is no limit on the compression ratio, which filtering can raise.
pub fn stored_records(batch: &[u8]) -> Result<Records<'_>, BatchError> {
    let limits = DecompressLimits { ratio_max: usize::MAX, ..DecompressLimits::default() };
    thalweg_record::records(batch, &limits)
}
