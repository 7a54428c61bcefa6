//! An accepted TLS connection: who its client is, and how it ends.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use jiff::Timestamp;
use thalweg_types::{Identity, Proof};
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::time::Sleep;
use tokio_rustls::server::TlsStream;

use crate::certificate::Summary;

/// Reads and writes fail once the client's certificate has expired.
pub struct ServerStream<IO: AsyncRead + AsyncWrite + Unpin> {
    stream: Box<TlsStream<BufReader<IO>>>,
    identity: Identity,
    /// `None` for an anonymous client.
    expiry: Option<Pin<Box<Sleep>>>,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> ServerStream<IO> {
    /// `None` if the client's certificate cannot be read.
    pub(crate) fn new(stream: TlsStream<BufReader<IO>>) -> Option<Self> {
        let (identity, expiry) = match stream.get_ref().1.peer_certificates() {
            Some([certificate, ..]) => {
                let Summary { subject, not_after, .. } = Summary::of(certificate)?;
                let left = not_after.duration_since(Timestamp::now()).try_into();
                let expiry = Box::pin(tokio::time::sleep(left.unwrap_or_default()));
                let end = Some(thalweg_types::Timestamp(not_after.as_millisecond()));
                (
                    Identity { proof: Proof::Certificate, end, ..Identity::user(&subject) },
                    Some(expiry),
                )
            }
            _ => (Identity::anonymous(), None),
        };
        Some(Self { stream: Box::new(stream), identity, expiry })
    }

    /// The subject of the client's certificate, or anonymous without one.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The connection that it runs on.
    pub fn transport(&self) -> &IO {
        self.stream.get_ref().0.get_ref()
    }

    /// A writer does not poll the timer, which would take the reader's place in it.
    fn writer(&mut self) -> io::Result<Pin<&mut TlsStream<BufReader<IO>>>> {
        match &self.expiry {
            Some(expiry) if expiry.is_elapsed() => Err(expired()),
            _ => Ok(Pin::new(&mut self.stream)),
        }
    }
}

fn expired() -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, "the client's certificate has expired")
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncBufRead for ServerStream<IO> {
    fn poll_fill_buf(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<&[u8]>> {
        let this = self.get_mut();
        if this.expiry.as_mut().is_some_and(|expiry| expiry.as_mut().poll(context).is_ready()) {
            return Poll::Ready(Err(expired()));
        }
        match ready!(Pin::new(&mut *this.stream).poll_fill_buf(context)) {
            // Many clients close without a `close_notify`, and their last requests still count. Messages carry their own lengths, so a
            // truncated one is noticed.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(&[])),
            filled => Poll::Ready(filled),
        }
    }

    fn consume(mut self: Pin<&mut Self>, bytes: usize) {
        Pin::new(&mut *self.stream).consume(bytes);
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for ServerStream<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = ready!(self.as_mut().poll_fill_buf(context))?;
        let bytes = filled.len().min(buffer.remaining());
        buffer.put_slice(&filled[..bytes]);
        self.consume(bytes);
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ServerStream<IO> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer()?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_shutdown(context)
    }
}

/// Sends a `close_notify` if the socket has room for it. Clients report a close without one as an error.
impl<IO: AsyncRead + AsyncWrite + Unpin> Drop for ServerStream<IO> {
    fn drop(&mut self) {
        let _ = Pin::new(&mut *self.stream).poll_shutdown(&mut Context::from_waker(Waker::noop()));
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> fmt::Debug for ServerStream<IO> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerStream").field("identity", &self.identity).finish_non_exhaustive()
    }
}
