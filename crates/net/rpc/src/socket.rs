//! An admitted connection as the HTTP/2 library reads and writes it.

mod authority;
mod heads;
mod outbox;
mod resets;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::link::Link;
use heads::{Head, Heads};
use outbox::Outbox;
use resets::Resets;

pub(crate) struct Socket<IO> {
    io: IO,
    link: Arc<Link>,
    heads: Heads,
    resets: Resets,
    outbox: Outbox,
}

impl<IO> Socket<IO> {
    /// Only a connection of the operating system gains from `gathers`, because there each write is a system call.
    pub(crate) fn new(io: IO, link: Arc<Link>, gathers: bool) -> Self {
        Self { io, link, heads: Heads::new(), resets: Resets::new(), outbox: Outbox::new(gathers) }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for Socket<IO> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { io, link, heads, resets, outbox } = self.get_mut();
        // Each turn of the connection's task begins with a read, and ends with a flush.
        outbox.begin_turn();
        // The library would go on reading for as long as there are bytes, and keep each frame by itself.
        if link.has_many_frames() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(io).poll_read(context, buffer))?;
        let (mut bytes, mut data_frames) = (&mut buffer.filled_mut()[before..], 0);
        while let Some(head) = heads.next(&mut bytes) {
            match head {
                Head::Data => data_frames += 1,
                Head::Headers(stream) => resets.opened(stream),
                Head::Reset(stream) => resets.cancelled(stream),
                Head::Window(bytes) => link.set_peer_window(bytes),
                Head::Haproxy => link.peer_is_haproxy.store(true, Relaxed),
            }
        }
        link.note_read(buffer.filled().len() - before, data_frames);
        Poll::Ready(resets.end_read())
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Socket<IO> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { io, outbox, .. } = self.get_mut();
        outbox.poll_write(Pin::new(io), context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { io, outbox, .. } = self.get_mut();
        if outbox.postpones(context) {
            return Poll::Ready(Ok(()));
        }
        ready!(outbox.poll_send(Pin::new(&mut *io), context))?;
        Pin::new(io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { io, outbox, .. } = self.get_mut();
        ready!(outbox.poll_send(Pin::new(&mut *io), context))?;
        Pin::new(io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
