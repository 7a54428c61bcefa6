//! A `.records` object: batches as the log stores them, and then a footer inside the [envelope](crate::format).
//!
//! ```text
//!  [ block ][ block ] ... [ block ][ footer ]          a block is whole batches, about 256 KiB
//!
//!  magic "TWRF" | ... |
//!    blocks 4  | first offset 8 | offsets 8 | position 8 | bytes 4 | largest timestamp 8 | CRC-32C 4     x blocks
//!    aborted 4 | producer id 8 | first offset 8 | marker's offset 8                                       x aborted
//!  CRC-32C
//! ```
//!
//! The footer lists every aborted transaction that has batches in this object, even if its marker is in a later one. So one object is
//! enough to answer a `read_committed` consumer. A block's checksum also covers the offsets and epochs, which the batches' own checksums
//! leave out.

use std::ops::Range;

use bytes::{BufMut, Bytes};
use thalweg_record::{BatchHeader, Batches};
use thalweg_types::{
    AbortedRange, BATCH_BYTES_MAX, Offset, ProducerId, Timestamp, TopicIdPartition,
};

use crate::entry::Entry;
use crate::format::{Address, FormatError, Reader, put_list, require, seal};

const MAGIC: [u8; 4] = *b"TWRF";

/// This limit is far above anything that is written. It keeps a corrupt size from causing a huge read.
pub(crate) const BLOCK_BYTES_MAX: usize = 4 * BATCH_BYTES_MAX;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Footer {
    pub blocks: Vec<Block>,
    pub aborted: Aborted,
}

/// The unit that is read and checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    pub start: Offset,
    pub end: Offset,
    pub position: u64,
    pub bytes: usize,
    pub max_timestamp: Timestamp,
    pub crc: u32,
}

/// Aborted transactions, ordered by producer and marker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Aborted(Vec<AbortedRange>);

// ---- Footer ----

impl Footer {
    pub fn encode(&self, address: Address) -> Bytes {
        seal(MAGIC, address, |bytes| {
            put_list(bytes, &self.blocks, Block::put);
            put_list(bytes, &self.aborted.0, |range, bytes| {
                bytes.put_i64(range.producer_id.0);
                bytes.put_i64(range.first_offset.0);
                bytes.put_i64(range.last_offset.0);
            });
        })
    }

    /// Also checks that the blocks are exactly those of `entry`.
    pub fn decode(id: TopicIdPartition, entry: &Entry, bytes: &[u8]) -> Result<Self, FormatError> {
        let footer = Self::read(Address { id, object: entry.object }, bytes)?;
        let reached = footer.blocks.iter().try_fold((entry.start, 0), |next, block| {
            (next == (block.start, block.position)).then(|| (block.end, block.positions().end))
        });
        require(reached == Some((entry.end, entry.bytes)), "its blocks differ from its entry")?;
        Ok(footer)
    }

    /// Reconstructs an object's entry from its last bytes, after the manifest or page that listed it was lost. The footer has no append
    /// time, so the entry has none until a repair dates it.
    pub fn find_entry(address: Address, tail: &[u8]) -> Option<Entry> {
        let beginnings = (0..tail.len()).rev().map(|at| &tail[at..]);
        // The records may have the magic too, but the footer comes after them.
        let mut tries = beginnings.filter(|rest| rest.starts_with(&MAGIC)).take(16);
        let (footer, bytes) = tries.find_map(|it| Some((Self::read(address, it).ok()?, it)))?;
        let (first, last) = footer.blocks.first().zip(footer.blocks.last())?;
        let max_timestamp = footer.blocks.iter().map(|block| block.max_timestamp).max()?;
        Some(Entry {
            object: address.object,
            start: first.start,
            end: last.end,
            bytes: last.positions().end,
            index_bytes: u32::try_from(bytes.len()).ok()?,
            max_timestamp,
            appended_at: Timestamp::NONE,
        })
        .filter(|entry| Self::decode(address.id, entry, bytes).is_ok())
    }

    fn read(address: Address, bytes: &[u8]) -> Result<Self, FormatError> {
        let mut reader = Reader::open(MAGIC, address, bytes)?;
        let blocks = reader.list(Block::read)?;
        let aborted = reader.list(|reader| {
            let producer_id = ProducerId(reader.i64()?);
            let (first_offset, last_offset) = (Offset(reader.i64()?), Offset(reader.i64()?));
            require(first_offset < last_offset, "a transaction ends before it begins")?;
            Ok(AbortedRange { producer_id, first_offset, last_offset })
        })?;
        reader.end()?;
        Ok(Self { blocks, aborted: Aborted::new(aborted) })
    }

    /// The blocks from the one that holds `from` on.
    pub fn blocks_from(&self, from: Offset) -> &[Block] {
        &self.blocks[self.blocks.partition_point(|block| block.end <= from)..]
    }

    pub fn memory_bytes(&self) -> usize {
        self.blocks.len() * size_of::<Block>() + self.aborted.memory_bytes()
    }
}

// ---- Block ----

impl Block {
    pub fn positions(&self) -> Range<u64> {
        self.position..self.position.saturating_add(self.bytes as u64)
    }

    /// Whether `bytes` are this block: whole batches with exactly its offsets.
    pub fn check(&self, bytes: &[u8]) -> Result<(), FormatError> {
        if bytes.len() < self.bytes {
            return Err(FormatError::Truncated);
        }
        if crc_fast::crc32_iscsi(bytes) != self.crc {
            return Err(FormatError::Checksum);
        }
        let reached = Batches::new(bytes).try_fold(self.start, |next, batch| {
            let (header, _) = batch.ok()?;
            (header.base_offset == next).then(|| header.next_offset())
        });
        require(reached == Some(self.end), "a block's batches differ from the footer")
    }

    fn put(&self, bytes: &mut Vec<u8>) {
        bytes.put_i64(self.start.0);
        bytes.put_i64(self.end.records_since(self.start));
        bytes.put_u64(self.position);
        bytes.put_u32(u32::try_from(self.bytes).expect("a batch's length has 31 bits"));
        bytes.put_i64(self.max_timestamp.0);
        bytes.put_u32(self.crc);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let (start, count) = (Offset(reader.i64()?), reader.i64()?);
        let end = start.checked_add(count).filter(|_| count > 0);
        let end = end.ok_or(FormatError::Invalid("a block has no offsets"))?;
        let (position, bytes) = (reader.u64()?, reader.u32()? as usize);
        require((1..=BLOCK_BYTES_MAX).contains(&bytes), "a block has an impossible size")?;
        let (max_timestamp, crc) = (Timestamp(reader.i64()?), reader.u32()?);
        Ok(Self { start, end, position, bytes, max_timestamp, crc })
    }
}

// ---- Aborted ----

impl Aborted {
    pub fn new(mut ranges: Vec<AbortedRange>) -> Self {
        ranges.sort_unstable_by_key(|it| (it.producer_id, it.last_offset, it.first_offset));
        // A log that has lost a transaction's first batches knows a later first offset.
        ranges.dedup_by_key(|it| (it.producer_id, it.last_offset));
        ranges.shrink_to_fit();
        Self(ranges)
    }

    /// The aborted transaction that this batch belongs to, if any.
    pub(crate) fn of(&self, batch: &BatchHeader) -> Option<AbortedRange> {
        if !batch.attributes.awaits_marker() {
            return None;
        }
        let (id, offset) = (batch.producer_id, batch.base_offset);
        let at = self.0.partition_point(|it| (it.producer_id, it.last_offset) < (id, offset));
        let found = self.0.get(at)?;
        (found.producer_id == id && found.first_offset <= batch.last_offset()).then_some(*found)
    }

    /// The transactions that have a batch in `batches`.
    pub(crate) fn among(&self, batches: &[u8]) -> Self {
        if self.0.is_empty() {
            return Self::default();
        }
        Self::new(Batches::new(batches).flatten().filter_map(|(it, _)| self.of(&it)).collect())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.len() * size_of::<AbortedRange>()
    }
}
