//! An admitted connection as the HTTP/2 library reads and writes it.

mod outbox;
mod resets;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use outbox::Outbox;
use resets::Resets;

pub(crate) struct Socket<IO> {
    io: IO,
    resets: Resets,
    outbox: Outbox,
}

impl<IO> Socket<IO> {
    /// Only a connection of the operating system gains from `gathers`, because there each write is a system call.
    pub(crate) fn new(io: IO, gathers: bool) -> Self {
        Self { io, resets: Resets::new(), outbox: Outbox::new(gathers) }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for Socket<IO> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { io, resets, outbox } = self.get_mut();
        // Each turn of the connection's task begins with a read, and ends with a flush.
        outbox.begin_turn();
        let before = buffer.filled().len();
        ready!(Pin::new(io).poll_read(context, buffer))?;
        Poll::Ready(resets.check(&buffer.filled()[before..]))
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
