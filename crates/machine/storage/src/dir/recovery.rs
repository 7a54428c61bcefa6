//! Opens a log dir: loads the segments, and then replays the newer entries of the journal.
//!
//! The order matters. The mark of a clean stop is read and durably removed before any log is opened, so that it can never lie later.
//! Logs are brought to what their checkpoint and segments show; then the journal's entries are replayed above that; and before
//! anybody sees the result, all of it is durable, as is what was found damaged. Everything is decided by content (offsets, epochs, checksums): the checkpoint only
//! says where looking may begin.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use parking_lot::{Condvar, Mutex, RwLock};
use thalweg_env::fs::{self, Ballast, EntryKind as FsEntry, Fs, OpenMode};
use thalweg_record::BatchHeader;
use thalweg_types::{
    BrokerEpoch, DirId, Offset, Timestamp, TopicIdPartition, TopicPartition, Uuid,
};

use super::background::Background;
use super::pace::Waiting;
use super::space::FreeSpace;
use super::work::Writing;
use super::{Inner, LogDirOptions, Shared, Suspect};
use crate::backlog_cache::BacklogCache;
use crate::checkpoint::{self, LogCheckpoint};
use crate::error::OpenError;
use crate::journal::{self, Entry, EntryKind, FoundEntry, Journal, JournalLimits};
use crate::layout::{self, StorageMeta};
use crate::log::{Log, Unpacking};
use crate::open_files::OpenFiles;
use crate::parallel::{self, in_parallel};
use crate::scrub::Scrubber;
use crate::segment::Segment;
use crate::tail::TailBudget;

mod folder;
mod suspects;

/// Sets a log's jitter apart from others'.
pub(super) fn jitter_seed(id: TopicIdPartition) -> u64 {
    let bytes = id.topic_id.0.as_bytes();
    let half = u64::from_be_bytes(bytes[8..].try_into().expect("half of 16 bytes"));
    half ^ u64::from(id.partition.0.cast_unsigned())
}

pub(super) fn open(options: LogDirOptions) -> Result<Inner, OpenError> {
    let fs = Arc::clone(&options.fs);
    let path = options.path.clone();
    let at = |operation| {
        let path = path.clone();
        move |source| OpenError::Io { path, operation, source }
    };
    fs::create_dir_all(&*fs, &path).map_err(at("create"))?;
    let lock = fs.lock_dir(&path).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => OpenError::InUse { path: path.clone() },
        _ => at("lock")(source),
    })?;
    // A process that died may have left names in memory only: a partition's folder's, or that of the dir itself. What is written there from
    // now on must not go with them.
    for folder in path.ancestors().take(2).filter(|folder| !folder.as_os_str().is_empty()) {
        fs.sync_dir(folder).map_err(at("sync"))?;
    }
    let meta = open_meta(&*fs, &options)?;
    let clean_mark =
        take_clean_mark(&*fs, &path, meta).map_err(at("read the clean-shutdown marker"))?;
    let was_clean = clean_mark.is_some();
    let checkpoints = read_checkpoint(&*fs, &path).map_err(at("read the checkpoint"))?;

    let shared = Arc::new(shared(&options));
    let mut replay = Replay {
        shared,
        checkpoints,
        was_clean,
        logs: BTreeMap::new(),
        missing: BTreeMap::new(),
        torn: BTreeMap::new(),
        undecided: BTreeMap::new(),
        suspects: Vec::new(),
    };
    let trash = replay.open_folders().map_err(at("list"))?;

    let journal_dir = path.join(layout::JOURNAL_DIR);
    fs::create_dir_all(&*fs, &journal_dir).map_err(at("create the journal"))?;
    let found = journal::scan(&*fs, &journal_dir, replay.position_min(), |entry| {
        replay.apply(entry);
        Ok(())
    })?;
    let waiver = journal_dir.join(layout::JOURNAL_WAIVER);
    let is_waived = fs.kind(&waiver).map_err(at("list the journal"))?.is_some();
    if found.is_empty() && !(was_clean || is_waived || replay.logs.is_empty()) {
        return Err(OpenError::JournalMissing { path: journal_dir, waiver });
    }
    replay.judge_missing();
    replay.judge_ends();
    replay.cut_torn_ends().map_err(at("cut the end of a segment"))?;
    replay.note_suspects(&journal_dir)?;
    let suspect_checkpoints = replay.suspect_checkpoints();
    let limits = JournalLimits {
        file_bytes: options.journal_file_bytes,
        bytes_max: options.journal_bytes_max,
        has_threads: options.threads,
    };
    let ballast = Arc::clone(&replay.shared.ballast);
    let journal = Journal::start(
        Arc::clone(&fs),
        journal_dir.clone(),
        ballast,
        limits,
        options.random.next_u64(),
        found,
    )
    .map_err(at("start the journal"))?;
    if is_waived {
        let removed = fs.remove_file(&waiver).and_then(|()| fs.sync_dir(&journal_dir));
        removed.map_err(at("remove the journal's waiver"))?;
    }
    let Replay { shared, logs, suspects, .. } = replay;
    for log in logs.values() {
        log.recovered().map_err(at("finish recovering a log"))?;
    }
    shared.journal.set(journal).expect("a new dir has no journal yet");
    shared.measure_space();
    Ok(Inner {
        shared,
        logs: RwLock::new(logs.into_iter().map(|(id, log)| (id, Arc::new(log))).collect()),
        folders: Mutex::new(()),
        suspects,
        suspect_checkpoints: Mutex::new(suspect_checkpoints),
        was_clean,
        clean_session: clean_mark.flatten(),
        session: Mutex::new(None),
        meta: Mutex::new(meta),
        flushing: Mutex::default(),
        writing: Mutex::new(Writing::new(options.clock.monotonic_ns())),
        trash: Mutex::new(trash),
        reclaimable: Mutex::default(),
        clean_ends_file: Mutex::default(),
        lock,
    })
}

fn shared(options: &LogDirOptions) -> Shared {
    Shared {
        path: options.path.clone(),
        fs: Arc::clone(&options.fs),
        room: FreeSpace::new(options.reserve),
        ballast: Arc::new(Ballast::new(
            Arc::clone(&options.fs),
            options.path.join(layout::BALLAST_DIR),
            options.ballast_bytes,
        )),
        open_files: Arc::new(OpenFiles::new(options.segment_files_max, options.index_bytes_max)),
        backlog_cache: Arc::new(BacklogCache::new(
            options.backlog_cache_bytes_max,
            options.read_cache_bytes_max,
            Arc::clone(&options.clock),
        )),
        unpacking: Unpacking::default(),
        clock: Arc::clone(&options.clock),
        random: Arc::clone(&options.random),
        background: Background::default(),
        cleaner: Mutex::default(),
        scrubber: Scrubber::default(),
        observer: Arc::clone(&options.observer),
        journal: OnceLock::new(),
        tail_budget: TailBudget::default(),
        tail_bytes_max: options.tail_bytes_max,
        bypass_bytes_min: options.bypass_bytes_min,
        deferring: Mutex::default(),
        catching_up: Mutex::default(),
        deferred_bytes: AtomicU64::new(0),
        deferred_bytes_passed: AtomicU64::new(0),
        evict_below: AtomicU64::new(0),
        written_behind_bytes: AtomicU64::new(0),
        gathered_bytes: AtomicU64::new(0),
        append_rate: AtomicU64::new(0),
        is_saturated: false.into(),
        failed: OnceLock::new(),
        failure_reported: AtomicBool::new(false),
        room_wanted: AtomicBool::new(false),
        doomed: Mutex::new(Vec::new()),
        high_watermark_moved: AtomicBool::new(false),
        has_erased: AtomicBool::new(false),
        sweeps: Default::default(),
        flush_wanted: AtomicBool::new(false),
        write_wanted: AtomicBool::new(false),
        waiting: Waiting::default(),
        stop: AtomicBool::new(false),
        has_threads: options.threads,
        workers: if options.threads { parallel::workers() } else { 1 },
        signal: Mutex::new(()),
        flusher: Condvar::new(),
        writer: Condvar::new(),
        unflushed: Arc::default(),
    }
}

/// Reads `storage.meta`, if it is there.
pub(super) fn read_meta(fs: &dyn Fs, dir: &Path) -> Result<Option<StorageMeta>, OpenError> {
    let path = dir.join(layout::STORAGE_META);
    let text = match fs::read_whole(fs, &path, layout::TEXT_BYTES_MAX) {
        Ok(Some(text)) => text,
        Ok(None) => return Ok(None),
        Err(source) => return Err(OpenError::Io { path, operation: "read", source }),
    };
    let meta = String::from_utf8(text).ok().and_then(|text| StorageMeta::from_text(&text));
    let reason = "the file is damaged, so the broker that owns this disk is unknown. Restore it \
                  from a copy of the same disk";
    meta.map(Some).ok_or_else(|| OpenError::Corrupt { path, reason: reason.to_owned() })
}

/// Reads `storage.meta`, or gives a new dir its identity. A dir that holds partitions but no `storage.meta` is somebody's data with a
/// piece missing, not a new dir.
fn open_meta(fs: &dyn Fs, options: &LogDirOptions) -> Result<StorageMeta, OpenError> {
    let path = options.path.join(layout::STORAGE_META);
    let at = |operation| {
        let path = path.clone();
        move |source| OpenError::Io { path, operation, source }
    };
    if let Some(meta) = read_meta(fs, &options.path)? {
        return Ok(meta);
    }
    let used = fs.list(&options.path).map_err(at("list"))?.into_iter().any(|entry| {
        entry.kind == FsEntry::Directory && layout::parse_folder(&entry.name).is_some()
    });
    if used {
        let reason = "the file is missing from a directory that holds partitions, so the broker \
                      that owns them is unknown. Restore it from a copy of the same disk"
            .to_owned();
        return Err(OpenError::Corrupt { path, reason });
    }
    // Create the checkpoint now, so that a missing checkpoint always means a lost one.
    fs::replace_whole(fs, &options.path.join(layout::CHECKPOINT), &checkpoint::encode(&[]))
        .map_err(at("write the initial checkpoint"))?;
    let dir_id = DirId(Uuid::from_random_bits(options.random.next_u128()));
    let meta = StorageMeta { cluster_id: None, node_id: None, dir_id };
    fs::replace_whole(fs, &path, meta.to_text().as_bytes()).map_err(at("write"))?;
    Ok(meta)
}

/// The session in the mark of a clean stop, if that is there and of this dir. It is durably gone on return (R13).
fn take_clean_mark(
    fs: &dyn Fs,
    dir: &Path,
    meta: StorageMeta,
) -> io::Result<Option<Option<BrokerEpoch>>> {
    let path = dir.join(layout::CLEAN_SHUTDOWN);
    let Some(text) = fs::read_whole(fs, &path, layout::TEXT_BYTES_MAX)? else { return Ok(None) };
    fs.remove_file(&path)?;
    fs.sync_dir(dir)?;
    let text = std::str::from_utf8(&text).ok();
    Ok(text.and_then(|text| layout::session_in_clean_mark(text, meta.dir_id)))
}

fn read_checkpoint(
    fs: &dyn Fs,
    dir: &Path,
) -> io::Result<Option<HashMap<TopicIdPartition, LogCheckpoint>>> {
    let path = dir.join(layout::CHECKPOINT);
    // A process that died may have left a change in memory only. Nothing may rely on that.
    match fs.open(&path, OpenMode::ReadWrite) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?.sync_and_forget()?,
    }
    let Some(bytes) = fs::read_whole(fs, &path, checkpoint::BYTES_MAX)? else { return Ok(None) };
    let logs = checkpoint::decode(&bytes);
    if logs.is_none() {
        tracing::warn!(path = %path.display(), "checkpoint file is damaged; scanning all logs");
    }
    Ok(logs.map(|logs| logs.into_iter().map(|log| (log.id, log)).collect()))
}

/// The state of a dir that is being put together.
struct Replay {
    shared: Arc<Shared>,
    /// `None` when there is no checkpoint file, or a damaged one.
    checkpoints: Option<HashMap<TopicIdPartition, LogCheckpoint>>,
    was_clean: bool,
    logs: BTreeMap<TopicIdPartition, Log>,
    /// Logs whose first segments are missing, until the journal shows that the log start has moved past them.
    missing: BTreeMap<TopicIdPartition, folder::Missing>,
    /// See [`folder::Opened::torn`].
    torn: BTreeMap<TopicIdPartition, Arc<Segment>>,
    /// Truncations that the journal records but the log's folder does not.
    undecided: BTreeMap<TopicIdPartition, Offset>,
    suspects: Vec<Suspect>,
}

impl Replay {
    /// Opens every partition's folder. Returns the folders of deleted ones.
    fn open_folders(&mut self) -> io::Result<Vec<PathBuf>> {
        let (mut trash, mut folders) = (Vec::new(), Vec::new());
        let dir = self.shared.path.clone();
        for entry in self.shared.fs.list(&dir)? {
            if entry.kind != FsEntry::Directory {
                continue;
            }
            let path = dir.join(&entry.name);
            if entry.name.ends_with(layout::NEW_FOLDER_SUFFIX) {
                // Remove it now and not later with the trash, because its partition is about to be created again under the same name.
                fs::remove_dir_all(&*self.shared.fs, &path)?;
            } else if entry.name.ends_with(layout::DELETED_FOLDER_SUFFIX) {
                trash.push(path);
            } else if let Some(name) = layout::parse_folder(&entry.name) {
                folders.push((name, path));
            }
        }
        let open = |(name, path): &(TopicPartition, PathBuf)| {
            // Opening may write, and a start must succeed on a full disk (D5).
            let checkpoints = self.checkpoints.as_ref();
            let open = || match folder::open(&self.shared, checkpoints, name, path, self.was_clean)
            {
                Err(folder::FolderError::Io(error)) => Err(error),
                opened => Ok(opened),
            };
            self.shared.ballast.spend_on(open)?
        };
        let opened = in_parallel(&folders, self.shared.workers, open)?;
        for ((name, path), opened) in folders.into_iter().zip(opened) {
            self.take_folder(name, path, opened)?;
        }
        Ok(trash)
    }

    fn take_folder(
        &mut self,
        name: TopicPartition,
        path: PathBuf,
        opened: Result<folder::Opened, folder::FolderError>,
    ) -> io::Result<()> {
        match opened {
            Ok(folder::Opened { log, missing, torn }) => match self.logs.get(&log.id()) {
                None => {
                    self.missing.extend(missing.map(|missing| (log.id(), missing)));
                    self.torn.extend(torn.map(|segment| (log.id(), segment)));
                    self.logs.insert(log.id(), log);
                }
                Some(other) => {
                    let reason = format!("{} has the same topic id", other.topic_partition());
                    self.set_aside(name, path, Some(log.id()), reason);
                }
            },
            Err(folder::FolderError::Damaged { id, reason }) => {
                self.set_aside(name, path, id, reason)
            }
            Err(folder::FolderError::Io(error)) => return Err(error),
        }
        Ok(())
    }

    fn set_aside(
        &mut self,
        name: TopicPartition,
        folder: PathBuf,
        id: Option<TopicIdPartition>,
        reason: String,
    ) {
        tracing::error!(partition = %name, %reason, "partition is damaged and will not be served");
        self.suspects.push(Suspect { name, folder, id, reason });
    }

    /// Applies a journal entry to its log, unless the log's folder has it.
    fn apply(&mut self, found: &FoundEntry<'_>) {
        let id = found.entry.id;
        let Some(log) = self.logs.get(&id) else {
            // Deleted since, or set aside.
            return;
        };
        if found.position < log.covered_position() {
            return;
        }
        if let EntryKind::LogStart { to } = found.entry.kind
            && self.missing.get(&id).is_some_and(|missing| missing.first <= to)
        {
            self.missing.remove(&id);
        }
        let replayed = note_undecided(&mut self.undecided, log, &found.entry)
            .and_then(|()| replay_entry(log, found, self.shared.clock.now()));
        if let Err(reason) = replayed
            && let Some(log) = self.logs.remove(&id)
        {
            self.give_up(&log, reason);
        }
    }

    /// The journal has not shown that anything flushed lies there (D3).
    fn cut_torn_ends(&mut self) -> io::Result<()> {
        let mut torn = std::mem::take(&mut self.torn);
        torn.retain(|id, _| self.logs.contains_key(id));
        let torn: Vec<_> = torn.into_values().collect();
        let cut =
            |segment: &Arc<Segment>| self.shared.ballast.spend_on(|| folder::cut_torn_end(segment));
        in_parallel(&torn, self.shared.workers, cut)?.into_iter().collect()
    }

    /// A new journal must begin here or later, or a replay would pass over its entries.
    fn position_min(&self) -> u64 {
        let checkpointed = self.checkpoints.iter().flatten().map(|(_, log)| log.covered_position);
        checkpointed.chain(self.logs.values().map(Log::covered_position)).max().unwrap_or(0)
    }

    /// Sets aside the logs that end below their stored high watermark. It was stored only for flushed records.
    fn judge_ends(&mut self) {
        let is_short = |_: &_, log: &mut Log| log.offsets().log_end() < log.stored_high_watermark();
        for (id, log) in Vec::from_iter(self.logs.extract_if(.., is_short)) {
            let (end, committed) = (log.offsets().log_end(), log.stored_high_watermark());
            // An operator who accepts the loss removes the mark. The next start must not find it again.
            if let Some(checkpoint) = self.checkpoints.as_mut().and_then(|all| all.get_mut(&id)) {
                checkpoint.high_watermark = checkpoint.active.next_offset;
                self.shared.note_high_watermark();
            }
            self.give_up(
                &log,
                format!("the log ends at offset {end}, but was committed up to {committed}"),
            );
        }
    }

    fn give_up(&mut self, log: &Log, reason: String) {
        log.forget();
        self.set_aside(
            log.topic_partition().clone(),
            log.folder().to_owned(),
            Some(log.id()),
            reason,
        );
    }

    /// Sets aside the logs whose first segments are missing although they were never deleted.
    fn judge_missing(&mut self) {
        for (id, folder::Missing { log_start, first }) in std::mem::take(&mut self.missing) {
            let Some(log) = self.logs.remove(&id) else { continue };
            let reason = format!(
                "the log begins at {log_start}, but the first segment is {first}: the one before it is missing"
            );
            self.give_up(&log, reason);
        }
    }
}

/// After a truncation that was never committed, the log continues at its old end. If the journal continues it lower down with different
/// batches, the folder has lost its record of the truncation.
fn note_undecided(
    undecided: &mut BTreeMap<TopicIdPartition, Offset>,
    log: &Log,
    entry: &Entry<'_>,
) -> Result<(), String> {
    match entry.kind {
        EntryKind::Truncation { to } => drop(undecided.insert(entry.id, to)),
        EntryKind::Batch { base_offset, leader_epoch, .. } => {
            let to = undecided.remove(&entry.id);
            let is_below = base_offset < log.offsets().log_end();
            // One leader wrote one batch at one place: this is then the one that the segment has already.
            let is_other = log.epoch_at(base_offset) != Some(leader_epoch);
            if to == Some(base_offset) && is_below && is_other {
                return Err(format!("no truncation to offset {base_offset} is recorded"));
            }
        }
        EntryKind::EpochStart { .. }
        | EntryKind::SegmentFlush { .. }
        | EntryKind::LogStart { .. } => {}
    }
    Ok(())
}

/// Brings one entry's effect into a log. An error says what contradicts the log.
fn replay_entry(log: &Log, found: &FoundEntry<'_>, now: Timestamp) -> Result<(), String> {
    let (position, end_position) = (found.position, found.end_position);
    let offsets = log.offsets();
    let log_end = offsets.log_end();
    match found.entry.kind {
        EntryKind::Batch { rolled, batch, .. } => {
            let header = BatchHeader::parse(batch).map_err(|error| error.to_string())?;
            if header.next_offset() <= log_end {
                log.note_replayed(position, end_position);
                return Ok(());
            }
            // A buffer of its own: a slice would keep a whole read of the journal in memory.
            let bytes = bytes::Bytes::copy_from_slice(&found.frame.attachment);
            log.reappend(bytes, &header, rolled, position, end_position, now).map_err(|error| {
                format!("the journal has a batch at {}: {error}", header.base_offset)
            })
        }
        EntryKind::EpochStart { epoch, start_offset } => {
            // Below the log end, the epochs are already known from the batches.
            if start_offset == log_end && epoch > log.leader_epoch() {
                log.replay_epoch(epoch);
            }
            log.note_replayed(position, end_position);
            Ok(())
        }
        EntryKind::SegmentFlush { end } if log_end < end => {
            Err(format!("the log ends at offset {log_end}, but was durable up to {end}"))
        }
        // The folder has no record of this truncation, so it was never committed.
        EntryKind::Truncation { .. } | EntryKind::SegmentFlush { .. } => {
            log.note_replayed(position, end_position);
            Ok(())
        }
        EntryKind::LogStart { to } => {
            log.replay_log_start(to);
            log.note_replayed(position, end_position);
            Ok(())
        }
    }
}
