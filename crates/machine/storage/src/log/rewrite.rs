//! Writing new segments beside ended ones, and swapping them in. Compaction and repairs do this.
//!
//! The log's `files` lock is taken only to create or remove files and for the swap. If the log has changed by then, the work is dropped:
//! a truncation, retention or a deletion never waits for it (K8). `swap.rs` has the steps on disk.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use thalweg_env::fs::{BLOCK_BYTES, File, OpenMode, is_out_of_space, remove_file_if_there};
use thalweg_invariants::{RETENTION, check};
use thalweg_log_core::compaction::State;
use thalweg_log_core::{
    CleanupPolicy, IndexEntry, LogConfig, SegmentFacts, TimeIndexEntry, roll_reason,
};
use thalweg_panics::Critical;
use thalweg_record::BatchHeader;
use thalweg_types::{Offset, Timestamp};

use super::{Files, Log, failed_sync};
use crate::dir::Throttle;
use crate::error::RewriteError;
use crate::segment::Source;
use crate::swap::{self, Decision};

/// The exclusive right to rewrite a log. It becomes void when the log is truncated or deleted.
#[derive(Debug)]
pub(crate) struct Claim {
    log: Arc<Log>,
    truncated_at: u64,
}

/// The replacement of adjacent segments. Dropping it removes its files.
#[derive(Debug)]
pub(crate) struct Rewrite {
    claim: Arc<Claim>,
    sources: Vec<Source>,
    /// The log's, without a limit on a segment's age.
    config: LogConfig,
    /// Of the newest source: rewriting must not make records look younger.
    appended_at: Timestamp,
    finished: Vec<SegmentFacts>,
    output: Option<Output>,
    /// Not written yet, because the next batch may be a hole too.
    hole: Option<BatchHeader>,
    bytes_left: u64,
    /// To remove if the swap is not decided.
    created: Vec<PathBuf>,
}

/// The new segment that is being written.
#[derive(Debug)]
struct Output {
    facts: SegmentFacts,
    file: Arc<dyn File>,
    unwritten: Vec<u8>,
    index: Vec<u8>,
    time_index: Vec<u8>,
}

// ---- Claim ----

impl Claim {
    /// Fails while another claim exists.
    pub(crate) fn new(log: &Arc<Log>) -> Result<Arc<Self>, RewriteError> {
        if log.is_claimed.swap(true, Ordering::AcqRel) {
            return Err(RewriteError::Interrupted);
        }
        let truncated_at = log.state.lock().truncated_at;
        Ok(Arc::new(Self { log: Arc::clone(log), truncated_at }))
    }

    /// Changes the compaction state without a swap, durably on return.
    pub(crate) fn store(&self, change: impl FnOnce(State) -> State) -> Result<(), RewriteError> {
        Ok(self.log.store_compaction(&mut *self.lock()?, change)?)
    }

    fn lock(&self) -> Result<MutexGuard<'_, Files>, RewriteError> {
        let files = self.log.files.lock();
        self.log.usable()?;
        let is_valid = self.log.state.lock().truncated_at == self.truncated_at
            && !self.log.shared.is_stopping();
        if is_valid { Ok(files) } else { Err(RewriteError::Interrupted) }
    }

    fn write_error(&self, error: io::Error) -> RewriteError {
        self.log.shared.classify("rewrite a segment", error).into()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.log.is_claimed.store(false, Ordering::Release);
    }
}

// ---- Rewrite ----

impl Rewrite {
    /// `sources` are adjacent and not empty.
    pub(crate) fn new(claim: &Arc<Claim>, sources: &[Source]) -> Self {
        let log = &claim.log;
        log.shared.measure_space();
        let cleanup_policy = CleanupPolicy::default();
        Self {
            claim: Arc::clone(claim),
            sources: sources.to_vec(),
            config: LogConfig { segment_ms: i64::MAX, cleanup_policy, ..log.config() },
            appended_at: sources.iter().map(|it| it.facts.appended_at).max().unwrap_or_default(),
            finished: Vec::new(),
            output: None,
            hole: None,
            bytes_left: log.shared.room.rewrite_bytes_max(),
            created: Vec::new(),
        }
    }

    /// Adds the next batch. Of a hole only the header counts, and adjacent holes are joined.
    pub(crate) fn push(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        throttle: &mut Throttle,
    ) -> Result<(), RewriteError> {
        if let Some(joined) = self.hole.and_then(|hole| hole.joined(header)) {
            self.hole = Some(joined);
            return Ok(());
        }
        self.end_hole(throttle)?;
        if header.is_hole() {
            self.hole = Some(header.to_hole());
            return Ok(());
        }
        self.write(header, batch, throttle)
    }

    /// Adds a hole for each leader epoch of `offsets`, which lie in one source and at or above the log start.
    pub(crate) fn push_holes(
        &mut self,
        offsets: Range<Offset>,
        throttle: &mut Throttle,
    ) -> Result<(), RewriteError> {
        let epochs = Arc::clone(&self.sources[0].epochs);
        epochs.split(offsets).try_for_each(|(offsets, epoch)| {
            let hole =
                BatchHeader::hole(offsets, epoch).expect("a batch can cover a whole segment");
            self.push(&hole, &hole.to_bytes(), throttle)
        })
    }

    /// Keeps the next hole from being joined with the last.
    pub(crate) fn end_hole(&mut self, throttle: &mut Throttle) -> Result<(), RewriteError> {
        self.hole.take().map_or(Ok(()), |hole| self.write(&hole, &hole.to_bytes(), throttle))
    }

    /// Replaces the sources, and changes the compaction state with them. Returns the size of the new segments.
    pub(crate) fn swap(
        mut self,
        change: impl FnOnce(State) -> State,
        throttle: &mut Throttle,
    ) -> Result<u64, RewriteError> {
        self.end_hole(throttle)?;
        self.finish_output()?;
        let (claim, end) = (Arc::clone(&self.claim), self.next_offset());
        let (log, shared) = (&claim.log, &claim.log.shared);
        let files = claim.lock()?;
        if !self.sources.iter().all(|source| log.has(&source.segment)) {
            return Err(RewriteError::Interrupted);
        }
        let is_complete = self.sources.last().is_some_and(|last| last.facts.next_offset == end);
        let _critical = Critical::enter("a swap of segments");
        check!(RETENTION, is_complete && end <= files.durable_active_base, "a swap up to {end}");
        let open = |it: &Source| match it.segment.log_file() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => file.map(Some).map_err(|error| open_error(it.segment.path("log"), error)),
        };
        let old_files = self.sources.iter().map(open).collect::<Result<Vec<_>, _>>()?;

        let bounds = self.finished.iter().map(|facts| facts.base_offset).chain([end]).collect();
        let decision = Decision { state: change(log.compaction()), bounds };
        let named = shared.fs.sync_dir(&log.folder).map_err(failed_sync);
        let decided = named.and_then(|()| swap::decide(log.place(), &decision));
        // After any other failure the decision may be durable, and the next start needs the files.
        if !decided.as_ref().is_err_and(is_out_of_space) {
            self.created.clear();
        }
        decided.map_err(|error| claim.write_error(error))?;

        for (source, file) in self.sources.iter().zip(old_files) {
            source.segment.detach(file);
        }
        let carried_out = shared.ballast.spend_on(|| swap::carry_out(log.place(), &decision));
        carried_out.map_err(|error| shared.fail("swap segments", error))?;
        self.publish(decision.state, end);
        shared.note_erasure();
        Ok(self.finished.iter().map(|facts| facts.size_bytes).sum())
    }

    /// Readers see the new segments and the new marks at the same moment.
    fn publish(&self, compaction: State, end: Offset) {
        let log = &self.claim.log;
        let mut state = log.state.lock();
        for source in &self.sources {
            state.segments.remove(&source.facts.base_offset);
            log.shared.open_files.damages.forget(&source.segment.path("log"));
        }
        for facts in &self.finished {
            let segment = log.new_segment(facts.base_offset);
            segment.set_written_bytes(facts.size_bytes);
            state.segments.insert(facts.base_offset, Arc::new(segment));
        }
        state.core.replace_segments(&self.finished);
        log.set_compaction(&mut state.core, compaction);
        // Otherwise a reader could get a deleted value from memory, and then no tombstone from the disk.
        state.tail.evict_below_offset(end, &log.shared.tail_budget);
    }

    /// The end of what is written.
    fn next_offset(&self) -> Offset {
        let last =
            self.output.as_ref().map(|output| &output.facts).or_else(|| self.finished.last());
        last.map_or(self.sources[0].facts.base_offset, |facts| facts.next_offset)
    }

    fn write(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        throttle: &mut Throttle,
    ) -> Result<(), RewriteError> {
        let (base_offset, now) = (header.base_offset, self.appended_at);
        check!(RETENTION, base_offset == self.next_offset(), "a gap before offset {base_offset}");
        self.bytes_left =
            self.bytes_left.checked_sub(batch.len() as u64).ok_or(RewriteError::NoSpace)?;
        let has_room =
            |output: &Output| roll_reason(&output.facts, header, &self.config, 0, now).is_none();
        if !self.output.as_ref().is_some_and(has_room) {
            self.finish_output()?;
            self.output = Some(Output {
                facts: SegmentFacts::empty_at(base_offset, now),
                file: self.create(base_offset, "log")?,
                unwritten: Vec::new(),
                index: Vec::new(),
                time_index: Vec::new(),
            });
        }
        let output = self.output.as_mut().expect("it was just created if there was none");
        let placement = output.facts.push(header, &self.config, now);
        output.index.extend(placement.index_entry.into_iter().flat_map(IndexEntry::to_bytes));
        output
            .time_index
            .extend(placement.time_index_entry.into_iter().flat_map(TimeIndexEntry::to_bytes));
        output.unwritten.extend_from_slice(batch);
        let piece_bytes = throttle.piece_bytes.next_multiple_of(BLOCK_BYTES);
        while output.unwritten.len() >= piece_bytes {
            output.write_front(piece_bytes).map_err(|error| self.claim.write_error(error))?;
            throttle.rest(piece_bytes)?;
        }
        Ok(())
    }

    /// Completes the segment that is being written, with its indexes. Their bytes are durable on return.
    fn finish_output(&mut self) -> Result<(), RewriteError> {
        let Some(mut output) = self.output.take() else { return Ok(()) };
        let written = output.write_front(output.unwritten.len());
        output.file.set_modified(output.facts.appended_at);
        let synced = written.and_then(|()| output.file.sync_all().map_err(failed_sync));
        synced.map_err(|error| self.claim.write_error(error))?;
        output
            .time_index
            .extend(output.facts.index_time().into_iter().flat_map(TimeIndexEntry::to_bytes));
        for (extension, entries) in [("index", output.index), ("timeindex", output.time_index)] {
            let file = self.create(output.facts.base_offset, extension)?;
            let synced =
                file.write_all_at(&entries, 0).and_then(|()| file.sync_all().map_err(failed_sync));
            synced.map_err(|error| self.claim.write_error(error))?;
        }
        self.finished.push(output.facts);
        Ok(())
    }

    fn create(
        &mut self,
        base_offset: Offset,
        extension: &str,
    ) -> Result<Arc<dyn File>, RewriteError> {
        // The folder name of a deleted log may belong to another one.
        let (_files, log) = (self.claim.lock()?, &self.claim.log);
        let path = swap::cleaned_path(&log.folder, base_offset, extension);
        self.created.push(path.clone());
        log.shared
            .fs
            .open(&path, OpenMode::CreateOrTruncate)
            .map_err(|error| open_error(path, error))
    }
}

impl Drop for Rewrite {
    fn drop(&mut self) {
        let log = &self.claim.log;
        for path in &self.created {
            let _files = log.files.lock();
            if !log.is_deleted() {
                // The next start removes a file that stays.
                let _ = remove_file_if_there(&*log.shared.fs, path);
            }
        }
    }
}

impl Output {
    fn write_front(&mut self, bytes: usize) -> io::Result<()> {
        let position = self.facts.size_bytes - self.unwritten.len() as u64;
        if bytes > 0 {
            self.file
                .write_all_uncached_at(&mut [IoSlice::new(&self.unwritten[..bytes])], position)?;
        }
        self.unwritten.drain(..bytes);
        Ok(())
    }
}

/// Nothing was written, so the dir does not fail. The usual cause is the limit of open files.
fn open_error(path: PathBuf, error: io::Error) -> RewriteError {
    if is_out_of_space(&error) {
        RewriteError::NoSpace
    } else {
        RewriteError::Open { path, source: Arc::new(error) }
    }
}
