//! The results of a read: batches in memory, or a range of a file.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_log_core::EpochIndex;
use thalweg_record::{BatchError, Batches};
use thalweg_types::Offset;

use crate::backlog_cache::BacklogCache;
use crate::error::ReadError;
use crate::segment::{Miss, Patience, Segment, check_batch};

/// A read of this size takes turns with flushes.
const LARGE_BYTES_MIN: usize = 128 << 10;

/// A buffer is zeroed and filled in pieces of this size. Asked for zeroed memory, the allocator would fetch new pages for every read.
const FILL_BYTES: usize = 1 << 20;

/// Records from one place of a log on.
#[derive(Debug, Clone, Default)]
pub struct ReadSlice {
    /// In offset order. Either batches from memory, or exactly one file range; empty at the end of what may be read.
    pub chunks: Vec<Chunk>,
    /// Bytes in `chunks`; for a file range, how many it gives at most, but for a first batch that is larger.
    pub bytes: usize,
}

#[derive(Debug, Clone)]
pub enum Chunk {
    /// One or more whole batches, as received.
    Tail(Bytes),
    /// Batches on disk, not read yet.
    File(FileRange),
}

/// A place in a segment and how much to take from there. Stays readable when retention deletes the segment.
#[derive(Debug, Clone)]
pub struct FileRange {
    pub(crate) segment: Arc<Segment>,
    /// The segment's size when this range was created. That part of the segment contains `from`.
    pub(crate) written_bytes: u64,
    /// The log's leader epochs, to check batches against. No checksum covers the epoch in a batch's header.
    pub(crate) epochs: EpochIndex,
    pub(crate) from: Offset,
    pub(crate) end: Offset,
    pub(crate) bytes_max: usize,
    pub(crate) at_least_one: bool,
    pub(crate) cache: Arc<BacklogCache>,
}

/// Whole batches of a segment, each checked against its CRC (D2).
#[derive(Debug, Clone, Default)]
pub struct FileSlice {
    /// The first batch may begin below the offset asked for, which lies in it.
    pub bytes: Bytes,
    /// Where to read on.
    pub next_offset: Offset,
}

impl ReadSlice {
    /// All its batches, waiting for the disk as needed.
    pub fn load(self) -> Result<Vec<Bytes>, ReadError> {
        let load = |chunk| match chunk {
            Chunk::Tail(bytes) => Ok(bytes),
            Chunk::File(range) => range.read().map(|slice| slice.bytes),
        };
        self.chunks.into_iter().map(load).collect()
    }
}

impl FileRange {
    /// The offset that was asked for.
    pub fn start_offset(&self) -> Offset {
        self.from
    }

    /// Reads without waiting for the disk; `None` when something is not in memory. For event loops.
    pub fn read_cached(&self) -> Result<Option<FileSlice>, ReadError> {
        // Even a read that does not wait would set the disk to work, out of turn.
        if self.is_large() && !self.is_in_memory(Patience::CachedOnly) {
            return Ok(None);
        }
        match self.read_with(Patience::CachedOnly, true) {
            Ok(slice) => Ok(Some(slice)),
            Err(Miss::WouldWait) => Ok(None),
            Err(Miss::Failed(_)) if self.segment.is_cut() => Ok(Some(self.nothing())),
            Err(Miss::Failed(error)) => {
                self.segment.note_damage(&error);
                Err(error)
            }
        }
    }

    /// Reads, waiting for the disk as needed.
    pub fn read(&self) -> Result<FileSlice, ReadError> {
        let was_in_memory = self.is_in_memory(Patience::Wait);
        if self.is_large() && !was_in_memory {
            self.load_in_turns();
        }
        match self.read_with(Patience::Wait, was_in_memory).map_err(Miss::into_error) {
            // The segment was truncated during the read, so the bytes there now belong to other batches.
            Err(_) if self.segment.is_cut() => Ok(self.nothing()),
            read => read.inspect_err(|error| self.segment.note_damage(error)),
        }
    }

    /// Size of the first batch with records, which a read may give although it is above the limit; 0 where the read will fail or find nothing. May wait
    /// for the disk.
    pub fn first_batch_bytes(&self) -> usize {
        self.measure_first(Patience::Wait).unwrap_or(0)
    }

    /// The same without waiting for the disk; `None` when something is not in memory.
    pub fn first_batch_bytes_cached(&self) -> Option<usize> {
        self.measure_first(Patience::CachedOnly)
    }

    fn measure_first(&self, patience: Patience) -> Option<usize> {
        let mut first = self.segment.locate(self.from, patience).ok()?;
        if let Some(empty) = first.take_if(|first| first.header.is_empty()) {
            first = self.segment.walk(empty.position, patience, |it| !it.header.is_empty()).ok()?;
        }
        Some(first.map_or(0, |first| first.header.size_bytes()))
    }

    fn nothing(&self) -> FileSlice {
        FileSlice { bytes: Bytes::new(), next_offset: self.from }
    }

    fn is_large(&self) -> bool {
        self.bytes_max >= LARGE_BYTES_MIN
    }

    /// The positions that this read may touch, unless its first batch is larger than the limit.
    fn reach(&self, patience: Patience) -> Option<Range<u64>> {
        let first = self.segment.indexed_around(self.from, patience)?;
        let end = first.end.saturating_add(self.bytes_max as u64);
        Some(first.start..end.min(self.segment.whole_end(first.start))).filter(|it| !it.is_empty())
    }

    /// Whether the page cache has all those positions. It says nothing of whether their bytes are right.
    fn is_in_memory(&self, patience: Patience) -> bool {
        let may_look = patience == Patience::Wait || self.segment.is_open();
        self.reach(patience).filter(|_| may_look).is_some_and(|reach| {
            let cached_bytes = self.segment.log_file().ok().and_then(|it| it.cached_bytes(&reach));
            cached_bytes == Some(reach.end - reach.start)
        })
    }

    /// While producers are at work, brings the missing pages into memory in turns with their flushes. The read itself reports any failure.
    fn load_in_turns(&self) -> Option<()> {
        let (mut left, file) = (self.reach(Patience::Wait)?, self.segment.log_file().ok()?);
        loop {
            left.start += file.cached_bytes(&left)?;
            if left.is_empty() {
                return Some(());
            }
            left.start = self.cache.turns.take(|bytes| {
                let piece = left.start..left.end.min(left.start.saturating_add(bytes));
                file.start_loading(&piece);
                file.read_at(&mut [0], piece.end - 1).ok().map(|_| piece.end)
            })??;
        }
    }

    fn read_with(&self, patience: Patience, was_in_memory: bool) -> Result<FileSlice, Miss> {
        let nothing = self.nothing();
        let Some(first) = self.segment.locate(self.from, patience)? else {
            // The bytes were truncated meanwhile, or lost. If they are lost, every read would come back empty unless this fails.
            let end = self.segment.written_bytes();
            if end < self.written_bytes {
                return Ok(nothing);
            }
            let missing = format!("offset {} is missing", self.from);
            return Err(self.segment.corrupt(end, missing).into());
        };
        if first.header.base_offset > self.from {
            return Err(self.segment.corrupt(first.position, "gap in the batch offsets").into());
        }
        let first_bytes = first.header.size_bytes();
        if first.header.next_offset() > self.end {
            if patience == Patience::CachedOnly {
                return Err(Miss::WouldWait);
            }
            // The end lies between batches, unless this header is damaged.
            self.segment.read_batch(&first)?;
            return Ok(nothing);
        }
        if first_bytes > self.bytes_max && !self.at_least_one {
            return Ok(nothing);
        }
        let left = self.segment.whole_end(first.position).saturating_sub(first.position);
        let wanted = self.bytes_max.max(first_bytes);
        let count = usize::try_from(left).map_or(wanted, |left| wanted.min(left));
        let mut bytes = Vec::with_capacity(count);
        for start in (0..count).step_by(FILL_BYTES) {
            bytes.resize(count.min(start + FILL_BYTES), 0);
            self.segment.fill(&mut bytes[start..], first.position + start as u64, patience)?;
        }
        let (kept, next_offset) = self.check_batches(&bytes, first.position)?;
        if kept == 0 && self.segment.written_bytes() >= self.written_bytes {
            let reason = "a batch extends past the end of the segment";
            return Err(self.segment.corrupt(first.position, reason).into());
        }
        bytes.truncate(kept);
        let positions = first.position..first.position + kept as u64;
        self.cache.served(&self.segment, &positions, was_in_memory);
        Ok(FileSlice { bytes: bytes.into(), next_offset })
    }

    /// Checks the whole batches below the end: how many bytes they are, and the offset after them. Damage after sound batches only ends the
    /// result; the next read, which starts there, gets the error.
    fn check_batches(&self, bytes: &[u8], position: u64) -> Result<(usize, Offset), ReadError> {
        let (mut kept, mut next_offset) = (0, self.from);
        for batch in Batches::new(bytes) {
            let (header, batch) = match batch {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) => break,
                Err(_) if kept > 0 => break,
                Err(error) => return Err(self.segment.corrupt(position, error)),
            };
            if header.next_offset() > self.end {
                break;
            }
            let follows = match kept {
                0 => header.base_offset <= next_offset && next_offset < header.next_offset(),
                _ => header.base_offset == next_offset,
            };
            let reason = if follows {
                check_batch(batch, &header, &self.epochs).err()
            } else {
                Some("batch offsets are out of sequence".to_owned())
            };
            match reason {
                None => {}
                Some(_) if kept > 0 => break,
                Some(reason) => return Err(self.segment.corrupt(position, reason)),
            }
            kept += batch.len();
            next_offset = header.next_offset();
        }
        Ok((kept, next_offset))
    }
}
