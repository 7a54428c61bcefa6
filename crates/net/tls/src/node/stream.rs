//! A connection between two nodes: who the peer is, and for how long.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::sync::watch;
use tokio_rustls::TlsStream;

use super::{Clock, Loaded, Node, NodeIdentity};

/// Reads and writes fail once the peer's certificate has expired, or its CA was removed.
///
/// The reader notices that, and every connection between nodes is always being read. Writing needs no runtime, so any thread may do it.
pub struct NodeStream<IO> {
    stream: Box<TlsStream<BufReader<IO>>>,
    peer: NodeIdentity,
    /// `None` once it has ended.
    trust: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> NodeStream<IO> {
    pub(super) fn new(
        stream: TlsStream<BufReader<IO>>,
        node: &Node,
    ) -> Result<Self, rustls::Error> {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let peer = node.current().roots.verify(&chain, (node.clock)())?.identity;
        let trust = trust(chain, peer, node.loaded.subscribe(), Arc::clone(&node.clock));
        Ok(Self { stream: Box::new(stream), peer, trust: Some(Box::pin(trust)) })
    }

    pub fn peer(&self) -> NodeIdentity {
        self.peer
    }

    fn trusted(&mut self) -> io::Result<Pin<&mut TlsStream<BufReader<IO>>>> {
        match self.trust {
            Some(_) => Ok(Pin::new(&mut *self.stream)),
            None => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the other node's certificate has expired, or its CA was removed",
            )),
        }
    }
}

/// Resolves when the node's CAs no longer accept `chain` as `peer`.
async fn trust(
    chain: Vec<CertificateDer<'static>>,
    peer: NodeIdentity,
    mut loaded: watch::Receiver<Arc<Loaded>>,
    clock: Clock,
) {
    loop {
        let roots = Arc::clone(&loaded.borrow_and_update().roots);
        let now = clock();
        let left = match roots.verify(&chain, now) {
            Ok(trust) if trust.identity == peer && now < trust.end => trust.end.duration_since(now),
            _ => return,
        };
        tokio::select! {
            () = tokio::time::sleep(left.unsigned_abs()) => {}
            Ok(()) = loaded.changed() => {}
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for NodeStream<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.trust.take_if(|trust| trust.as_mut().poll(context).is_ready());
        match ready!(self.trusted()?.poll_read(context, buffer)) {
            // A process that dies sends no `close_notify`. Messages carry their own lengths, so a truncated one is noticed.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            read => Poll::Ready(read),
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for NodeStream<IO> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.trusted()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.trusted()?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.trusted()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_shutdown(context)
    }
}

impl<IO> fmt::Debug for NodeStream<IO> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeStream").field("peer", &self.peer).finish_non_exhaustive()
    }
}
