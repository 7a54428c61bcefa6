//! Snappy in the two forms that Kafka clients send.
//!
//! ```text
//! xerial  = 82 "SNAPPY" 00, version 4 = 1, compatible version 4 = 1, then chunks: length 4, one raw block of that many bytes
//! raw     = one raw block: decompressed length varint, then literals and copies
//! ```
//!
//! The Java client writes and expects xerial framing (named after the author of its snappy library); librdkafka reads both and writes
//! raw. A raw block cannot begin with the xerial magic: its first byte would announce a length and a copy before any literal.

use std::io;

use bytes::{BufMut, BytesMut};

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 16;

/// What goes into one chunk before compression: the size the Java library uses.
const CHUNK_INPUT_BYTES: usize = 32 * 1024;

/// A raw block's densest element is a copy of 64 bytes in 3. A block that declares more than this
/// many bytes per byte of itself cannot be valid, and is refused before its output is allocated.
const BLOCK_RATIO_MAX: usize = 22;

/// The blocks of a stream in either form that are not decompressed yet.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    is_framed: bool,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(stream: &'a [u8]) -> io::Result<Self> {
        let is_framed = stream.starts_with(&MAGIC);
        let rest = stream.get(if is_framed { HEADER_BYTES } else { 0 }..);
        let rest = rest.ok_or_else(|| io::Error::other("the frame header is truncated"))?;
        Ok(Self { rest, is_framed })
    }

    /// Decompresses the next non-empty block, appends it to `output` and returns its size, or 0 at
    /// the end. A block larger than `room` is only measured.
    pub(super) fn append_next(&mut self, output: &mut Vec<u8>, room: usize) -> io::Result<usize> {
        while !self.rest.is_empty() {
            let block = self.take_block()?;
            let declared = snap::raw::decompress_len(block)?;
            if declared > block.len().saturating_mul(BLOCK_RATIO_MAX) {
                return Err(io::Error::other("a block declares an impossible uncompressed size"));
            }
            if declared <= room {
                let start = output.len();
                output.resize(start + declared, 0);
                let target = output.get_mut(start..).unwrap_or_default();
                if snap::raw::Decoder::new().decompress(block, target)? != declared {
                    return Err(io::Error::other("a block is shorter than its declared size"));
                }
            }
            if declared > 0 {
                return Ok(declared);
            }
        }
        Ok(0)
    }

    pub(super) fn unread(&self) -> &[u8] {
        self.rest
    }

    fn take_block(&mut self) -> io::Result<&'a [u8]> {
        if !self.is_framed {
            return Ok(std::mem::take(&mut self.rest));
        }
        let split = self.rest.split_first_chunk().and_then(|(length, after)| {
            after.split_at_checked(usize::try_from(i32::from_be_bytes(*length)).ok()?)
        });
        let (block, rest) =
            split.ok_or_else(|| io::Error::other("a chunk is longer than the stream"))?;
        self.rest = rest;
        Ok(block)
    }
}

pub(super) fn compress(records: &[u8], target: &mut BytesMut) -> io::Result<()> {
    target.put_slice(&MAGIC);
    target.put_u32(VERSION);
    target.put_u32(VERSION);
    let mut encoder = snap::raw::Encoder::new();
    for chunk in records.chunks(CHUNK_INPUT_BYTES) {
        let block = encoder.compress_vec(chunk)?;
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        target.put_u32(length);
        target.put_slice(&block);
    }
    Ok(())
}
