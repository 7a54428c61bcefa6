//! Finds the unfinished records that are due, for a group's lag.
//!
//! Only workers move the frontier. Without workers, the delivery times and keys of new records would stay unknown, and jobs for tomorrow would
//! look like work for more workers. So the host may also look beyond the frontier. What it finds there is never stored, and has no effect on deliveries.

use std::collections::{BTreeSet, VecDeque};

use thalweg_record::{BatchError, Batches, DecompressLimits, records};
use thalweg_types::{Offset, Timestamp};

use super::acquire::deliver_at;
use super::{Read, SharePartition, UNFINISHED_MAX};
use crate::block::hash;
use crate::config::ShareConfig;

/// The records from the frontier to `end`. Those after them count as due.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// In the order of the log.
    records: VecDeque<Seen>,
    end: i64,
}

#[derive(Debug)]
struct Seen {
    offset: i64,
    deliver_at: Option<Timestamp>,
    key: Option<u64>,
}

/// Which of a share-partition's unfinished records are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Due {
    /// No unfinished record before it is due.
    pub first: Offset,
    /// The records beyond the frontier whose delivery time has not come.
    pub delayed_ahead: usize,
    /// The other records beyond the frontier that will wait for an earlier one with their key.
    pub blocked_ahead: usize,
}

impl SharePartition {
    /// Where the host should read for [`Self::look_ahead`], in a log that is readable up to `end`. `None` if there is nothing more to learn.
    pub fn next_look(&mut self, end: Offset, config: &ShareConfig) -> Option<Offset> {
        let ahead = &mut self.lookahead;
        ahead.records.drain(..ahead.records.partition_point(|it| it.offset < self.frontier));
        ahead.end = ahead.end.max(self.frontier);
        (config.needs_records() && ahead.end < end.0 && ahead.records.len() < UNFINISHED_MAX)
            .then_some(Offset(ahead.end))
    }

    /// Notes the delivery times and keys in `read`, which must begin where [`Self::next_look`] has said. Returns whether it had anything new.
    pub fn look_ahead(&mut self, read: &Read) -> Result<bool, BatchError> {
        let ahead = &mut self.lookahead;
        let before = ahead.end;
        for batch in read.batches.iter().flat_map(|slice| Batches::new(slice)) {
            let (header, batch) = batch?;
            if !read.hidden.covers(&header) && !header.is_empty() {
                for record in records(batch, &DecompressLimits::default())?.iter() {
                    let record = record?;
                    if ahead.records.len() == UNFINISHED_MAX {
                        return Ok(ahead.end > before);
                    }
                    if record.offset.0 >= ahead.end {
                        let (offset, key) = (record.offset.0, record.key.map(hash));
                        ahead.records.push_back(Seen {
                            offset,
                            deliver_at: deliver_at(&record),
                            key,
                        });
                        ahead.end = record.offset.0 + 1;
                    }
                }
            }
            ahead.end = ahead.end.max(header.next_offset().0);
        }
        Ok(ahead.end > before)
    }

    /// This can visit every unfinished record.
    pub fn due(&self, config: &ShareConfig, now: Timestamp) -> Due {
        let Lookahead { records, end } = &self.lookahead;
        let ahead = || records.iter().filter(|it| it.offset >= self.frontier);
        let is_delayed =
            |it: &&Seen| config.is_scheduled && it.deliver_at.is_some_and(|time| time > now);
        let mut keys = BTreeSet::new();
        let is_blocked = |it: &&Seen| {
            let key = it.key.filter(|_| config.is_ordered);
            key.is_some_and(|key| !keys.insert(key) || self.first_with_key(key).is_some())
        };
        let firsts = [
            self.acquired.keys().next(),
            self.dead_lettering.keys().next(),
            self.available.iter().find(|(_, it)| it.due.is_none()).map(|(offset, _)| offset),
            ahead().find(|it| !is_delayed(it)).map(|it| &it.offset),
        ];
        let unseen = self.frontier.max(*end);
        Due {
            first: Offset(firsts.into_iter().flatten().min().copied().unwrap_or(unseen)),
            delayed_ahead: ahead().filter(is_delayed).count(),
            blocked_ahead: ahead().filter(is_blocked).filter(|it| !is_delayed(it)).count(),
        }
    }
}
