//! Ends a connection whose client keeps cancelling calls that the server has had no time to see (CVE-2023-44487).
//!
//! The HTTP/2 library limits only how many such calls wait at a time. That limit must allow for a pause of the server, so a flood that the
//! server keeps up with would never reach it. This limits their rate.

use std::io;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{UNSEEN_RESETS_MAX, UNSEEN_RESETS_PER_SECOND};

/// A call counts if the bytes of one read both open and reset it.
pub(super) struct Resets {
    newest_stream: u32,
    /// The same before the present read.
    newest_seen: u32,
    /// Of the present read.
    count: u32,
    /// When the resets so far will have been forgiven.
    forgiven_at: Instant,
}

impl Resets {
    pub(super) fn new() -> Self {
        Self { newest_stream: 0, newest_seen: 0, count: 0, forgiven_at: Instant::now() }
    }

    pub(super) fn opened(&mut self, stream: u32) {
        self.newest_stream = self.newest_stream.max(stream);
    }

    pub(super) fn cancelled(&mut self, stream: u32) {
        self.count += u32::from(stream > self.newest_seen);
    }

    pub(super) fn end_read(&mut self) -> io::Result<()> {
        self.newest_seen = self.newest_stream;
        let count = std::mem::take(&mut self.count);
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
}
