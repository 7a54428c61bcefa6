//! Ends a connection whose client keeps cancelling calls that the server has had no time to see (CVE-2023-44487).
//!
//! The HTTP/2 library limits only how many such calls wait at a time. That limit must allow for a pause of the server, so a flood that the
//! server keeps up with would never reach it. This limits their rate.

use std::io;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{UNSEEN_RESETS_MAX, UNSEEN_RESETS_PER_SECOND};

// RFC 9113, 3.4 and 4.1.
const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;

/// Follows the heads of a client's frames. Whether they are valid is the library's concern.
pub(super) struct Resets {
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// Bytes before the next head.
    skipped_bytes: usize,
    newest_stream: u32,
    /// When the resets so far will have been forgiven.
    forgiven_at: Instant,
}

impl Resets {
    pub(super) fn new() -> Self {
        Self {
            head: [0; HEAD_BYTES],
            head_bytes: 0,
            skipped_bytes: PREFACE_BYTES,
            newest_stream: 0,
            forgiven_at: Instant::now(),
        }
    }

    /// Takes the bytes of one read. A call counts if they both open and reset it.
    pub(super) fn check(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let (newest_seen, mut count) = (self.newest_stream, 0);
        while let Some((kind, stream)) = self.next_head(&mut bytes) {
            match kind {
                HEADERS => self.newest_stream = self.newest_stream.max(stream),
                RST_STREAM if stream > newest_seen => count += 1,
                _ => {}
            }
        }
        if count == 0 {
            return Ok(());
        }
        let (now, each) = (Instant::now(), Duration::from_secs(1) / UNSEEN_RESETS_PER_SECOND);
        self.forgiven_at = self.forgiven_at.max(now) + each * count;
        if self.forgiven_at > now + each * UNSEEN_RESETS_MAX {
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "too many resets"));
        }
        Ok(())
    }

    /// The kind and the stream of the next frame whose head ends in `bytes`.
    fn next_head(&mut self, bytes: &mut &[u8]) -> Option<(u8, u32)> {
        let skipped = bytes.split_off(..self.skipped_bytes.min(bytes.len()))?;
        self.skipped_bytes -= skipped.len();
        let piece = bytes.split_off(..(HEAD_BYTES - self.head_bytes).min(bytes.len()))?;
        self.head[self.head_bytes..][..piece.len()].copy_from_slice(piece);
        self.head_bytes += piece.len();
        if self.head_bytes < HEAD_BYTES {
            return None;
        }
        let [high, middle, low, kind, _, stream @ ..] = self.head;
        self.head_bytes = 0;
        self.skipped_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
        // The highest bit is reserved.
        Some((kind, u32::from_be_bytes(stream) & (u32::MAX >> 1)))
    }
}
