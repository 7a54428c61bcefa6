//! zstd, both ways. Setting a context up costs more than a small batch does, so each thread keeps one of each kind.

use std::cell::Cell;
use std::io;

use bytes::BytesMut;
use zstd::zstd_safe::{
    self, CCtx, CParameter, DCtx, DParameter, InBuffer, OutBuffer, ResetDirective,
};

use super::{CHUNK_BYTES, Level};

/// zstd's own default, and Kafka's.
const LEVEL: i32 = 3;

/// Up to this level zstd chooses windows that our own readers, and all others, accept by default; beyond it the window is set.
const LEVEL_OF_SMALL_WINDOWS: i32 = 19;
const WINDOW_LOG_MAX: u32 = 23;

/// A context that a high level or a wide window has made larger is not kept. This leaves room for the windows that clients declare by default.
const KEPT_BYTES_MAX: usize = 9 << 20;

thread_local! {
    static ENCODER: Cell<Option<CCtx<'static>>> = const { Cell::new(None) };
    static DECODER: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// The frames of a stream that are not decompressed yet.
pub(super) struct Frames<'a> {
    /// It is `None` only while this is dropped.
    context: Option<DCtx<'static>>,
    rest: &'a [u8],
    is_between_frames: bool,
}

impl<'a> Frames<'a> {
    pub(super) fn new(stream: &'a [u8], window_log_max: u32) -> io::Result<Self> {
        let mut context = DECODER.take().unwrap_or_else(DCtx::create);
        context.reset(ResetDirective::SessionOnly).map_err(failure)?;
        context.set_parameter(DParameter::WindowLogMax(window_log_max)).map_err(failure)?;
        Ok(Self { context: Some(context), rest: stream, is_between_frames: false })
    }

    /// Appends the next chunk to `output` and returns its size, or 0 at the end.
    pub(super) fn append_next(&mut self, output: &mut Vec<u8>) -> io::Result<usize> {
        let Some(context) = &mut self.context else { return Ok(0) };
        let start = output.len();
        while output.len() == start && !(self.is_between_frames && self.rest.is_empty()) {
            output.resize(start + CHUNK_BYTES, 0);
            let mut input = InBuffer::around(self.rest);
            let mut chunk = OutBuffer::around(output.get_mut(start..).unwrap_or_default());
            let (wanted, written) =
                (context.decompress_stream(&mut chunk, &mut input), chunk.pos());
            output.truncate(start + written);
            self.is_between_frames = wanted.map_err(failure)? == 0;
            self.rest = self.rest.get(input.pos()..).unwrap_or_default();
            if written == 0 && self.rest.is_empty() && !self.is_between_frames {
                return Err(io::Error::other("the frame is truncated"));
            }
        }
        Ok(output.len() - start)
    }

    pub(super) fn unread(&self) -> &[u8] {
        self.rest
    }
}

impl Drop for Frames<'_> {
    fn drop(&mut self) {
        let kept = self.context.take().filter(|it| it.sizeof() <= KEPT_BYTES_MAX);
        // The thread may be ending.
        DECODER.try_with(|it| it.set(kept)).ok();
    }
}

/// In one call, so that zstd knows the size and clears only the tables that it needs for that.
pub(super) fn compress(level: Level, records: &[u8], target: &mut BytesMut) -> io::Result<()> {
    let (level, mut context) =
        (level.0.unwrap_or(LEVEL), ENCODER.take().unwrap_or_else(CCtx::create));
    context.reset(ResetDirective::SessionAndParameters).map_err(failure)?;
    context.set_parameter(CParameter::CompressionLevel(level)).map_err(failure)?;
    if level > LEVEL_OF_SMALL_WINDOWS {
        context.set_parameter(CParameter::WindowLog(WINDOW_LOG_MAX)).map_err(failure)?;
    }
    // The batch may stay in memory for long, so it must not get the room for the worst case.
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(records.len()));
    context.compress2(&mut frame, records).map_err(failure)?;
    target.extend_from_slice(&frame);
    ENCODER.set((context.sizeof() <= KEPT_BYTES_MAX).then_some(context));
    Ok(())
}

fn failure(code: usize) -> io::Error {
    io::Error::other(zstd_safe::get_error_name(code))
}
