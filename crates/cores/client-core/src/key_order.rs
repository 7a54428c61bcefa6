//! Working on many records of one partition at a time: which may run, and what may be committed.
//!
//! ```text
//!   offset    10  11  12  13  14  15  16       committed: 12
//!   key        a   b   a   c   a   b   c       finished ahead: 13, 15
//!   state      ✓   ✓  runs ✓ waits ✓  runs
//! ```
//!
//! - Records of one lane run one after the other, in the order of their offsets. The [`Order`] says what a lane is.
//! - A record that waits for a retry holds up its lane and nothing else.
//! - The first unfinished offset is committed. Finished offsets beyond it go into the commit's metadata, and the next owner skips them.
//! - A result counts only in the assignment in which its work began.

mod finished;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, Offset};

use finished::Finished;

/// Which records must not run at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The records of a partition run one after the other.
    Partition,
    /// The records of a partition that have the same key run one after the other. Records without a key run at any time.
    Key,
    /// Any record may run at any time.
    Any,
}

/// The unfinished records of one partition, in one assignment.
#[derive(Debug)]
pub struct KeyOrder<T> {
    order: Order,
    assignment: u64,
    entries: BTreeMap<Offset, Entry<T>>,
    /// The last record of each lane.
    tails: BTreeMap<u64, Offset>,
    /// First in their lanes, and never tried.
    ready: BTreeSet<Offset>,
    /// First in their lanes, and to be retried or not due yet.
    timed: BTreeSet<(Moment, Offset)>,
    finished: Finished,
    /// Whether `finished` is kept up.
    commits: bool,
    /// The offset after the last record that was pushed.
    end: Offset,
    size_bytes: usize,
}

/// A record as it enters.
#[derive(Debug)]
pub struct Arrival<'a> {
    pub offset: Offset,
    pub key: Option<&'a [u8]>,
    pub size_bytes: usize,
    /// It does not run before this moment.
    pub due: Option<Moment>,
}

/// Names the work on one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    pub assignment: u64,
    pub offset: Offset,
}

/// A record to work on now.
#[derive(Debug)]
pub struct Job<T> {
    pub ticket: Ticket,
    /// How often it has failed.
    pub failures: u32,
    pub item: T,
}

#[derive(Debug)]
struct Entry<T> {
    item: T,
    /// The offset after the previous record. Offsets without a record are finished with the record after them.
    from: Offset,
    lane: Option<u64>,
    follower: Option<Offset>,
    /// An earlier record of its lane is unfinished.
    is_blocked: bool,
    is_running: bool,
    /// It has run before, and is not put into a batch again.
    is_retry: bool,
    due: Option<Moment>,
    failures: u32,
    size_bytes: usize,
}

impl<T: Clone> KeyOrder<T> {
    /// Begins at the committed offset. Metadata that another kind of client wrote, or that belongs to another offset, is ignored.
    pub fn new(order: Order, assignment: u64, committed: Offset, metadata: &str) -> Self {
        Self {
            order,
            assignment,
            entries: BTreeMap::new(),
            tails: BTreeMap::new(),
            ready: BTreeSet::new(),
            timed: BTreeSet::new(),
            finished: Finished::decode(committed, metadata),
            commits: true,
            end: committed,
            size_bytes: 0,
        }
    }

    /// For an owner that works out by itself what to commit, and has no metadata that could fill up.
    pub fn without_commits(order: Order) -> Self {
        Self { commits: false, ..Self::new(order, 0, Offset::ZERO, "") }
    }

    /// Adds the next record, unless it is known or was finished by an earlier owner.
    pub fn push(&mut self, arrival: &Arrival<'_>, item: T) {
        let Arrival { offset, key, size_bytes, due } = *arrival;
        if offset < self.end {
            return;
        }
        let from = std::mem::replace(&mut self.end, behind(offset));
        if self.finished.contains(offset) {
            return self.finished.insert(from, self.end);
        }
        let lane = match self.order {
            Order::Partition => Some(0),
            Order::Key => key.map(hash),
            Order::Any => None,
        };
        let tail = lane.and_then(|lane| self.tails.insert(lane, offset));
        if let Some(before) = tail.and_then(|tail| self.entries.get_mut(&tail)) {
            before.follower = Some(offset);
        }
        let entry = Entry {
            item,
            from,
            lane,
            follower: None,
            is_blocked: tail.is_some(),
            is_running: false,
            is_retry: false,
            due,
            failures: 0,
            size_bytes,
        };
        self.size_bytes += size_bytes;
        self.entries.insert(offset, entry);
        self.offer(offset);
    }

    /// There is no record between the last one and `next`.
    pub fn skip_to(&mut self, next: Offset) {
        if self.entries.is_empty() && next > self.end {
            self.finished.insert(std::mem::replace(&mut self.end, next), next);
        }
    }

    /// Up to `records_max` records for one worker, which must work on them in this order.
    pub fn start(&mut self, records_max: usize, now: Moment) -> Vec<Job<T>> {
        let mut jobs = Vec::new();
        let is_crowded = self.order != Order::Partition && self.finished.is_crowded();
        while jobs.len() < records_max {
            let Some(head) = self.pop_head(jobs.is_empty(), is_crowded, now) else { break };
            let mut next = Some(head);
            while let Some(offset) = next.filter(|_| jobs.len() < records_max) {
                let Some(entry) = self.entries.get_mut(&offset) else { break };
                if offset != head && (entry.is_retry || entry.due > Some(now)) {
                    break;
                }
                entry.is_running = true;
                let ticket = Ticket { assignment: self.assignment, offset };
                jobs.push(Job { ticket, failures: entry.failures, item: entry.item.clone() });
                if entry.is_retry || is_crowded {
                    return jobs;
                }
                next = entry.follower;
            }
        }
        jobs.sort_unstable_by_key(|job| job.ticket);
        jobs
    }

    /// While the metadata is nearly full, only retries and the first unfinished record run, because they make it shorter.
    fn pop_head(&mut self, is_first: bool, is_crowded: bool, now: Moment) -> Option<Offset> {
        if is_first && self.timed.first().is_some_and(|(due, _)| *due <= now) {
            return self.timed.pop_first().map(|(_, offset)| offset);
        }
        if is_crowded && self.ready.first() != self.entries.keys().next() {
            return None;
        }
        self.ready.pop_first()
    }

    /// The record is finished. Returns whether the ticket was valid.
    pub fn finish(&mut self, ticket: Ticket) -> bool {
        let Some(entry) = self.running(ticket) else { return false };
        let (from, size_bytes) = (entry.from, entry.size_bytes);
        self.leave_lane(ticket.offset);
        self.entries.remove(&ticket.offset);
        self.size_bytes -= size_bytes;
        if self.commits {
            self.finished.insert(from, behind(ticket.offset));
        }
        true
    }

    /// The work has returned, but the record is not acknowledged yet.
    ///
    /// Under partition order the next record may start, because only a prefix is committed. Under key order it waits, or a restart could
    /// repeat this record and skip the next.
    pub fn pass(&mut self, ticket: Ticket) {
        if self.order == Order::Partition && self.running(ticket).is_some() {
            self.leave_lane(ticket.offset);
        }
    }

    /// The record runs again at `due`, by itself. Returns its item if the ticket was valid.
    pub fn retry(&mut self, ticket: Ticket, failures: u32, due: Moment) -> Option<&mut T> {
        let entry = self.running(ticket)?;
        (entry.is_running, entry.is_retry) = (false, true);
        (entry.failures, entry.due) = (failures, Some(due));
        self.offer(ticket.offset);
        self.entries.get_mut(&ticket.offset).map(|entry| &mut entry.item)
    }

    /// Forgets the records from `offset` on, so that they can be pushed again.
    pub fn forget_from(&mut self, offset: Offset) {
        let forgotten = self.entries.split_off(&offset);
        self.size_bytes -= forgotten.values().map(|entry| entry.size_bytes).sum::<usize>();
        self.ready.retain(|it| *it < offset);
        self.timed.retain(|(_, it)| *it < offset);
        self.tails.clear();
        for (own, entry) in &mut self.entries {
            entry.follower.take_if(|follower| *follower >= offset);
            self.tails.extend(entry.lane.map(|lane| (lane, *own)));
        }
        self.end = self.end.min(offset);
    }

    /// How many records may run, and were never tried.
    pub fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// The first record that may run, and was never tried.
    pub fn first_ready(&self) -> Option<Offset> {
        self.ready.first().copied()
    }

    /// The offset to commit, and its metadata.
    pub fn committable(&self) -> (Offset, String) {
        let ahead =
            if self.order == Order::Partition { String::new() } else { self.finished.encode() };
        (self.finished.prefix_end(), ahead)
    }

    /// When the next retry is due.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.timed.first().map(|(due, _)| *due)
    }

    /// The offset after the last record that was pushed.
    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn unfinished_count(&self) -> usize {
        self.entries.len()
    }

    pub fn unfinished_bytes(&self) -> usize {
        self.size_bytes
    }

    fn running(&mut self, ticket: Ticket) -> Option<&mut Entry<T>> {
        let entry = self.entries.get_mut(&ticket.offset)?;
        (ticket.assignment == self.assignment && entry.is_running).then_some(entry)
    }

    fn leave_lane(&mut self, offset: Offset) {
        let Some(entry) = self.entries.get_mut(&offset) else { return };
        let Some(lane) = entry.lane.take() else { return };
        match entry.follower.take() {
            None => _ = self.tails.remove(&lane),
            Some(follower) => {
                if let Some(entry) = self.entries.get_mut(&follower) {
                    entry.is_blocked = false;
                }
                self.offer(follower);
            }
        }
    }

    fn offer(&mut self, offset: Offset) {
        match self.entries.get(&offset) {
            Some(Entry { is_blocked: false, is_running: false, due, .. }) => match due {
                Some(due) => self.timed.insert((*due, offset)),
                None => self.ready.insert(offset),
            },
            _ => false,
        };
    }
}

fn behind(offset: Offset) -> Offset {
    Offset(offset.0.saturating_add(1))
}

/// FNV-1a. Keys that collide share a lane, which only makes them wait.
fn hash(key: &[u8]) -> u64 {
    key.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
