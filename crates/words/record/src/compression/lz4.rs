//! Reads an lz4 frame.
//!
//! ```text
//! frame = magic 4, flags 1, largest block 1, [content size 8], header checksum 1, blocks, 0 in 4 bytes, [content checksum 4]
//! block = length 4 (highest bit: it is not compressed), that many bytes, [checksum 4]
//! ```
//!
//! Some clients declare blocks of 4 MiB for every batch, however small. The library's own reader clears that much memory for each frame,
//! so only its blocks are used here.

use std::hash::Hasher as _;
use std::io;

use lz4_flex::block::{DecompressError, decompress_into_with_dict};
use twox_hash::XxHash32;

/// The legacy frame has another. Its block size is not bounded by its header, and no Kafka client sends it.
const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();

const VERSION_1: u8 = 0x40;
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
const KNOWN_FLAGS: u8 = INDEPENDENT_BLOCKS | BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM;

const UNCOMPRESSED: u32 = 1 << 31;

/// How far back a linked block may refer.
const HISTORY_BYTES: usize = 64 << 10;

/// A block does not say how large it becomes. It gets this many times its size, and as many times more whenever that is too little.
const GROWTH: usize = 8;

/// The blocks of a frame that are not decompressed yet.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    flags: u8,
    block_bytes_max: usize,
    declared_bytes: Option<u64>,
    output_bytes: u64,
    checksum: XxHash32,
    /// The end of the output so far, if the blocks are linked.
    history: Vec<u8>,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(stream: &'a [u8]) -> io::Result<Self> {
        let header =
            stream.strip_prefix(&MAGIC).ok_or_else(|| broken("the frame header is missing"))?;
        let mut rest = header;
        let [flags, sizes] = take(&mut rest)?;
        ensure(
            flags & !KNOWN_FLAGS == VERSION_1,
            "the frame has an unknown version or flag, or needs a dictionary",
        )?;
        ensure(matches!(sizes, 0x40 | 0x50 | 0x60 | 0x70), "the frame has an unknown block size")?;
        let declared = (flags & CONTENT_SIZE != 0).then(|| take(&mut rest)).transpose()?;
        let checked = header.get(..header.len() - rest.len()).unwrap_or_default();
        let [_, expected, ..] = XxHash32::oneshot(0, checked).to_le_bytes();
        ensure(take(&mut rest)? == [expected], "the frame header's checksum is wrong")?;
        Ok(Self {
            rest,
            flags,
            block_bytes_max: 1 << (8 + 2 * (sizes >> 4)),
            declared_bytes: declared.map(u64::from_le_bytes),
            output_bytes: 0,
            checksum: XxHash32::with_seed(0),
            history: Vec::new(),
        })
    }

    /// Decompresses the next block, appends it to `output` and returns its size, or 0 at the end. If the block is larger than `room`, the
    /// result is too, and `output` may lack it.
    pub(super) fn append_next(&mut self, output: &mut Vec<u8>, room: usize) -> io::Result<usize> {
        // Every release has accepted a frame that stops after a block, so such batches may be stored.
        let Ok(length) = take(&mut self.rest).map(u32::from_le_bytes) else {
            self.rest = &[];
            return Ok(0);
        };
        if length == 0 {
            return self.check_end().map(|()| 0);
        }
        let (block, start) = (self.take_block((length & !UNCOMPRESSED) as usize)?, output.len());
        if length & UNCOMPRESSED != 0 {
            output.extend_from_slice(block);
        } else if !self.decompress(block, output, room)? {
            return Ok(room.saturating_add(1));
        }
        let added = output.get(start..).unwrap_or_default();
        self.output_bytes += added.len() as u64;
        if self.flags & CONTENT_CHECKSUM != 0 {
            self.checksum.write(added);
        }
        if self.flags & INDEPENDENT_BLOCKS == 0 {
            self.remember(added);
        }
        Ok(added.len())
    }

    pub(super) fn unread(&self) -> &[u8] {
        self.rest
    }

    fn take_block(&mut self, bytes: usize) -> io::Result<&'a [u8]> {
        ensure(bytes <= self.block_bytes_max, "a block is larger than the frame allows")?;
        let (block, rest) = self.rest.split_at_checked(bytes).ok_or_else(truncated)?;
        self.rest = rest;
        if self.flags & BLOCK_CHECKSUMS != 0 {
            let expected = XxHash32::oneshot(0, block).to_le_bytes();
            ensure(take(&mut self.rest)? == expected, "a block's checksum is wrong")?;
        }
        Ok(block)
    }

    /// Returns false if the block is larger than `room`.
    fn decompress(&self, block: &[u8], output: &mut Vec<u8>, room: usize) -> io::Result<bool> {
        let (start, bytes_max, mut bytes) =
            (output.len(), self.block_bytes_max.min(room), block.len());
        loop {
            bytes = bytes.saturating_mul(GROWTH).min(bytes_max);
            output.resize(start + bytes, 0);
            let target = output.get_mut(start..).unwrap_or_default();
            let result = decompress_into_with_dict(block, target, &self.history);
            output.truncate(start + result.as_ref().copied().unwrap_or(0));
            match result {
                Ok(_) => return Ok(true),
                Err(DecompressError::OutputTooSmall { .. }) if bytes < bytes_max => {}
                Err(DecompressError::OutputTooSmall { .. }) if bytes == room => return Ok(false),
                Err(error) => return Err(io::Error::other(error)),
            }
        }
    }

    /// The history is cut only when it has doubled, so that many tiny blocks do not each move all of it.
    fn remember(&mut self, added: &[u8]) {
        if self.history.len() >= 2 * HISTORY_BYTES {
            self.history.drain(..self.history.len() - HISTORY_BYTES);
        }
        self.history.extend_from_slice(added.rchunks(HISTORY_BYTES).next().unwrap_or_default());
    }

    fn check_end(&mut self) -> io::Result<()> {
        let is_whole = self.declared_bytes.is_none_or(|bytes| bytes == self.output_bytes);
        ensure(is_whole, "the content does not have the declared size")?;
        if self.flags & CONTENT_CHECKSUM != 0 {
            let expected = self.checksum.finish_32().to_le_bytes();
            ensure(take(&mut self.rest)? == expected, "the content's checksum is wrong")?;
        }
        Ok(())
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let (taken, after) = rest.split_first_chunk().ok_or_else(truncated)?;
    *rest = after;
    Ok(*taken)
}

fn ensure(holds: bool, otherwise: &'static str) -> io::Result<()> {
    if holds { Ok(()) } else { Err(broken(otherwise)) }
}

fn truncated() -> io::Error {
    broken("the frame is truncated")
}

fn broken(rule: &'static str) -> io::Error {
    io::Error::other(rule)
}
