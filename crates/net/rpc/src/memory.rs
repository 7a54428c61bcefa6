//! A listener that is not on the network: services in one process talk over pipes, with the same code on both sides.

use std::io;

use futures_util::{Stream, StreamExt as _, stream};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

use crate::limits::MEMORY_PIPE_BYTES;

/// Connections opened but not yet accepted. The accept loop does nothing else, so a few are plenty.
const BACKLOG_MAX: usize = 16;

/// The calling side: opens connections to one server. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MemoryConnector(mpsc::Sender<DuplexStream>);

/// A new listener, with the stream of its connections. That ends when no connector is left.
pub(crate) fn memory_listener() -> (MemoryConnector, impl Stream<Item = io::Result<DuplexStream>>) {
    let (sender, mut receiver) = mpsc::channel(BACKLOG_MAX);
    (MemoryConnector(sender), stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok))
}

impl MemoryConnector {
    /// Opens a connection; an error when the server is gone.
    pub async fn connect(&self) -> io::Result<DuplexStream> {
        let (near, far) = tokio::io::duplex(MEMORY_PIPE_BYTES);
        match self.0.send(far).await {
            Ok(()) => Ok(near),
            Err(_) => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }
}
