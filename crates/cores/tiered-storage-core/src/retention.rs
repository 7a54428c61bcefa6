//! Which objects leave a remote log: whole ones, oldest first, by Kafka's rules for segments.

use thalweg_types::{Offset, Timestamp};

use crate::entry::Entry;

/// `retention.ms` and `retention.bytes`. `None` sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
}

/// The state of retention while it walks through a remote log, oldest object first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    pub retention: Retention,
    pub now: Timestamp,
    /// The remote log's start. It moves past each entry that is dropped.
    pub start: Offset,
    /// The size of the remaining entries, plus that of the local log beyond them.
    pub bytes: u64,
}

impl Expiry {
    /// Whether retention drops `oldest`, the oldest remaining entry.
    pub fn drops(&self, oldest: &Entry) -> bool {
        let newest = oldest.newest_timestamp();
        let rest_bytes = self.bytes.saturating_sub(oldest.bytes);
        oldest.end <= self.start
            || self.retention.ms.is_some_and(|ms| self.now.ms_since(newest) > ms)
            || self.retention.bytes.is_some_and(|bytes| rest_bytes >= bytes)
    }

    /// Advances past the entries that retention drops, and returns their number.
    pub(crate) fn pass(&mut self, entries: &[Entry]) -> usize {
        self.pass_while(entries, Self::drops)
    }

    /// Advances past the pages that are entirely below the start. A page's line is not enough to apply the limits of time and size.
    pub(crate) fn pass_deleted(&mut self, pages: &[Entry]) -> usize {
        self.pass_while(pages, |expiry, line| line.end <= expiry.start)
    }

    fn pass_while(&mut self, entries: &[Entry], goes: fn(&Self, &Entry) -> bool) -> usize {
        for (count, entry) in entries.iter().enumerate() {
            if !goes(self, entry) {
                return count;
            }
            self.start = self.start.max(entry.end);
            self.bytes = self.bytes.saturating_sub(entry.bytes);
        }
        entries.len()
    }
}
