//! TCP connections with their clients' addresses, which a listed proxy gives in a header.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use thalweg_login::Policy;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tonic::transport::server::{Connected, TcpConnectInfo};

pub(crate) struct Proxied {
    socket: TcpStream,
    client: SocketAddr,
}

/// At most `waiting_max` connections wait for their header at a time. One whose header is late or malformed is closed.
pub(crate) fn with_clients(
    incoming: impl Stream<Item = io::Result<TcpStream>> + Send + 'static,
    policy: Option<Policy>,
    waiting_max: usize,
) -> BoxStream<'static, io::Result<Proxied>> {
    let reads = incoming.map(move |accepted| {
        let policy = policy.clone();
        async move {
            match accepted {
                Ok(socket) => Proxied::read(socket, policy).await.map(Ok),
                Err(error) => Some(Err(error)),
            }
        }
    });
    reads.buffer_unordered(waiting_max.max(1)).filter_map(std::future::ready).boxed()
}

impl Proxied {
    async fn read(mut socket: TcpStream, policy: Option<Policy>) -> Option<Self> {
        let peer = socket.peer_addr().ok()?;
        let client = match policy {
            Some(policy) => policy.client_address(&mut socket, peer).await?,
            None => peer,
        };
        Some(Self { socket, client })
    }
}

impl Connected for Proxied {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        TcpConnectInfo { local_addr: self.socket.local_addr().ok(), remote_addr: Some(self.client) }
    }
}

impl AsyncRead for Proxied {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for Proxied {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
