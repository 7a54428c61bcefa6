//! The request ids that a log remembers, so that a repeated request is stored once (P4, ADR 58).
//!
//! Each belongs to one batch, whose header has the id and its expiry. So they are a function of the log, like the producers' sequences.
//! They are kept apart from those, because there can be millions, and because they expire in the order of their batches.
//!
//! No id is forgotten before its expiry. After that it is *overdue*, and still counts for as long as its [`Grace`] allows.

use std::collections::VecDeque;

use hashbrown::HashTable;
use thalweg_record::{
    BatchHeader, Expiry, REQUEST_ID_GRACE_MS_MAX, REQUEST_ID_WINDOW_MS_MAX, RequestId,
};
use thalweg_types::{AgreedTime, Offset, Timestamp};

/// What one id takes in memory, with the unused room of both collections.
pub const REQUEST_ID_BYTES: u64 = 64;

/// The overdue ids that a log's states may have where no budget counts them: in a replay, and in a bucket.
pub const OVERDUE_UNCOUNTED_MAX: usize = 100_000;

#[derive(Debug, Clone, Default)]
pub struct Requests {
    /// In the order of their offsets. No entry expires before an earlier one.
    entries: VecDeque<Request>,
    /// Entries are numbered as they arrive, and the numbers wrap. This is the oldest one's.
    first_number: u32,
    /// The number of each hash's newest entry. Nothing iterates over it.
    numbers: HashTable<u32>,
    /// So many of the oldest entries were overdue when [`expire`](Self::expire) last looked.
    overdue_count: usize,
}

/// How long and how many overdue ids a log keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grace {
    pub ms: i64,
    pub count_max: usize,
}

impl Grace {
    pub const NONE: Self = Self { ms: 0, count_max: 0 };
    pub const MAX: Self = Self { ms: REQUEST_ID_GRACE_MS_MAX, count_max: usize::MAX };
}

/// The batch that was stored under a request id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Request {
    pub hash: i64,
    pub base_offset: Offset,
    pub last_offset_delta: i32,
    pub expiry: Expiry,
}

impl Request {
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0 + i64::from(self.last_offset_delta))
    }
}

impl Requests {
    pub fn get(&self, id: RequestId) -> Option<&Request> {
        let entry = |number: &u32| numbered(&self.entries, self.first_number, *number);
        self.numbers.find(spread(id.hash), |number| entry(number).hash == id.hash).map(entry)
    }

    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Request> {
        self.entries.iter()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Of [`len`](Self::len), those that may be forgotten.
    pub fn overdue_count(&self) -> usize {
        self.overdue_count
    }

    /// Notes a batch that is now in the log. `now` is the local time.
    pub(super) fn apply(&mut self, id: RequestId, stamped: &BatchHeader, now: Timestamp) {
        let BatchHeader { base_offset, last_offset_delta, .. } = *stamped;
        self.push(Request { hash: id.hash, base_offset, last_offset_delta, expiry: id.expiry });
        // A replica that copies an old log meets ids that nobody needs. Up to this count it waits for the cluster's time, because its own
        // clock may be wrong.
        self.trim(OVERDUE_UNCOUNTED_MAX, now.saturating_add_ms(-REQUEST_ID_GRACE_MS_MAX));
    }

    /// Forgets the oldest id if there are more than `count_max`, and it has expired before `time`.
    pub(super) fn trim(&mut self, count_max: usize, time: Timestamp) {
        if self.len() > count_max && self.entries[0].expiry.time() < time {
            self.pop();
        }
    }

    pub(super) fn reserve(&mut self, count: usize) {
        let Self { entries, first_number, numbers, .. } = self;
        entries.reserve_exact(count);
        numbers.reserve(count, |number| spread(numbered(entries, *first_number, *number).hash));
    }

    pub(super) fn push(&mut self, mut request: Request) {
        let Self { entries, first_number, numbers, .. } = self;
        request.expiry = entries.back().map_or(request.expiry, |it| it.expiry).max(request.expiry);
        // Doubling would leave up to half of a large list unused.
        if entries.len() == entries.capacity() {
            entries.reserve_exact(entries.len() / 4 + 4);
        }
        let number = first_number.wrapping_add(entries.len() as u32);
        entries.push_back(request);
        let hash = |number: &u32| numbered(entries, *first_number, *number).hash;
        let is_same = |number: &u32| hash(number) == request.hash;
        numbers.entry(spread(request.hash), is_same, |number| spread(hash(number))).insert(number);
    }

    /// Those of the batches from `offset` on.
    pub(super) fn since(&self, offset: Offset) -> impl ExactSizeIterator<Item = &Request> {
        self.entries.range(self.entries.partition_point(|it| it.last_offset() < offset)..)
    }

    /// Forgets the overdue ids that `grace` does not cover, oldest first.
    pub(super) fn expire(&mut self, now: AgreedTime, grace: Grace) {
        // An id that was stamped by a clock from the future must not stay until then (W4).
        let latest = Expiry::at(now.latest().saturating_add_ms(REQUEST_ID_WINDOW_MS_MAX));
        let misdated = self.entries.iter_mut().rev().take_while(|it| it.expiry > latest);
        misdated.for_each(|it| it.expiry = latest);
        let overdue_count = self.entries.partition_point(|it| now.has_reached(it.expiry.time()));
        self.overdue_count = self.overdue_count.max(overdue_count);
        let is_over = |oldest: &Request| now.ms_since(oldest.expiry.time()) >= grace.ms;
        while self.overdue_count > grace.count_max
            || self.overdue_count > 0 && is_over(&self.entries[0])
        {
            self.pop();
        }
        let Self { entries, first_number, numbers, .. } = self;
        if entries.len() <= entries.capacity() / 2 {
            entries.shrink_to(entries.len() + entries.len() / 4);
            numbers.shrink_to_fit(|number| spread(numbered(entries, *first_number, *number).hash));
        }
    }

    /// Forgets the oldest id.
    fn pop(&mut self) {
        let Some(Request { hash, .. }) = self.entries.pop_front() else { return };
        // It is not found if the leader has forgotten the id before this replica, and stored it again.
        if let Ok(found) = self.numbers.find_entry(spread(hash), |it| *it == self.first_number) {
            found.remove();
        }
        self.first_number = self.first_number.wrapping_add(1);
        self.overdue_count = self.overdue_count.saturating_sub(1);
    }
}

fn numbered(entries: &VecDeque<Request>, first_number: u32, number: u32) -> &Request {
    &entries[number.wrapping_sub(first_number) as usize]
}

/// The table needs the highest bits too, which an id's hash lacks.
fn spread(hash: i64) -> u64 {
    hash.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl PartialEq for Requests {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl Eq for Requests {}

impl<'a> Extend<&'a Request> for Requests {
    fn extend<T: IntoIterator<Item = &'a Request>>(&mut self, later: T) {
        later.into_iter().for_each(|request| self.push(*request));
    }
}

#[cfg(test)]
mod tests;
