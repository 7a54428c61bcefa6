//! Opening one partition's folder: its segments, as far as they are whole.
//!
//! With a checkpoint, everything up to it is taken as it says and only newer batches are read; without one, every batch of every
//! segment is. Newer batches that are whole and follow on are kept; the first that does not ends the log, and if the checkpoint did not
//! reach beyond it, the rest of the file is taken for the torn end of a write. It is cut later, unless the journal shows that it was flushed.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_env::fs::{self, EntryKind as FsEntry, is_out_of_space};
use thalweg_log_core::{
    EpochIndex, IndexEntry, LogConfig, PartitionLog, ProducerStates, RecoveredLog, SegmentFacts,
    TimeIndexEntry, compaction,
};
use thalweg_record::{BatchHeader, ControlRecord, HEADER_BYTES, verify_crc};
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TopicIdPartition, TopicPartition};

use super::super::Shared;
use super::jitter_seed;
use super::suspects::noted_reason;
use crate::checkpoint::{LogCheckpoint, ProducersAt};
use crate::cut;
use crate::error::ReadError;
use crate::layout;
use crate::log::{Log, LogParts, checkpoint_of, read_snapshot};
use crate::replay::Replay;
use crate::segment::{Segment, Trace, Window};
use crate::swap;

#[derive(Debug, derive_more::From)]
pub(super) enum FolderError {
    /// What is in the folder contradicts itself or the checkpoint.
    Damaged { id: Option<TopicIdPartition>, reason: String },
    #[from]
    Io(io::Error),
}

impl FolderError {
    fn damaged(id: TopicIdPartition, reason: impl Into<String>) -> Self {
        Self::Damaged { id: Some(id), reason: reason.into() }
    }

    /// A disk that does not answer is no damage to this partition.
    fn reading(id: TopicIdPartition, error: ReadError) -> Self {
        match error {
            ReadError::Io { source, .. } => Self::Io(io::Error::new(source.kind(), source)),
            ReadError::Corrupt { .. }
            | ReadError::OutOfRange { .. }
            | ReadError::Outdated { .. } => Self::damaged(id, error.to_string()),
        }
    }
}

/// A log as its folder and the checkpoint show it.
pub(super) struct Opened {
    pub(super) log: Log,
    pub(super) missing: Option<Missing>,
    /// The last segment, if its file goes on behind its last whole batch.
    pub(super) torn: Option<Arc<Segment>>,
}

/// The checkpoint's log start lies before the first segment. That is valid only if the journal shows that the log start has since moved
/// past the gap. Otherwise the records in the gap are lost.
#[derive(Debug, Clone, Copy)]
pub(super) struct Missing {
    pub(super) log_start: Offset,
    pub(super) first: Offset,
}

/// Opens a folder.
pub(super) fn open(
    shared: &Arc<Shared>,
    checkpoints: Option<&HashMap<TopicIdPartition, LogCheckpoint>>,
    name: &TopicPartition,
    path: &Path,
    was_clean: bool,
) -> Result<Opened, FolderError> {
    let (id, created_position) = read_id(shared, name, path)?;
    let mut names = list_files(shared, path)?;
    if names.iter().any(|name| name == layout::SUSPECT) {
        return Err(FolderError::damaged(id, noted_reason(&*shared.fs, path)?));
    }
    // An entry that covers nothing since the creation is an earlier folder's, or says no more than an empty folder, unless its high
    // watermark is ahead of it. The journal then had frames after the covered position, so no later folder was created there.
    let is_ours = |it: &&LogCheckpoint| {
        let is_ahead = it.high_watermark > it.active.next_offset;
        it.covered_position > created_position
            || (it.covered_position == created_position && is_ahead)
    };
    let checkpoint = checkpoints.and_then(|checkpoints| checkpoints.get(&id)).filter(is_ours);
    let is_newer = |(cut, _): &(LogCheckpoint, bool)| {
        checkpoint.is_none_or(|checkpoint| checkpoint.covered_position < cut.covered_position)
    };
    let cut = if names.iter().any(|name| name == layout::TRUNCATION) {
        read_cut(shared, id, path)?.filter(is_newer)
    } else {
        None
    };
    let place = cut::CutSite { fs: &shared.fs, open_files: &shared.open_files, folder: path };
    let mut compaction = compaction::State::default();
    if names.iter().any(|name| swap::owns(name)) {
        let recovered = swap::recover(place, &names)?;
        compaction =
            recovered.ok_or_else(|| FolderError::damaged(id, "the compaction file is damaged"))?;
        names = list_files(shared, path)?;
    }
    let checkpoint = match &cut {
        Some((to, false)) if checkpoints.is_some() => {
            // A process that was killed may have left the decision in memory only.
            shared.fs.sync_dir(path)?;
            cut::carry_out(place, to)?;
            names = list_files(shared, path)?;
            Some(to)
        }
        Some((to, false)) => {
            cut::settle(place, to)?;
            None
        }
        Some((_, true)) => None,
        None => checkpoint,
    };
    let cut = cut.as_ref().map(|(to, _)| to);
    let bases = layout::offsets_of(&names, "log");
    let log_start = checkpoint.or(cut).map(|checkpoint| checkpoint.log_start);
    let floor =
        log_start.max(bases.first().copied()).unwrap_or_default().max(compaction.settled_to());
    let mut opening = Opening {
        shared,
        id,
        path: path.to_owned(),
        config: LogConfig::default(),
        was_clean,
        floor,
        found: Found::new(checkpoint),
        segments: BTreeMap::new(),
        torn: None,
    };
    let snapshots = layout::offsets_of(&names, "snapshot");
    let scan_from = opening.take_closed(&bases, checkpoint)?;
    let sound_snapshot =
        opening.restore_producers(checkpoint, &snapshots, bases.first().copied())?;
    for (at, base_offset) in scan_from.iter().enumerate() {
        opening.scan_segment(*base_offset, scan_from.get(at + 1).copied(), checkpoint)?;
    }
    opening.require_checkpointed(checkpoint)?;
    remove_orphans(shared, path, &names, bases.last().copied())?;
    let missing = opening.missing_first(checkpoint);
    let torn = opening.torn.take();
    let snapshots = (snapshots, sound_snapshot);
    let begins = Begins::new(created_position, cut);
    let log = opening.finish(name.clone(), checkpoint, begins, snapshots);
    if log.offsets().log_end() < compaction.clean_end {
        let reason = format!("the log ends before its clean end {}", compaction.clean_end);
        return Err(FolderError::damaged(id, reason));
    }
    log.restore_compaction(compaction);
    Ok(Opened { log, missing, torn })
}

/// Cuts a segment's file to its whole batches, durably.
pub(super) fn cut_torn_end(segment: &Segment) -> io::Result<()> {
    let file = segment.log_file()?;
    tracing::info!(
        segment = %segment.path("log").display(),
        bytes = file.len()?.saturating_sub(segment.written_bytes()),
        "truncating an incomplete write at the end of a segment"
    );
    file.set_len(segment.written_bytes())?;
    file.sync_all()
}

/// The known lower bounds of a log that has no checkpoint.
#[derive(Debug, Clone, Copy)]
struct Begins {
    /// Journal entries of this log below this position belong to an earlier folder, or were truncated.
    position: u64,
    log_start: Offset,
    leader_epoch: LeaderEpoch,
    /// By a truncation that is newer than the dir's checkpoint.
    is_cut: bool,
}

impl Begins {
    fn new(created_position: u64, cut: Option<&LogCheckpoint>) -> Self {
        Self {
            position: cut.map_or(created_position, |cut| cut.covered_position),
            log_start: cut.map_or(Offset::ZERO, |cut| cut.log_start),
            leader_epoch: cut.map_or(LeaderEpoch::NONE, |cut| cut.leader_epoch),
            is_cut: cut.is_some(),
        }
    }
}

/// The log's own note of its newest truncation, if there ever was one, and whether it is settled.
fn read_cut(
    shared: &Shared,
    id: TopicIdPartition,
    path: &Path,
) -> Result<Option<(LogCheckpoint, bool)>, FolderError> {
    match cut::read(&*shared.fs, path)? {
        cut::Found::Nothing => Ok(None),
        cut::Found::Cut { to, is_settled } if to.id == id => Ok(Some((*to, is_settled))),
        cut::Found::Cut { .. } => {
            Err(FolderError::damaged(id, "the truncation file belongs to another partition"))
        }
        cut::Found::Damaged => Err(FolderError::damaged(id, "the truncation file is damaged")),
    }
}

/// The folder's file names; leftovers of deletions and replacements are removed.
fn list_files(shared: &Shared, path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in shared.fs.list(path)? {
        if entry.kind != FsEntry::File {
            continue;
        }
        if entry.name.ends_with(".deleted") || entry.name.ends_with(".tmp") {
            shared.fs.remove_file(&path.join(&entry.name))?;
        } else {
            names.push(entry.name);
        }
    }
    Ok(names)
}

/// Removes, durably, the indexes of segments after `last`, whose batches a crash has taken. The log will get there again with other batches.
fn remove_orphans(
    shared: &Shared,
    path: &Path,
    names: &[String],
    last: Option<Offset>,
) -> io::Result<()> {
    let extensions = layout::SEGMENT_EXTENSIONS.into_iter().chain(layout::ABORT_EXTENSIONS);
    let is_orphan =
        |name: &&String| extensions.clone().any(|it| layout::parse_file_name(name, it) > last);
    let mut orphans = names.iter().filter(is_orphan).peekable();
    if orphans.peek().is_none() {
        return Ok(());
    }
    orphans.try_for_each(|name| shared.fs.remove_file(&path.join(name)))?;
    shared.fs.sync_dir(path)
}

/// The partition's identity. A folder has its name since that was durable, so it can only be missing by damage.
pub(super) fn read_id(
    shared: &Shared,
    name: &TopicPartition,
    path: &Path,
) -> Result<(TopicIdPartition, u64), FolderError> {
    let path = path.join(layout::PARTITION_METADATA);
    let bytes = fs::read_whole(&*shared.fs, &path, layout::TEXT_BYTES_MAX)?.unwrap_or_default();
    let metadata = String::from_utf8(bytes).ok().and_then(|t| layout::parse_partition_metadata(&t));
    let Some((topic_id, created_position)) = metadata else {
        let reason = "partition.metadata is missing or damaged".to_owned();
        return Err(FolderError::Damaged { id: None, reason });
    };
    Ok((TopicIdPartition { topic_id, partition: name.partition }, created_position))
}

/// A folder being opened.
struct Opening<'a> {
    shared: &'a Arc<Shared>,
    id: TopicIdPartition,
    path: PathBuf,
    config: LogConfig,
    was_clean: bool,
    /// See [`Replay`].
    floor: Offset,
    found: Found,
    segments: BTreeMap<Offset, Arc<Segment>>,
    torn: Option<Arc<Segment>>,
}

/// What the folder shows so far.
struct Found {
    facts: Vec<SegmentFacts>,
    epochs: EpochIndex,
    producers: ProducerStates,
}

impl Found {
    fn new(checkpoint: Option<&LogCheckpoint>) -> Self {
        Self {
            facts: Vec::new(),
            epochs: checkpoint.map_or_else(EpochIndex::default, |c| c.epochs.clone()),
            producers: ProducerStates::default(),
        }
    }

    fn log_end(&self) -> Option<Offset> {
        self.facts.last().map(|facts| facts.next_offset)
    }
}

impl Opening<'_> {
    /// Takes the segments before the checkpoint's as they are and returns the bases of those to look into.
    fn take_closed(
        &mut self,
        bases: &[Offset],
        checkpoint: Option<&LogCheckpoint>,
    ) -> Result<Vec<Offset>, FolderError> {
        let Some(checkpoint) = checkpoint else { return Ok(bases.to_vec()) };
        let active = &checkpoint.active;
        let (closed, scan) = bases.split_at(bases.partition_point(|b| *b < active.base_offset));
        if active.size_bytes > 0 && scan.first() != Some(&active.base_offset) {
            let reason = format!("segment {} is missing", active.base_offset);
            return Err(FolderError::damaged(self.id, reason));
        }
        for (at, base_offset) in closed.iter().enumerate() {
            let next_offset = closed.get(at + 1).copied().unwrap_or(active.base_offset);
            let segment = self.add_segment(*base_offset)?;
            if next_offset <= checkpoint.log_start {
                // Retention had given it up before the checkpoint; its removal was not durable.
                self.segments.remove(base_offset);
                for path in segment.mark_deleted()? {
                    self.shared.fs.remove_file(&path)?;
                }
                continue;
            }
            let newest_at_least = self.require_next(&segment, next_offset)?;
            let facts = self.closed_facts(&segment, next_offset, newest_at_least)?;
            segment.close();
            self.found.facts.push(facts);
        }
        if scan.is_empty() {
            self.found.facts.push(*active);
        }
        Ok(scan.to_vec())
    }

    fn add_segment(&mut self, base_offset: Offset) -> io::Result<Arc<Segment>> {
        let fs = Arc::clone(&self.shared.fs);
        let open_files = Arc::clone(&self.shared.open_files);
        let segment = Segment::new(fs, open_files, self.path.clone(), base_offset, 0);
        segment.set_written_bytes(segment.log_file()?.len()?);
        segment.close();
        let segment = Arc::new(segment);
        self.segments.insert(base_offset, Arc::clone(&segment));
        Ok(segment)
    }

    /// Checks that no records are missing before the next segment, which they are if this one is whole and ends earlier. Returns the
    /// largest timestamp of its last few batches.
    fn require_next(
        &self,
        segment: &Segment,
        next_offset: Offset,
    ) -> Result<Timestamp, FolderError> {
        let (end, newest) = match segment.last_batches() {
            Ok(last) => last,
            Err(error @ ReadError::Io { .. }) => return Err(FolderError::reading(self.id, error)),
            // Readers report this damage, and the batches around it are still served.
            Err(_) => return Ok(Timestamp::NONE),
        };
        if end < next_offset {
            let base_offset = segment.base_offset;
            let reason = format!(
                "segment {base_offset} ends at {end} and the next one is {next_offset}: the records between them are missing"
            );
            return Err(FolderError::damaged(self.id, reason));
        }
        Ok(newest)
    }

    /// A closed segment was synced before the next one was begun, so its size and the end of its time index say enough: that has its
    /// largest timestamp.
    fn closed_facts(
        &self,
        segment: &Segment,
        next_offset: Offset,
        newest_at_least: Timestamp,
    ) -> Result<SegmentFacts, FolderError> {
        let base_offset = segment.base_offset;
        let mut newest = segment.last_indexed_time();
        let is_right = newest.map_or(newest_at_least == Timestamp::NONE, |entry| {
            // The last batches nearly always have the largest timestamp, so few segments need a second look.
            segment.offset_of(entry.relative_offset) < next_offset
                && (entry.timestamp == newest_at_least
                    || (entry.timestamp > newest_at_least && segment.confirms(entry)))
        });
        if !is_right {
            segment.rebuild_indexes().map_err(|error| FolderError::reading(self.id, error))?;
            newest = segment.last_indexed_time();
        }
        let now = self.shared.clock.now();
        Ok(SegmentFacts {
            next_offset,
            size_bytes: segment.written_bytes(),
            first_timestamp: segment.first_timestamp().unwrap_or(None),
            max_timestamp: newest
                .map(|entry| (entry.timestamp, segment.offset_of(entry.relative_offset))),
            appended_at: segment.log_file()?.modified().unwrap_or(now),
            ..SegmentFacts::empty_at(base_offset, now)
        })
    }

    /// Reads the batches of a segment that the checkpoint does not cover, and cuts what does not belong.
    fn scan_segment(
        &mut self,
        base_offset: Offset,
        next_base: Option<Offset>,
        checkpoint: Option<&LogCheckpoint>,
    ) -> Result<(), FolderError> {
        let segment = self.add_segment(base_offset)?;
        let known = checkpoint.map(|c| c.active).filter(|active| active.base_offset == base_offset);
        let start =
            known.unwrap_or_else(|| SegmentFacts::empty_at(base_offset, self.shared.clock.now()));
        let is_covered = known.is_some_and(|known| known.size_bytes == segment.written_bytes());
        if !is_covered {
            // A failed sync in an earlier process may have left bytes that are only in the page cache. Drop them: the journal has them.
            let file = segment.log_file()?;
            file.sync_and_forget()?;
            segment.set_written_bytes(file.len()?);
        }
        let file_bytes = segment.written_bytes();
        if file_bytes < start.size_bytes {
            let reason = format!(
                "segment {base_offset} has {file_bytes} bytes, {} were durable",
                start.size_bytes
            );
            return Err(FolderError::damaged(self.id, reason));
        }
        if is_covered {
            if !self.was_clean {
                segment
                    .restore_indexes(&start)
                    .map_err(|error| FolderError::reading(self.id, error))?;
                if start.is_empty() {
                    // Nothing in it was ever synced, so perhaps its name was not either.
                    self.shared.fs.sync_dir(&self.path)?;
                }
            }
            self.found.facts.push(start);
            return Ok(());
        }
        if self.found.log_end().is_some_and(|end| end != base_offset) {
            let reason = format!(
                "segment {base_offset} does not start at the previous end offset, {:?}",
                self.found.log_end()
            );
            return Err(FolderError::damaged(self.id, reason));
        }
        let mut scanned = self.read_batches(&segment, start)?;
        if let Some(next) = next_base
            && scanned.facts.next_offset != next
        {
            let reason = format!(
                "segment {base_offset} is damaged at byte {} and is not the last segment",
                scanned.facts.size_bytes
            );
            return Err(FolderError::damaged(self.id, reason));
        }
        if next_base.is_some() {
            scanned.time_entries.extend(scanned.facts.index_time());
        }
        self.keep_scanned(&segment, start, &scanned)?;
        if file_bytes > scanned.facts.size_bytes {
            match next_base {
                Some(_) => cut_torn_end(&segment)?,
                None => self.torn = Some(segment),
            }
        }
        self.found.facts.push(scanned.facts);
        Ok(())
    }

    fn read_batches(&mut self, segment: &Segment, start: SegmentFacts) -> io::Result<Scanned> {
        let file = segment.log_file()?;
        let end = segment.written_bytes();
        let mut window = Window::default();
        let (entries, time_entries, trace) = Default::default();
        let mut scanned = Scanned { facts: start, entries, time_entries, trace };
        let now = self.shared.clock.now();
        let mut replay = self.replay_from(start.next_offset);
        while scanned.facts.size_bytes < end {
            let position = scanned.facts.size_bytes;
            let Some((header, control)) = whole_batch(&mut window, &*file, position, end)? else {
                break;
            };
            // Use the last record's epoch, as appends do. A newer epoch in which this log led but wrote nothing is not in its history.
            let last = scanned.facts.next_offset.0.checked_sub(1).map(Offset);
            let newest = last.and_then(|last| self.found.epochs.epoch_at(last));
            let newest = newest.unwrap_or(LeaderEpoch::NONE);
            if header.base_offset != scanned.facts.next_offset || header.leader_epoch < newest {
                break;
            }
            if header.leader_epoch > LeaderEpoch::NONE {
                self.found.epochs.assign(header.leader_epoch, header.base_offset);
            }
            scanned.trace.push(header.next_offset(), replay.apply(&header, control).as_ref());
            let placement = scanned.facts.push(&header, &self.config, now);
            scanned.entries.extend(placement.index_entry);
            scanned.time_entries.extend(placement.time_index_entry);
        }
        self.found.producers = replay.states;
        Ok(scanned)
    }

    /// Takes the producer states, which are those at `offset`.
    fn replay_from(&mut self, offset: Offset) -> Replay {
        let states = std::mem::take(&mut self.found.producers);
        Replay::new(states, offset, self.floor, self.shared.clock.now())
    }

    /// Brings the indexes to what was read, and makes all of it durable.
    fn keep_scanned(
        &self,
        segment: &Segment,
        start: SegmentFacts,
        scanned: &Scanned,
    ) -> Result<(), FolderError> {
        let file = segment.log_file()?;
        segment.set_written_bytes(start.size_bytes);
        segment.restore_indexes(&start).map_err(|error| FolderError::reading(self.id, error))?;
        segment.set_written_bytes(scanned.facts.size_bytes);
        segment.extend_indexes_if_room(&scanned.entries, &scanned.time_entries)?;
        match segment.extend_aborts(start.size_bytes..scanned.facts.size_bytes, &scanned.trace) {
            Err(error) if is_out_of_space(&error) => segment.lose_aborts(),
            extended => extended?,
        }
        segment.sync_indexes()?;
        // Sync the bytes and names that an earlier process left unsynced, because they count as durable from now on.
        file.sync_all()?;
        Ok(self.shared.fs.sync_dir(&self.path)?)
    }

    fn require_checkpointed(&self, checkpoint: Option<&LogCheckpoint>) -> Result<(), FolderError> {
        let (Some(checkpoint), Some(end)) = (checkpoint, self.found.log_end()) else {
            return Ok(());
        };
        if end < checkpoint.active.next_offset {
            let reason = format!(
                "the log ends at offset {end}, but was durable up to {}",
                checkpoint.active.next_offset
            );
            return Err(FolderError::damaged(self.id, reason));
        }
        Ok(())
    }

    fn missing_first(&self, checkpoint: Option<&LogCheckpoint>) -> Option<Missing> {
        let log_start = checkpoint?.log_start;
        let first = self.found.facts.first()?.base_offset;
        (log_start < first).then_some(Missing { log_start, first })
    }

    /// Producer states at the checkpoint's log end: from itself or its snapshot, else from an older one and the batches since. Returns the
    /// checkpoint's snapshot if that was whole.
    fn restore_producers(
        &mut self,
        checkpoint: Option<&LogCheckpoint>,
        snapshots: &[Offset],
        first: Option<Offset>,
    ) -> Result<Option<Offset>, FolderError> {
        let Some(checkpoint) = checkpoint else {
            // All batches will be replayed. This snapshot stands in for those that retention has deleted.
            let first = first.filter(|first| snapshots.contains(first));
            let states = first.and_then(|first| read_snapshot(&*self.shared.fs, &self.path, first));
            self.found.producers = states.unwrap_or_default();
            return Ok(None);
        };
        let end = checkpoint.active.next_offset;
        let (snapshot, states) = match &checkpoint.producers {
            ProducersAt::Empty => return Ok(None),
            ProducersAt::Checkpoint(states) => (None, &states[..]),
            ProducersAt::Snapshot { at, since } => (Some(*at), &since[..]),
            ProducersAt::Replay { at, .. } => (Some(*at), &[][..]),
        };
        let older = match snapshot {
            Some(at) => read_snapshot(&*self.shared.fs, &self.path, at),
            None => Some(ProducerStates::default()),
        };
        // The checkpoint's own states had the right checksum. If they are wrong all the same, the batches tell.
        let newer = ProducerStates::restore(states).ok().filter(|(_, log_end)| *log_end == end);
        match (older, newer, &checkpoint.producers) {
            (Some(mut states), Some((newer, _)), _) => {
                // A snapshot at the end has everything, and `newer` need not repeat its open transactions.
                if snapshot != Some(end) {
                    states.update(newer);
                }
                self.found.producers = states;
                return Ok(snapshot);
            }
            (Some(states), None, &ProducersAt::Replay { at, position })
                if at > checkpoint.active.base_offset =>
            {
                self.found.producers = states;
                self.replay_producers(at, Some(position), checkpoint)?;
                return Ok(snapshot);
            }
            _ => {}
        }
        let usable = snapshots.iter().rev().filter(|offset| **offset <= end);
        let restored = usable.copied().find_map(|offset| {
            let states = read_snapshot(&*self.shared.fs, &self.path, offset)?;
            Some((states, offset))
        });
        let (states, from) = restored.unwrap_or_else(|| (ProducerStates::default(), Offset::ZERO));
        self.found.producers = states;
        tracing::warn!(id = %self.id, %from, to = %end, "rebuilding producer state from the log");
        self.replay_producers(from, None, checkpoint)?;
        Ok(None)
    }

    fn read_epochs(&self) -> Option<EpochIndex> {
        let path = self.path.join(layout::EPOCH_CHECKPOINT);
        let bytes = fs::read_whole(&*self.shared.fs, &path, layout::TEXT_BYTES_MAX).ok()??;
        layout::parse_epoch_checkpoint(std::str::from_utf8(&bytes).ok()?)
    }

    /// Applies the batches from `from` to the checkpoint's log end. With a `position`, they begin there in the active segment.
    fn replay_producers(
        &mut self,
        from: Offset,
        position: Option<u64>,
        checkpoint: &LogCheckpoint,
    ) -> Result<(), FolderError> {
        let mut replay = self.replay_from(from);
        let active = checkpoint.active;
        let ended = self.segments.values().filter(|_| position.is_none());
        let mut segments: Vec<_> = ended.cloned().collect();
        if active.size_bytes > 0 {
            let fs = Arc::clone(&self.shared.fs);
            let open_files = Arc::clone(&self.shared.open_files);
            let path = self.path.clone();
            let (base_offset, bytes) = (active.base_offset, active.size_bytes);
            segments.push(Arc::new(Segment::new(fs, open_files, path, base_offset, bytes)));
        }
        for segment in segments {
            replay
                .walk(&segment, position.unwrap_or(0), from..active.next_offset, |_, _| false)
                .map_err(|error| FolderError::reading(self.id, error))?;
        }
        self.found.producers = replay.states;
        Ok(())
    }

    fn finish(
        self,
        name: TopicPartition,
        checkpoint: Option<&LogCheckpoint>,
        begins: Begins,
        (snapshots, sound_snapshot): (Vec<Offset>, Option<Offset>),
    ) -> Log {
        let first = self.found.facts.first().map_or(Offset::ZERO, |facts| facts.base_offset);
        let noted = if checkpoint.is_none() { self.read_epochs() } else { None };
        let newest_noted = noted.and_then(|epochs| epochs.latest());
        let recovered = RecoveredLog {
            log_start: checkpoint.map_or_else(|| first.max(begins.log_start), |c| c.log_start),
            high_watermark: checkpoint.map_or(first, |c| c.high_watermark),
            segments: self.found.facts,
            epochs: self.found.epochs,
            producers: self.found.producers,
        };
        let now = self.shared.clock.now();
        let mut core = PartitionLog::recover(recovered, self.config, jitter_seed(self.id), now);
        if let Some(checkpoint) = checkpoint
            && checkpoint.leader_epoch > core.leader_epoch()
        {
            core.begin_leader_epoch(checkpoint.leader_epoch).expect("newer than the log's");
        }
        if let Some(newest) = newest_noted
            && newest.epoch > core.leader_epoch()
        {
            // An epoch that wrote nothing is in no batch.
            core.begin_leader_epoch(newest.epoch).expect("newer than the log's");
        }
        if checkpoint.is_none() && begins.leader_epoch > core.leader_epoch() {
            core.begin_leader_epoch(begins.leader_epoch).expect("newer than the log's");
        }
        let is_checkpointed = checkpoint.is_some();
        let checkpoint = checkpoint
            .cloned()
            .unwrap_or_else(|| checkpoint_of(self.id, &core, begins.position, ProducersAt::Empty));
        let parts = LogParts {
            id: self.id,
            name,
            folder: self.path,
            core,
            segments: self.segments,
            checkpoint,
            is_checkpointed,
            is_cut_again: begins.is_cut,
            snapshots,
            sound_snapshot,
        };
        Log::new(Arc::clone(self.shared), parts)
    }
}

/// What reading a segment's batches gave.
struct Scanned {
    facts: SegmentFacts,
    entries: Vec<IndexEntry>,
    time_entries: Vec<TimeIndexEntry>,
    trace: Trace,
}

/// The header and control record of the batch at `position`, if it is whole and its checksum is right.
pub(super) fn whole_batch(
    window: &mut Window,
    file: &dyn fs::File,
    position: u64,
    end: u64,
) -> io::Result<Option<(BatchHeader, Option<ControlRecord>)>> {
    let header = BatchHeader::parse(window.at(file, position, HEADER_BYTES, end)?);
    let Ok(header) = header else { return Ok(None) };
    let size_bytes = header.size_bytes();
    if position + size_bytes as u64 > end {
        return Ok(None);
    }
    let bytes = window.at(file, position, size_bytes, end)?;
    let control = verify_crc(bytes, &header)
        .and_then(|()| ControlRecord::parse(&header, &bytes[..size_bytes]));
    Ok(control.ok().map(|control| (header, control)))
}
