//! Write-behind: copies the tail's unwritten batches to the segment files in large writes, and syncs them.
//!
//! The rules have already said where each batch belongs ([`Placement`]); this executes it. Everything that a checkpoint of the log must
//! say is taken in the same moment as the batches, so that the two agree. The journal may forget the frames only after that checkpoint
//! is durable, which the dir tells by [`Log::covered`].
//!
//! The batches of a log that has consumers stay in the page cache (ADR 62). Other logs write past it, which is cheaper.
//! Very many logs are written in groups, through the page cache, and each group is then synced (ADR 10).
//!
//! [`Placement`]: thalweg_log_core::Placement

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use thalweg_env::fs::{File, Fs, OpenMode, is_out_of_space, read_whole, remove_file_if_there};
use thalweg_log_core::{PartitionLog, ProducerStates, SegmentFacts};
use thalweg_types::Offset;

use super::pieces::{UNCACHED_BYTES_MIN, write_at_once, write_paced};
use super::{Files, Log, State};
use crate::checkpoint::{Change, LogCheckpoint, ProducersAt};
use crate::error::WriteError;
use crate::layout;
use crate::segment::{Segment, Trace};
use crate::tail::TailBatch;

/// A log that is to bypass the journal is written again and again, until little has come in the meantime. Other logs must get their turn.
const CATCH_UP_ROUNDS_MAX: u32 = 4;

/// Writes of a group at a time. A flush of the journal waits behind them, and more are no faster.
const UNDER_WAY_MAX: usize = 4;

/// Producer snapshots kept besides the one that the checkpoint names, should that be damaged.
const OLDER_SNAPSHOTS_KEPT: usize = 1;

/// Producers of one log that the checkpoint itself tells of, some hundred bytes each: a file of their own costs three syncs a pass.
const CHECKPOINTED_PRODUCERS_MAX: usize = 32;

/// How much of a log may follow the newest snapshot file: a truncation reads the batches since for their producers.
const SNAPSHOT_INTERVAL_BYTES: u64 = 64 << 20;

/// With request ids, a snapshot is written when the log has grown by twice its size, but by at least this. A start replays the rest.
const REPLAYED_BYTES_MIN: u64 = 8 << 20;

/// Producer snapshots larger than this are damage.
const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

/// A consistent snapshot of the work to write.
#[derive(Debug)]
struct Work {
    batches: Vec<TailBatch>,
    /// A flush has put those below into their file already.
    stored_to: Offset,
    /// Facts of the segment that the batches before these ended in, and of the ones these go to.
    segments: Vec<SegmentFacts>,
    /// What the folder will hold then.
    checkpoint: LogCheckpoint,
    /// Producer states at the log end, if there are any and they are not on disk.
    snapshot: Option<(Offset, Vec<u8>)>,
    /// Those where the segments to be created begin.
    begun_with: Vec<(Offset, Vec<u8>)>,
    epochs_changed: bool,
    /// The batches stay in the page cache.
    is_cached: bool,
}

/// A write to one log that is not known to be durable yet.
#[derive(Debug)]
pub(crate) struct Unsynced {
    work: Work,
    segment: Arc<Segment>,
    /// The handle that did the write. It reports failures that a handle opened later would miss.
    file: Arc<dyn File>,
    /// [`Files::passes`] at that time.
    pass: u64,
}

/// The files of a group whose writes the disk has been given, oldest first.
#[derive(Debug, Default)]
pub(crate) struct UnderWay(Mutex<VecDeque<Arc<dyn File>>>);

impl Unsynced {
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

impl UnderWay {
    /// Waits for the oldest write if this one is too many.
    fn add(&self, file: &Arc<dyn File>) -> io::Result<()> {
        let mut files = self.0.lock();
        files.push_back(Arc::clone(file));
        let is_full = files.len() >= UNDER_WAY_MAX;
        let oldest = files.pop_front_if(|_| is_full);
        drop(files);
        oldest.map_or(Ok(()), |file| file.await_writeback().map_err(failed_sync))
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        self.0.into_inner().iter().try_for_each(|file| file.await_writeback())
    }
}

impl Log {
    /// Brings the folder up to the log end. Waits for the disk. Counts for the journal when the checkpoint that says so is durable, see
    /// [`Log::covered`].
    pub(crate) fn write_behind(&self) -> Result<(), WriteError> {
        let mut files = self.files.lock();
        self.choose_way();
        for _ in 0..CATCH_UP_ROUNDS_MAX {
            // Its flushes go through the journal as long as this takes.
            let _hurry = self.state.lock().bypass.is_on.then(|| self.shared.hurry());
            self.write_behind_holding(&mut files)?;
            let state = self.state.lock();
            if !(state.bypass.is_on && state.lags_segment(&files)) {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn write_behind_holding(&self, files: &mut Files) -> Result<(), WriteError> {
        let work = self.collect(&self.state.lock(), files);
        let written = self.execute(&work, files);
        let created = written.map_err(|error| self.classify(error))?;
        self.conclude(work, created, files);
        Ok(())
    }

    /// The folder has what `work` says, durably.
    fn conclude(&self, work: Work, created: Vec<Arc<Segment>>, files: &mut Files) {
        let mut state = self.state.lock();
        for segment in created {
            state.segments.insert(segment.base_offset, segment);
        }
        let segment_of = |it: &TailBatch| state.segments.get(&it.placement.segment_base_offset);
        let cached: Vec<_> = by_segment(if work.is_cached { &work.batches } else { &[] })
            .filter_map(|batches| Some((Arc::clone(segment_of(&batches[0])?), batches)))
            .collect();
        // Readers turn to the file for evicted batches: it must be listed before they are evictable.
        state.tail.mark_written(work.batches.len(), &self.shared.tail_budget);
        state.begun_with.drain(..work.begun_with.len());
        drop(state);
        for (segment, batches) in cached {
            let start = batches[0].placement.position;
            self.shared.backlog_cache.wrote(&segment, &(start..start + bytes_of(batches)));
        }
        files.bytes_since_snapshot += bytes_of(&work.batches);
        if work.snapshot.is_some() {
            files.bytes_since_snapshot = 0;
            files.snapshot_position = Some(work.checkpoint.active.size_bytes);
        }
        files.checkpoint = work.checkpoint;
        files.is_checkpointed = true;
        files.passes += 1;
    }

    /// The first half of [`Log::write_behind`] for a log in a group: writes and does not sync. `None` when the log was brought up to date
    /// for good, because it has much to write, or more to do than to lengthen a segment.
    pub(crate) fn write_unsynced(
        &self,
        under_way: &UnderWay,
    ) -> Result<Option<Unsynced>, WriteError> {
        let mut files = self.files.lock();
        self.choose_way();
        let work = self.collect(&self.state.lock(), &files);
        let bytes = bytes_of(&work.batches);
        let Some(segment) = self.lengthened(&work, &files).filter(|_| bytes < UNCACHED_BYTES_MIN)
        else {
            self.write_behind_holding(&mut files)?;
            drop(files);
            self.shared.report_room();
            return Ok(None);
        };
        let mut pacer = self.shared.pacer();
        pacer.next_piece();
        let written = segment.log_file().and_then(|file| {
            let stored_count = work.batches.partition_point(|it| it.base_offset < work.stored_to);
            write_at_once(&*file, &work.batches[stored_count..], work.is_cached)?;
            if work.epochs_changed {
                self.write_epochs(&work.checkpoint)?;
            }
            under_way.add(&file)?;
            Ok(file)
        });
        let file = written.map_err(|error| self.classify(error))?;
        let pass = files.passes;
        drop(files);
        self.shared.written_behind_bytes.fetch_add(bytes, Ordering::Relaxed);
        pacer.wrote(bytes);
        pacer.rest();
        Ok(Some(Unsynced { work, segment, file, pass }))
    }

    /// The second half, after [`Unsynced::sync`].
    pub(crate) fn conclude_synced(&self, synced: Unsynced) -> Result<(), WriteError> {
        let Unsynced { work, segment, file, pass } = synced;
        let mut files = self.files.lock();
        if files.passes != pass {
            // Another thread has written the same batches since, or truncated them.
            return Ok(());
        }
        let end_position = work.batches[0].placement.position + bytes_of(&work.batches);
        if !work.is_cached {
            // These pages are cheaper for the next group than new ones.
            file.forget(0..end_position);
        }
        cover_batches(&segment, &work.batches, end_position)
            .map_err(|error| self.classify(error))?;
        self.conclude(work, Vec::new(), &mut files);
        Ok(())
    }

    /// The segment that all of `work` goes to, if it is there and nothing else is to be made durable.
    fn lengthened(&self, work: &Work, files: &Files) -> Option<Arc<Segment>> {
        let base_offset = work.batches.first()?.placement.segment_base_offset;
        let ends_there = work.batches.last()?.placement.segment_base_offset == base_offset;
        let is_active = base_offset == files.checkpoint.active.base_offset;
        let is_all = work.snapshot.is_none() && work.begun_with.is_empty();
        if !(is_active && ends_there && is_all) {
            return None;
        }
        self.find_segment(base_offset, &[])
    }

    /// The checkpoint is durable: the journal may forget what it covers, and older producer snapshots may go.
    pub(crate) fn covered(&self, checkpoint: &LogCheckpoint) -> io::Result<()> {
        let mut files = self.files.lock();
        if checkpoint.covered_position < self.state.lock().truncated_at {
            // The log was truncated durably meanwhile, so this checkpoint describes records that are gone.
            return Ok(());
        }
        match checkpoint.producers {
            ProducersAt::Empty => {}
            ProducersAt::Snapshot { at, .. } | ProducersAt::Replay { at, .. } => {
                self.remove_snapshots_before(at, &mut files)?;
            }
            ProducersAt::Checkpoint(_) => {
                self.remove_snapshots_before(checkpoint.active.next_offset, &mut files)?;
            }
        }
        files.durable_active_base = checkpoint.active.base_offset;
        files.durable_log_start = checkpoint.log_start;
        files.may_bypass = true;
        let position = checkpoint.covered_position;
        let state = self.state.lock();
        let is_all = state.journal_end <= position && state.tail.unwritten().next().is_none();
        let oldest = if is_all { u64::MAX } else { position };
        self.oldest_uncovered.store(oldest, Ordering::Release);
        Ok(())
    }

    /// Like [`Log::oldest_uncovered`], after any append that is under way.
    pub(crate) fn oldest_uncovered_settled(&self) -> u64 {
        let _state = self.state.lock();
        self.oldest_uncovered()
    }

    /// Adds what the dir's checkpoint may say of this log now: all of it, or only what differs from the last call. That is nothing before the
    /// first writing behind after a start without a checkpoint.
    pub(crate) fn add_checkpoint(&self, change: &mut Change, is_whole: bool) {
        let mut files = self.files.lock();
        if !files.is_checkpointed {
            return;
        }
        let offsets = self.offsets();
        // A crash may take unflushed records, and uncommitted ones may then get their offsets.
        let flushed_end = offsets.recovery_point().max(files.checkpoint.active.next_offset);
        let now @ (passes, high_watermark) =
            (files.passes, offsets.high_watermark().min(flushed_end));
        match files.added_checkpoint.replace(now).filter(|_| !is_whole) {
            Some(last) if last == now => {}
            Some((last_passes, _)) if last_passes == passes => {
                change.high_watermarks.push((self.id, high_watermark));
            }
            _ => change.logs.push(LogCheckpoint { high_watermark, ..files.checkpoint.clone() }),
        }
    }

    fn collect(&self, state: &State, files: &Files) -> Work {
        let core = &state.core;
        let batches: Vec<TailBatch> = state.tail.unwritten().cloned().collect();
        let first_segment = files.checkpoint.active.base_offset;
        let segments = core.segments().iter().filter(|s| s.base_offset >= first_segment);
        let bytes_since_snapshot = files.bytes_since_snapshot + bytes_of(&batches);
        let producers = place_producers(core, files, bytes_since_snapshot);
        let due = match producers {
            ProducersAt::Snapshot { at, .. } if files.sound_snapshot != Some(at) => Some(at),
            _ => None,
        };
        Work {
            segments: segments.copied().collect(),
            snapshot: due.map(|log_end| (log_end, core.producers().snapshot(log_end))),
            begun_with: state.begun_with.clone(),
            epochs_changed: *core.epochs() != files.checkpoint.epochs,
            checkpoint: checkpoint_of(self.id, core, state.journal_end, producers),
            stored_to: state.bypass.stored_to,
            is_cached: self.is_cached(state),
            batches,
        }
    }

    /// Whether the batches that are written now should stay in the page cache.
    pub(super) fn is_cached(&self, state: &State) -> bool {
        state.has_consumers && self.shared.backlog_cache.keeps_written()
    }

    fn execute(&self, work: &Work, files: &mut Files) -> io::Result<Vec<Arc<Segment>>> {
        let mut created = Vec::new();
        let mut sync_folder = false;
        self.write_beginnings(&work.begun_with, files)?;
        // A start may have found segments beyond the checkpoint's.
        let newest = self.state.lock().segments.keys().next_back().copied();
        let mut previous = newest.unwrap_or_default().max(files.checkpoint.active.base_offset);
        for batches in by_segment(&work.batches) {
            let base_offset = batches[0].placement.segment_base_offset;
            if base_offset != previous {
                self.end_segment(previous, &work.segments, &created)?;
                previous = base_offset;
            }
            let segment = match self.find_segment(base_offset, &created) {
                Some(segment) => segment,
                None => {
                    // A later segment's name is never durable before the one before it is complete, name and all.
                    if sync_folder {
                        self.shared.fs.sync_dir(&self.folder)?;
                    }
                    let segment = Arc::new(self.new_segment(base_offset));
                    segment.create_log()?;
                    sync_folder = true;
                    created.push(Arc::clone(&segment));
                    segment
                }
            };
            let file = segment.log_file()?;
            let end_position = batches[0].placement.position + bytes_of(batches);
            let stored_count = batches.partition_point(|it| it.base_offset < work.stored_to);
            write_paced(&self.shared, &*file, &batches[stored_count..], work.is_cached)?;
            // Small flushes went through the page cache. Its pages are cheaper to use again than new ones.
            if stored_count > 0 && !work.is_cached {
                file.sync_and_forget()
            } else {
                file.sync_data()
            }
            .map_err(failed_sync)?;
            cover_batches(&segment, batches, end_position)?;
        }
        if let Some((offset, states)) = &work.snapshot {
            self.write_snapshot(*offset, states)?;
            sync_folder = true;
        }
        if sync_folder {
            self.shared.fs.sync_dir(&self.folder)?;
        }
        if let Some((offset, _)) = &work.snapshot {
            files.snapshots.retain(|known| known != offset);
            files.snapshots.push(*offset);
            (files.sound_snapshot, files.snapshot_position) = (Some(*offset), None);
        }
        if work.epochs_changed {
            self.write_epochs(&work.checkpoint)?;
        }
        Ok(created)
    }

    pub(super) fn new_segment(&self, base_offset: Offset) -> Segment {
        let open_files = Arc::clone(&self.shared.open_files);
        Segment::new(Arc::clone(&self.shared.fs), open_files, self.folder.clone(), base_offset, 0)
    }

    fn find_segment(&self, base_offset: Offset, created: &[Arc<Segment>]) -> Option<Arc<Segment>> {
        let known = created.iter().find(|segment| segment.base_offset == base_offset).cloned();
        known.or_else(|| self.state.lock().segments.get(&base_offset).cloned())
    }

    /// A segment gets no more batches: its time index ends with its largest timestamp, and its file has the time of its last append.
    pub(super) fn end_segment(
        &self,
        base_offset: Offset,
        facts: &[SegmentFacts],
        created: &[Arc<Segment>],
    ) -> io::Result<()> {
        let facts = facts.iter().find(|facts| facts.base_offset == base_offset);
        let entry = facts.and_then(|facts| { *facts }.index_time());
        let Some(segment) = self.find_segment(base_offset, created) else { return Ok(()) };
        if let Some(facts) = facts {
            segment.log_file()?.set_modified(facts.appended_at);
        }
        segment.extend_indexes(&[], entry.as_slice())?;
        // Retention and look-ups by time trust the last entry of a complete segment.
        segment.sync_indexes()
    }

    /// Producer states where segments begin are there before the segments are.
    pub(super) fn write_beginnings(
        &self,
        begun_with: &[(Offset, Vec<u8>)],
        files: &mut Files,
    ) -> io::Result<()> {
        for (offset, states) in begun_with {
            self.write_snapshot(*offset, states)?;
            files.snapshots.retain(|known| known != offset);
            files.snapshots.push(*offset);
        }
        if begun_with.is_empty() { Ok(()) } else { self.shared.fs.sync_dir(&self.folder) }
    }

    /// Durable once the folder is synced. Never in place: a file of this name may be the only record of the producers before a segment.
    pub(super) fn write_snapshot(&self, offset: Offset, states: &[u8]) -> io::Result<()> {
        let fs = &self.shared.fs;
        let temporary = self.folder.join("snapshot.tmp");
        let file = fs.open(&temporary, OpenMode::CreateOrTruncate)?;
        file.write_all_at(&with_checksum(states), 0)?;
        file.sync_all().map_err(failed_sync)?;
        fs.rename(&temporary, &self.folder.join(layout::file_name(offset, "snapshot")))
    }

    /// Removes the snapshots before the one that the durable checkpoint names, but for the last of them and those where segments begin.
    fn remove_snapshots_before(&self, at: Offset, files: &mut Files) -> io::Result<()> {
        files.snapshots.sort_unstable();
        let older = files.snapshots.partition_point(|snapshot| *snapshot < at);
        let excess = older.saturating_sub(OLDER_SNAPSHOTS_KEPT);
        let begins: BTreeSet<Offset> =
            self.state.lock().core.segments().iter().map(|segment| segment.base_offset).collect();
        let (kept, gone): (Vec<_>, Vec<_>) =
            files.snapshots.drain(..excess).partition(|snapshot| begins.contains(snapshot));
        files.snapshots.splice(..0, kept);
        files.sound_snapshot.take_if(|sound| gone.contains(sound));
        for oldest in gone {
            let path = self.folder.join(layout::file_name(oldest, "snapshot"));
            remove_file_if_there(&*self.shared.fs, &path)?;
        }
        Ok(())
    }

    /// Removes, durably, the snapshots of a log end that a crash took back: the log will get there again with other batches.
    pub(super) fn remove_snapshots_after(
        &self,
        log_end: Offset,
        files: &mut Files,
    ) -> io::Result<()> {
        let (kept, gone): (Vec<_>, Vec<_>) =
            files.snapshots.iter().copied().partition(|snapshot| *snapshot <= log_end);
        files.snapshots = kept;
        for snapshot in &gone {
            let path = self.folder.join(layout::file_name(*snapshot, "snapshot"));
            remove_file_if_there(&*self.shared.fs, &path)?;
        }
        if gone.is_empty() { Ok(()) } else { self.shared.fs.sync_dir(&self.folder) }
    }

    /// Kafka's own file, for its tools and for operators; recovery has the epochs from the dir's checkpoint, so it is not synced.
    pub(super) fn write_epochs(&self, checkpoint: &LogCheckpoint) -> io::Result<()> {
        let fs = &self.shared.fs;
        let path = self.folder.join(layout::EPOCH_CHECKPOINT);
        let temporary = self.folder.join("leader-epoch-checkpoint.tmp");
        let file = fs.open(&temporary, OpenMode::CreateOrTruncate)?;
        file.write_all_at(layout::epoch_checkpoint(checkpoint.epochs.entries()).as_bytes(), 0)?;
        fs.rename(&temporary, &path)
    }

    pub(super) fn classify(&self, error: io::Error) -> WriteError {
        self.shared.classify("write segments", error)
    }
}

/// Decides where the producer states are stored. While the last snapshot is recent, the checkpoint holds them all if they are few, or else
/// the few that changed since the sound snapshot file. Many request ids are replayed from that file. In all other cases the states go into a
/// snapshot file at the log end.
fn place_producers(core: &PartitionLog, files: &Files, bytes_since_snapshot: u64) -> ProducersAt {
    let (sound_snapshot, is_near) =
        (files.sound_snapshot, bytes_since_snapshot <= SNAPSHOT_INTERVAL_BYTES);
    let (states, log_end) = (core.producers(), core.offsets().log_end());
    if states.is_empty() {
        return ProducersAt::Empty;
    }
    if is_near && states.len() + states.requests().len() <= CHECKPOINTED_PRODUCERS_MAX {
        return ProducersAt::Checkpoint(states.snapshot(log_end).into());
    }
    // One where a segment begins goes with that segment.
    let is_lasting = |at: &Offset| {
        let holding = core.segments().iter().rfind(|segment| segment.base_offset <= *at);
        holding.is_some_and(|segment| segment.base_offset < *at)
    };
    let changed = sound_snapshot
        .filter(|at| is_near && is_lasting(at))
        .and_then(|at| Some((at, states.changed_since(at, CHECKPOINTED_PRODUCERS_MAX)?)));
    let is_replayed = |at: &Offset| {
        !states.requests().is_empty()
            && *at > core.active_segment().base_offset
            && bytes_since_snapshot <= REPLAYED_BYTES_MIN.max(2 * states.snapshot_bytes_likely())
    };
    match (changed, sound_snapshot.filter(is_replayed).zip(files.snapshot_position)) {
        (Some((at, since)), _) => {
            ProducersAt::Snapshot { at, since: since.snapshot(log_end).into() }
        }
        (None, Some((at, position))) => ProducersAt::Replay { at, position },
        (None, None) => ProducersAt::snapshot_of(log_end),
    }
}

fn by_segment(batches: &[TailBatch]) -> impl Iterator<Item = &[TailBatch]> {
    batches.chunk_by(|a, b| a.placement.segment_base_offset == b.placement.segment_base_offset)
}

pub(super) fn bytes_of(batches: &[TailBatch]) -> u64 {
    batches.iter().map(|batch| batch.bytes.len() as u64).sum()
}

/// The segment has these batches, durably, up to `end_position`: readers may look for them there.
fn cover_batches(segment: &Segment, batches: &[TailBatch], end_position: u64) -> io::Result<()> {
    let entries: Vec<_> = batches.iter().filter_map(|b| b.placement.index_entry).collect();
    let time_entries: Vec<_> =
        batches.iter().filter_map(|b| b.placement.time_index_entry).collect();
    segment.extend_indexes(&entries, &time_entries)?;
    let mut trace = Trace::default();
    batches.iter().for_each(|batch| trace.push(batch.next_offset, batch.note.as_deref()));
    segment.extend_aborts(batches[0].placement.position..end_position, &trace)?;
    segment.set_written_bytes(end_position);
    Ok(())
}

/// After a failed sync nobody knows what is on the disk, whatever the reason: it must not be taken for a write that found no space.
pub(crate) fn failed_sync(error: io::Error) -> io::Error {
    if is_out_of_space(&error) { io::Error::other(format!("sync: {error}")) } else { error }
}

/// The checkpoint entry of a log in this state.
pub(crate) fn checkpoint_of(
    id: thalweg_types::TopicIdPartition,
    core: &PartitionLog,
    covered_position: u64,
    producers: ProducersAt,
) -> LogCheckpoint {
    LogCheckpoint {
        id,
        covered_position,
        log_start: core.offsets().log_start(),
        high_watermark: core.offsets().high_watermark(),
        leader_epoch: core.leader_epoch(),
        producers,
        epochs: core.epochs().clone(),
        active: *core.active_segment(),
    }
}

/// A snapshot file: the states and their CRC-32C.
fn with_checksum(states: &[u8]) -> Vec<u8> {
    let mut bytes = states.to_vec();
    bytes.extend_from_slice(&crc_fast::crc32_iscsi(states).to_be_bytes());
    bytes
}

/// The producer states in the snapshot of this offset, if it is whole.
pub(crate) fn read_snapshot(fs: &dyn Fs, folder: &Path, offset: Offset) -> Option<ProducerStates> {
    let path = folder.join(layout::file_name(offset, "snapshot"));
    let bytes = read_whole(fs, &path, SNAPSHOT_BYTES_MAX).ok()??;
    let (states, log_end) = ProducerStates::restore(without_checksum(&bytes)?).ok()?;
    (log_end == offset).then_some(states)
}

/// The states in a snapshot file, if it is whole.
fn without_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let (states, stored) = bytes.split_last_chunk::<4>()?;
    (u32::from_be_bytes(*stored) == crc_fast::crc32_iscsi(states)).then_some(states)
}
