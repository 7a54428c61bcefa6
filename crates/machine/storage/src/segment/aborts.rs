//! A segment's index of aborted transactions: Kafka's `.txnindex`, with one entry for each abort marker that ends batches.
//!
//! Only a segment with aborts has the file, and only one in which a transaction is ever open has its [`Seal`]. Both are caches, synced when
//! the segment ends. Memory holds 28 bytes for each block of 128 entries. Entries are read when a look-up needs their block, and are checked
//! against its checksum each time.
//!
//! The files change only under the log's `files` lock.

use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use thalweg_env::fs::{File, OpenMode, remove_file_if_there};
use thalweg_log_core::{AbortBlock, AbortEntry};
use thalweg_types::{AbortedRange, Offset};

use super::{Miss, Patience, Seal, Segment};
use crate::error::{ReadError, is_unreadable};
use crate::layout::{ABORT_INDEX, ABORT_SEAL};
use crate::replay::Note;

const ENTRY_BYTES: usize = AbortEntry::SIZE_BYTES;

/// Entries read at a time when a file is loaded.
const LOAD_ENTRIES: usize = 64 * AbortBlock::ENTRIES_MAX;

/// What a segment knows of its aborts.
#[derive(Debug, Default)]
pub(super) enum Aborts {
    #[default]
    Unread,
    /// Nothing is added until the index is rebuilt.
    Lost,
    /// Every written segment has one. In a box, it would lie among short-lived paths of its size, and keep their pages from being freed.
    Known(AbortIndex),
}

/// The part of an index that is in memory.
#[derive(Debug)]
pub(crate) struct AbortIndex {
    blocks: Vec<AbortBlock>,
    /// One for each block.
    checksums: Vec<u32>,
    entry_count: usize,
    /// As in [`Seal`].
    stable_end: Offset,
    /// A transaction was open in this segment, so its seal is kept up to date.
    is_sealed: bool,
}

/// What adjacent batches add to an index.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    entries: Vec<AbortEntry>,
    /// After the last batch.
    stable_end: Option<Offset>,
    has_transactions: bool,
}

/// A block of the file, and what it must contain.
#[derive(Debug, Clone, Copy)]
struct Block {
    first_entry: usize,
    entry_count: usize,
    checksum: u32,
}

impl Trace {
    /// Adds the batch that ends at `next_offset`.
    pub(crate) fn push(&mut self, next_offset: Offset, note: Option<&Note>) {
        self.entries.extend(note.and_then(Note::entry));
        self.stable_end = Some(note.map_or(next_offset, |note| note.stable_end));
        self.has_transactions |= note.is_some();
    }
}

// ---- AbortIndex ----

impl AbortIndex {
    pub(crate) fn empty() -> Self {
        Self {
            blocks: Vec::new(),
            checksums: Vec::new(),
            entry_count: 0,
            stable_end: Offset::ZERO,
            is_sealed: false,
        }
    }

    /// Writes the entries that it lacks. It has some already if an earlier attempt failed later.
    pub(crate) fn extend(&mut self, segment: &Segment, trace: &Trace) -> io::Result<()> {
        let known =
            trace.entries.partition_point(|it| Some(it.range.last_offset) <= self.last_offset());
        let new = &trace.entries[known..];
        if !new.is_empty() {
            let bytes: Vec<u8> = new.iter().flat_map(|entry| entry.to_bytes()).collect();
            segment.write_entries(ABORT_INDEX, self.entry_count * ENTRY_BYTES, &bytes)?;
            new.iter().for_each(|entry| self.push(entry));
        }
        self.stable_end = trace.stable_end.unwrap_or(self.stable_end);
        self.is_sealed |= trace.has_transactions;
        Ok(())
    }

    fn push(&mut self, entry: &AbortEntry) {
        if self.entry_count.is_multiple_of(AbortBlock::ENTRIES_MAX) {
            self.blocks.push(AbortBlock::new(entry));
            self.checksums.push(0);
        }
        let last = self.blocks.len() - 1;
        self.blocks[last].push(entry);
        self.checksums[last] = Seal::add_to_checksum(self.checksums[last], &entry.to_bytes());
        self.entry_count += 1;
    }

    fn last_offset(&self) -> Option<Offset> {
        self.blocks.last().map(AbortBlock::last_offset)
    }

    fn block(&self, at: usize) -> Block {
        let first_entry = at * AbortBlock::ENTRIES_MAX;
        let entry_count = (self.entry_count - first_entry).min(AbortBlock::ENTRIES_MAX);
        Block { first_entry, entry_count, checksum: self.checksums[at] }
    }

    fn seal(&self, segment_bytes: u64) -> Seal {
        Seal {
            segment_bytes,
            entry_count: self.entry_count as u64,
            checksum: self.checksums.iter().copied().fold(0, u32::wrapping_add),
            stable_end: self.stable_end,
        }
    }
}

// ---- Looking up ----

impl Segment {
    /// Adds this segment's aborts that overlap `offsets` to `found`, and returns its [stable end](Seal::stable_end). `None` if the index is
    /// lost, or the segment has left the log.
    pub(crate) fn find_aborted(
        &self,
        offsets: &Range<Offset>,
        patience: Patience,
        found: &mut Vec<AbortedRange>,
    ) -> Result<Option<Offset>, Miss> {
        let mut aborts = match patience {
            Patience::Wait => self.aborts.lock(),
            Patience::CachedOnly => self.aborts.try_lock().ok_or(Miss::WouldWait)?,
        };
        if patience == Patience::Wait {
            self.read_aborts(&mut aborts).map_err(|error| self.abort_error(error))?;
        }
        let Aborts::Known(index) = &*aborts else { return Ok(None) };
        let blocks: Vec<_> =
            AbortBlock::search(&index.blocks, offsets).map(|at| index.block(at)).collect();
        let stable_end = index.stable_end;
        drop(aborts);
        if !blocks.is_empty() && patience == Patience::CachedOnly {
            return Err(Miss::WouldWait);
        }
        let read = self.read_blocks_of_aborts(&blocks, |entry| {
            found.extend(entry.overlaps(offsets).then_some(entry.range));
        });
        if or_lost(read).map_err(|error| self.abort_error(error))?.is_none() {
            *self.aborts.lock() = Aborts::Lost;
            return Ok(None);
        }
        Ok((!self.is_cut()).then_some(stable_end))
    }

    /// Whether the index is in memory.
    pub(crate) fn knows_aborts(&self) -> bool {
        matches!(*self.aborts.lock(), Aborts::Known(_))
    }

    /// Whether a seal covers the whole segment, which shows that it has transactions. The entries are not read.
    pub(crate) fn is_sealed(&self) -> bool {
        let seal = Seal::read(&*self.fs, &self.path(ABORT_SEAL));
        seal.is_ok_and(|seal| seal.is_some_and(|it| it.segment_bytes == self.written_bytes()))
    }

    pub(crate) fn abort_error(&self, source: io::Error) -> ReadError {
        ReadError::Io { path: self.path(ABORT_INDEX), source: Arc::new(source) }
    }

    /// Forgets the index, and loads it again.
    pub(crate) fn reload_aborts(&self) {
        let mut aborts = self.aborts.lock();
        *aborts = Aborts::Unread;
        // After an error the next look-up tries again.
        let _ = self.read_aborts(&mut aborts);
    }

    fn read_aborts(&self, aborts: &mut Aborts) -> io::Result<()> {
        if matches!(aborts, Aborts::Unread) {
            *aborts = self.load_aborts(self.written_bytes()..=self.written_bytes())?;
        }
        Ok(())
    }

    /// The index in the files, if it was sealed at one of these sizes of the segment.
    fn load_aborts(&self, segment_bytes: RangeInclusive<u64>) -> io::Result<Aborts> {
        let mut index = AbortIndex::empty();
        if *segment_bytes.start() == 0 {
            return Ok(Aborts::Known(index));
        }
        let seal = or_lost(Seal::read(&*self.fs, &self.path(ABORT_SEAL)))?.flatten();
        let Some(seal) = seal.filter(|seal| segment_bytes.contains(&seal.segment_bytes)) else {
            return Ok(Aborts::Lost);
        };
        (index.stable_end, index.is_sealed) = (seal.stable_end, true);
        let is_read = or_lost(self.load_entries(&mut index, seal.entry_count))?.is_some();
        let is_right = is_read && index.seal(seal.segment_bytes) == seal;
        Ok(if is_right { Aborts::Known(index) } else { Aborts::Lost })
    }

    fn load_entries(&self, index: &mut AbortIndex, count: u64) -> io::Result<()> {
        if count == 0 {
            return Ok(());
        }
        let (file, mut bytes) =
            (self.fs.open(&self.path(ABORT_INDEX), OpenMode::Read)?, Vec::new());
        while (index.entry_count as u64) < count {
            let piece = (count - index.entry_count as u64).min(LOAD_ENTRIES as u64) as usize;
            for bytes in read_entries(&*file, index.entry_count, piece, &mut bytes)? {
                let follows = |it: &AbortEntry| Some(it.range.last_offset) > index.last_offset();
                let entry = AbortEntry::from_bytes(*bytes).filter(follows);
                index.push(&entry.ok_or(io::ErrorKind::InvalidData)?);
            }
        }
        Ok(())
    }

    fn read_blocks_of_aborts(
        &self,
        blocks: &[Block],
        mut each: impl FnMut(AbortEntry),
    ) -> io::Result<()> {
        if blocks.is_empty() {
            return Ok(());
        }
        let (file, mut bytes) =
            (self.fs.open(&self.path(ABORT_INDEX), OpenMode::Read)?, Vec::new());
        for block in blocks {
            let entries = read_entries(&*file, block.first_entry, block.entry_count, &mut bytes)?;
            if entries.iter().fold(0, |sum, it| Seal::add_to_checksum(sum, it)) != block.checksum {
                return Err(io::ErrorKind::InvalidData.into());
            }
            entries.iter().copied().filter_map(AbortEntry::from_bytes).for_each(&mut each);
        }
        Ok(())
    }
}

// ---- Writing ----

impl Segment {
    /// Adds the trace of the batches at `positions`, which are durable. Those before must be all that [`Segment::written_bytes`] covers.
    pub(crate) fn extend_aborts(&self, positions: Range<u64>, trace: &Trace) -> io::Result<()> {
        let mut aborts = self.aborts.lock();
        if matches!(*aborts, Aborts::Unread) {
            // After a crash, the seal may be ahead of the checkpoint.
            *aborts = self.load_aborts(positions.start..=positions.end).unwrap_or(Aborts::Lost);
        }
        let Aborts::Known(index) = &mut *aborts else { return Ok(()) };
        index.extend(self, trace)?;
        if index.is_sealed { self.write_seal(index, positions.end) } else { Ok(()) }
    }

    /// Leaves the index to be rebuilt by the next look-up.
    pub(crate) fn lose_aborts(&self) {
        *self.aborts.lock() = Aborts::Lost;
    }

    /// Takes an index that covers the whole segment, and removes what else its file has.
    pub(crate) fn install_aborts(&self, mut index: AbortIndex) -> io::Result<()> {
        let path = self.path(ABORT_INDEX);
        match (index.entry_count * ENTRY_BYTES) as u64 {
            0 => remove_file_if_there(&*self.fs, &path)?,
            bytes => self.fs.open(&path, OpenMode::ReadWrite)?.set_len(bytes)?,
        }
        // A damaged seal may be longer than a whole one.
        remove_file_if_there(&*self.fs, &self.path(ABORT_SEAL))?;
        index.is_sealed = true;
        self.write_seal(&index, self.written_bytes())?;
        *self.aborts.lock() = Aborts::Known(index);
        self.sync_aborts()
    }

    /// Gives the index to a truncation, which replaces this segment.
    pub(crate) fn take_aborts(&self) -> Option<AbortIndex> {
        let mut aborts = self.aborts.lock();
        let _ = self.read_aborts(&mut aborts);
        match std::mem::replace(&mut *aborts, Aborts::Lost) {
            Aborts::Known(index) => Some(index),
            Aborts::Unread | Aborts::Lost => None,
        }
    }

    /// Continues the index of the segment that this one was cut from. This one ends at `end`, with that stable end.
    pub(crate) fn cut_aborts(
        &self,
        mut index: AbortIndex,
        end: Offset,
        stable_end: Offset,
    ) -> io::Result<()> {
        if !index.is_sealed {
            *self.aborts.lock() = Aborts::Known(index);
            return Ok(());
        }
        let whole = index.blocks.partition_point(|block| block.last_offset() < end);
        if whole < index.blocks.len() {
            let cut = index.block(whole);
            index.blocks.truncate(whole);
            index.checksums.truncate(whole);
            index.entry_count = cut.first_entry;
            self.read_blocks_of_aborts(&[cut], |entry| {
                if entry.range.last_offset < end {
                    index.push(&entry);
                }
            })?;
        }
        index.stable_end = stable_end;
        self.install_aborts(index)
    }

    /// Syncs the files, if there are any. A lost index loses its seal, so that a write torn by a crash does not keep looking like damage.
    pub(super) fn sync_aborts(&self) -> io::Result<()> {
        let mut aborts = self.aborts.lock();
        let _ = self.read_aborts(&mut aborts);
        let mut is_changed = false;
        if let Aborts::Known(index) = &*aborts {
            for (extension, _) in
                [(ABORT_INDEX, index.entry_count > 0), (ABORT_SEAL, index.is_sealed)]
                    .into_iter()
                    .filter(|it| it.1)
            {
                let synced = self
                    .fs
                    .open(&self.path(extension), OpenMode::ReadWrite)
                    .and_then(|file| file.sync_all());
                is_changed |= was_there(synced)?;
            }
        } else {
            is_changed = was_there(self.fs.remove_file(&self.path(ABORT_SEAL)))?;
        }
        if is_changed { self.fs.sync_dir(&self.folder) } else { Ok(()) }
    }

    fn write_seal(&self, index: &AbortIndex, segment_bytes: u64) -> io::Result<()> {
        self.write_entries(ABORT_SEAL, 0, &index.seal(segment_bytes).to_bytes())
    }
}

fn read_entries<'a>(
    file: &dyn File,
    first: usize,
    count: usize,
    bytes: &'a mut Vec<u8>,
) -> io::Result<&'a [[u8; ENTRY_BYTES]]> {
    bytes.resize(count * ENTRY_BYTES, 0);
    file.read_exact_at(bytes, (first * ENTRY_BYTES) as u64)?;
    Ok(bytes.as_chunks().0)
}

/// `None` if a file is missing or wrong, as opposed to a failure that passes.
fn or_lost<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::InvalidData || is_unreadable(&error) => {
            Ok(None)
        }
        read => read.map(Some),
    }
}

fn was_there(outcome: io::Result<()>) -> io::Result<bool> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        outcome => outcome.map(|()| true),
    }
}
