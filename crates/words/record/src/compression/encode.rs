//! Writes gzip and lz4. If no level is given, it uses the defaults of Kafka's clients.

use std::cell::Cell;
use std::io::{self, Write};

use bytes::{BufMut, BytesMut};
use flate2::{Compress, Compression, FlushCompress, Status};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::Level;

/// Highest level of gzip; beyond it the encoder panics.
const GZIP_LEVEL_MAX: u32 = 9;
const GZIP_WINDOW_BITS: u8 = 15;

thread_local! {
    /// The last encoder of this thread. Setting one up costs more than a small batch does.
    static GZIP: Cell<Option<(Compression, Compress)>> = const { Cell::new(None) };
}

pub(super) fn gzip(level: Level, records: &[u8], target: &mut BytesMut) -> io::Result<()> {
    let level = level.0.and_then(|level| u32::try_from(level).ok());
    let effort =
        level.map_or_else(Compression::default, |it| Compression::new(it.min(GZIP_LEVEL_MAX)));
    let kept = GZIP.take().filter(|(known, _)| *known == effort);
    let mut encoder =
        kept.map_or_else(|| Compress::new_gzip(effort, GZIP_WINDOW_BITS), |(_, it)| it);
    let (mut piece, mut status) = ([0; 4096], Status::Ok);
    while status != Status::StreamEnd {
        let (read, written) = (encoder.total_in() as usize, encoder.total_out());
        let rest = records.get(read..).unwrap_or_default();
        status = encoder.compress(rest, &mut piece, FlushCompress::Finish)?;
        target.put_slice(piece.get(..(encoder.total_out() - written) as usize).unwrap_or_default());
    }
    encoder.reset();
    GZIP.set(Some((effort, encoder)));
    Ok(())
}

/// Independent blocks: the Java client refuses linked ones. No content checksum: the batch has its CRC.
pub(super) fn lz4(records: &[u8], target: &mut BytesMut) -> io::Result<()> {
    let frame = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
    let mut encoder = FrameEncoder::with_frame_info(frame, target.writer());
    encoder.write_all(records)?;
    encoder.finish()?;
    Ok(())
}
