//! The real Kafka listener on a simulated host, with limits so low that a few clients reach them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::Backend;
use thalweg_kafka::listener::{self, ByteStream, ListenerHandle, ListenerOptions};
use thalweg_metadata_core::Endpoint;
use tokio::io::{BufReader, copy_bidirectional, duplex};
use turmoil::net::{TcpListener, TcpStream};

pub(super) const PORT: u16 = 9092;

/// The smallest budget that the listener accepts: room for two padded requests.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// A fetch response of a reader that is behind exceeds both.
const UNSENT_BYTES_MAX: usize = 4 << 10;
const SOCKET_BUFFER_BYTES: usize = 8 << 10;

/// Fewer than a producer sends at a time.
const IN_FLIGHT_MAX: usize = 2;

/// For stalled clients, and for requests in progress at a shutdown.
const PATIENCE: Duration = Duration::from_secs(1);

pub(crate) fn endpoint(host: &str) -> Endpoint {
    Endpoint { listener: Endpoint::KAFKA.to_owned(), host: host.to_owned(), port: PORT }
}

/// Listens on the running host.
pub(crate) async fn serve(backend: impl Backend) -> io::Result<ListenerHandle> {
    let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, PORT));
    let bound = TcpListener::bind(address).await?;
    let incoming = futures_util::stream::unfold(bound, |bound| async move {
        let (stream, peer) = bound.accept().await.expect("a simulated accept does not fail");
        Some(((with_socket_buffer(stream), peer), bound))
    });
    let options = ListenerOptions {
        frame_bytes_max: REQUEST_BYTES_MAX,
        request_bytes_max: REQUEST_BYTES_MAX,
        unsent_bytes_max: UNSENT_BYTES_MAX,
        in_flight_max: IN_FLIGHT_MAX,
        stall_timeout: PATIENCE,
        drain_timeout: PATIENCE,
        ..ListenerOptions::new(address)
    };
    Ok(listener::start_local(options, Arc::new(backend), incoming))
}

/// Turmoil takes a write of any size at once. A small pipe in front of it makes large writes partial, as a kernel does.
fn with_socket_buffer(mut stream: TcpStream) -> impl ByteStream {
    let (inner, mut outer) = duplex(SOCKET_BUFFER_BYTES);
    tokio::spawn(async move { copy_bidirectional(&mut stream, &mut outer).await });
    BufReader::new(inner)
}
