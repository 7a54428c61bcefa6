//! Decides which records of one partition a fetch acquires.
//!
//! This crate does no I/O, so the host drives a loop:
//!
//! 1. [`SharePartition::next_read`] says where to read the log, or that the acquisition is complete.
//! 2. The host reads there.
//! 3. [`SharePartition::acquire`] goes through those batches, and locks records for the member.
//!
//! Records are considered in the order of their offsets, so redeliveries come before new records. The frontier moves past a new record
//! only when the record is acquired, or when it has to wait for its key or its delivery time.

use bytes::Bytes;
use thalweg_client_core::Hidden;
use thalweg_invariants::{Mutant, mutant};
use thalweg_record::{BatchError, BatchHeader, Batches, DecompressLimits, Record, records};
use thalweg_types::coordination::Now;
use thalweg_types::{Offset, Timestamp};

use super::{Progress, SharePartition};
use crate::block::{ShareMemberId, hash};
use crate::config::{DELIVER_AT_HEADER, ShareConfig, delivery_time};

const READ_BYTES_MIN: usize = 32 << 10;
const READ_BYTES_MAX: usize = 4 << 20;

/// A batch below this size is not worth rebuilding. It is sent as it is stored, however few of its records are acquired.
const FILTERED_BYTES_MIN: usize = 2 << 10;

/// How much one fetch may acquire from all its partitions together, and how much it has acquired so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FetchBudget {
    pub records_max: u32,
    /// The first batch of a fetch may exceed this limit.
    pub bytes_max: usize,
    /// Whether `records_max` is strict. If it is not, the fetch acquires the rest of a batch that it has started (KIP-1206).
    pub is_exact: bool,
    pub records: u32,
    pub bytes: usize,
}

/// Consecutive acquired records with the same delivery count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquiredRange {
    pub first: Offset,
    pub last: Offset,
    pub deliveries: u8,
}

/// The records that one fetch has acquired from one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acquisition {
    /// The batches can also contain records that were not acquired.
    pub batches: Vec<Bytes>,
    /// The acquired offsets, in ascending order. Every offset in a range has a record.
    pub ranges: Vec<AcquiredRange>,
}

/// An acquisition that is being put together, possibly over several reads of the log.
#[derive(Debug)]
pub struct PendingAcquisition {
    pub member_id: ShareMemberId,
    pub budget: FetchBudget,
    pub acquisition: Acquisition,
    /// This acquisition has already considered all offsets below this one.
    scanned_to: i64,
    /// Set when a limit is reached, or when a read brings no progress.
    is_complete: bool,
}

/// The result of reading the log at `from`. If the batches skip a later offset, the log has no record there.
#[derive(Debug, Clone)]
pub struct Read {
    pub from: Offset,
    pub batches: Vec<Bytes>,
    pub hidden: Hidden,
}

/// The state of an acquisition while it goes through the records of one batch.
struct BatchScan<'a> {
    pending: &'a mut PendingAcquisition,
    config: &'a ShareConfig,
    now: Now,
    /// The offsets that were acquired from this batch.
    acquired: Vec<Offset>,
}

impl FetchBudget {
    pub fn is_full(&self) -> bool {
        self.records >= self.records_max || self.bytes >= self.bytes_max
    }
}

impl Acquisition {
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    fn add(&mut self, offset: Offset, deliveries: u8) {
        match self.ranges.last_mut() {
            Some(range) if (range.last.0 + 1, range.deliveries) == (offset.0, deliveries) => {
                range.last = offset
            }
            _ => self.ranges.push(AcquiredRange { first: offset, last: offset, deliveries }),
        }
    }
}

impl PendingAcquisition {
    pub fn new(member_id: ShareMemberId, budget: FetchBudget) -> Self {
        let acquisition = Acquisition::default();
        Self { member_id, budget, acquisition, scanned_to: 0, is_complete: false }
    }

    /// Whether the acquisition has looked at any batch yet.
    pub fn has_advanced(&self) -> bool {
        self.scanned_to > 0
    }

    fn wants_more(&self) -> bool {
        !self.is_complete && !self.budget.is_full()
    }
}

impl SharePartition {
    /// Whether a fetch could make progress in a log that is readable up to `end`.
    pub fn has_work(&self, end: Offset, config: &ShareConfig) -> bool {
        self.next_offset(0, end, config).is_some()
    }

    /// The offset at which the host should read next, and roughly how many bytes. `None` means that the acquisition is complete.
    pub fn next_read(
        &self,
        pending: &PendingAcquisition,
        end: Offset,
        config: &ShareConfig,
    ) -> Option<(Offset, usize)> {
        if !pending.wants_more() {
            return None;
        }
        let from = Offset(self.next_offset(pending.scanned_to, end, config)?);
        if self.next_unkeyed(config).is_some() {
            return Some((from, READ_BYTES_MAX));
        }
        let records_left = (pending.budget.records_max - pending.budget.records) as usize;
        let bytes = records_left.min(config.locks_max).saturating_mul(self.bytes_per_offset);
        Some((from, bytes.clamp(READ_BYTES_MIN, READ_BYTES_MAX)))
    }

    /// Acquires records from `read` and adds them to `pending`.
    ///
    /// Even after an error, `pending` lists every record that was locked, so the caller can still send or withdraw those records.
    pub fn acquire(
        &mut self,
        read: &Read,
        pending: &mut PendingAcquisition,
        config: &ShareConfig,
        now: Now,
    ) -> Result<(), BatchError> {
        // With order by key, nothing is acquired until the keys of all unfinished records are known. See `keys.rs`.
        if self.next_unkeyed(config).is_some() {
            let has_progressed = self.learn_keys(read)?;
            pending.is_complete |= !has_progressed;
            return Ok(());
        }
        let mut next = read.from.0;
        for slice in &read.batches {
            for batch in Batches::new(slice) {
                let (header, batch) = batch?;
                // The read can start in the middle of a batch.
                let (first, end) = (header.base_offset.0.max(next), header.next_offset().0);
                if first >= end {
                    continue;
                }
                if !pending.wants_more() {
                    return Ok(());
                }
                self.skip_missing(next..first);
                (next, pending.scanned_to) = (end, end);
                let is_hidden = if mutant!(Mutant::M68) {
                    header.attributes.is_control()
                } else {
                    read.hidden.covers(&header)
                };
                if is_hidden || header.is_empty() {
                    self.skip_missing(first..end);
                } else if self.next_offset(first, Offset(end), config).is_some() {
                    let mut scan = BatchScan { pending, config, now, acquired: Vec::new() };
                    self.acquire_from_batch(&header, slice.slice_ref(batch), first, &mut scan)?;
                }
            }
        }
        // If this read had nothing new, repeating it would not help.
        pending.is_complete |= next == read.from.0;
        Ok(())
    }

    fn has_free_lock(&self, config: &ShareConfig) -> bool {
        self.acquired.len() + self.dead_lettering.len() < config.locks_max
    }

    /// The next offset below `end` that is worth reading. A record whose key is still unknown comes first. Otherwise it is the first ready
    /// record at or after `from`, or else the frontier.
    fn next_offset(&self, from: i64, end: Offset, config: &ShareConfig) -> Option<i64> {
        if let Some(unkeyed) = self.next_unkeyed(config) {
            return (unkeyed < end.0).then_some(unkeyed);
        }
        let first_ready = self.ready.range(from..).next().copied();
        let first_new = || (self.frontier >= from && !self.is_full()).then_some(self.frontier);
        let offset = first_ready.or_else(first_new)?;
        (offset < end.0 && self.has_free_lock(config)).then_some(offset)
    }

    /// Tries to acquire each record of the batch from offset `first` on. If any is acquired, the batch joins the acquisition.
    fn acquire_from_batch(
        &mut self,
        header: &BatchHeader,
        batch: Bytes,
        first: i64,
        scan: &mut BatchScan<'_>,
    ) -> Result<(), BatchError> {
        let budget = scan.pending.budget;
        if budget.records > 0 && budget.bytes + batch.len() > budget.bytes_max {
            scan.pending.is_complete = true;
            return Ok(());
        }
        let end = header.next_offset().0;
        let offset_count = header.last_offset_delta.cast_unsigned() as usize + 1;
        self.bytes_per_offset = batch.len() / offset_count;

        // Decoding is costly, so it is done only to find the gaps that compaction has left, or to read keys and headers.
        let decode = || records(&batch, &DecompressLimits::default());
        let has_gaps = header.record_count as usize != offset_count;
        let decoded = if has_gaps || scan.config.needs_records() { Some(decode()?) } else { None };
        if let Some(decoded) = &decoded {
            let all = decoded.iter().collect::<Result<Vec<_>, _>>()?;
            let mut next = first;
            for record in all.iter().filter(|record| record.offset.0 >= first) {
                self.skip_missing(next..record.offset.0);
                self.try_acquire(record.offset.0, Some(record), scan);
                next = record.offset.0 + 1;
            }
            self.skip_missing(next..end);
        } else {
            (first..end).for_each(|offset| self.try_acquire(offset, None, scan));
        }
        if scan.acquired.is_empty() {
            return Ok(());
        }

        // If at most half of a large batch was acquired, send a copy with only those records. If copying fails, send the whole batch.
        let is_wasteful = scan.acquired.len() * 2 <= header.record_count as usize
            && batch.len() >= FILTERED_BYTES_MIN;
        let filtered =
            is_wasteful.then(|| decoded.map_or_else(decode, Ok)?.filtered(&scan.acquired, None));
        let sent = filtered.and_then(Result::ok).map_or_else(|| batch.clone(), Bytes::from);
        scan.pending.budget.bytes += sent.len();
        scan.pending.acquisition.batches.push(sent);
        Ok(())
    }

    /// Locks the record for the member if it may be delivered now and fits into the fetch. `record` is `None` if its batch is not decoded.
    fn try_acquire(&mut self, offset: i64, record: Option<&Record<'_>>, scan: &mut BatchScan<'_>) {
        if scan.pending.is_complete {
            return;
        }
        let config = scan.config;
        let is_new = offset == self.frontier && !self.is_full();
        let progress = if is_new {
            self.admit_new(offset, record, scan)
        } else if self.ready.contains(&offset)
            && self.fit_or_complete(self.available[&offset].progress.deliveries, scan)
        {
            self.remove_available(offset)
        } else {
            None
        };
        let Some(mut progress) = progress else { return };
        if progress.deliveries >= config.deliveries_max {
            return self.give_up(offset, progress, "the delivery limit was lowered", config);
        }
        progress.deliveries += 1;
        let lock_end = scan.now.moment.saturating_add_ms(config.lock_ms);
        self.mark_acquired(offset, progress, scan.pending.member_id, lock_end);
        self.mark_changed(offset);
        scan.acquired.push(Offset(offset));
        scan.pending.budget.records += 1;
        scan.pending.acquisition.add(Offset(offset), progress.deliveries);
    }

    /// Moves the frontier past a new record, if the fetch has room for one. Returns the record's progress if it can be delivered now. A
    /// record that has to wait for its key or its delivery time is kept in `available` instead.
    fn admit_new(
        &mut self,
        offset: i64,
        record: Option<&Record<'_>>,
        scan: &mut BatchScan<'_>,
    ) -> Option<Progress> {
        if !self.fit_or_complete(0, scan) {
            return None;
        }
        self.frontier += 1;
        let (config, now) = (scan.config, scan.now);
        if !config.is_ordered {
            self.note_unkeyed(offset);
        }
        let key = record.filter(|_| config.is_ordered).and_then(|record| record.key).map(hash);
        let due = record
            .filter(|_| config.is_scheduled)
            .and_then(deliver_at)
            .filter(|due| *due > now.wall);
        let is_blocked = key.is_some_and(|key| self.first_with_key(key).is_some());
        let progress = Progress { key, deliveries: 0 };
        self.key_queues.extend(key.map(|key| (key, offset)));
        if is_blocked || due.is_some() {
            self.make_available(offset, progress, due);
            return None;
        }
        Some(progress)
    }

    /// Returns whether a record with this delivery count fits into the fetch.
    ///
    /// If it fits, any lower limit that the record brings with it applies to the rest of the fetch. If not, the acquisition is complete.
    fn fit_or_complete(&self, deliveries: u8, scan: &mut BatchScan<'_>) -> bool {
        let (config, budget) = (scan.config, &mut scan.pending.budget);
        let retry_limit = retry_records_max(deliveries, config.deliveries_max);
        let is_exact = budget.is_exact || config.is_ordered || retry_limit.is_some();
        let records_max = budget.records_max.min(retry_limit.unwrap_or(u32::MAX));
        let fits = self.has_free_lock(config) && (budget.records < records_max || !is_exact);
        if fits {
            (budget.records_max, budget.is_exact) = (records_max, is_exact);
        }
        scan.pending.is_complete = !fits;
        fits
    }
}

/// The most records that a fetch may have if it includes a record with this delivery count. `None` means no extra limit.
///
/// After half of its allowed deliveries, a record is sent in smaller and smaller fetches (..., 64, 8), and finally alone. A record that
/// crashes its workers then does not use up the deliveries of the records around it.
fn retry_records_max(deliveries: u8, deliveries_max: u8) -> Option<u32> {
    let later_deliveries = deliveries_max.saturating_sub(deliveries).saturating_sub(1);
    (deliveries_max > 2 && deliveries >= deliveries_max.div_ceil(2))
        .then(|| 8_u32.saturating_pow(later_deliveries.into()))
}

/// The time in the record's last [`DELIVER_AT_HEADER`]. If that header is not a number, the record is due at once.
pub(super) fn deliver_at(record: &Record<'_>) -> Option<Timestamp> {
    let header = record
        .headers
        .clone()
        .filter(|header| header.key == DELIVER_AT_HEADER.as_bytes())
        .last()?;
    delivery_time(header.value?)
}
