//! Finds the unfinished records that are due, for a group's lag.
//!
//! Only workers move the frontier. Without workers, the delivery times and keys of new records would stay unknown, and jobs for tomorrow would
//! look like work for more workers. So would transaction markers and aborted records. So the host may also look beyond the frontier. What it
//! finds there is never stored, and has no effect on deliveries.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use thalweg_record::{BatchError, Batches, DecompressLimits, records};
use thalweg_types::{IsolationLevel, Offset, Timestamp};

use super::acquire::deliver_at;
use super::{Read, SharePartition, UNFINISHED_MAX};
use crate::block::hash;
use crate::config::ShareConfig;

/// How far to look if neither keys nor delivery times matter. Only markers and gaps are to be found then, which is not worth reading a
/// whole backlog.
pub(super) const LOOK_BYTES_MAX: usize = 64 << 20;

/// A run is forgotten only as a whole, so it must be small against [`LOOK_BYTES_MAX`].
const RUN_BYTES_MAX: usize = 1 << 20;

/// The records from the frontier to `end`. The offsets after them count as due.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// In the order of the log. There are at most [`UNFINISHED_MAX`].
    runs: VecDeque<Run>,
    end: i64,
    /// The configs under which the runs were found.
    needs_records: bool,
    skips_aborted: bool,
}

/// Records with consecutive offsets. If keys or delivery times matter, it is a single one.
#[derive(Debug)]
struct Run {
    offsets: Range<i64>,
    bytes: usize,
    deliver_at: Option<Timestamp>,
    key: Option<u64>,
}

/// Which of a share-partition's unfinished records are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Due {
    /// No unfinished record before it is due.
    pub first: Offset,
    /// Those before `counted_end`, whether they are acquired, blocked, ready or waiting for their dead letter.
    pub count: usize,
    /// Nothing is known of the offsets from here on.
    pub counted_end: Offset,
    /// The records beyond the frontier whose delivery time has not come.
    pub delayed_ahead: usize,
    /// The other records beyond the frontier that will wait for an earlier one with their key.
    pub blocked_ahead: usize,
}

impl SharePartition {
    /// Where the host should read for [`Self::look_ahead`], in a log that is readable up to `end`. `None` if there is nothing more to learn.
    pub fn next_look(&mut self, end: Offset, config: &ShareConfig) -> Option<Offset> {
        let ahead = &mut self.lookahead;
        let (needs_records, skips_aborted) =
            (config.needs_records(), config.isolation == IsolationLevel::ReadCommitted);
        if (ahead.needs_records, ahead.skips_aborted) != (needs_records, skips_aborted) {
            *ahead = Lookahead { needs_records, skips_aborted, ..Lookahead::default() };
        }
        ahead.runs.drain(..ahead.runs.partition_point(|it| it.offsets.end <= self.frontier));
        ahead.end = ahead.end.max(self.frontier);
        (ahead.end < end.0 && ahead.has_room()).then_some(Offset(ahead.end))
    }

    /// Notes the records in `read`, which must begin where [`Self::next_look`] has said. Returns whether it had anything new.
    pub fn look_ahead(&mut self, read: &Read) -> Result<bool, BatchError> {
        let ahead = &mut self.lookahead;
        let before = ahead.end;
        // The configs have changed during the read, and another look has begun again at the frontier.
        if read.from.0 > before {
            return Ok(false);
        }
        for batch in read.batches.iter().flat_map(|slice| Batches::new(slice)) {
            let (header, batch) = batch?;
            let offsets = header.base_offset.0..header.next_offset().0;
            if !read.hidden.covers(&header) && !header.is_empty() {
                let has_gaps = i64::from(header.record_count) != offsets.end - offsets.start;
                if ahead.needs_records || has_gaps {
                    let bytes = batch.len() / header.record_count.max(1) as usize;
                    for record in records(batch, &DecompressLimits::default())?.iter() {
                        let record = record?;
                        let offsets = record.offset.0..record.offset.0 + 1;
                        let (deliver_at, key) = (deliver_at(&record), record.key.map(hash));
                        if !ahead.add(Run { offsets, bytes, deliver_at, key }) {
                            return Ok(ahead.end > before);
                        }
                    }
                } else {
                    let (offsets, bytes) = (offsets.clone(), batch.len());
                    if !ahead.add(Run { offsets, bytes, deliver_at: None, key: None }) {
                        return Ok(ahead.end > before);
                    }
                }
            }
            ahead.end = ahead.end.max(offsets.end);
        }
        Ok(ahead.end > before)
    }

    /// This can visit every unfinished record.
    pub fn due(&self, config: &ShareConfig, now: Timestamp) -> Due {
        let Lookahead { runs, end, .. } = &self.lookahead;
        let ahead = || runs.iter().filter(|it| it.offsets.end > self.frontier);
        let is_delayed =
            |it: &&Run| config.is_scheduled && it.deliver_at.is_some_and(|time| time > now);
        let mut keys = BTreeSet::new();
        let is_blocked = |it: &&Run| {
            let key = it.key.filter(|_| config.is_ordered);
            key.is_some_and(|key| !keys.insert(key) || self.first_with_key(key).is_some())
        };
        let due_ahead = || {
            let due = ahead().filter(|it| !is_delayed(it));
            due.map(|it| it.offsets.start.max(self.frontier)..it.offsets.end)
        };
        let firsts = [
            self.acquired.keys().next().copied(),
            self.dead_lettering.keys().next().copied(),
            self.available.iter().find(|(_, it)| it.due.is_none()).map(|(offset, _)| *offset),
            due_ahead().next().map(|offsets| offsets.start),
        ];
        let unfinished = self.acquired.len() + self.dead_lettering.len() + self.available.len();
        let count_ahead: i64 = due_ahead().map(|offsets| offsets.end - offsets.start).sum();
        let unseen = self.frontier.max(*end);
        Due {
            first: Offset(firsts.into_iter().flatten().min().unwrap_or(unseen)),
            count: unfinished - self.delayed.len() + count_ahead as usize,
            counted_end: Offset(unseen),
            delayed_ahead: ahead().filter(is_delayed).count(),
            blocked_ahead: ahead().filter(is_blocked).filter(|it| !is_delayed(it)).count(),
        }
    }
}

impl Lookahead {
    fn has_room(&self) -> bool {
        let bytes = || self.runs.iter().map(|it| it.bytes).sum::<usize>();
        self.runs.len() < UNFINISHED_MAX && (self.needs_records || bytes() < LOOK_BYTES_MAX)
    }

    /// Adds those of the run's records that are new. Returns false if there is no room for them.
    fn add(&mut self, mut run: Run) -> bool {
        run.offsets.start = run.offsets.start.max(self.end);
        if run.offsets.is_empty() {
            return true;
        }
        if self.runs.len() == UNFINISHED_MAX {
            return false;
        }
        self.end = run.offsets.end;
        match self.runs.back_mut() {
            Some(last)
                if !self.needs_records
                    && last.offsets.end == run.offsets.start
                    && last.bytes < RUN_BYTES_MAX =>
            {
                last.offsets.end = run.offsets.end;
                last.bytes += run.bytes;
            }
            _ => self.runs.push_back(run),
        }
        true
    }
}
