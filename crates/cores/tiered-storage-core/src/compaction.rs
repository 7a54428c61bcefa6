//! Compaction of a remote log: when a round is due, which objects are rewritten together, and what becomes of their batches.
//!
//! The rules for records are the local log's ([`thalweg_log_core::compaction`]). A remote log is the only copy of its clean part, so no
//! replica can miss a tombstone, and the producers' states are in the manifest. A round goes through the objects in groups, oldest first,
//! and the remote log is correct after each group.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use thalweg_log_core::CompactionConfig;
use thalweg_log_core::compaction::{Backlog, Cleanable, Fate, Mapping, Round, Wait};
use thalweg_record::{BatchHeader, Batches};
use thalweg_types::{Offset, Timestamp, TopicIdPartition};

use crate::entry::Entry;
use crate::footer::{Aborted, Footer};
use crate::format::{Address, FormatError};
use crate::manifest::Manifest;
use crate::upload::{Object, ObjectWriter, Sizes, UploadError};

/// Objects in one group. Each costs a request.
const GROUP_OBJECTS_MAX: usize = 64;

/// A whole `.records` object in memory, checked.
#[derive(Debug)]
pub struct Loaded {
    pub entry: Entry,
    pub(crate) batches: Bytes,
    pub(crate) aborted: Aborted,
}

/// Joins what a round leaves of a group into one object.
pub(crate) struct Remains {
    pub(crate) writer: ObjectWriter,
    /// It may grow by the next batch.
    pub(crate) hole: Option<BatchHeader>,
}

// ---- Planning ----

/// How much of a remote log that starts at `start` is dirty.
pub fn backlog(manifest: &Manifest, start: Offset) -> Backlog {
    let dirty_start = manifest.clean_end.max(start);
    let first = manifest.lines().find(|line| line.end > dirty_start);
    Backlog {
        dirty_start,
        clean_bytes: bytes_in(manifest, start..dirty_start),
        dirty_bytes: bytes_in(manifest, dirty_start..manifest.end),
        oldest_dirty: first.map(Entry::newest_timestamp),
    }
}

/// A round ends before `active`, where the leader's active segment begins. So a reader that keeps up sees every record, as in Kafka.
pub fn cleanable(
    manifest: &Manifest,
    dirty_start: Offset,
    active: Offset,
    config: &CompactionConfig,
    now: Timestamp,
) -> Cleanable {
    let is_young = |line: &&Entry| {
        config.lag_ms_min > 0 && now.ms_since(line.newest_timestamp()) < config.lag_ms_min
    };
    let young = manifest.lines().filter(|line| line.end > dirty_start).find(is_young);
    let (end, obstacle) = match young {
        Some(line) if line.start < active => (line.start, Wait::MinLag),
        _ if active < manifest.end => (active, Wait::ActiveSegment),
        _ => (manifest.end, Wait::Clean),
    };
    let end = end.max(dirty_start);
    Cleanable {
        end,
        obstacle,
        dirty_bytes: bytes_in(manifest, dirty_start..end),
        tombstone: manifest.tombstone,
        last_record: Offset(manifest.end.0 - 1),
    }
}

/// The first objects with offsets in `offsets` that fit into one. Retention deletes whole objects, so `span_ms_max` keeps a young record
/// from holding on to old ones.
pub fn next_group(
    entries: &[Entry],
    offsets: Range<Offset>,
    bytes_max: u64,
    span_ms_max: Option<i64>,
) -> &[Entry] {
    let within = Entry::overlapping(entries, &offsets);
    let Some(first) = within.first().filter(|_| !offsets.is_empty()) else { return &[] };
    let mut bytes = 0;
    let fits = |entry: &&Entry| {
        bytes += entry.bytes;
        let span_ms = entry.newest_timestamp().ms_since(first.newest_timestamp());
        bytes <= bytes_max && span_ms_max.is_none_or(|max| span_ms <= max)
    };
    &within[..within.iter().take(GROUP_OBJECTS_MAX).take_while(fits).count().max(1)]
}

/// A part of an object counts by its share of the offsets.
fn bytes_in(manifest: &Manifest, offsets: Range<Offset>) -> u64 {
    let count = |start: Offset, end: Offset| u128::try_from(end.records_since(start)).unwrap_or(0);
    let share = |line: &Entry| {
        let within = count(line.start.max(offsets.start), line.end.min(offsets.end));
        (u128::from(line.bytes) * within).div_ceil(count(line.start, line.end))
    };
    u64::try_from(manifest.lines().map(share).sum::<u128>()).unwrap_or(u64::MAX)
}

// ---- A round ----

impl Loaded {
    /// Checks the footer and every block (D2).
    pub fn new(id: TopicIdPartition, entry: Entry, mut bytes: Bytes) -> Result<Self, FormatError> {
        if bytes.len() as u64 != entry.footer_positions().end {
            return Err(FormatError::Truncated);
        }
        let batches = bytes.split_to(bytes.len() - entry.index_bytes as usize);
        let Footer { blocks, aborted } = Footer::decode(id, &entry, &bytes)?;
        for block in blocks {
            block.check(&batches[block.position as usize..][..block.bytes])?;
        }
        Ok(Self { entry, batches, aborted })
    }

    /// Each with whether it is aborted.
    pub(crate) fn batches(&self) -> impl Iterator<Item = (BatchHeader, &[u8], bool)> {
        let batches = Batches::new(&self.batches).flatten();
        batches.map(|(header, batch)| (header, batch, self.aborted.of(&header).is_some()))
    }
}

/// Maps the group's dirty batches below `end`. Returns whether the mapping can go on with the next group.
pub fn map(
    mapping: &mut Mapping,
    group: &[Loaded],
    end: Offset,
    remote_log_end: Offset,
) -> Result<bool, UploadError> {
    for (header, batch, is_aborted) in group.iter().flat_map(Loaded::batches) {
        if header.next_offset() <= mapping.end() {
            continue;
        }
        // Consumers get no holes. Without the last batch they could not reach the end of a log that restarts there.
        let is_needed = is_aborted && header.next_offset() == remote_log_end;
        if header.base_offset >= end
            || is_needed
            || !mapping.add(batch, is_aborted).map_err(damaged(&header))?
        {
            return Ok(false);
        }
    }
    Ok(mapping.end() < end)
}

/// The object that replaces the group. `None` if the group is one object in which nothing changes.
pub fn rewrite(
    round: &mut Round,
    group: &[Loaded],
    sizes: Sizes,
    address: Address,
) -> Result<Option<Object>, UploadError> {
    let Some((first, last)) = group.first().zip(group.last()) else { return Ok(None) };
    // A delete horizon or another level of compression can enlarge a batch.
    let sizes = Sizes { object_bytes: usize::MAX, ..sizes };
    let writer = ObjectWriter::new(sizes, first.entry.start, first.entry.start, last.entry.end);
    let (mut remains, mut is_changed) = (Remains { writer, hole: None }, group.len() > 1);
    for loaded in group {
        let (mut kept, mut aborted) = (BytesMut::new(), Vec::new());
        for (header, batch, is_aborted) in loaded.batches() {
            let fate = round.filter(&header, batch, is_aborted).map_err(damaged(&header))?;
            is_changed |= fate != Fate::Unchanged;
            match fate {
                Fate::Unchanged if header.is_hole() => remains.push_hole(header, &mut kept),
                Fate::Emptied(hole) => remains.push_hole(hole, &mut kept),
                Fate::Unchanged => {
                    aborted.extend(loaded.aborted.of(&header));
                    remains.push(batch, &mut kept);
                }
                Fate::Rewritten(new) => remains.push(&new, &mut kept),
            }
        }
        if loaded.entry == last.entry {
            remains.push(&[], &mut kept);
        }
        if !kept.is_empty() {
            remains.writer.push(vec![kept.freeze()], aborted, loaded.entry.appended_at)?;
        }
    }
    Ok(remains.writer.finish(address).filter(|_| is_changed))
}

impl Remains {
    pub(crate) fn push_hole(&mut self, hole: BatchHeader, kept: &mut BytesMut) {
        let joined = self.hole.and_then(|before| before.joined(&hole));
        if joined.is_none() {
            self.push(&[], kept);
        }
        self.hole = joined.or(Some(hole));
    }

    pub(crate) fn push(&mut self, batch: &[u8], kept: &mut BytesMut) {
        kept.extend(self.hole.take().into_iter().flat_map(|hole| hole.to_bytes()));
        kept.extend_from_slice(batch);
    }
}

pub(crate) fn damaged(
    header: &BatchHeader,
) -> impl FnOnce(thalweg_record::BatchError) -> UploadError + use<> {
    let offset = header.base_offset;
    move |cause| UploadError::Damaged { offset, cause }
}
