//! A grant: the records that one fetch gets of one partition.
//!
//! The host asks the window where to read, reads there and shows it the batches, until the window asks for no more. Records that come
//! again go first. The frontier moves only over records that go out, or that have to wait.

use bytes::Bytes;
use thalweg_client_core::Hidden;
use thalweg_invariants::{Mutant, mutant};
use thalweg_record::{BatchError, BatchHeader, Batches, DecompressLimits, Record, records};
use thalweg_types::coordination::Now;
use thalweg_types::{Offset, Timestamp};

use super::{Progress, Window};
use crate::block::{Holder, hash};
use crate::config::{DELIVER_AT_HEADER, ShareConfig};

const READ_BYTES_MIN: usize = 32 << 10;
const READ_BYTES_MAX: usize = 4 << 20;

/// A smaller batch goes out as it is stored, however little of it is granted.
const FILTERED_BYTES_MIN: usize = 2 << 10;

/// How much one fetch may get, of all its partitions together, and how much it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Room {
    pub records_max: u32,
    /// The first batch may exceed it.
    pub bytes_max: usize,
    /// Otherwise a batch that is begun is granted to its end (KIP-1206).
    pub is_exact: bool,
    pub records: u32,
    pub bytes: usize,
}

/// Records that are delivered for the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    pub first: Offset,
    pub last: Offset,
    pub deliveries: u8,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Grant {
    /// They may hold other records too.
    pub batches: Vec<Bytes>,
    /// Ascending. Each offset has a record.
    pub ranges: Vec<Acquired>,
}

/// A grant in the making.
#[derive(Debug)]
pub struct Taking {
    pub holder: Holder,
    pub room: Room,
    pub grant: Grant,
    /// Everything before it has been looked at.
    next: i64,
    is_over: bool,
}

/// Batches of the log. Offsets from `from` on that they leave out have no record.
#[derive(Debug, Clone)]
pub struct Read {
    pub from: Offset,
    pub batches: Vec<Bytes>,
    pub hidden: Hidden,
}

/// A grant within one batch.
struct Picking<'a> {
    taking: &'a mut Taking,
    config: &'a ShareConfig,
    now: Now,
    picked: Vec<Offset>,
}

impl Room {
    pub fn is_full(&self) -> bool {
        self.records >= self.records_max || self.bytes >= self.bytes_max
    }
}

impl Grant {
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    fn add(&mut self, offset: Offset, deliveries: u8) {
        match self.ranges.last_mut() {
            Some(range) if (range.last.0 + 1, range.deliveries) == (offset.0, deliveries) => {
                range.last = offset
            }
            _ => self.ranges.push(Acquired { first: offset, last: offset, deliveries }),
        }
    }
}

impl Taking {
    pub fn new(holder: Holder, room: Room) -> Self {
        Self { holder, room, grant: Grant::default(), next: 0, is_over: false }
    }

    /// Whether it has seen any batch.
    pub fn has_advanced(&self) -> bool {
        self.next > 0
    }
}

impl Window {
    /// Whether a grant could find something in a log that is readable up to `end`.
    pub fn has_work(&self, end: Offset, config: &ShareConfig) -> bool {
        self.next_offset(0, end, config).is_some()
    }

    /// Where the grant has to read next, and about how many bytes.
    pub fn next_read(
        &self,
        taking: &Taking,
        end: Offset,
        config: &ShareConfig,
    ) -> Option<(Offset, usize)> {
        let Taking { room, next, is_over, .. } = taking;
        let from = self.next_offset(*next, end, config).filter(|_| !is_over && !room.is_full())?;
        if self.next_unkeyed(config).is_some() {
            return Some((Offset(from), READ_BYTES_MAX));
        }
        let count = ((room.records_max - room.records) as usize).min(config.locks_max);
        Some((
            Offset(from),
            count.saturating_mul(self.bytes_per_offset).clamp(READ_BYTES_MIN, READ_BYTES_MAX),
        ))
    }

    /// Adds to the grant what `read` has for it. Also after an error, `taking` has all that its holder holds.
    pub fn grant(
        &mut self,
        read: &Read,
        taking: &mut Taking,
        config: &ShareConfig,
        now: Now,
    ) -> Result<(), BatchError> {
        if self.next_unkeyed(config).is_some() {
            taking.is_over |= !self.learn_keys(read)?;
            return Ok(());
        }
        let mut next = read.from.0;
        for slice in &read.batches {
            for batch in Batches::new(slice) {
                let (header, batch) = batch?;
                let (first, end) = (header.base_offset.0.max(next), header.next_offset().0);
                if first >= end {
                    continue;
                }
                if taking.is_over || taking.room.is_full() {
                    return Ok(());
                }
                self.pass_over(next..first);
                (next, taking.next) = (end, end);
                let is_hidden = if mutant!(Mutant::M68) {
                    header.attributes.is_control()
                } else {
                    read.hidden.covers(&header)
                };
                if is_hidden || header.is_empty() {
                    self.pass_over(first..end);
                } else if self.next_offset(first, Offset(end), config).is_some() {
                    let mut picking = Picking { taking, config, now, picked: Vec::new() };
                    self.grant_batch(&header, slice.slice_ref(batch), first, &mut picking)?;
                }
            }
        }
        taking.is_over |= next == read.from.0;
        Ok(())
    }

    fn has_free_lock(&self, config: &ShareConfig) -> bool {
        self.held.len() + self.dying.len() < config.locks_max
    }

    fn next_offset(&self, from: i64, end: Offset, config: &ShareConfig) -> Option<i64> {
        if let Some(unkeyed) = self.next_unkeyed(config) {
            return (unkeyed < end.0).then_some(unkeyed);
        }
        let new = || (self.frontier >= from && !self.is_full()).then_some(self.frontier);
        self.ready
            .range(from..)
            .next()
            .copied()
            .or_else(new)
            .filter(|offset| *offset < end.0 && self.has_free_lock(config))
    }

    fn grant_batch(
        &mut self,
        header: &BatchHeader,
        batch: Bytes,
        first: i64,
        picking: &mut Picking<'_>,
    ) -> Result<(), BatchError> {
        let (end, offsets) =
            (header.next_offset().0, header.last_offset_delta.cast_unsigned() as usize + 1);
        let room = picking.taking.room;
        if room.records > 0 && room.bytes + batch.len() > room.bytes_max {
            picking.taking.is_over = true;
            return Ok(());
        }
        self.bytes_per_offset = batch.len() / offsets;
        let open = || records(&batch, &DecompressLimits::default());
        let has_gaps = header.record_count as usize != offsets;
        let decoded = (has_gaps || picking.config.needs_records()).then(open).transpose()?;
        match &decoded {
            None => (first..end).for_each(|offset| self.pick(offset, None, picking)),
            Some(decoded) => {
                let mut next = first;
                for record in decoded
                    .iter()
                    .collect::<Result<Vec<_>, _>>()?
                    .iter()
                    .filter(|it| it.offset.0 >= first)
                {
                    self.pass_over(next..record.offset.0);
                    self.pick(record.offset.0, Some(record), picking);
                    next = record.offset.0 + 1;
                }
                self.pass_over(next..end);
            }
        }
        let Picking { taking, picked, .. } = picking;
        if !picked.is_empty() {
            let is_wasteful = picked.len() * 2 <= header.record_count as usize
                && batch.len() >= FILTERED_BYTES_MIN;
            let filtered =
                is_wasteful.then(|| decoded.map_or_else(open, Ok)?.filtered(picked, None));
            let sent = filtered.and_then(Result::ok).map_or_else(|| batch.clone(), Bytes::from);
            taking.room.bytes += sent.len();
            taking.grant.batches.push(sent);
        }
        Ok(())
    }

    fn pick(&mut self, offset: i64, record: Option<&Record<'_>>, picking: &mut Picking<'_>) {
        if picking.taking.is_over {
            return;
        }
        let config = picking.config;
        let progress = if offset == self.frontier && !self.is_full() {
            self.admit(offset, record, picking)
        } else if self.ready.contains(&offset)
            && self.has_room(self.waiting[&offset].progress.deliveries, picking)
        {
            self.stop_waiting(offset)
        } else {
            None
        };
        let Some(mut progress) = progress else { return };
        if progress.deliveries >= config.deliveries_max {
            return self.give_up(offset, progress, "the delivery limit was lowered", config);
        }
        progress.deliveries += 1;
        self.hold(
            offset,
            progress,
            picking.taking.holder,
            picking.now.moment.saturating_add_ms(config.lock_ms),
        );
        self.touch(offset);
        picking.picked.push(Offset(offset));
        picking.taking.room.records += 1;
        picking.taking.grant.add(Offset(offset), progress.deliveries);
    }

    /// Moves the frontier over a record, if the grant has room. Returns it unless it has to wait.
    fn admit(
        &mut self,
        offset: i64,
        record: Option<&Record<'_>>,
        picking: &mut Picking<'_>,
    ) -> Option<Progress> {
        if !self.has_room(0, picking) {
            return None;
        }
        self.frontier += 1;
        let (config, now) = (picking.config, picking.now);
        if !config.is_ordered {
            self.note_unkeyed(offset);
        }
        let key = record.filter(|_| config.is_ordered).and_then(|record| record.key).map(hash);
        let due = record
            .filter(|_| config.is_scheduled)
            .and_then(deliver_at)
            .filter(|due| *due > now.wall);
        let is_blocked = key.is_some_and(|key| self.first_in_lane(key).is_some());
        let progress = Progress { key, deliveries: 0 };
        self.lanes.extend(key.map(|key| (key, offset)));
        if is_blocked || due.is_some() {
            self.wait(offset, progress, due);
            return None;
        }
        Some(progress)
    }

    /// Ends the grant if it cannot take a record that has had this many deliveries.
    fn has_room(&self, deliveries: u8, picking: &mut Picking<'_>) -> bool {
        let (config, room) = (picking.config, &mut picking.taking.room);
        let company = company_max(deliveries, config.deliveries_max);
        let is_exact = room.is_exact || config.is_ordered || company.is_some();
        let records_max = room.records_max.min(company.unwrap_or(u32::MAX));
        let has_room = self.has_free_lock(config) && (room.records < records_max || !is_exact);
        if has_room {
            (room.records_max, room.is_exact) = (records_max, is_exact);
        }
        picking.taking.is_over = !has_room;
        has_room
    }
}

/// From half the limit on, a record goes out in ever smaller grants, and at last alone. One that kills its workers then spares its neighbours.
fn company_max(deliveries: u8, deliveries_max: u8) -> Option<u32> {
    let later_deliveries = deliveries_max.saturating_sub(deliveries).saturating_sub(1);
    (deliveries_max > 2 && deliveries >= deliveries_max.div_ceil(2))
        .then(|| 8_u32.saturating_pow(later_deliveries.into()))
}

/// The last header of that name counts. A record whose header is no number is due at once.
fn deliver_at(record: &Record<'_>) -> Option<Timestamp> {
    let header = record
        .headers
        .clone()
        .filter(|header| header.key == DELIVER_AT_HEADER.as_bytes())
        .last()?;
    std::str::from_utf8(header.value?).ok()?.trim().parse().ok().map(Timestamp)
}
