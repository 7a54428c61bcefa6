//! Checks a partition's files against each other.
//!
//! Damage is distinguished from the traces of a crash or of a running server. Bytes beyond the durable end in the dir's checkpoint
//! are *unfinished*: the next start cuts them and restores them from the journal. Without a checkpoint, only an incomplete batch or zeros
//! at the end of the last segment count as unfinished.

use std::io;
use std::path::{Path, PathBuf};

use thalweg_env::fs::{self, Fs};
use thalweg_log_core::{EpochIndex, SegmentFacts};
use thalweg_record::{BatchError, BatchHeader, ControlRecord};
use thalweg_types::{LeaderEpoch, Offset, ProducerId, Timestamp, TopicId, TopicIdPartition};

use super::aborts::Aborts;
use super::indexes::{Indexes, Misfit};
use super::scan::{BadBytes, BadReason, Piece, SegmentScan, StoredBatch};
use super::{DurableMarks, partition_of, segments};
use crate::{layout, swap};

/// Something that is not as it should be, and where.
#[derive(Debug, Clone)]
pub struct Finding {
    pub severity: Severity,
    pub path: PathBuf,
    /// Byte in the file; `None` when it is about the file as a whole.
    pub position: Option<u64>,
    pub problem: Problem,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Data that was durable is now wrong.
    Damage,
    /// The end of a write that a crash cut short or that is under way: no loss.
    Unfinished,
}

/// What is wrong.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Problem {
    #[error("the file is missing")]
    Missing,
    #[error("the file cannot be parsed")]
    Unreadable,
    #[error("the broker does not serve the partition while this file exists. It found: {0}")]
    Suspect(String),
    #[error(
        "{} bytes are not a valid batch: {}; {}",
        .0.bytes, .0.reason,
        if .0.is_followed { "whole batches follow" } else { "no whole batch follows" }
    )]
    Bad(BadBytes),
    #[error("the batch of offsets {base_offset} to {last_offset} does not match its CRC")]
    Crc { base_offset: Offset, last_offset: Offset },
    #[error("the batch begins at offset {found}, expected {expected}")]
    OffsetOrder { expected: Offset, found: Offset },
    #[error("the segment begins at offset {found}, but the previous one ends at {expected}")]
    SegmentOrder { expected: Offset, found: Offset },
    #[error("the file has {found} bytes, but {durable} were flushed")]
    TooShort { found: u64, durable: u64 },
    #[error("the log ends at offset {found}, but was flushed up to {durable}")]
    EndsEarly { found: Offset, durable: Offset },
    #[error(
        "the batch at offset {offset} has leader epoch {found}, lower than the preceding epoch \
         {previous}"
    )]
    EpochOrder { offset: Offset, previous: LeaderEpoch, found: LeaderEpoch },
    #[error(
        "the batch at offset {offset} has leader epoch {found}, leader-epoch-checkpoint says {noted}"
    )]
    Epoch { offset: Offset, noted: LeaderEpoch, found: LeaderEpoch },
    #[error("the index ends with a partial entry of {bytes} bytes")]
    PartOfAnEntry { bytes: u64 },
    #[error("the index entry is out of order")]
    IndexOrder,
    #[error("the index maps offset {offset} to byte {position}, where no batch begins")]
    IndexPosition { offset: Offset, position: u64 },
    #[error(
        "the index maps offset {offset} to byte {position}, but that batch holds offsets \
         {base_offset} to {last_offset}"
    )]
    IndexOffset { offset: Offset, position: u64, base_offset: Offset, last_offset: Offset },
    #[error(
        "the time index maps timestamp {timestamp} to offset {offset}, which is not in any batch"
    )]
    TimeIndexOffset { offset: Offset, timestamp: Timestamp },
    #[error(
        "the time index maps timestamp {timestamp} to offset {offset}, but that batch's largest \
         timestamp is {found}"
    )]
    TimeIndexTimestamp { offset: Offset, timestamp: Timestamp, found: Timestamp },
    #[error(
        "the last time index entry of a closed segment does not match its largest timestamp \
         {newest}"
    )]
    TimeIndexEnd { newest: Timestamp },
    #[error("the control batch at offset {offset} is malformed: {source}")]
    Marker { offset: Offset, source: BatchError },
    #[error(
        "the transaction index has an abort of producer {producer_id} at offset {offset}, but the \
         segment has no such marker"
    )]
    AbortMarker { producer_id: ProducerId, offset: Offset },
    #[error("the transaction index does not match the count and checksum in its seal")]
    AbortSeal,
    #[error(
        "segments are being replaced by compaction or a repair, so not all were verified; verify \
         again, or start the server if it is stopped"
    )]
    Swapping,
}

/// What was looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Verified {
    pub segments: u64,
    pub batches: u64,
    /// Of the segments' files.
    pub bytes: u64,
    /// First offset, and the one after the last.
    pub offsets: Option<(Offset, Offset)>,
    pub damage: u64,
    pub unfinished: u64,
}

/// Looks at everything in a partition's folder and hands each finding to `report`. An error is the disk's, not the contents'.
pub fn verify_folder(
    fs: &dyn Fs,
    folder: &Path,
    marks: &DurableMarks,
    report: &mut dyn FnMut(&Finding),
) -> io::Result<Verified> {
    let mut check = Check {
        fs,
        folder,
        durable: None,
        epochs: None,
        next_offset: None,
        epoch: LeaderEpoch::NONE,
        epoch_told: None,
        last_swap: last_swap(fs, folder),
        is_outdated: false,
        verified: Verified::default(),
        report,
    };
    let bases = segments(fs, folder)?;
    check.read_small_files(marks, &bases)?;
    for (at, base_offset) in bases.iter().enumerate() {
        let checked = check.segment(*base_offset, bases.get(at + 1).is_none());
        if (checked.is_err() && check.notice_swap()) || check.is_outdated {
            return Ok(check.verified);
        }
        checked?;
    }
    check.durable_end();
    Ok(check.verified)
}

fn last_swap(fs: &dyn Fs, folder: &Path) -> Option<swap::Decision> {
    swap::read(fs, &folder.join(layout::COMPACTION)).ok().flatten()
}

/// A folder being looked at.
struct Check<'a> {
    fs: &'a dyn Fs,
    folder: &'a Path,
    /// The active segment as the checkpoint has it.
    durable: Option<SegmentFacts>,
    epochs: Option<EpochIndex>,
    /// Where the next batch has to begin; unknown at the start and behind damage.
    next_offset: Option<Offset>,
    /// Of the newest whole batch.
    epoch: LeaderEpoch,
    /// The last mismatch of epochs that was reported: noted, found.
    epoch_told: Option<(LeaderEpoch, LeaderEpoch)>,
    /// As it was before the segments were listed.
    last_swap: Option<swap::Decision>,
    /// A swap has changed the segments since.
    is_outdated: bool,
    verified: Verified,
    report: &'a mut dyn FnMut(&Finding),
}

impl Check<'_> {
    fn find(&mut self, severity: Severity, path: PathBuf, position: Option<u64>, what: Problem) {
        if severity == Severity::Damage && self.notice_swap() {
            return;
        }
        match severity {
            Severity::Damage => self.verified.damage += 1,
            Severity::Unfinished => self.verified.unfinished += 1,
        }
        (self.report)(&Finding { severity, path, position, problem: what });
    }

    fn damage(&mut self, path: PathBuf, position: Option<u64>, what: Problem) {
        self.find(Severity::Damage, path, position, what);
    }

    /// Whether a swap may explain what looks like damage. Reports that once.
    fn notice_swap(&mut self) -> bool {
        let is_decided =
            || matches!(swap::read(self.fs, &self.folder.join(layout::SWAP)), Ok(Some(_)));
        if !self.is_outdated && (is_decided() || last_swap(self.fs, self.folder) != self.last_swap)
        {
            self.is_outdated = true;
            self.find(Severity::Unfinished, self.folder.to_owned(), None, Problem::Swapping);
        }
        self.is_outdated
    }

    // Read before the segments, so that a running server is never behind what they say.
    fn read_small_files(&mut self, marks: &DurableMarks, bases: &[Offset]) -> io::Result<()> {
        let path = self.folder.join(layout::PARTITION_METADATA);
        match self.read_text(&path)? {
            None => self.damage(path, None, Problem::Missing),
            Some(text) => match layout::parse_partition_metadata(&text) {
                None => self.damage(path, None, Problem::Unreadable),
                Some((topic_id, _)) => self.durable = self.mark_of(marks, topic_id),
            },
        }
        for path in [layout::COMPACTION, layout::SWAP].map(|name| self.folder.join(name)) {
            if self.read_text(&path)?.is_some_and(|text| swap::Decision::from_text(&text).is_none())
            {
                self.damage(path, None, Problem::Unreadable);
            }
        }
        let path = self.folder.join(layout::SUSPECT);
        if let Some(reason) = self.read_text(&path)? {
            self.damage(path, None, Problem::Suspect(reason.trim_end().to_owned()));
        }
        let path = self.folder.join(layout::EPOCH_CHECKPOINT);
        match self.read_text(&path)? {
            None if bases.is_empty() || self.durable.is_none_or(|facts| facts.is_empty()) => {}
            None => self.damage(path, None, Problem::Missing),
            Some(text) => {
                self.epochs = layout::parse_epoch_checkpoint(&text);
                if self.epochs.is_none() {
                    self.damage(path, None, Problem::Unreadable);
                }
            }
        }
        Ok(())
    }

    fn read_text(&self, path: &Path) -> io::Result<Option<String>> {
        let bytes = match fs::read_whole(self.fs, path, layout::TEXT_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Some(Vec::new()),
            read => read?,
        };
        Ok(bytes.map(|bytes| String::from_utf8(bytes).unwrap_or_default()))
    }

    fn mark_of(&self, marks: &DurableMarks, topic_id: TopicId) -> Option<SegmentFacts> {
        let partition = partition_of(self.folder)?.partition;
        marks.get(self.fs, self.folder, TopicIdPartition { topic_id, partition })
    }

    /// Whether a place lies beyond what the checkpoint knows; `None` without a checkpoint.
    fn is_beyond_durable(&self, base_offset: Offset, position: u64) -> Option<bool> {
        self.durable.map(|active| {
            base_offset > active.base_offset
                || (base_offset == active.base_offset && position >= active.size_bytes)
        })
    }

    fn severity_at(&self, base_offset: Offset, position: u64) -> Severity {
        match self.is_beyond_durable(base_offset, position) {
            Some(true) => Severity::Unfinished,
            Some(false) | None => Severity::Damage,
        }
    }

    fn segment(&mut self, base_offset: Offset, is_last: bool) -> io::Result<()> {
        // The indexes first: a running server writes them after the batches.
        let mut indexes = Indexes::open(self.fs, self.folder, base_offset)?;
        let mut aborts = Aborts::open(self.fs, self.folder, base_offset)?;
        let mut scan = match SegmentScan::open(self.fs, self.folder, base_offset) {
            // Retention was faster.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            scan => scan?,
        };
        self.verified.segments += 1;
        self.verified.bytes += scan.size_bytes();
        let start = self.verified.offsets.map_or(base_offset, |(start, _)| start);
        self.verified.offsets = Some((start, base_offset));
        if let Some(expected) = self.next_offset
            && expected != base_offset
        {
            let found = base_offset;
            let what = Problem::SegmentOrder { expected, found };
            self.damage(scan.path().to_owned(), None, what);
        }
        self.next_offset = Some(base_offset);
        let mut newest = Some(Timestamp::NONE);
        while let Some(piece) = scan.next_piece()? {
            match piece {
                Piece::Batch(batch) if batch.crc.is_ok() => {
                    self.batch(scan.path(), base_offset, &batch);
                    indexes.batch(batch.position, &batch.header)?;
                    aborts.batch(&batch.header, self.control_record(scan.path(), &batch))?;
                    newest = newest.map(|newest| newest.max(batch.header.max_timestamp));
                }
                Piece::Batch(batch) => {
                    self.bad_batch(scan.path(), base_offset, &batch);
                    indexes.skip_to(batch.position + batch.bytes.len() as u64)?;
                    aborts.skip();
                    newest = None;
                }
                Piece::Bad(bad) => {
                    indexes.skip_to(bad.position + bad.bytes)?;
                    self.bad_bytes(scan.path(), base_offset, is_last, bad);
                    aborts.skip();
                    newest = None;
                }
            }
        }
        self.size(&scan, base_offset);
        indexes.end(newest.filter(|newest| !is_last && newest.0 >= 0))?;
        self.indexes(indexes, scan.size_bytes());
        if let Some((path, position, problem)) = aborts.end()? {
            // These files are synced when their segment ends.
            let severity = if is_last { Severity::Unfinished } else { Severity::Damage };
            self.find(severity, path, position, problem);
        }
        Ok(())
    }

    fn control_record(&mut self, path: &Path, batch: &StoredBatch) -> Option<ControlRecord> {
        ControlRecord::parse(&batch.header, &batch.bytes).unwrap_or_else(|source| {
            let what = Problem::Marker { offset: batch.header.base_offset, source };
            self.damage(path.to_owned(), Some(batch.position), what);
            None
        })
    }

    fn batch(&mut self, path: &Path, base_offset: Offset, batch: &StoredBatch) {
        let header = &batch.header;
        let severity = self.severity_at(base_offset, batch.position);
        let at = Some(batch.position);
        let mut next_offset = header.next_offset();
        if let Some(expected) = self.next_offset
            && expected != header.base_offset
        {
            let found = header.base_offset;
            self.find(severity, path.to_owned(), at, Problem::OffsetOrder { expected, found });
            let offsets = i64::from(header.last_offset_delta) + 1;
            next_offset = Offset(expected.0.saturating_add(offsets));
        } else {
            self.epoch(path, severity, batch.position, header);
        }
        self.count(next_offset);
        self.next_offset = Some(next_offset);
    }

    fn count(&mut self, next_offset: Offset) {
        self.verified.batches += 1;
        if let Some((_, end)) = &mut self.verified.offsets {
            *end = next_offset.max(*end);
        }
    }

    fn epoch(&mut self, path: &Path, severity: Severity, position: u64, header: &BatchHeader) {
        let (offset, found) = (header.base_offset, header.leader_epoch);
        let previous = std::mem::replace(&mut self.epoch, found);
        if found < previous {
            let what = Problem::EpochOrder { offset, previous, found };
            self.find(severity, path.to_owned(), Some(position), what);
            return;
        }
        // Below its first entry, the checkpoint says nothing: retention shortened it.
        let noted = self.epochs.as_ref().and_then(|epochs| epochs.epoch_at(offset));
        let Some(noted) = noted.filter(|noted| *noted != found) else { return };
        if self.epoch_told != Some((noted, found)) {
            self.epoch_told = Some((noted, found));
            let what = Problem::Epoch { offset, noted, found };
            self.find(severity, path.to_owned(), Some(position), what);
        }
    }

    fn bad_batch(&mut self, path: &Path, base_offset: Offset, batch: &StoredBatch) {
        let header = &batch.header;
        let severity = self.severity_at(base_offset, batch.position);
        let (base_offset, last_offset) = (header.base_offset, header.last_offset());
        let what = Problem::Crc { base_offset, last_offset };
        self.find(severity, path.to_owned(), Some(batch.position), what);
        self.verified.batches += 1;
        self.next_offset = None;
    }

    fn bad_bytes(&mut self, path: &Path, base_offset: Offset, is_last: bool, bad: BadBytes) {
        let is_cut_off = matches!(bad.reason, BadReason::Batch(BatchError::Truncated { .. }));
        let looks_unfinished = is_last && !bad.is_followed && (is_cut_off || bad.is_blank);
        let severity = match self.is_beyond_durable(base_offset, bad.position) {
            None if looks_unfinished => Severity::Unfinished,
            _ => self.severity_at(base_offset, bad.position),
        };
        self.find(severity, path.to_owned(), Some(bad.position), Problem::Bad(bad));
        self.next_offset = None;
    }

    fn size(&mut self, scan: &SegmentScan, base_offset: Offset) {
        let active = self.durable.filter(|active| active.base_offset == base_offset);
        let Some(durable) = active.map(|active| active.size_bytes) else { return };
        let found = scan.size_bytes();
        if found < durable {
            self.damage(scan.path().to_owned(), Some(found), Problem::TooShort { found, durable });
        }
    }

    fn indexes(&mut self, indexes: Indexes, log_bytes: u64) {
        let missing = indexes.are_missing();
        let (offsets, times) = (indexes.offsets, indexes.times);
        let files: [(PathBuf, Vec<Misfit>); 2] =
            [(offsets.path, offsets.misfits), (times.path, times.misfits)];
        for ((path, misfits), is_missing) in files.into_iter().zip(missing) {
            if is_missing && log_bytes > 0 {
                self.damage(path.clone(), None, Problem::Missing);
            }
            for (position, problem) in misfits {
                self.damage(path.clone(), Some(position), problem);
            }
        }
    }

    /// Whether the segments reach as far as they once did.
    fn durable_end(&mut self) {
        let Some(active) = self.durable.filter(|active| !active.is_empty()) else { return };
        let found = self.verified.offsets.map_or(Offset::ZERO, |(_, end)| end);
        // Damage that hides the end has already been reported.
        if found < active.next_offset && self.verified.damage == 0 {
            let durable = active.next_offset;
            self.damage(self.folder.to_owned(), None, Problem::EndsEarly { found, durable });
        }
    }
}
