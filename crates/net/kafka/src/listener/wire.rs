//! What a connection reads from and writes to: a TCP socket, or any other byte stream, such as TLS.
//!
//! A socket is read straight into the request's buffer. Any other stream has a buffer of its own, which costs one copy.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::SockRef;
use thalweg_tls::{Acceptor, ServerStream};
use thalweg_types::Identity;
use tokio::io::{AsyncBufRead, AsyncWrite};
use tokio::net::TcpStream;

/// A connection that is not a plain TCP socket.
///
/// It must buffer reads, because the listener waits for bytes to arrive before it reserves memory for them. It may buffer writes: the
/// listener flushes. The listener closes it by dropping it.
pub trait ByteStream: AsyncBufRead + AsyncWrite + Send + Any {}

impl<T: AsyncBufRead + AsyncWrite + Send + Any> ByteStream for T {}

pub(super) enum Wire<Socket = TcpStream> {
    Plain(Socket),
    Stream(Pin<Box<dyn ByteStream>>),
}

/// A wire on its way to its event loop. No runtime polls its socket yet.
pub(super) type UnregisteredWire = Wire<std::net::TcpStream>;

impl UnregisteredWire {
    /// Registers a socket with the current runtime.
    pub(super) fn register(self) -> io::Result<Wire> {
        match self {
            Self::Plain(socket) => TcpStream::from_std(socket).map(Wire::Plain),
            Self::Stream(stream) => Ok(Wire::Stream(stream)),
        }
    }
}

impl Wire {
    /// Runs the TLS handshake, which tells who the client is. `None` if it fails.
    pub(super) async fn secure(self, tls: &Acceptor, peer: SocketAddr) -> Option<(Self, Identity)> {
        let Self::Plain(socket) = self else { return None };
        let stream = tls.accept(socket, Some(peer)).await?;
        let identity = stream.identity().clone();
        Some((Self::Stream(Box::pin(stream)), identity))
    }

    pub(super) fn local_addr(&self) -> Option<SocketAddr> {
        match self {
            Self::Plain(socket) => socket.local_addr().ok(),
            Self::Stream(_) => None,
        }
    }

    /// Keeps the kernel from accepting much more than `bytes` that we have not read.
    pub(super) fn limit_unread(&self, bytes: usize) {
        let socket = match self {
            Self::Plain(socket) => Some(socket),
            Self::Stream(stream) => {
                let stream: &dyn Any = &**stream;
                stream.downcast_ref::<ServerStream<TcpStream>>().map(ServerStream::transport)
            }
        };
        if let Some(Err(error)) = socket.map(|it| SockRef::from(it).set_recv_buffer_size(bytes)) {
            tracing::debug!(%error, "cannot limit a socket's receive buffer");
        }
    }

    /// Ready when a read may return bytes or the end of the stream.
    #[inline]
    pub(super) fn poll_read_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_read_ready(context),
            Self::Stream(stream) => stream.as_mut().poll_fill_buf(context).map_ok(|_| ()),
        }
    }
}
