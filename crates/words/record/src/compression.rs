//! The four codecs, both ways, as Kafka's clients write and read them.
//!
//! | codec  | stream in a batch |
//! |--------|-------------------|
//! | gzip   | members (RFC 1952), one when written |
//! | snappy | xerial framing (written, read) or one raw block (read: librdkafka and others send it) |
//! | lz4    | one frame, 64 KiB independent blocks when written |
//! | zstd   | frames, one when written |
//!
//! A compressed stream is the cheapest way to make a server allocate, so decompression goes chunk by chunk and stops
//! at a limit, whatever size the stream declares. Exactly one stream is read; bytes behind it are an error.

use std::io::{self, Read};

use bytes::BytesMut;
use thalweg_types::CompressionType;

use crate::error::BatchError;

mod encode;
mod lz4;
mod snappy;
mod zstd;

/// The output is produced in chunks of this size. The buffer never grows by more than its own size beyond the output so far.
const CHUNK_BYTES: usize = 32 * 1024;

/// Bounds of one batch's decompression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecompressLimits {
    /// Most bytes that may come out of one batch.
    pub output_bytes_max: usize,
    /// Most output per byte of input...
    pub ratio_max: usize,
    /// ...but this much may come out of any batch, because repetitive records legitimately compress far beyond any sensible ratio.
    pub ratio_free_bytes: usize,
    /// Largest zstd window as a power of two: memory the decoder allocates because the stream says so.
    pub zstd_window_log_max: u32,
}

/// The compression level on the codec's own scale, or `None` for its default. snappy has no levels, and lz4 is written at only one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Level(pub(crate) Option<i32>);

impl Default for DecompressLimits {
    fn default() -> Self {
        Self {
            output_bytes_max: 256 * 1024 * 1024,
            // gzip cannot exceed 1032; lz4 and snappy stay below that too.
            ratio_max: 1100,
            ratio_free_bytes: 32 * 1024 * 1024,
            // Clients that stream at level 22 declare this window. The decoder touches only as much of it as it has output.
            zstd_window_log_max: 27,
        }
    }
}

impl DecompressLimits {
    /// Most bytes that `input_bytes` of stream may become.
    fn output_bytes_max(&self, input_bytes: usize) -> usize {
        input_bytes
            .saturating_mul(self.ratio_max)
            .max(self.ratio_free_bytes)
            .min(self.output_bytes_max)
    }
}

/// Decompresses one whole stream.
pub(crate) fn decompress(
    codec: CompressionType,
    stream: &[u8],
    limits: &DecompressLimits,
) -> Result<Vec<u8>, BatchError> {
    let mut decoder = Decoder::new(codec, stream, limits)?;
    let mut output = Vec::new();
    while decoder.append_chunk(&mut output)? {}
    Ok(output)
}

/// Compresses `records` and appends the result to `target`.
pub(crate) fn compress(
    codec: CompressionType,
    level: Level,
    records: &[u8],
    target: &mut BytesMut,
) -> Result<(), BatchError> {
    let malformed = |error: io::Error| malformed(codec, error);
    match codec {
        CompressionType::None => target.extend_from_slice(records),
        CompressionType::Gzip => encode::gzip(level, records, target).map_err(malformed)?,
        CompressionType::Snappy => snappy::compress(records, target).map_err(malformed)?,
        CompressionType::Lz4 => encode::lz4(records, target).map_err(malformed)?,
        CompressionType::Zstd => zstd::compress(level, records, target).map_err(malformed)?,
    }
    Ok(())
}

/// One stream, decompressed a chunk at a time.
pub(crate) struct Decoder<'a> {
    codec: CompressionType,
    stream: Stream<'a>,
    output_bytes: usize,
    output_bytes_max: usize,
}

enum Stream<'a> {
    Plain(&'a [u8]),
    Gzip(flate2::bufread::MultiGzDecoder<&'a [u8]>),
    Snappy(snappy::Blocks<'a>),
    Lz4(lz4::Blocks<'a>),
    Zstd(zstd::Frames<'a>),
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(
        codec: CompressionType,
        bytes: &'a [u8],
        limits: &DecompressLimits,
    ) -> Result<Self, BatchError> {
        let stream = Stream::open(codec, bytes, limits).map_err(|error| malformed(codec, error))?;
        let output_bytes_max = limits.output_bytes_max(bytes.len());
        Ok(Self { codec, stream, output_bytes: 0, output_bytes_max })
    }

    /// Adds the next chunk to `output`. False at the end of the stream, after which it must not be called again.
    pub(crate) fn append_chunk(&mut self, output: &mut Vec<u8>) -> Result<bool, BatchError> {
        let room = self.output_bytes_max.saturating_sub(self.output_bytes);
        let chunk = match &mut self.stream {
            Stream::Plain(bytes) => read_chunk(bytes, output),
            Stream::Gzip(decoder) => read_chunk(decoder, output),
            Stream::Snappy(blocks) => blocks.append_next(output, room),
            Stream::Lz4(blocks) => blocks.append_next(output, room),
            Stream::Zstd(frames) => frames.append_next(output),
        };
        match chunk.map_err(|error| malformed(self.codec, error))? {
            0 if self.stream.unread().is_empty() => Ok(false),
            0 => Err(malformed(self.codec, "unexpected bytes after the end of the stream")),
            bytes if bytes > room => {
                Err(BatchError::Expansion { codec: self.codec, bytes_max: self.output_bytes_max })
            }
            bytes => {
                self.output_bytes += bytes;
                Ok(true)
            }
        }
    }
}

impl<'a> Stream<'a> {
    fn open(
        codec: CompressionType,
        bytes: &'a [u8],
        limits: &DecompressLimits,
    ) -> io::Result<Self> {
        Ok(match codec {
            CompressionType::None => Self::Plain(bytes),
            CompressionType::Gzip => Self::Gzip(flate2::bufread::MultiGzDecoder::new(bytes)),
            CompressionType::Snappy => Self::Snappy(snappy::Blocks::new(bytes)?),
            CompressionType::Lz4 => Self::Lz4(lz4::Blocks::new(bytes)?),
            CompressionType::Zstd => {
                Self::Zstd(zstd::Frames::new(bytes, limits.zstd_window_log_max)?)
            }
        })
    }

    fn unread(&self) -> &[u8] {
        match self {
            Self::Plain(bytes) => bytes,
            Self::Gzip(decoder) => decoder.get_ref(),
            Self::Snappy(blocks) => blocks.unread(),
            Self::Lz4(blocks) => blocks.unread(),
            Self::Zstd(frames) => frames.unread(),
        }
    }
}

fn read_chunk(decoder: &mut impl Read, output: &mut Vec<u8>) -> io::Result<usize> {
    let start = output.len();
    output.extend_from_slice(&[0; CHUNK_BYTES]);
    let read = decoder.read(output.get_mut(start..).unwrap_or_default());
    output.truncate(start + read.as_ref().copied().unwrap_or(0));
    read
}

fn malformed(codec: CompressionType, rule: impl ToString) -> BatchError {
    BatchError::Compressed { codec, rule: rule.to_string() }
}

#[cfg(test)]
mod tests;
