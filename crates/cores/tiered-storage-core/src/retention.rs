//! Which objects leave a remote log: whole ones, oldest first, by the rules for segments.

use thalweg_log_core::PartitionLog;
use thalweg_log_core::retention::is_misdated;
use thalweg_types::{AgreedTime, Offset, Timestamp};

use crate::entry::Entry;
use crate::manifest::Manifest;

/// `retention.ms` and `retention.bytes`. `None` sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
}

/// Finds the ages of a remote log's objects, also of those that a wrong clock has dated (W4).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ages {
    pub now: AgreedTime,
    timestamp_after_max_ms: i64,
    /// Everything below this offset was appended by this time.
    written: (Offset, Timestamp),
}

impl Ages {
    /// For the remote log of the leader's `log`.
    pub fn of(log: &PartitionLog, now: AgreedTime) -> Self {
        let written = (log.offsets().log_end(), log.active_segment().appended_at);
        Self { now, timestamp_after_max_ms: log.config().timestamp_after_max_ms, written }
    }

    /// Takes every time at its word.
    pub fn assumed(now: Timestamp) -> Self {
        let (now, written) = (AgreedTime::assumed(now), (Offset::ZERO, now));
        Self { now, timestamp_after_max_ms: i64::MAX, written }
    }

    /// Dates the first misdated objects after `from` by the line that follows them. A busy log's last append would keep them young.
    #[must_use]
    pub fn within(self, manifest: &Manifest, from: Offset) -> Self {
        let is_future = |line: &Entry| self.now.is_future(line.appended_at);
        let mut lines = manifest.lines().skip_while(|line| line.end <= from || !is_future(line));
        let next = lines.find(|line| !is_future(line) && line.appended_at > Timestamp::NONE);
        Self { written: next.map_or(self.written, |line| (line.end, line.appended_at)), ..self }
    }

    pub fn age_ms(&self, entry: &Entry) -> i64 {
        let Self { now, timestamp_after_max_ms, written: (end, written_by) } = *self;
        let Entry { max_timestamp, appended_at, .. } = *entry;
        let written_by =
            if now.is_future(appended_at) && entry.end <= end { written_by } else { appended_at };
        let is_misdated = is_misdated(max_timestamp, appended_at, timestamp_after_max_ms, now);
        now.ms_since(if is_misdated { written_by } else { max_timestamp.max(written_by) })
    }
}

/// The state of retention while it walks through a remote log, oldest object first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    pub retention: Retention,
    pub ages: Ages,
    /// No record at or after this offset is dropped for its age (Q8).
    pub kept_from: Offset,
    /// The remote log's start. It moves past each entry that is dropped.
    pub start: Offset,
    /// The size of the remaining entries, plus that of the local log beyond them.
    pub bytes: u64,
}

impl Expiry {
    /// Whether retention drops `oldest`, the oldest remaining entry.
    pub fn drops(&self, oldest: &Entry) -> bool {
        let rest_bytes = self.bytes.saturating_sub(oldest.bytes);
        oldest.end <= self.start
            || oldest.end <= self.kept_from
                && self.retention.ms.is_some_and(|ms| self.ages.age_ms(oldest) > ms)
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

#[cfg(test)]
mod tests {
    use thalweg_types::{ClusterId, LeaderEpoch, ObjectId, ObjectName, Uuid};

    use super::*;

    #[test]
    fn an_object_is_as_young_as_its_newest_timestamp_or_its_append() {
        let (cluster, name) = (Uuid::from_bytes([1; 16]), ObjectName::first_of(LeaderEpoch(0)));
        let age_ms = |(max_timestamp, appended_at)| {
            Ages::assumed(Timestamp(1_000)).age_ms(&Entry {
                object: ObjectId { cluster: ClusterId(cluster), name },
                start: Offset(0),
                end: Offset(1),
                bytes: 1,
                index_bytes: 1,
                max_timestamp: Timestamp(max_timestamp),
                appended_at: Timestamp(appended_at),
            })
        };
        assert_eq!([(5, 900), (-1, 900), (950, 900)].map(age_ms), [100, 100, 50]);
    }
}
