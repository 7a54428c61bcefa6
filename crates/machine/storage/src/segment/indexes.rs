//! A segment's offset index and time index, in their files.
//!
//! The segment writer appends to the files, and reads only their last entries. Readers load the offset index into the
//! [`IndexCache`](crate::index_cache::IndexCache). Look-ups by time are rare, so each reads its file.

use std::io;

use parking_lot::MutexGuard;
use thalweg_env::fs::{File, OpenMode, is_out_of_space};
use thalweg_log_core::{IndexEntry, SegmentFacts, TimeIndexEntry, scan_start_for_timestamp};
use thalweg_types::{Offset, Timestamp};

use super::{Miss, Patience, Segment};
use crate::error::ReadError;

#[derive(Debug, Default)]
pub(super) struct IndexFiles {
    /// Their names are gone, or belong to another segment now.
    are_disowned: bool,
    /// The position of the newest entry that this process has appended. Entries are written before readers may see their batches.
    appended_position: Option<u32>,
}

// ---- Reading ----

impl Segment {
    /// Loads or rebuilds the offset index if necessary.
    pub(super) fn with_index<T>(&self, look: impl Fn(&[IndexEntry]) -> T) -> Result<T, ReadError> {
        if let Some(found) = self.index.with(&look) {
            return Ok(found);
        }
        let mut files = self.index_files.lock();
        // Another reader may have loaded it meanwhile.
        if let Some(found) = self.index.with(&look) {
            return Ok(found);
        }
        let entries = match self.read_index(&files) {
            Some(entries) => entries,
            None => MutexGuard::unlocked(&mut files, || self.rebuild_indexes())?,
        };
        let found = look(&entries);
        self.index.load(entries);
        Ok(found)
    }

    /// Keeps the offset index in memory, or does without one, so that no look-up reads or rebuilds its file.
    pub(super) fn pin_index(&self) {
        let files = self.index_files.lock();
        let entries = self.index.with(<[IndexEntry]>::to_vec).or_else(|| self.read_index(&files));
        self.index.pin(entries.unwrap_or_default());
    }

    pub(super) fn disown_index_files(&self) {
        self.index_files.lock().are_disowned = true;
    }

    fn owns(&self, files: &IndexFiles) -> bool {
        !files.are_disowned && !self.is_abandoned()
    }

    /// The offset index as its file has it; `None` when the file is missing or cannot be right.
    fn read_index(&self, files: &IndexFiles) -> Option<Vec<IndexEntry>> {
        let bytes = self.owns(files).then(|| self.read_small("index"))??;
        let (entries, rest) = bytes.as_chunks::<{ IndexEntry::SIZE_BYTES }>();
        let entries: Vec<_> = entries.iter().map(|bytes| IndexEntry::from_bytes(*bytes)).collect();
        let increases = entries.windows(2).all(|pair| {
            pair[0].relative_offset < pair[1].relative_offset && pair[0].position < pair[1].position
        });
        let within = entries.last().is_none_or(|last| self.is_within(files, *last));
        (rest.is_empty() && increases && within).then_some(entries)
    }

    fn is_within(&self, files: &IndexFiles, entry: IndexEntry) -> bool {
        u64::from(entry.position) < self.written_bytes()
            || Some(entry.position) <= files.appended_position
    }

    /// Empty if the file cannot be right. Look-ups then walk the segment from its beginning.
    fn read_time_index(&self) -> Vec<TimeIndexEntry> {
        let files = self.index_files.lock();
        if !self.owns(&files) {
            return Vec::new();
        }
        let entries = self.read_entries("timeindex", TimeIndexEntry::from_bytes);
        let increases = entries.windows(2).all(|pair| {
            pair[0].timestamp < pair[1].timestamp
                && pair[0].relative_offset <= pair[1].relative_offset
        });
        if increases { entries } else { Vec::new() }
    }

    /// Where to begin looking for the first record of `timestamp` or later: an offset at or before it.
    pub(crate) fn scan_start_for(&self, timestamp: Timestamp) -> Offset {
        let entry = scan_start_for_timestamp(&self.read_time_index(), timestamp);
        entry
            .filter(|it| self.confirms(*it))
            .map_or(self.base_offset, |it| self.offset_of(it.relative_offset))
    }

    /// Whether the batch that the entry names has its timestamp. The index has no checksum of its own.
    pub(crate) fn confirms(&self, entry: TimeIndexEntry) -> bool {
        let located =
            self.locate(self.offset_of(entry.relative_offset), Patience::Wait).ok().flatten();
        located.is_some_and(|it| it.header.max_timestamp == entry.timestamp)
    }

    /// The largest timestamp of a closed segment, as its time index ends with it.
    pub(crate) fn last_indexed_time(&self) -> Option<TimeIndexEntry> {
        self.last_entry("timeindex", TimeIndexEntry::from_bytes)
    }

    /// Where the last batch of the file ends, by its offsets, and the largest timestamp of the last few batches: found from the last entry
    /// of the index, if that is right, without reading either file whole.
    pub(crate) fn last_batches(&self) -> Result<(Offset, Timestamp), ReadError> {
        let start = self.last_indexed_position()?;
        let (mut end, mut newest) = (self.base_offset, Timestamp::NONE);
        self.walk_from(start, |located| {
            end = located.header.next_offset();
            newest = newest.max(located.header.max_timestamp);
            false
        })?;
        Ok((end, newest))
    }

    /// Where the last few batches begin: at the last entry of the index, if that is right, else at the start of the file.
    pub(crate) fn last_indexed_position(&self) -> Result<u64, ReadError> {
        let is_right = |entry| self.is_right(entry, Patience::Wait).map_err(Miss::into_error);
        Ok(match self.last_entry("index", IndexEntry::from_bytes) {
            Some(entry) if is_right(entry)? => u64::from(entry.position),
            _ => 0,
        })
    }

    fn last_entry<T, const N: usize>(&self, extension: &str, parse: fn([u8; N]) -> T) -> Option<T> {
        let file = self.fs.open(&self.path(extension), OpenMode::Read).ok()?;
        end_of(&*file).ok()?.1.map(parse)
    }

    /// The whole entries of an index file, unchecked; none if it cannot be read.
    pub(super) fn read_entries<T, const N: usize>(
        &self,
        extension: &str,
        parse: fn([u8; N]) -> T,
    ) -> Vec<T> {
        let bytes = self.read_small(extension).unwrap_or_default();
        bytes.as_chunks().0.iter().copied().map(parse).collect()
    }

    fn read_small(&self, extension: &str) -> Option<Vec<u8>> {
        let path = self.path(extension);
        // Kafka's own limit on index files is 31 bits.
        thalweg_env::fs::read_whole(&*self.fs, &path, i32::MAX as u64)
            .inspect_err(
                |error| tracing::warn!(file = %path.display(), %error, "cannot read an index"),
            )
            .ok()?
    }
}

// ---- Writing ----

impl Segment {
    /// Makes the index files durable: the segment is complete.
    pub(crate) fn sync_indexes(&self) -> io::Result<()> {
        for extension in ["index", "timeindex"] {
            self.fs.open(&self.path(extension), OpenMode::ReadWrite)?.sync_all()?;
        }
        self.sync_aborts()
    }

    pub(super) fn create_indexes(&self) -> io::Result<()> {
        self.empty_index_files(&mut self.index_files.lock())
    }

    fn empty_index_files(&self, files: &mut IndexFiles) -> io::Result<()> {
        self.index.unload();
        files.appended_position = None;
        self.fs.open(&self.path("index"), OpenMode::CreateOrTruncate)?;
        self.fs.open(&self.path("timeindex"), OpenMode::CreateOrTruncate).map(drop)
    }

    /// Adds entries to the indexes, which need not be durable. Entries that are there already, from an attempt that failed later, are left
    /// out.
    pub(crate) fn extend_indexes(
        &self,
        entries: &[IndexEntry],
        time_entries: &[TimeIndexEntry],
    ) -> io::Result<()> {
        if self.append_entries(&mut self.index_files.lock(), entries, time_entries)? {
            return Ok(());
        }
        // Across damage the index cannot be rebuilt, and is begun again instead.
        if self.rebuild_indexes().is_err() {
            self.fs.open(&self.path("index"), OpenMode::CreateOrTruncate)?;
        }
        self.append_entries(&mut self.index_files.lock(), entries, time_entries).map(drop)
    }

    /// Like [`Segment::extend_indexes`], but does without on a full disk.
    pub(crate) fn extend_indexes_if_room(
        &self,
        entries: &[IndexEntry],
        time_entries: &[TimeIndexEntry],
    ) -> io::Result<()> {
        if_room(self.extend_indexes(entries, time_entries))
    }

    /// Returns false, and appends nothing, if the offset index is missing or ends with an entry that cannot be right.
    fn append_entries(
        &self,
        files: &mut IndexFiles,
        entries: &[IndexEntry],
        time_entries: &[TimeIndexEntry],
    ) -> io::Result<bool> {
        if let Some(newest) = entries.last() {
            let file = match self.fs.open(&self.path("index"), OpenMode::ReadWrite) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
                file => file?,
            };
            let (end, last) = end_of(&*file)?;
            let last = last.map(IndexEntry::from_bytes);
            if last.is_some_and(|last| !self.is_within(files, last)) {
                return Ok(false);
            }
            files.appended_position = files.appended_position.max(Some(newest.position));
            let new =
                entries.iter().filter(|it| last.is_none_or(|last| last.position < it.position));
            file.write_all_at(&Vec::from_iter(new.flat_map(|entry| entry.to_bytes())), end)?;
            self.index.extend(entries);
        }
        if !time_entries.is_empty() {
            let file = self.open_or_create("timeindex")?;
            let (end, last) = end_of(&*file)?;
            let last = last.map(|last| TimeIndexEntry::from_bytes(last).timestamp);
            let new = time_entries.iter().filter(|entry| last < Some(entry.timestamp));
            file.write_all_at(&Vec::from_iter(new.flat_map(|entry| entry.to_bytes())), end)?;
        }
        Ok(true)
    }

    /// Replaces both indexes, after a scan that did not trust them. On a full disk the files keep what found room: too few entries only
    /// make look-ups slower.
    pub(crate) fn replace_indexes(
        &self,
        entries: &[IndexEntry],
        time_entries: &[TimeIndexEntry],
    ) -> io::Result<()> {
        let mut files = self.index_files.lock();
        if !self.owns(&files) {
            self.index.pin(entries.to_vec());
            return Ok(());
        }
        self.empty_index_files(&mut files)?;
        if_room(self.append_entries(&mut files, entries, time_entries).map(drop))
    }

    /// Forgets index entries for what lies at or past `bytes`, before the file is cut there.
    pub(crate) fn cut_indexes(&self, bytes: u64, next_offset: Offset) -> io::Result<()> {
        let end = next_offset.records_since(self.base_offset);
        let mut entries = self.with_index(<[IndexEntry]>::to_vec).unwrap_or_default();
        entries.retain(|entry| {
            u64::from(entry.position) < bytes && i64::from(entry.relative_offset) < end
        });
        let mut time_entries = self.read_time_index();
        time_entries.retain(|entry| i64::from(entry.relative_offset) < end);
        self.replace_indexes(&entries, &time_entries)
    }

    /// The segment's facts with everything from the batch at `position` on taken away, whose base offset is `next_offset`. `known` are those
    /// of all of it.
    pub(crate) fn facts_at(
        &self,
        known: &SegmentFacts,
        position: u64,
        next_offset: Offset,
    ) -> Result<SegmentFacts, ReadError> {
        let empty = SegmentFacts {
            appended_at: known.appended_at,
            ..SegmentFacts::empty_at(self.base_offset, known.created_at)
        };
        if position == 0 {
            return Ok(empty);
        }
        let kept = self.with_index(|index| {
            let kept = index.partition_point(|entry| u64::from(entry.position) < position);
            (kept as u64, index[..kept].last().copied())
        })?;
        let (index_entry_count, last_entry) = kept;
        let relative_end = next_offset.records_since(self.base_offset);
        let mut times = self.read_time_index();
        times.retain(|entry| i64::from(entry.relative_offset) < relative_end);
        let last_time = times.last().copied();
        let indexed_bytes = last_entry.map_or(0, |entry| u64::from(entry.position));
        // The time index has the largest timestamp up to the last index entry, unless it is not there to ask.
        let is_told = last_entry.is_none() || last_time.is_some() || known.max_timestamp.is_none();
        let mut facts = SegmentFacts {
            next_offset,
            size_bytes: position,
            bytes_since_index_entry: position - indexed_bytes,
            index_entry_count,
            last_indexed_timestamp: last_time.map(|entry| entry.timestamp),
            time_index_entry_count: times.len() as u64,
            max_timestamp: last_time
                .map(|entry| (entry.timestamp, self.offset_of(entry.relative_offset))),
            first_timestamp: known.first_timestamp,
            ..empty
        };
        if facts.first_timestamp.is_none() {
            facts.first_timestamp = self.first_timestamp()?;
        }
        self.walk_from(if is_told { indexed_bytes } else { 0 }, |located| {
            let (header, is_past) = (&located.header, located.position >= position);
            let newest = facts.max_timestamp.map_or(Timestamp::NONE, |(newest, _)| newest);
            if !is_past && header.max_timestamp > newest {
                facts.max_timestamp = Some((header.max_timestamp, header.last_offset()));
            }
            is_past
        })?;
        Ok(facts)
    }
}

/// Where the whole entries of an index file end, and the last of them.
fn end_of<const N: usize>(file: &dyn File) -> io::Result<(u64, Option<[u8; N]>)> {
    let (end, mut last) = (file.len()? / N as u64 * N as u64, [0; N]);
    let Some(position) = end.checked_sub(N as u64) else { return Ok((0, None)) };
    file.read_exact_at(&mut last, position)?;
    Ok((end, Some(last)))
}

fn if_room(written: io::Result<()>) -> io::Result<()> {
    written.or_else(|error| if is_out_of_space(&error) { Ok(()) } else { Err(error) })
}
