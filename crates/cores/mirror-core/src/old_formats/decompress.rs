//! Opens the value of a wrapper, within a limit of memory.

use std::io::Read;

use bytes::Buf as _;
use thalweg_types::{BATCH_BYTES_MAX, CompressionType};
use twox_hash::XxHash32;

/// Producers limit a request to 1 MB by default, mostly before compression.
pub(super) const OUTPUT_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;

const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = 16;
const LZ4_MAGIC: &[u8] = b"\x04\x22\x4d\x18";
const LZ4_CONTENT_SIZE_BIT: u8 = 0x08;

/// `None` if the stream is corrupt, or expands too far.
pub(super) fn decompressed(codec: CompressionType, magic: u8, stream: &[u8]) -> Option<Vec<u8>> {
    match codec {
        CompressionType::Gzip => read(flate2::bufread::MultiGzDecoder::new(stream)),
        CompressionType::Snappy => snappy(stream),
        CompressionType::Lz4 => lz4(magic, stream),
        // zstd came after format 2.
        CompressionType::None | CompressionType::Zstd => None,
    }
}

fn read(decoder: impl Read) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    decoder.take(OUTPUT_BYTES_MAX as u64).read_to_end(&mut output).ok()?;
    (output.len() < OUTPUT_BYTES_MAX).then_some(output)
}

/// Java writes blocks with their lengths after a header, and librdkafka writes one bare block.
fn snappy(stream: &[u8]) -> Option<Vec<u8>> {
    let block = |bytes, room| {
        snap::raw::decompress_len(bytes).ok().filter(|size| *size < room)?;
        snap::raw::Decoder::new().decompress_vec(bytes).ok()
    };
    if !stream.starts_with(XERIAL_MAGIC) {
        return block(stream, OUTPUT_BYTES_MAX);
    }
    let (mut output, mut rest) = (Vec::new(), stream.get(XERIAL_HEADER_BYTES..)?);
    while !rest.is_empty() {
        let length = rest.try_get_u32().ok()? as usize;
        output.extend(block(rest.split_off(..length)?, OUTPUT_BYTES_MAX - output.len())?);
    }
    Some(output)
}

/// In format 0, Kafka computes the checksum of the frame's descriptor over the wrong bytes (KIP-57), so it is replaced.
fn lz4(magic: u8, stream: &[u8]) -> Option<Vec<u8>> {
    let frame = stream.strip_prefix(LZ4_MAGIC)?;
    let descriptor_bytes = if frame.first()? & LZ4_CONTENT_SIZE_BIT == 0 { 2 } else { 10 };
    let (descriptor, rest) = frame.split_at_checked(descriptor_bytes)?;
    let (stored, blocks) = rest.split_first()?;
    let checksum =
        if magic == 0 { XxHash32::oneshot(0, descriptor).to_le_bytes()[1] } else { *stored };
    let header = [LZ4_MAGIC, descriptor, &[checksum]].concat();
    read(lz4_flex::frame::FrameDecoder::new(Read::chain(&header[..], blocks)))
}
