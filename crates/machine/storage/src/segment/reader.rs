//! Reading a whole segment past the page cache, with every batch verified (D2). For compaction, repairs and the scrubber.

use std::sync::Arc;

use thalweg_env::fs::{BLOCK_BYTES, BlockBuffer};
use thalweg_log_core::{EpochIndex, SegmentFacts};
use thalweg_record::{BatchHeader, HEADER_BYTES, verify_crc};
use thalweg_types::Offset;

use super::{Located, Segment};
use crate::damage::DamagedRange;
use crate::dir::Throttle;
use crate::error::{ReadError, RewriteError};
use crate::frame::CONTENT_BYTES_MAX;

const BLOCK: u64 = BLOCK_BYTES as u64;

/// A segment and what it should contain.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) segment: Arc<Segment>,
    pub(crate) facts: SegmentFacts,
    /// Of the log. No checksum covers a batch's leader epoch.
    pub(crate) epochs: Arc<EpochIndex>,
}

#[derive(Debug)]
pub(crate) struct Reader {
    source: Source,
    /// Of the next batch.
    position: u64,
    offset: Offset,
    buffer: BlockBuffer,
    /// The file position of the buffer, and how much of it is filled. Both are whole blocks.
    buffer_position: u64,
    buffer_bytes: usize,
}

impl Reader {
    pub(crate) fn new(source: &Source) -> Self {
        Self {
            source: source.clone(),
            position: 0,
            offset: source.facts.base_offset,
            buffer: BlockBuffer::new(0),
            buffer_position: 0,
            buffer_bytes: 0,
        }
    }

    pub(crate) fn into_segment(self) -> Arc<Segment> {
        self.source.segment
    }

    /// The next batch. After [`ReadError::Corrupt`], the reader stays before the damage until [`Self::skip_damage`].
    pub(crate) fn next(
        &mut self,
        throttle: &mut Throttle,
    ) -> Result<Option<(BatchHeader, &[u8])>, RewriteError> {
        let (position, offset, facts) = (self.position, self.offset, &self.source.facts);
        if position == facts.size_bytes && offset == facts.next_offset {
            return Ok(None);
        }
        let header = self.batch_at(position, |base_offset| base_offset == offset, throttle)?;
        let header = header.map_err(|reason| self.source.segment.corrupt(position, reason))?;
        self.position += header.size_bytes() as u64;
        self.offset = header.next_offset();
        Ok(Some((header, self.bytes_at(position, header.size_bytes(), throttle)?)))
    }

    /// Moves on to the next whole batch, or to the end, and returns what lies between.
    pub(crate) fn skip_damage(
        &mut self,
        reason: String,
        throttle: &mut Throttle,
    ) -> Result<DamagedRange, RewriteError> {
        // An index cannot be rebuilt across damage.
        self.source.segment.pin_index();
        let (position, offset, facts) = (self.position, self.offset, self.source.facts);
        let whole = self.find_whole_batch(throttle)?;
        (self.position, self.offset) = whole.unwrap_or((facts.size_bytes, facts.next_offset));
        Ok(DamagedRange {
            segment_base_offset: facts.base_offset,
            offsets: offset..self.offset,
            positions: position..self.position,
            reason,
        })
    }

    /// Tries every position. A record's value can look like a batch, so a batch counts only if a walk from it reaches an index entry or
    /// the end of the segment.
    fn find_whole_batch(
        &mut self,
        throttle: &mut Throttle,
    ) -> Result<Option<(u64, Offset)>, RewriteError> {
        let Source { segment, facts, .. } = self.source.clone();
        let is_certain = |located: &Located| {
            let end = located.position + located.header.size_bytes() as u64;
            (end, located.header.next_offset()) == (facts.size_bytes, facts.next_offset)
                || segment.is_indexed(located)
        };
        let (mut position, offset) = (self.position + 1, self.offset);
        while position + HEADER_BYTES as u64 <= facts.size_bytes {
            if BatchHeader::parse(self.bytes_at(position, HEADER_BYTES, throttle)?).is_ok()
                && let Ok(header) =
                    self.batch_at(position, |base_offset| base_offset > offset, throttle)?
            {
                match segment.walk_from(position, is_certain) {
                    Ok(Some(_)) => return Ok(Some((position, header.base_offset))),
                    // Every walk from a batch in between would fail there too.
                    Err(ReadError::Corrupt { position: broken, .. }) => {
                        position = position.max(broken - 1)
                    }
                    Ok(None) | Err(_) => {}
                }
            }
            position += 1;
        }
        Ok(None)
    }

    /// The header of the batch at `position`, or why no whole batch is there.
    fn batch_at(
        &mut self,
        position: u64,
        is_base_offset: impl Fn(Offset) -> bool,
        throttle: &mut Throttle,
    ) -> Result<Result<BatchHeader, String>, RewriteError> {
        let SegmentFacts { size_bytes, next_offset, .. } = self.source.facts;
        let left = (size_bytes - position).min(CONTENT_BYTES_MAX as u64) as usize;
        let header =
            match BatchHeader::parse(self.bytes_at(position, HEADER_BYTES.min(left), throttle)?) {
                Ok(header) => header,
                Err(error) => return Ok(Err(error.to_string())),
            };
        if !is_base_offset(header.base_offset) {
            return Ok(Err("batch offsets are out of sequence".to_owned()));
        }
        if header.size_bytes() > left || header.next_offset() > next_offset {
            return Ok(Err("a batch extends past the end of the segment".to_owned()));
        }
        let epochs = Arc::clone(&self.source.epochs);
        let batch = self.bytes_at(position, header.size_bytes(), throttle)?;
        Ok(check_batch(batch, &header, &epochs).map(|()| header))
    }

    /// `position` never decreases, and the bytes lie within the segment.
    fn bytes_at(
        &mut self,
        position: u64,
        count: usize,
        throttle: &mut Throttle,
    ) -> Result<&[u8], RewriteError> {
        if position + count as u64 > self.buffer_position + self.buffer_bytes as u64 {
            let start = position / BLOCK * BLOCK;
            let dropped = ((start - self.buffer_position) as usize).min(self.buffer_bytes);
            self.buffer.copy_within(dropped..self.buffer_bytes, 0);
            (self.buffer_position, self.buffer_bytes) = (start, self.buffer_bytes - dropped);
            self.fill((position - start) as usize + count, throttle)?;
        }
        Ok(&self.buffer[(position - self.buffer_position) as usize..][..count])
    }

    /// Reads piece by piece until the buffer has at least `bytes`.
    fn fill(&mut self, bytes: usize, throttle: &mut Throttle) -> Result<(), RewriteError> {
        while self.buffer_bytes < bytes {
            let (filled, position) =
                (self.buffer_bytes, self.buffer_position + self.buffer_bytes as u64);
            let left = (self.source.facts.size_bytes - position) as usize;
            let count = throttle.piece_bytes.min(left).next_multiple_of(BLOCK_BYTES);
            if self.buffer.len() < filled + count {
                let mut larger = BlockBuffer::new(bytes + count + count / 4);
                larger[..filled].copy_from_slice(&self.buffer[..filled]);
                self.buffer = larger;
            }
            let read =
                read_or_zero(&self.source.segment, &mut self.buffer[filled..][..count], position);
            if self.source.segment.is_abandoned() {
                return Err(RewriteError::Interrupted);
            }
            read?;
            self.buffer_bytes += count;
            throttle.rest(count)?;
        }
        Ok(())
    }
}

/// Verifies a batch's checksum, and its leader epoch against the log's history.
pub(crate) fn check_batch(
    batch: &[u8],
    header: &BatchHeader,
    epochs: &EpochIndex,
) -> Result<(), String> {
    verify_crc(batch, header).map_err(|error| error.to_string())?;
    match epochs.epoch_at(header.last_offset()) {
        Some(epoch) if epoch != header.leader_epoch => Err(format!(
            "the batch's leader epoch {} does not match the log's epoch history",
            header.leader_epoch
        )),
        _ => Ok(()),
    }
}

/// Blocks that the disk cannot read, or that the file lacks, come back as zeros. They then count as damage like any other.
fn read_or_zero(segment: &Segment, blocks: &mut [u8], position: u64) -> Result<(), ReadError> {
    let read = |blocks: &mut [u8], position| match segment.read_blocks(blocks, position) {
        Ok(count) => {
            blocks[count..].fill(0);
            Ok(true)
        }
        Err(error) if error.is_unreadable() => {
            blocks.fill(0);
            Ok(false)
        }
        Err(error) => Err(error),
    };
    if !read(blocks, position)? {
        for (block, position) in
            blocks.chunks_mut(BLOCK_BYTES).zip((position..).step_by(BLOCK_BYTES))
        {
            read(block, position)?;
        }
    }
    Ok(())
}
