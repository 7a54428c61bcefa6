//! The journal: one sequential stream of everything that happens to all logs of a dir, durable by one flush.
//!
//! The stream lies in files of fixed size that are reserved, written once in advance, and used again and again, so that an append
//! overwrites pages that are in memory and blocks that are allocated. One use of a file is a *generation*, numbered upwards; the
//! stream position of a file's first byte is the end of the generation before it.
//!
//! ```text
//!        oldest live                           active
//!   ... | generation 7 ............ | generation 8 ....^        | free | free |
//!       | header frame | frames ... | header | frames  position
//! ```
//!
//! The header frame of a generation says which generation it follows and where that one's frames end. A file whose frames are all in
//! segments is *freed*: its header is overwritten by a free mark, and that is flushed, before it may be used again; so recovery never
//! meets a file that is half one generation and half another, and files leave strictly oldest first.
//!
//! Behind a generation's frames lie remains of earlier ones, and in them what producers sent. A producer could send what looks like a frame. So
//! frames carry, in place of their generation's number, a *key* that only the file's header tells and nobody can guess. `journal/erase.rs`
//! removes the remains after a log has erased records.
//!
//! Flushing is group commit without timers: [`Journal::begin_flush`] takes what has gathered, the caller syncs, the next group gathers
//! meanwhile. Which logs a group covers, and up to which offset, is noted when their frames are appended.
//!
//! An append never touches a file: its frame is *staged* in memory. As long as every batch waits for its flush, the flush writes the frames
//! past the page cache, which costs a fraction. A batch of a `replicated` topic waits for no flush, but must survive the death of the process.
//! So [`Journal::write_unflushed`] brings it into the page cache before it is acknowledged. From then on all frames go through that cache, until
//! the end of a file in which no such batch came.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_env::fs::{BLOCK_BYTES, Ballast, File, Fs};
use thalweg_types::{Offset, TopicIdPartition};

use crate::frame;

mod entry;
mod erase;
mod flush;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod recovery;
mod space;
mod stage;

pub(crate) use entry::{Entry, EntryKind};
pub(crate) use erase::Erasing;
pub(crate) use recovery::{Found, FoundEntry, scan};
pub(crate) use space::PREWRITE_BYTES;

use entry::{FILE_HEADER, FileHeader};
use erase::Remains;
use flush::Gathering;
use space::{Creation, create_file};
use stage::Stage;

/// Size of the very first file of a new dir: written in advance within milliseconds, so that a first start is instant.
const FIRST_FILE_BYTES: u64 = 2 << 20;

/// Room at the start of each file for its header frame, twice: a power cut in the middle of writing one copy leaves the other one, new
/// or old. Either is right, because a header is only replaced when no frame of the file counts.
const FILE_HEADER_BYTES: u64 = 4096;
const HEADER_COPY_BYTES: usize = FILE_HEADER_BYTES as usize / 2;

/// What batches leave free of each file: room for hundreds of small frames.
const KEPT_BYTES: u64 = 64 << 10;

/// Unflushed bytes from which on a flush is wanted although nobody waits for it. Flushing all of a second at once would keep the disk from
/// everybody else for as long.
const UNFLUSHED_BYTES_MAX: u64 = 16 << 20;

/// Staged bytes after which producers wait: a disk that is so far behind is not helped by more.
const STAGED_BYTES_ROOM: usize = 32 << 20;

/// Staged bytes that are never exceeded by more than one frame.
const STAGED_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Clone, Copy)]
pub(crate) struct JournalLimits {
    pub(crate) file_bytes: u64,
    /// Sum of all files.
    pub(crate) bytes_max: u64,
    /// Whether it may start a thread to create a file.
    pub(crate) has_threads: bool,
}

impl JournalLimits {
    /// The end of every file that batches leave free.
    fn kept_bytes(self) -> u64 {
        KEPT_BYTES.min(self.file_bytes / 32)
    }
}

#[derive(Debug)]
pub(crate) struct Journal {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    ballast: Arc<Ballast>,
    limits: JournalLimits,
    /// Random; the generations' keys follow from it.
    key: u64,
    inner: Mutex<Inner>,
    /// Held while staged frames are written, so that an older state of a block never overwrites a newer one. Taken before `inner`.
    writing: Mutex<()>,
}

#[derive(Debug)]
struct Inner {
    active: Generation,
    /// Stream position of the next frame; in the active file.
    position: u64,
    durable_position: u64,
    /// Earlier generations that may hold what segments lack, oldest first.
    live: VecDeque<Generation>,
    /// Files ready for use.
    free: Vec<FileSlot>,
    /// Files taken out of `live`, being marked free, and files being prepared: counted, not usable.
    in_preparation_bytes: u64,
    next_file_number: u64,
    next_generation: u64,
    /// Earlier generations began before the last [`Journal::mark_stale`].
    first_fresh_generation: u64,
    /// Frames that are not in their files yet.
    stage: Stage,
    /// The end offsets of the staged batches that wait for [`Journal::write_unflushed`].
    unwritten: BTreeMap<TopicIdPartition, Offset>,
    /// Earlier generations are written through the page cache.
    first_uncached_generation: u64,
    /// A file that an append needed, and did not get in time.
    creation: Option<Creation>,
    /// The frames appended since the last flush began.
    gathering: Gathering,
    /// Files of the group that is being flushed.
    syncing: Vec<Arc<dyn File>>,
    /// A name was created whose directory is not synced yet.
    dir_unsynced: bool,
}

/// One use of one file.
#[derive(Debug, Clone)]
struct Generation {
    number: u64,
    /// What its frames carry to show that they are of this generation.
    key: u64,
    slot: FileSlot,
    /// Stream position of the file's first byte.
    base_position: u64,
}

#[derive(Debug, Clone)]
struct FileSlot {
    number: u64,
    file: Arc<dyn File>,
    bytes: u64,
    remains: Remains,
}

/// Where a frame was written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    /// Stream position of the frame and of what follows it.
    pub(crate) position: u64,
    pub(crate) end_position: u64,
    /// A file was filled and the next one begun: the segment writer has work.
    pub(crate) switched: bool,
    /// Somebody waits for its flush, or too much is unflushed.
    pub(crate) flush_wanted: bool,
}

#[derive(Debug)]
pub(crate) enum JournalError {
    /// No file is free and no more may be created now.
    NoRoom,
    /// The frame is larger than a file.
    TooLarge,
}

// ---- Start ----

impl Journal {
    /// Continues after what a scan found, with a new generation, durably begun on return. `key` is random and was never used before.
    pub(crate) fn start(
        fs: Arc<dyn Fs>,
        dir: PathBuf,
        ballast: Arc<Ballast>,
        limits: JournalLimits,
        key: u64,
        found: Found,
    ) -> io::Result<Self> {
        let mut free = found.free;
        let mut next_file_number = found.next_file_number;
        // Files with room for their header only would never do.
        let file_bytes =
            limits.file_bytes.max(4 * FILE_HEADER_BYTES).next_multiple_of(BLOCK_BYTES as u64);
        let limits = JournalLimits { file_bytes, ..limits };
        let slot = match free.pop() {
            Some(slot) => slot,
            None => {
                let bytes = FIRST_FILE_BYTES.min(file_bytes);
                let slot = ballast.spend_on(|| {
                    create_file(&*fs, &dir, next_file_number, bytes, Some(&mut || PREWRITE_BYTES))
                })?;
                next_file_number += 1;
                slot
            }
        };
        let active = Generation::new(key, found.next_generation, slot, found.next_base_position);
        let journal = Self {
            inner: Mutex::new(Inner {
                position: active.base_position + FILE_HEADER_BYTES,
                durable_position: 0,
                live: found.live,
                free,
                in_preparation_bytes: 0,
                next_file_number,
                next_generation: active.number + 1,
                first_fresh_generation: active.number,
                stage: Stage::new(Arc::clone(&active.slot.file), FILE_HEADER_BYTES),
                unwritten: BTreeMap::new(),
                first_uncached_generation: 0,
                creation: None,
                gathering: Gathering::default(),
                syncing: Vec::new(),
                dir_unsynced: false,
                active: active.clone(),
            }),
            writing: Mutex::new(()),
            fs,
            dir,
            ballast,
            limits,
            key,
        };
        let header = FileHeader {
            base_position: active.base_position,
            key: active.key,
            previous_generation: found.previous,
            previous_end: found.previous_end,
            oldest_generation: found.oldest.unwrap_or(active.number),
            durable_position: 0,
        };
        journal.ballast.spend_on(|| journal.write_file_header(&active, header))?;
        active.slot.file.sync_data()?;
        journal.fs.sync_dir(&journal.dir)?;
        // Generations cut off behind a torn tail must not be met again.
        for dead in found.dead {
            journal.ballast.spend_on(|| journal.mark_free(&dead))?;
            journal.inner.lock().free.push(dead.slot);
        }
        let mut inner = journal.inner.lock();
        inner.durable_position = inner.position;
        drop(inner);
        Ok(journal)
    }

    fn write_file_header(&self, generation: &Generation, header: FileHeader) -> io::Result<()> {
        let copy = generation.encode_header(header);
        let mut copies = [IoSlice::new(&copy), IoSlice::new(&copy)];
        generation.slot.file.write_all_vectored_at(&mut copies, 0)
    }
}

impl Generation {
    fn new(journal_key: u64, number: u64, slot: FileSlot, base_position: u64) -> Self {
        Self { number, key: journal_key.wrapping_add(number), slot, base_position }
    }

    /// One of the two copies of the file's header.
    fn encode_header(&self, header: FileHeader) -> bytes::BytesMut {
        let mut copy = bytes::BytesMut::with_capacity(HEADER_COPY_BYTES);
        let (base, durable) = (self.base_position, header.durable_position);
        frame::encode(&mut copy, FILE_HEADER, self.number, base, durable, &header.encode());
        copy.resize(HEADER_COPY_BYTES, 0);
        copy
    }
}

// ---- Appending ----

impl Journal {
    /// Adds one frame at the stream's end. `covers` is the end offset of its log that a flush of this frame covers; `awaited` says that somebody waits for
    /// that flush. A batch that waits for no flush waits for [`Journal::write_unflushed`].
    pub(crate) fn append(
        &self,
        entry: &Entry<'_>,
        covers: Offset,
        awaited: bool,
    ) -> Result<Written, JournalError> {
        let payload = entry.encode_payload();
        let attachment = entry.attachment();
        let bytes = frame::frame_bytes(payload.len(), attachment.len());
        // Batches leave room for frames about deletions, which are what makes space when there is none.
        let kept = if attachment.is_empty() { 0 } else { self.limits.kept_bytes() };
        if bytes + kept + FILE_HEADER_BYTES > self.limits.file_bytes {
            return Err(JournalError::TooLarge);
        }
        let mut inner = self.inner.lock();
        if inner.stage.bytes() > STAGED_BYTES_MAX {
            return Err(JournalError::NoRoom);
        }
        let switched = inner.active_left() < bytes + kept;
        if switched {
            self.switch_file(&mut inner, bytes + kept)?;
        }
        if !awaited && matches!(entry.kind, EntryKind::Batch { .. }) {
            inner.first_uncached_generation = inner.active.number + 2;
            inner.unwritten.insert(entry.id, covers);
        } else if matches!(entry.kind, EntryKind::Truncation { .. }) {
            inner.unwritten.remove(&entry.id);
        }
        let position = inner.position;
        let header = frame::Header::new(
            entry.kind_byte(),
            inner.active.key,
            position,
            inner.durable_position,
            &payload,
            attachment.len(),
        )
        .to_bytes();
        let padding = frame::padding(payload.len(), attachment.len());
        inner.put(&[&header, &payload, attachment, padding]);
        let end_position = position + bytes;
        let flush_wanted = awaited || end_position - inner.durable_position > UNFLUSHED_BYTES_MAX;
        inner.gather(entry.id, covers, flush_wanted);
        Ok(Written { position, end_position, switched, flush_wanted })
    }

    /// Ends the active file and begins another one that has room for `bytes`.
    fn switch_file(&self, inner: &mut Inner, bytes: u64) -> Result<(), JournalError> {
        let needed = bytes + FILE_HEADER_BYTES;
        let slot = match inner.free.iter().position(|slot| slot.bytes >= needed) {
            Some(at) => inner.free.swap_remove(at),
            None => self.create_in_a_hurry(inner).ok_or(JournalError::NoRoom)?,
        };
        let mut ended = inner.active.clone();
        ended.slot.remains = inner.active_remains();
        let base_position = ended.base_position + ended.slot.bytes;
        let active = Generation::new(self.key, inner.next_generation, slot, base_position);
        let header = FileHeader {
            base_position,
            key: active.key,
            previous_generation: Some(ended.number),
            previous_end: inner.position,
            oldest_generation: inner.live.front().map_or(ended.number, |oldest| oldest.number),
            durable_position: inner.durable_position,
        };
        inner.stage.continue_in(Arc::clone(&active.slot.file), 0);
        let copy = active.encode_header(header);
        inner.stage.push(&copy);
        inner.stage.push(&copy);
        inner.next_generation += 1;
        // Whatever of the ended file is not flushed yet belongs to the same group as the new file's first frames.
        inner.position = base_position + FILE_HEADER_BYTES;
        // It may end with a mark that no group holds.
        inner.gathering.add_file(&ended.slot.file);
        inner.live.push_back(ended);
        inner.gathering.add_file(&active.slot.file);
        inner.active = active;
        Ok(())
    }

    /// Whether batches find room for some time without another file being freed.
    pub(crate) fn has_room(&self) -> bool {
        let inner = &mut *self.inner.lock();
        let late = inner.await_creation();
        inner.free.extend(late);
        let has_file = !inner.free.is_empty()
            || inner.creation.is_none()
                && (inner.total_bytes() + self.limits.file_bytes <= self.limits.bytes_max
                    || inner.active_left() > self.limits.file_bytes / 4);
        has_file && inner.stage.bytes() <= STAGED_BYTES_ROOM
    }
}

impl Inner {
    fn active_left(&self) -> u64 {
        self.active.base_position + self.active.slot.bytes - self.position
    }

    fn total_bytes(&self) -> u64 {
        let live: u64 = self.live.iter().map(|generation| generation.slot.bytes).sum();
        let free: u64 = self.free.iter().map(|slot| slot.bytes).sum();
        live + free + self.active.slot.bytes + self.in_preparation_bytes
    }

    fn is_cached(&self) -> bool {
        self.active.number < self.first_uncached_generation
    }

    /// Puts a frame at the stream's end.
    fn put(&mut self, parts: &[&[u8]]) {
        for part in parts {
            self.stage.push(part);
            self.position += part.len() as u64;
        }
    }
}
