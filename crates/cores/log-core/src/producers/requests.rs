//! The request ids that a log remembers, so that a repeated request is stored once (P4, ADR 58).
//!
//! Each belongs to one batch, whose header has the id and says until when it counts. So they are a function of the log, like the producers'
//! sequences. They are kept apart from those, because there can be millions, and because they expire in the order of their batches.

use std::collections::{BTreeMap, VecDeque};

use thalweg_record::{BatchHeader, Expiry, REQUEST_ID_WINDOW_MS_MAX, RequestId};
use thalweg_types::{AgreedTime, Offset, Timestamp};

/// What one id takes in memory, with the unused room of both collections.
pub const REQUEST_ID_BYTES: u64 = 64;

/// A replica that reads old batches meets ids that have expired long ago. Beyond so many, it goes by its own clock and drops them at once.
/// Up to here it waits for the cluster's time, because its clock may be wrong.
const EXPIRED_KEPT_MAX: usize = 100_000;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Requests {
    /// In the order of their offsets. No entry expires before an earlier one.
    entries: VecDeque<Request>,
    /// The base offset of each hash's newest entry.
    offsets: BTreeMap<i64, Offset>,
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
        let offset = self.offsets.get(&id.hash)?;
        self.entries.get(self.entries.partition_point(|it| it.base_offset < *offset))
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

    /// Notes a batch that is now in the log. `now` is the local time.
    pub(super) fn apply(&mut self, id: RequestId, stamped: &BatchHeader, now: Timestamp) {
        let BatchHeader { base_offset, last_offset_delta, .. } = *stamped;
        self.push(Request { hash: id.hash, base_offset, last_offset_delta, expiry: id.expiry });
        if id.expiry.time() < now && self.len() > EXPIRED_KEPT_MAX {
            self.pop_if(|expiry| expiry < now);
        }
    }

    pub(super) fn push(&mut self, mut request: Request) {
        request.expiry =
            self.entries.back().map_or(request.expiry, |it| it.expiry).max(request.expiry);
        // Doubling would leave up to half of a large list unused.
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(self.entries.len() / 4 + 4);
        }
        self.entries.push_back(request);
        self.offsets.insert(request.hash, request.base_offset);
    }

    /// Those of the batches from `offset` on.
    pub(super) fn since(&self, offset: Offset) -> impl ExactSizeIterator<Item = &Request> {
        self.entries.range(self.entries.partition_point(|it| it.last_offset() < offset)..)
    }

    /// Forgets the ids whose time is over.
    pub(super) fn expire(&mut self, now: AgreedTime) {
        if self.entries.back().is_none_or(|newest| now.has_reached(newest.expiry.time())) {
            *self = Self::default();
            return;
        }
        // An id that was stamped by a clock from the future must not stay until then (W4).
        let latest = Expiry::at(now.latest().saturating_add_ms(REQUEST_ID_WINDOW_MS_MAX));
        let misdated = self.entries.iter_mut().rev().take_while(|it| it.expiry > latest);
        misdated.for_each(|it| it.expiry = latest);
        while self.pop_if(|expiry| now.has_reached(expiry)) {}
        if self.entries.len() < self.entries.capacity() / 2 {
            self.entries.shrink_to(self.entries.len() + self.entries.len() / 4);
        }
    }

    /// Forgets the oldest id if its time is over, and says whether it did.
    fn pop_if(&mut self, is_over: impl Fn(Timestamp) -> bool) -> bool {
        let Some(oldest) = self.entries.pop_front_if(|it| is_over(it.expiry.time())) else {
            return false;
        };
        // The leader may have forgotten the id before this replica, and stored it again.
        if self.offsets.get(&oldest.hash) == Some(&oldest.base_offset) {
            self.offsets.remove(&oldest.hash);
        }
        true
    }
}

impl<'a> Extend<&'a Request> for Requests {
    fn extend<T: IntoIterator<Item = &'a Request>>(&mut self, later: T) {
        later.into_iter().for_each(|request| self.push(*request));
    }
}

#[cfg(test)]
mod tests;
