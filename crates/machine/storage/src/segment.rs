//! One segment on disk: its file of batches, its indexes, and how a place in it is found.
//!
//! Files are opened when needed, as many at a time as [`OpenFiles`] allows, and stay readable for readers that hold them, even while
//! retention deletes their names. Only the segment writer writes; readers see what [`Segment::written_bytes`] covers. The indexes are
//! caches in Kafka's formats: a damaged or missing one is rebuilt from the batches.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, RwLock};
use thalweg_env::fs::{File, Fs, OpenMode};
use thalweg_log_core::{IndexEntry, entry_for};
use thalweg_record::{BatchHeader, HEADER_BYTES, verify_crc};
use thalweg_types::{Offset, Timestamp};

use crate::damage::DamagedRange;
use crate::error::ReadError;
use crate::index_cache::Slot;
use crate::layout;
use crate::open_files::{FileSlot, OpenFiles};

mod aborts;
mod damaged;
mod indexes;
mod reader;
mod reclaim;
mod reindex;
mod seal;
mod window;

use aborts::Aborts;
pub(crate) use aborts::{AbortIndex, Trace};
use indexes::IndexFiles;
pub(crate) use reader::{Reader, Source, check_batch};
pub(crate) use seal::Seal;
pub(crate) use window::Window;

/// Whether a look-up may wait for the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    Wait,
    /// Gives [`Miss::WouldWait`] instead.
    CachedOnly,
}

/// Why a look-up gives nothing.
#[derive(Debug, derive_more::From)]
pub(crate) enum Miss {
    WouldWait,
    #[from]
    Failed(ReadError),
}

impl Miss {
    /// For look-ups that wait.
    pub(crate) fn into_error(self) -> ReadError {
        match self {
            Self::Failed(error) => error,
            Self::WouldWait => unreachable!("only a look-up that must not wait says so"),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Segment {
    fs: Arc<dyn Fs>,
    open_files: Arc<OpenFiles>,
    folder: PathBuf,
    pub(crate) base_offset: Offset,
    /// Bytes of whole batches in the file.
    written_bytes: AtomicU64,
    abandoned: AtomicBool,
    /// A truncation has replaced or removed this segment.
    is_cut: AtomicBool,
    /// In the order of the file.
    damaged: RwLock<Vec<DamagedRange>>,
    log: Arc<FileSlot>,
    /// Held while an index file is loaded or changed.
    index_files: Mutex<IndexFiles>,
    index: Arc<Slot>,
    aborts: Mutex<Aborts>,
    /// Held by the reader that rebuilds `aborts`, and taken before the log's locks.
    pub(crate) rebuilding_aborts: Mutex<()>,
}

/// A batch in a segment file, found by walking.
#[derive(Debug, Clone)]
pub(crate) struct Located {
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
}

impl Segment {
    pub(crate) fn new(
        fs: Arc<dyn Fs>,
        open_files: Arc<OpenFiles>,
        folder: PathBuf,
        base_offset: Offset,
        written_bytes: u64,
    ) -> Self {
        Self {
            fs,
            index: Slot::new(Arc::clone(&open_files.indexes)),
            open_files,
            folder,
            base_offset,
            written_bytes: AtomicU64::new(written_bytes),
            abandoned: AtomicBool::new(false),
            is_cut: AtomicBool::new(false),
            damaged: RwLock::default(),
            log: Arc::default(),
            index_files: Mutex::default(),
            aborts: Mutex::default(),
            rebuilding_aborts: Mutex::default(),
        }
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Acquire)
    }

    pub(crate) fn set_written_bytes(&self, bytes: u64) {
        self.written_bytes.store(bytes, Ordering::Release);
    }

    pub(crate) fn path(&self, extension: &str) -> PathBuf {
        self.folder.join(layout::file_name(self.base_offset, extension))
    }

    /// The file of batches, opened once; writing needs it to have been created by [`Segment::create_log`].
    pub(crate) fn log_file(&self) -> io::Result<Arc<dyn File>> {
        let mut log = self.log.file.lock();
        if let Some(file) = &*log {
            self.open_files.used(&self.log);
            return Ok(Arc::clone(file));
        }
        if self.is_abandoned() {
            return Err(io::ErrorKind::NotFound.into());
        }
        let file = self.fs.open(&self.path("log"), OpenMode::ReadWrite)?;
        *log = Some(Arc::clone(&file));
        drop(log);
        self.open_files.opened(&self.log);
        Ok(file)
    }

    /// Forbids opening the file from now on, because the folder is deleted and another folder may take its name.
    pub(crate) fn abandon(&self) {
        self.log.keep();
        // The lock makes sure that an open in progress ends before the name is removed.
        let _opening = self.log.file.lock();
        self.abandoned.store(true, Ordering::Release);
    }

    fn is_abandoned(&self) -> bool {
        self.abandoned.load(Ordering::Acquire)
    }

    /// Marks the segment as replaced or removed by a truncation. Readers find nothing here any more.
    pub(crate) fn cut_off(&self) {
        self.is_cut.store(true, Ordering::Release);
        self.set_written_bytes(0);
        self.abandon();
        *self.log.file.lock() = None;
    }

    /// A swap is about to give this segment's names to another. Its readers go on with `file`, unless that was lost, and with the offset index in memory.
    pub(crate) fn detach(&self, file: Option<Arc<dyn File>>) {
        self.log.keep();
        *self.log.file.lock() = file;
        self.pin_index();
        self.abandon();
        self.disown_index_files();
    }

    /// Whether the segment was truncated, so that the results and errors of reading it must be ignored.
    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Acquire)
    }

    /// Creates the empty file of batches and empty indexes. The names are durable after the folder is synced.
    pub(crate) fn create_log(&self) -> io::Result<()> {
        let file = self.fs.open(&self.path("log"), OpenMode::CreateOrTruncate)?;
        *self.log.file.lock() = Some(file);
        self.open_files.opened(&self.log);
        self.create_indexes()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.log.file.lock().is_some()
    }

    /// Closes the file and forgets the index until they are needed again; readers keep what they hold.
    pub(crate) fn close(&self) {
        *self.log.file.lock() = None;
        self.index.unload();
    }

    /// Closes the file of batches until it is needed again, if it can be opened again.
    pub(crate) fn close_log_file(&self) {
        self.log.close();
    }

    /// Gives all files a name that says they are on their way out, and returns those names.
    pub(crate) fn mark_deleted(&self) -> io::Result<Vec<PathBuf>> {
        // Keep the file open for readers that are still using the segment.
        self.log.keep();
        let _ = self.log_file();
        self.disown_index_files();
        let mut marked = Vec::new();
        let optional = layout::ABORT_EXTENSIONS.into_iter().chain(["snapshot"]);
        for extension in layout::SEGMENT_EXTENSIONS.into_iter().chain(optional) {
            let path = self.path(extension);
            let mut target = path.clone().into_os_string();
            target.push(".");
            target.push(layout::DELETED_FILE_SUFFIX);
            match self.fs.rename(&path, Path::new(&target)) {
                Ok(()) => marked.push(target.into()),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(marked)
    }

    /// Writes into one of the small files beside the batches. They need not be durable.
    fn write_entries(&self, extension: &str, position: usize, bytes: &[u8]) -> io::Result<()> {
        self.open_or_create(extension)?.write_all_at(bytes, position as u64)
    }

    fn open_or_create(&self, extension: &str) -> io::Result<Arc<dyn File>> {
        let path = self.path(extension);
        match self.fs.open(&path, OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.fs.open(&path, OpenMode::CreateNew)
            }
            file => file,
        }
    }

    fn io_error(&self, source: io::Error) -> ReadError {
        ReadError::Io { path: self.path("log"), source: Arc::new(source) }
    }

    /// A reader met this.
    pub(crate) fn note_damage(&self, error: &ReadError) {
        self.open_files.damages.met(error);
    }

    pub(crate) fn corrupt(&self, position: u64, reason: impl ToString) -> ReadError {
        ReadError::Corrupt { path: self.path("log"), position, reason: reason.to_string() }
    }
}

// ---- Finding a place ----

impl Segment {
    /// The batch that holds `offset`, or the first one after it; `None` at the end of what is written.
    pub(crate) fn locate(
        &self,
        offset: Offset,
        patience: Patience,
    ) -> Result<Option<Located>, Miss> {
        if patience == Patience::CachedOnly && !self.is_open() {
            return Err(Miss::WouldWait);
        }
        if let Some(start) = self.start_around_damage(offset, patience)? {
            return self.walk(start, patience, |located| located.header.next_offset() > offset);
        }
        let mut entry = self.index_entry(offset, patience)?;
        if let Some(given) = entry
            && !self.is_right(given, patience)?
        {
            if patience == Patience::CachedOnly {
                return Err(Miss::WouldWait);
            }
            self.rebuild_indexes()?;
            entry = self.index_entry(offset, patience)?;
        }
        let start = entry.map_or(0, |entry| u64::from(entry.position));
        self.walk(start, patience, |located| located.header.next_offset() > offset)
    }

    /// By the index, the batch that holds `offset` begins within these positions or at their end.
    pub(crate) fn indexed_around(&self, offset: Offset, patience: Patience) -> Option<Range<u64>> {
        let look = |index: &[IndexEntry]| {
            let after = index.partition_point(|it| self.offset_of(it.relative_offset) <= offset);
            let position = |entry: &IndexEntry| u64::from(entry.position);
            index[..after].last().map_or(0, position)
                ..index.get(after).map_or_else(|| self.written_bytes(), position)
        };
        self.look_at_index(patience, look).ok()
    }

    fn index_entry(&self, offset: Offset, patience: Patience) -> Result<Option<IndexEntry>, Miss> {
        let relative = u32::try_from(offset.records_since(self.base_offset)).unwrap_or(0);
        self.look_at_index(patience, |index| entry_for(index, relative))
    }

    fn look_at_index<T>(
        &self,
        patience: Patience,
        look: impl Fn(&[IndexEntry]) -> T,
    ) -> Result<T, Miss> {
        match patience {
            Patience::Wait => Ok(self.with_index(look)?),
            Patience::CachedOnly => self.index.with(look).ok_or(Miss::WouldWait),
        }
    }

    /// Whether an entry points to the batch that it names. The index has no checksum, and an entry that is wrong but in order would make
    /// a reader skip what lies before, or take a sound segment for a damaged one.
    fn is_right(&self, entry: IndexEntry, patience: Patience) -> Result<bool, Miss> {
        match self.walk(u64::from(entry.position), patience, |_| true) {
            Ok(located) => Ok(located.is_some_and(|located| {
                let relative = located.header.last_offset().records_since(self.base_offset);
                relative == i64::from(entry.relative_offset)
            })),
            Err(Miss::Failed(ReadError::Corrupt { .. })) => Ok(false),
            Err(miss) => Err(miss),
        }
    }

    /// The first batch at or after `position`, where a batch begins, that `wanted` accepts.
    pub(crate) fn walk_from(
        &self,
        position: u64,
        wanted: impl FnMut(&Located) -> bool,
    ) -> Result<Option<Located>, ReadError> {
        self.walk(position, Patience::Wait, wanted).map_err(Miss::into_error)
    }

    pub(crate) fn walk(
        &self,
        mut position: u64,
        patience: Patience,
        mut wanted: impl FnMut(&Located) -> bool,
    ) -> Result<Option<Located>, Miss> {
        let file = self.log_file().map_err(|error| self.io_error(error))?;
        let (end, whole_end) = (self.written_bytes(), self.whole_end(position));
        let mut window = Window::default();
        let mut expected = (position == 0).then_some(self.base_offset);
        while position < end {
            let fill = |piece: &mut [u8]| self.fill_from(&*file, piece, position, patience);
            let bytes = window.at_with(fill, position, HEADER_BYTES, whole_end)?;
            let header =
                BatchHeader::parse(bytes).map_err(|error| self.corrupt(position, error))?;
            // No checksum covers a batch's offset, but offsets have no gaps (K1).
            let follows = match expected {
                Some(expected) => header.base_offset == expected,
                None => header.base_offset >= self.base_offset,
            };
            if !follows {
                return Err(self.corrupt(position, "batch offsets are out of sequence").into());
            }
            expected = Some(header.next_offset());
            let size_bytes = header.size_bytes() as u64;
            if size_bytes > end - position {
                return Err(self
                    .corrupt(position, "a batch extends past the end of the segment")
                    .into());
            }
            let located = Located { position, header };
            if wanted(&located) {
                return Ok(Some(located));
            }
            position += size_bytes;
        }
        Ok(None)
    }

    /// Reads whole blocks past the page cache, as far as the file reaches.
    pub(crate) fn read_blocks(&self, blocks: &mut [u8], position: u64) -> Result<usize, ReadError> {
        let file = self.log_file().map_err(|error| self.io_error(error))?;
        file.read_blocks_at(blocks, position).map_err(|error| self.io_error(error))
    }

    /// Reads bytes of the file.
    pub(crate) fn fill(
        &self,
        buffer: &mut [u8],
        position: u64,
        patience: Patience,
    ) -> Result<(), Miss> {
        let file = self.log_file().map_err(|error| self.io_error(error))?;
        self.fill_from(&*file, buffer, position, patience)
    }

    fn fill_from(
        &self,
        file: &dyn File,
        buffer: &mut [u8],
        position: u64,
        patience: Patience,
    ) -> Result<(), Miss> {
        if patience == Patience::Wait {
            return Ok(file
                .read_exact_at(buffer, position)
                .map_err(|error| self.io_error(error))?);
        }
        let filled = fill_cached(file, buffer, position).map_err(|error| self.io_error(error))?;
        if filled == buffer.len() { Ok(()) } else { Err(Miss::WouldWait) }
    }

    /// The bytes of a located batch, checksum verified.
    pub(crate) fn read_batch(&self, located: &Located) -> Result<Bytes, ReadError> {
        let size_bytes = located.header.size_bytes();
        if located.position + size_bytes as u64 > self.written_bytes() {
            return Err(
                self.corrupt(located.position, "a batch extends past the end of the segment")
            );
        }
        let mut bytes = BytesMut::zeroed(size_bytes);
        self.fill(&mut bytes, located.position, Patience::Wait).map_err(Miss::into_error)?;
        verify_crc(&bytes, &located.header)
            .map_err(|error| self.corrupt(located.position, error))?;
        Ok(bytes.freeze())
    }

    /// As in [`SegmentFacts::first_timestamp`].
    pub(crate) fn first_timestamp(&self) -> Result<Option<Timestamp>, ReadError> {
        let first = self.walk_from(0, |_| true)?.map(|first| first.header.max_timestamp);
        Ok(first.filter(|timestamp| timestamp.0 >= 0))
    }
}

/// Fills the buffer as far as that needs no disk, and returns how far that is.
fn fill_cached(file: &dyn File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_cached_at(&mut buffer[filled..], position + filled as u64)? {
            None => break,
            Some(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Some(count) => filled += count,
        }
    }
    Ok(filled)
}
