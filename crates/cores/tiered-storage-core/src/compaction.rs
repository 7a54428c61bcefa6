//! Compaction of a remote log: when a round is due, which objects are rewritten together, and what happens to their batches.
//!
//! A round has two stages, as in the local cleaner. Both go through the objects in [groups](next_group), oldest first:
//!
//! 1. [`map`] reads the dirty objects and notes the newest offset of each key.
//! 2. [`rewrite`] replaces a group with one object that has only the surviving records. The remote log is correct after each group.
//!
//! The rules for records are those of the local log ([`thalweg_log_core::compaction`]), with two simplifications. The remote log is the
//! only copy of its clean part, so no replica can miss a tombstone. The producers' states are in the manifest, so no batch has to stay for
//! their sake.
//!
//! An object must cover its offsets without a gap. A batch that loses all its records therefore becomes a *hole*: an empty batch that only
//! spans offsets.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use thalweg_log_core::CompactionConfig;
use thalweg_log_core::compaction::{Backlog, Cleanable, Fate, Mapping, Round, Wait};
use thalweg_record::{BatchHeader, Batches};
use thalweg_types::{Offset, TopicIdPartition};

use crate::entry::Entry;
use crate::footer::{Aborted, Footer};
use crate::format::{Address, FormatError};
use crate::manifest::Manifest;
use crate::retention::Ages;
use crate::upload::{Object, ObjectWriter, Sizes, UploadError};

/// The most objects in one group. Reading each of them costs a request.
const GROUP_OBJECTS_MAX: usize = 64;

/// A whole `.records` object in memory, whose checksums have been verified.
#[derive(Debug)]
pub struct Loaded {
    pub entry: Entry,
    pub(crate) batches: Bytes,
    pub(crate) aborted: Aborted,
}

/// Collects the batches that a rewrite keeps, and joins adjacent holes into one.
#[derive(Default)]
pub(crate) struct KeptBatches {
    bytes: BytesMut,
    /// The last hole. It is not in `bytes` yet, because the next batch may extend it.
    pending_hole: Option<BatchHeader>,
}

// ---- Planning ----

/// Measures the clean and the dirty part of a remote log that starts at `start`.
pub fn backlog(manifest: &Manifest, start: Offset) -> Backlog {
    let dirty_start = manifest.clean_end.max(start);
    let first_dirty = manifest.lines().find(|line| line.end > dirty_start);
    Backlog {
        dirty_start,
        clean_bytes: bytes_in(manifest, start..dirty_start),
        dirty_bytes: bytes_in(manifest, dirty_start..manifest.end),
        oldest_dirty: first_dirty.map(Entry::newest_timestamp),
    }
}

/// Finds how far a round may go, and what stops it there.
///
/// A round ends before the first object that is younger than `min.compaction.lag.ms`. It also ends before `active_start`, where the
/// leader's active segment begins, so that a consumer that keeps up sees every record, as in Kafka.
pub fn cleanable(
    manifest: &Manifest,
    dirty_start: Offset,
    active_start: Offset,
    config: &CompactionConfig,
    ages: Ages,
) -> Cleanable {
    let ages = ages.within(manifest, dirty_start);
    let is_too_young =
        |line: &&Entry| config.lag_ms_min > 0 && ages.age_ms(line) < config.lag_ms_min;
    let first_young = manifest.lines().filter(|line| line.end > dirty_start).find(is_too_young);
    let (end, obstacle) = match first_young {
        Some(line) if line.start < active_start => (line.start, Wait::MinLag),
        _ if active_start < manifest.end => (active_start, Wait::ActiveSegment),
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

/// Chooses the next objects to process together: the first ones that overlap `offsets` and fit into `bytes_max`. The group has at least
/// one object if any overlaps.
///
/// `span_ms_max` limits how much the objects may differ in age. Retention deletes whole objects, so joining old records with a young one
/// would keep them for too long.
pub fn next_group(
    entries: &[Entry],
    offsets: Range<Offset>,
    bytes_max: u64,
    span_ms_max: Option<i64>,
) -> &[Entry] {
    let candidates = Entry::overlapping(entries, &offsets);
    if offsets.is_empty() || candidates.is_empty() {
        return &[];
    }
    let first_timestamp = candidates[0].newest_timestamp();
    let (mut count, mut bytes) = (0, 0);
    for entry in candidates.iter().take(GROUP_OBJECTS_MAX) {
        bytes += entry.bytes;
        let span_ms = entry.newest_timestamp().ms_since(first_timestamp);
        if bytes > bytes_max || span_ms_max.is_some_and(|max| span_ms > max) {
            break;
        }
        count += 1;
    }
    &candidates[..count.max(1)]
}

/// Estimates the bytes of `offsets`. An object that is only partly inside counts in proportion to its offsets.
fn bytes_in(manifest: &Manifest, offsets: Range<Offset>) -> u64 {
    let count = |start: Offset, end: Offset| u128::try_from(end.records_since(start)).unwrap_or(0);
    let share = |line: &Entry| {
        let inside = count(line.start.max(offsets.start), line.end.min(offsets.end));
        (u128::from(line.bytes) * inside).div_ceil(count(line.start, line.end))
    };
    u64::try_from(manifest.lines().map(share).sum::<u128>()).unwrap_or(u64::MAX)
}

// ---- A round ----

/// The first stage: adds the keys of the group's batches below `end` to `mapping`. Returns whether to continue with the next group.
pub fn map(
    mapping: &mut Mapping,
    group: &[Loaded],
    end: Offset,
    remote_log_end: Offset,
) -> Result<bool, UploadError> {
    for (header, batch, is_aborted) in group.iter().flat_map(Loaded::batches) {
        let is_clean_or_mapped = header.next_offset() <= mapping.end();
        if is_clean_or_mapped {
            continue;
        }
        // An aborted batch would become a hole, and consumers are not sent holes. If it is the last batch, they could then never reach
        // the end of a log that restarts after it. So the round stops before that batch.
        let is_last_and_aborted = is_aborted && header.next_offset() == remote_log_end;
        if header.base_offset >= end || is_last_and_aborted {
            return Ok(false);
        }
        let has_room = mapping.add(batch, is_aborted).map_err(damaged(&header))?;
        if !has_room {
            return Ok(false);
        }
    }
    Ok(mapping.end() < end)
}

/// The second stage: builds the object that replaces the group. Returns `None` if the group is a single object in which nothing changes.
pub fn rewrite(
    round: &mut Round,
    group: &[Loaded],
    sizes: Sizes,
    address: Address,
) -> Result<Option<Object>, UploadError> {
    let Some((first, last)) = group.first().zip(group.last()) else { return Ok(None) };
    // The result must be one object, even if a delete horizon or another compression level makes its batches larger.
    let sizes = Sizes { object_bytes: usize::MAX, ..sizes };
    let mut writer = ObjectWriter::new(sizes, first.entry.start, first.entry.start, last.entry.end);
    let mut kept = KeptBatches::default();
    let mut is_changed = group.len() > 1;
    for loaded in group {
        let mut aborted = Vec::new();
        for (header, batch, is_aborted) in loaded.batches() {
            let fate = round.filter(&header, batch, is_aborted).map_err(damaged(&header))?;
            is_changed |= fate != Fate::Unchanged;
            match fate {
                Fate::Unchanged if header.is_hole() => kept.push_hole(header),
                Fate::Emptied(hole) => kept.push_hole(hole),
                Fate::Unchanged => {
                    aborted.extend(loaded.aborted.of(&header));
                    kept.push(batch);
                }
                Fate::Rewritten(new) => kept.push(&new),
            }
        }
        // A hole may continue in the next object, so it stays pending until the group ends.
        if loaded.entry == last.entry {
            kept.close_hole();
        }
        let batches = kept.take();
        if !batches.is_empty() {
            writer.push(vec![batches], aborted, loaded.entry.appended_at)?;
        }
    }
    Ok(writer.finish(address).filter(|_| is_changed))
}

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

    /// Each batch's header, its bytes, and whether its transaction was aborted.
    pub(crate) fn batches(&self) -> impl Iterator<Item = (BatchHeader, &[u8], bool)> {
        let batches = Batches::new(&self.batches).flatten();
        batches.map(|(header, batch)| (header, batch, self.aborted.of(&header).is_some()))
    }
}

impl KeptBatches {
    pub(crate) fn push(&mut self, batch: &[u8]) {
        self.close_hole();
        self.bytes.extend_from_slice(batch);
    }

    /// Extends the pending hole if possible, and otherwise begins a new one.
    pub(crate) fn push_hole(&mut self, hole: BatchHeader) {
        if let Some(joined) = self.pending_hole.and_then(|pending| pending.joined(&hole)) {
            self.pending_hole = Some(joined);
        } else {
            self.close_hole();
            self.pending_hole = Some(hole);
        }
    }

    /// Writes the pending hole, if there is one.
    pub(crate) fn close_hole(&mut self) {
        if let Some(hole) = self.pending_hole.take() {
            self.bytes.extend_from_slice(&hole.to_bytes());
        }
    }

    /// Takes the batches collected so far. A pending hole stays pending.
    pub(crate) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.bytes).freeze()
    }
}

/// For `map_err`: reports the batch with this header as damaged.
pub(crate) fn damaged(
    header: &BatchHeader,
) -> impl FnOnce(thalweg_record::BatchError) -> UploadError + use<> {
    let offset = header.base_offset;
    move |cause| UploadError::Damaged { offset, cause }
}
