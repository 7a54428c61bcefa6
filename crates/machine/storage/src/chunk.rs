//! The results of a read: batches in memory, or a range of a file.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_env::discardable::Held;
use thalweg_env::fs::BLOCK_BYTES;
use thalweg_log_core::EpochIndex;
use thalweg_record::{BatchError, BatchHeader, Batches};
use thalweg_types::Offset;

use crate::backlog_cache::{BacklogCache, Claim, Lookup, Run};
use crate::error::ReadError;
use crate::segment::{Miss, Patience, Segment, check_batch};

const BLOCK: u64 = BLOCK_BYTES as u64;

/// What one read takes from the disk if it is kept.
const RUN_BYTES: usize = 2 << 20;

/// Reads of this size and more go past the page cache and fill the [`BacklogCache`]: a reader that asks for so much will keep reading. Smaller
/// ones are better served by the kernel, which reads ahead for them.
const DIRECT_BYTES_MIN: usize = 128 << 10;

/// Read beyond what was asked for: batches between the index entry and the offset wanted.
const WALK_BYTES: usize = 64 << 10;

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
    /// Where the batch with `from` begins in the file, if an earlier read has shown that.
    pub(crate) position: Option<u64>,
    pub(crate) end: Offset,
    pub(crate) bytes_max: usize,
    pub(crate) at_least_one: bool,
    pub(crate) cache: Arc<BacklogCache>,
}

/// Which batches a reader takes from the cache.
#[derive(Debug)]
pub(crate) struct Wanted {
    pub(crate) offsets: Range<Offset>,
    pub(crate) bytes_max: usize,
    pub(crate) at_least_one: bool,
}

/// Whole batches of a segment, each checked against its CRC since it came into memory (D2).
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

impl Wanted {
    /// The wanted ones of these consecutive batches, which have the first offset.
    pub(crate) fn part_of(&self, batches: &Bytes) -> FileSlice {
        let (mut start, mut bytes, mut next_offset) = (0, 0, self.offsets.start);
        for (header, batch) in Batches::new(batches).map_while(Result::ok) {
            if header.next_offset() <= self.offsets.start {
                start += batch.len();
                continue;
            }
            let fits = bytes + batch.len() <= self.bytes_max || (bytes == 0 && self.at_least_one);
            if !fits || header.next_offset() > self.offsets.end {
                break;
            }
            bytes += batch.len();
            next_offset = header.next_offset();
        }
        FileSlice { bytes: batches.slice(start..start + bytes), next_offset }
    }
}

impl FileRange {
    /// The offset that was asked for.
    pub fn start_offset(&self) -> Offset {
        self.from
    }

    /// Reads without waiting for the disk; `None` when something is not in memory. For event loops.
    pub fn read_cached(&self) -> Result<Option<FileSlice>, ReadError> {
        let shared = self.is_shareable().then(|| self.cache.find(self)).flatten();
        if shared.is_some() || self.is_large() {
            return Ok(shared);
        }
        match self.read_with(Patience::CachedOnly) {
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
        match self.read_waiting() {
            // The segment was truncated during the read, so the bytes there now belong to other batches.
            Err(_) if self.segment.is_cut() => Ok(self.nothing()),
            read => read.inspect_err(|error| self.segment.note_damage(error)),
        }
    }

    /// Has it read in the background, because a reader will soon ask for it. Does not wait.
    pub fn prefetch(&self) {
        if self.is_large() && self.is_shareable() {
            self.cache.expect(self);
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

    pub(crate) fn is_large(&self) -> bool {
        self.bytes_max >= DIRECT_BYTES_MIN
    }

    fn is_shareable(&self) -> bool {
        !self.segment.has_damage() && !self.segment.is_cut()
    }

    /// The key in the [`BacklogCache`].
    pub(crate) fn place(&self) -> (u64, Offset) {
        (self.segment.id, self.from)
    }

    pub(crate) fn wanted(&self) -> Wanted {
        let Self { from, end, bytes_max, at_least_one, .. } = *self;
        Wanted { offsets: from..end, bytes_max, at_least_one }
    }

    fn read_waiting(&self) -> Result<FileSlice, ReadError> {
        if let Some(slice) = self.is_shareable().then(|| self.cache.find(self)).flatten() {
            return Ok(slice);
        }
        if self.is_large() && self.is_shareable() {
            let claim = match self.cache.find_or_claim(self) {
                Lookup::Hit(slice) => return Ok(slice),
                Lookup::Miss(claim) => claim,
            };
            let start = self.start_position()?;
            let asked = self.bytes_max.saturating_add(WALK_BYTES + BLOCK_BYTES);
            let kept = self.positions(start, asked.max(RUN_BYTES));
            let has_room = self.cache.has_room(whole_blocks(&kept));
            let positions = if has_room { kept } else { self.positions(start, asked) };
            if let Some((run, held)) = self.read_run(positions)? {
                if has_room {
                    claim.keep(&self.segment, Arc::clone(&run), held);
                }
                if let Some(slice) = self.cache.serve(run, self) {
                    return Ok(slice);
                }
            }
        }
        self.read_with(Patience::Wait).map_err(Miss::into_error)
    }

    /// Loads a run into the cache, if that has room. Its reader meets a failure again, and reports it.
    pub(crate) fn read_ahead(&self, claim: Claim<'_>) {
        let start = self.position.or_else(|| self.start_position().ok());
        let Some(start) = start.filter(|_| self.is_shareable()) else { return };
        let positions = self.positions(start, self.bytes_max.max(RUN_BYTES));
        if self.cache.has_room(whole_blocks(&positions))
            && let Ok(Some((run, held))) = self.read_run(positions)
        {
            claim.keep(&self.segment, run, held);
        }
    }

    /// Where a batch at or shortly before the wanted one begins. The index usually names the one before. If that is so large that it would
    /// take much of the read, headers are read to pass it.
    fn start_position(&self) -> Result<u64, ReadError> {
        let start = self.segment.scan_start(self.from)?;
        let near = start + RUN_BYTES as u64 / 4;
        let is_far =
            near < self.written_bytes && self.segment.indexed_position_at_most(near) <= Some(start);
        if !is_far || self.from == self.segment.base_offset {
            return Ok(start);
        }
        let located = self.segment.locate(self.from, Patience::Wait).ok().flatten();
        Ok(located.map_or(start, |it| it.position))
    }

    /// What to read from the batch at `start` on, into a buffer of at most `bytes`. It ends with a batch where the index knows of one,
    /// because a part of a batch would be read again.
    fn positions(&self, start: u64, bytes: usize) -> Range<u64> {
        let end = (start / BLOCK * BLOCK).saturating_add(bytes as u64);
        let written_bytes = self.segment.written_bytes();
        if end >= written_bytes {
            return start..written_bytes.max(start);
        }
        let indexed = self.segment.indexed_position_at_most(end);
        start..indexed.filter(|it| *it > start + (end - start) / 2).unwrap_or(end)
    }

    /// One read past the page cache; `None` when that does not bring the whole first batch.
    fn read_run(&self, positions: Range<u64>) -> Result<Option<(Arc<Run>, Held)>, ReadError> {
        let skipped = positions.start % BLOCK;
        let start = positions.start - skipped;
        let Some(mut pages) = self.cache.pool.take(whole_blocks(&positions)) else {
            return Ok(None);
        };
        let read_piece = |piece: &mut [u8], at| self.segment.read_blocks(piece, start + at);
        let read = self.cache.turns.read(&mut pages, read_piece)?;
        let bytes = &pages[..read.min((positions.end - start) as usize)];
        let Some(at) = self.find_first(bytes, skipped as usize) else { return Ok(None) };
        // The index may point to a place where no batch begins. The slow path decides whether there is damage.
        let position = start + at as u64;
        let kept = self.check_batches(&bytes[at..], position).map_or(0, |(kept, _)| kept);
        Ok(Run::new(pages, at..at + kept, position))
    }

    /// Where the batch with the wanted offset begins in `bytes`. Whatever does not fit is left to the slow way to report.
    fn find_first(&self, bytes: &[u8], mut at: usize) -> Option<usize> {
        let mut expected = None;
        loop {
            let header = BatchHeader::parse(bytes.get(at..)?).ok()?;
            let follows = expected.is_none_or(|expected| header.base_offset == expected);
            if header.base_offset < self.segment.base_offset || !follows {
                return None;
            }
            expected = Some(header.next_offset());
            if header.next_offset() > self.from {
                let fits = header.base_offset <= self.from && header.next_offset() <= self.end;
                return fits.then_some(at);
            }
            at += header.size_bytes();
        }
    }

    fn read_with(&self, patience: Patience) -> Result<FileSlice, Miss> {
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
        let mut bytes = BytesMut::zeroed(usize::try_from(left).map_or(wanted, |l| wanted.min(l)));
        self.segment.fill(&mut bytes, first.position, patience)?;
        let (kept, next_offset) = self.check_batches(&bytes, first.position)?;
        if kept == 0 && self.segment.written_bytes() >= self.written_bytes {
            let reason = "a batch extends past the end of the segment";
            return Err(self.segment.corrupt(first.position, reason).into());
        }
        bytes.truncate(kept);
        self.cache.count_miss(kept);
        Ok(FileSlice { bytes: bytes.freeze(), next_offset })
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

/// The size of the blocks that `positions` touch.
fn whole_blocks(positions: &Range<u64>) -> usize {
    (positions.end.next_multiple_of(BLOCK) - positions.start / BLOCK * BLOCK) as usize
}
