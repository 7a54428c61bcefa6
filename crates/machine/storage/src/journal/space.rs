//! The journal's files: prepared ahead of need, freed when segments have what they hold, used again.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use thalweg_env::fs::{BLOCK_BYTES, BlockBuffer, File, Fs, OpenMode, is_out_of_space};

use super::entry::FREE_FILE;
use super::erase::zero_leftover;
use super::{FileSlot, Generation, HEADER_COPY_BYTES, Inner, Journal, Remains};
use crate::frame;
use crate::log::failed_sync;

/// How much is written at a time, at most, when a file is prepared.
pub(crate) const PREWRITE_BYTES: usize = 1 << 20;

/// How long appends wait for one new file, together. A sound disk needs a millisecond. After that they are refused until the file is there.
const CREATION_TIME_MAX: Duration = Duration::from_millis(250);

/// A file that another thread creates, because a disk that hangs must not take the thread of an append with it.
#[derive(Debug)]
pub(super) struct Creation {
    outcome: Receiver<io::Result<FileSlot>>,
    bytes: u64,
    deadline: Instant,
}

impl Inner {
    /// The new file, if it is there by its deadline.
    pub(super) fn await_creation(&mut self) -> Option<FileSlot> {
        let Creation { outcome, bytes, deadline } = self.creation.as_ref()?;
        let created = match outcome.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            Ok(created) => created,
            Err(RecvTimeoutError::Timeout) => return None,
            Err(RecvTimeoutError::Disconnected) => Err(io::Error::other("cannot start a thread")),
        };
        self.in_preparation_bytes -= bytes;
        self.creation = None;
        self.dir_unsynced |= created.is_ok();
        // A full disk is no damage: nothing was written over.
        created.inspect_err(|error| tracing::warn!(%error, "cannot create a journal file")).ok()
    }
}

impl Journal {
    /// A file that nobody had prepared: reserved, but not written in advance.
    pub(super) fn create_in_a_hurry(&self, inner: &mut Inner) -> Option<FileSlot> {
        let bytes = self.limits.file_bytes;
        if inner.creation.is_none() && inner.total_bytes() + bytes <= self.limits.bytes_max {
            let (fs, dir, number) =
                (Arc::clone(&self.fs), self.dir.clone(), inner.next_file_number);
            let ((sender, outcome), deadline) = (channel(), Instant::now() + CREATION_TIME_MAX);
            inner.creation = Some(Creation { outcome, bytes, deadline });
            inner.in_preparation_bytes += bytes;
            inner.next_file_number += 1;
            let create = move || drop(sender.send(create_file(&*fs, &dir, number, bytes, None)));
            if self.limits.has_threads {
                // A failure drops the sender, which the receiver reports.
                let _ = std::thread::Builder::new().name("log-worker".to_owned()).spawn(create);
            } else {
                create();
            }
        }
        inner.await_creation()
    }

    /// Stream position below which everything should be written to segments, so that ended files can be freed.
    pub(crate) fn write_behind_target(&self) -> u64 {
        let inner = self.inner.lock();
        if inner.live.is_empty() { 0 } else { inner.active.base_position }
    }

    /// A batch of this size fits into one file.
    pub(crate) fn batch_bytes_max(&self) -> usize {
        let frame_bytes = crate::frame::frame_bytes(super::entry::PAYLOAD_BYTES_MAX, 0);
        let overhead = frame_bytes + self.limits.kept_bytes() + super::FILE_HEADER_BYTES;
        self.limits.file_bytes.saturating_sub(overhead) as usize
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.limits.file_bytes
    }

    pub(crate) fn bytes_max(&self) -> u64 {
        self.limits.bytes_max
    }

    /// Whether ended files that are not freed yet take more than half of the bound.
    pub(crate) fn is_half_full(&self) -> bool {
        self.inner.lock().live.len() as u64 * self.limits.file_bytes > self.limits.bytes_max / 2
    }

    /// Of all its files.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.inner.lock().total_bytes()
    }

    pub(crate) fn position(&self) -> u64 {
        self.inner.lock().position
    }

    /// The files that are in use or ready for it.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        let inner = self.inner.lock();
        let used = inner.live.iter().chain([&inner.active]).map(|generation| &generation.slot);
        used.chain(&inner.free).map(|slot| file_path(&self.dir, slot.number)).collect()
    }

    /// Whether frames go through the page cache. Then each further file in use is that much of the cache touched for the first time.
    pub(crate) fn is_cached(&self) -> bool {
        self.inner.lock().is_cached()
    }

    /// Whether an ended file that lies below `position` waits for a flush.
    pub(crate) fn has_unflushed_below(&self, position: u64) -> bool {
        let inner = self.inner.lock();
        let ended = inner.live.iter().filter(|generation| generation.base_position < position);
        ended.into_iter().any(|generation| inner.is_unflushed(&generation.slot.file))
    }

    /// Frees the files that hold nothing at or above `oldest_needed`, oldest first. `next_piece` as in [`Journal::prepare_ahead`].
    pub(crate) fn free_below(
        &self,
        oldest_needed: u64,
        mut next_piece: impl FnMut() -> usize,
    ) -> io::Result<()> {
        loop {
            let generation = {
                let mut inner = self.inner.lock();
                let Some(oldest) = inner.live.front() else { return Ok(()) };
                let end = oldest.base_position + oldest.slot.bytes;
                if end > oldest_needed || inner.is_unflushed(&oldest.slot.file) {
                    return Ok(());
                }
                let generation = inner.live.pop_front().expect("looked at just now");
                inner.in_preparation_bytes += generation.slot.bytes;
                generation
            };
            let freed_bytes = generation.slot.bytes;
            if let Err(error) = self.mark_free(&generation) {
                let mut inner = self.inner.lock();
                inner.in_preparation_bytes -= freed_bytes;
                inner.live.push_front(generation);
                return Err(error);
            }
            let mut slot = self.grown(generation.slot, &mut next_piece)?;
            zero_leftover(&mut slot, &mut next_piece)?;
            let mut inner = self.inner.lock();
            inner.in_preparation_bytes -= freed_bytes;
            inner.free.push(slot);
        }
    }

    /// The small first file, brought to full size while nobody waits for it.
    fn grown(
        &self,
        mut slot: FileSlot,
        next_piece: &mut dyn FnMut() -> usize,
    ) -> io::Result<FileSlot> {
        if slot.bytes < self.limits.file_bytes {
            let grown = slot
                .file
                .allocate(self.limits.file_bytes)
                .and_then(|()| fill(&*slot.file, slot.bytes, self.limits.file_bytes, next_piece));
            match grown {
                Ok(()) => slot.bytes = self.limits.file_bytes,
                // It is as good as before.
                Err(error) if is_out_of_space(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(slot)
    }

    /// Makes a file's frames unfindable, durably.
    pub(super) fn mark_free(&self, generation: &Generation) -> io::Result<()> {
        let mut bytes = bytes::BytesMut::new();
        frame::encode(&mut bytes, FREE_FILE, generation.number, 0, 0, &[]);
        write_header(&generation.slot, bytes)?;
        generation.slot.file.sync_data().map_err(failed_sync)
    }

    /// Creates and writes in advance one more file if fewer than two are ready and the bound allows it. Says whether it did.
    /// `next_piece` is asked before each write how many bytes it may have.
    pub(crate) fn prepare_ahead(&self, mut next_piece: impl FnMut() -> usize) -> io::Result<bool> {
        let bytes = self.limits.file_bytes;
        let number = {
            let mut inner = self.inner.lock();
            if inner.free.len() >= 2 || inner.total_bytes() + bytes > self.limits.bytes_max {
                return Ok(false);
            }
            inner.in_preparation_bytes += bytes;
            inner.next_file_number += 1;
            inner.next_file_number - 1
        };
        let created = create_file(&*self.fs, &self.dir, number, bytes, Some(&mut next_piece))
            .and_then(|slot| self.fs.sync_dir(&self.dir).map(|()| slot));
        let mut inner = self.inner.lock();
        inner.in_preparation_bytes -= bytes;
        inner.free.push(created?);
        Ok(true)
    }
}

/// Writes a frame as both copies of a file's header.
fn write_header(slot: &FileSlot, mut frame: bytes::BytesMut) -> io::Result<()> {
    frame.resize(HEADER_COPY_BYTES, 0);
    let mut copies = [IoSlice::new(&frame), IoSlice::new(&frame)];
    slot.file.write_all_vectored_at(&mut copies, 0)
}

fn file_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:08}.journal"))
}

/// A new file of fixed size, with its blocks reserved and, if there is a `next_piece`, written and synced.
pub(super) fn create_file(
    fs: &dyn Fs,
    dir: &Path,
    number: u64,
    bytes: u64,
    next_piece: Option<&mut dyn FnMut() -> usize>,
) -> io::Result<FileSlot> {
    let path = file_path(dir, number);
    let file = fs.open(&path, OpenMode::CreateOrTruncate)?;
    let filled = file
        .allocate(bytes)
        .and_then(|()| next_piece.map_or(Ok(()), |next_piece| fill(&*file, 0, bytes, next_piece)));
    if let Err(error) = filled {
        // Half a file must not be counted on; a name that stays is taken up again as an empty file.
        let _ = fs.remove_file(&path);
        return Err(error);
    }
    Ok(FileSlot { number, file, bytes, remains: Remains::NONE })
}

/// Writes zeros from `position` on, rounded down to whole blocks, to `end`.
pub(super) fn fill(
    file: &dyn File,
    position: u64,
    end: u64,
    next_piece: &mut dyn FnMut() -> usize,
) -> io::Result<()> {
    let zeros =
        BlockBuffer::new(usize::try_from(end).unwrap_or(PREWRITE_BYTES).min(PREWRITE_BYTES));
    let mut position = position / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
    while position < end {
        let left = usize::try_from(end - position).unwrap_or(usize::MAX);
        let count = next_piece().min(zeros.len()).min(left.next_multiple_of(BLOCK_BYTES));
        file.write_blocks_at(&zeros[..count], position)?;
        position += count as u64;
    }
    file.sync_all()
}
