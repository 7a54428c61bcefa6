//! Making a segment's indexes right again from its batches.
//!
//! The indexes of an active segment are not synced. A crash leaves them longer than the checkpoint says, or shorter, or with a torn end. Their
//! beginning is sound, so only the batches behind it are read: the time of a start does not grow with the segments.

use thalweg_env::fs::OpenMode;
use thalweg_log_core::{IndexEntry, LogConfig, SegmentFacts, TimeIndexEntry};
use thalweg_types::{Offset, Timestamp};

use super::{Miss, Patience, Segment};
use crate::error::ReadError;

impl Segment {
    /// Makes both indexes from all batches, in memory and on disk. Gives the offset index.
    pub(crate) fn rebuild_indexes(&self) -> Result<Vec<IndexEntry>, ReadError> {
        tracing::warn!(segment = %self.path("log").display(), "rebuilding segment indexes");
        self.complete_indexes(Vec::new(), Vec::new())
    }

    /// After an unclean stop: brings the index files to what `facts` say, which were durable. The segment must end there.
    pub(crate) fn restore_indexes(&self, facts: &SegmentFacts) -> Result<(), ReadError> {
        let (mut entries, mut times) = (self.sound_entries(facts), self.sound_time_entries(facts));
        let has_all_times =
            times.last().map(|entry| entry.timestamp) >= facts.last_indexed_timestamp;
        if has_all_times && entries.len() as u64 >= facts.index_entry_count {
            let is_exact = self.has_size("index", entries.len() * IndexEntry::SIZE_BYTES)
                && self.has_size("timeindex", times.len() * TimeIndexEntry::SIZE_BYTES);
            if !is_exact {
                self.replace_indexes(&entries, &times).map_err(|error| self.io_error(error))?;
            }
            return Ok(());
        }
        if !has_all_times {
            let timed = times.last().map(|entry| entry.relative_offset);
            entries.retain(|entry| Some(entry.relative_offset) <= timed);
        }
        if let Some(last) = entries.last()
            && !self.is_right(*last, Patience::Wait).map_err(Miss::into_error)?
        {
            entries.clear();
            times.clear();
        }
        self.complete_indexes(entries, times).map(drop)
    }

    fn sound_entries(&self, facts: &SegmentFacts) -> Vec<IndexEntry> {
        let entries = self.read_entries("index", IndexEntry::from_bytes);
        sound_prefix(entries, |previous, entry| {
            let follows = previous.is_none_or(|previous| {
                previous.relative_offset < entry.relative_offset
                    && previous.position < entry.position
            });
            follows
                && (1..facts.size_bytes).contains(&entry.position.into())
                && self.offset_of(entry.relative_offset) < facts.next_offset
        })
    }

    fn sound_time_entries(&self, facts: &SegmentFacts) -> Vec<TimeIndexEntry> {
        let possible = facts.first_timestamp..=facts.max_timestamp.map(|(timestamp, _)| timestamp);
        let entries = self.read_entries("timeindex", TimeIndexEntry::from_bytes);
        sound_prefix(entries, |previous, entry| {
            let follows = previous.is_none_or(|previous| {
                previous.timestamp < entry.timestamp
                    && previous.relative_offset <= entry.relative_offset
            });
            follows
                && possible.contains(&Some(entry.timestamp))
                && self.offset_of(entry.relative_offset) < facts.next_offset
        })
    }

    /// Adds the entries of the batches from the last of `entries` on, and replaces both indexes. `times` must be complete up to there.
    fn complete_indexes(
        &self,
        mut entries: Vec<IndexEntry>,
        mut times: Vec<TimeIndexEntry>,
    ) -> Result<Vec<IndexEntry>, ReadError> {
        let mut facts = SegmentFacts {
            size_bytes: entries.last().map_or(0, |entry| entry.position.into()),
            last_indexed_timestamp: times.last().map(|entry| entry.timestamp),
            ..SegmentFacts::empty_at(self.base_offset, Timestamp::NONE)
        };
        let config = LogConfig::default();
        self.walk_from(facts.size_bytes, |located| {
            let placement = facts.push(&located.header, &config, Timestamp::NONE);
            entries.extend(placement.index_entry);
            times.extend(placement.time_index_entry);
            false
        })?;
        times.extend(facts.index_time());
        self.replace_indexes(&entries, &times).map_err(|error| self.io_error(error))?;
        Ok(entries)
    }

    pub(crate) fn offset_of(&self, relative_offset: u32) -> Offset {
        Offset(self.base_offset.0.saturating_add(relative_offset.into()))
    }

    fn has_size(&self, extension: &str, bytes: usize) -> bool {
        let file = self.fs.open(&self.path(extension), OpenMode::Read);
        file.and_then(|file| file.len()).is_ok_and(|found| found == bytes as u64)
    }
}

/// The entries before the first that is not sound, given the one before it.
fn sound_prefix<T: Copy>(mut entries: Vec<T>, is_sound: impl Fn(Option<T>, T) -> bool) -> Vec<T> {
    let mut previous = None;
    let count =
        entries.iter().take_while(|entry| is_sound(previous.replace(**entry), **entry)).count();
    entries.truncate(count);
    entries
}
