//! Gathers the writes of a busy connection, so that they share a system call and wake the peer once.
//!
//! The HTTP/2 library writes and flushes each response as soon as it is ready, and a large one in frames of 16 KiB. Here a write that closely
//! follows another waits for the task's next turn. Only tasks that are ready already run before that, so there is no timer.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::AsyncWrite;
use tokio::time::Instant;

/// A connection is busy for this long after a write. The responses of a lone caller are further apart, and so never wait.
pub(super) const BUSY_TIME: Duration = Duration::from_micros(100);

pub(super) const BYTES_MAX: usize = 256 * 1024;

/// A larger write is not worth a copy.
pub(super) const COPIED_BYTES_MAX: usize = 64 * 1024;

pub(super) struct Outbox {
    is_enabled: bool,
    /// An idle connection holds no memory here.
    gathered: Vec<u8>,
    sent_bytes: usize,
    /// The task has begun a turn since the first of these bytes came.
    is_due: bool,
    busy_until: Instant,
}

impl Outbox {
    pub(super) fn new(is_enabled: bool) -> Self {
        let busy_until = Instant::now();
        Self { is_enabled, gathered: Vec::new(), sent_bytes: 0, is_due: false, busy_until }
    }

    pub(super) fn begin_turn(&mut self) {
        self.is_due = !self.gathered.is_empty();
    }

    pub(super) fn poll_write(
        &mut self,
        mut io: Pin<&mut impl AsyncWrite>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let is_copied = self.is_enabled && bytes <= COPIED_BYTES_MAX;
        if !is_copied || self.gathered.len() + bytes > BYTES_MAX {
            ready!(self.poll_send(io.as_mut(), context))?;
        }
        if !is_copied || (self.gathered.is_empty() && Instant::now() >= self.busy_until) {
            let written = ready!(io.poll_write_vectored(context, slices));
            self.busy_until = Instant::now() + BUSY_TIME;
            return Poll::Ready(written);
        }
        if self.gathered.is_empty() {
            // This is room for a whole run of full frames, and little for small responses.
            self.gathered.reserve_exact((16 * bytes).min(BYTES_MAX));
        }
        slices.iter().for_each(|slice| self.gathered.extend_from_slice(slice));
        Poll::Ready(Ok(bytes))
    }

    /// Whether a flush is left to the task's next turn. If so, that turn has been asked for.
    pub(super) fn postpones(&self, context: &Context<'_>) -> bool {
        let postpones = !self.gathered.is_empty() && !self.is_due;
        if postpones {
            context.waker().wake_by_ref();
        }
        postpones
    }

    pub(super) fn poll_send(
        &mut self,
        mut io: Pin<&mut impl AsyncWrite>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if self.gathered.is_empty() {
            return Poll::Ready(Ok(()));
        }
        // From here on only the socket's readiness wakes the task, or a full socket would make it spin.
        self.is_due = true;
        while self.sent_bytes < self.gathered.len() {
            match ready!(io.as_mut().poll_write(context, &self.gathered[self.sent_bytes..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.sent_bytes += bytes,
            }
        }
        (self.gathered, self.sent_bytes, self.is_due) = (Vec::new(), 0, false);
        self.busy_until = Instant::now() + BUSY_TIME;
        Poll::Ready(Ok(()))
    }
}
