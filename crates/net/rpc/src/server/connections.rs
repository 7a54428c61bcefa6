//! Speaks HTTP/2 on admitted connections, and hands their calls to the stack (ADR 52).

use std::io;
use std::pin::pin;

use futures_util::{Stream, StreamExt as _};
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::body::Body;

use crate::accept::{Arrival, Connection};
use crate::limits::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, HEADER_LIST_READ_BYTES_MAX, KEEP_ALIVE_INTERVAL,
    KEEP_ALIVE_TIMEOUT, PENDING_RESETS_MAX, PROVOKED_RESETS_MAX, STREAM_WINDOW_BYTES,
    STREAMS_PER_CONNECTION_MAX,
};
use crate::simulation::Io;
use crate::socket::Socket;
use crate::stack::CallService;

/// Serves each connection by a task of its own. After `stopped` it accepts no more, sends GOAWAY on the open ones, and waits for their ends.
/// See [`Socket::new`] for `gathers`.
pub(super) async fn serve<IO: Io>(
    incoming: impl Stream<Item = io::Result<Connection<IO>>>,
    stack: impl CallService,
    gathers: bool,
    stopped: impl Future<Output = ()>,
) {
    // Each connection holds a receiver.
    let (going_away, _) = watch::channel(());
    let accepting = incoming.take_until(stopped).for_each(|connection| {
        if let Ok(connection) = connection {
            let (arrival, socket) = (connection.arrival(), Socket::new(connection, gathers));
            tokio::spawn(serve_one(socket, arrival, stack.clone(), going_away.subscribe()));
        }
        std::future::ready(())
    });
    // The port is closed when `incoming` is dropped here.
    accepting.await;
    going_away.send_replace(());
    going_away.closed().await;
}

async fn serve_one(
    socket: Socket<impl Io>,
    arrival: Arrival,
    stack: impl CallService,
    mut going_away: watch::Receiver<()>,
) {
    // Only this task takes the lock. It spares each call a clone of the stack.
    let stack = Mutex::new(stack);
    let call =
        move |request: Request<Incoming>| stack.lock().call(arrival.attach(request.map(Body::new)));
    let mut connection = pin!(builder().serve_connection(TokioIo::new(socket), service_fn(call)));
    let ended = tokio::select! {
        biased;
        _ = going_away.changed() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
        ended = &mut connection => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "gRPC connection failed");
    }
}

/// The HTTP/2 settings that our dependencies and limits require.
fn builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        // No gRPC client reads it, and its length on the wire would make simulations differ.
        .auto_date_header(false)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .max_header_list_size(HEADER_LIST_READ_BYTES_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(PROVOKED_RESETS_MAX)
        .keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    builder
}
