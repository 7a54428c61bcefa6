//! Finds the unfinished records that are due, for a group's lag.
//!
//! Only workers move the frontier. Without workers, the delivery times of new records would stay unknown, and jobs for tomorrow would look like
//! a backlog. So the host may also look beyond the frontier. What it finds there is never stored, and has no effect on deliveries.

use std::collections::VecDeque;

use thalweg_record::{BatchError, Batches, DecompressLimits, records};
use thalweg_types::{Offset, Timestamp};

use super::acquire::deliver_at;
use super::{Read, SharePartition, UNFINISHED_MAX};
use crate::config::ShareConfig;

/// The records from the frontier to `end`. Those after them count as due.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// The offset and the delivery time of each record, in the order of the log.
    records: VecDeque<(i64, Option<Timestamp>)>,
    end: i64,
}

/// Which of a share-partition's unfinished records are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Due {
    /// No unfinished record before it is due.
    pub first: Offset,
    /// The records beyond the frontier whose delivery time has not come.
    pub delayed_ahead: usize,
}

impl SharePartition {
    /// Where the host should read for [`Self::look_ahead`], in a log that is readable up to `end`. `None` if there is nothing more to learn.
    pub fn next_look(&mut self, end: Offset, config: &ShareConfig) -> Option<Offset> {
        let ahead = &mut self.lookahead;
        ahead.records.drain(..ahead.records.partition_point(|(at, _)| *at < self.frontier));
        ahead.end = ahead.end.max(self.frontier);
        (config.is_scheduled && ahead.end < end.0 && ahead.records.len() < UNFINISHED_MAX)
            .then_some(Offset(ahead.end))
    }

    /// Notes the delivery times in `read`, which must begin where [`Self::next_look`] has said. Returns whether it had anything new.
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
                        ahead.records.push_back((record.offset.0, deliver_at(&record)));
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
        let unscheduled = Lookahead::default();
        let Lookahead { records, end } =
            if config.is_scheduled { &self.lookahead } else { &unscheduled };
        let ahead = || records.iter().filter(|(offset, _)| *offset >= self.frontier);
        let is_delayed = |time: &Option<Timestamp>| time.is_some_and(|time| time > now);
        let firsts = [
            self.acquired.keys().next(),
            self.dead_lettering.keys().next(),
            self.available.iter().find(|(_, it)| it.due.is_none()).map(|(offset, _)| offset),
            ahead().find(|(_, time)| !is_delayed(time)).map(|(offset, _)| offset),
        ];
        let unseen = self.frontier.max(*end);
        Due {
            first: Offset(firsts.into_iter().flatten().min().copied().unwrap_or(unseen)),
            delayed_ahead: ahead().filter(|(_, time)| is_delayed(time)).count(),
        }
    }
}
