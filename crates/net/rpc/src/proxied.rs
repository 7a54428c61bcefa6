//! TCP connections with their clients' addresses, which a listed proxy gives in a header.

use std::io;
use std::net::SocketAddr;

use futures_util::{Stream, StreamExt as _};
use thalweg_login::Policy;
use tokio::net::TcpStream;

use crate::accept::Incoming;

/// At most `waiting_max` connections wait for their header at a time. One whose header is late or malformed is closed.
pub(crate) fn with_clients(
    incoming: impl Stream<Item = io::Result<TcpStream>> + Send + 'static,
    policy: Option<Policy>,
    waiting_max: usize,
) -> Incoming<TcpStream> {
    let reads = incoming.map(move |accepted| {
        let policy = policy.clone();
        async move {
            match accepted {
                Ok(socket) => with_client(socket, policy).await.map(Ok),
                Err(error) => Some(Err(error)),
            }
        }
    });
    reads.buffer_unordered(waiting_max.max(1)).filter_map(std::future::ready).boxed()
}

async fn with_client(
    mut socket: TcpStream,
    policy: Option<Policy>,
) -> Option<(TcpStream, Option<SocketAddr>)> {
    let peer = socket.peer_addr().ok()?;
    let client = match policy {
        Some(policy) => policy.client_address(&mut socket, peer).await?,
        None => peer,
    };
    Some((socket, Some(client)))
}
