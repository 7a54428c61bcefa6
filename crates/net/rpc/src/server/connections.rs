//! Speaks HTTP/2 on admitted connections, and hands their calls to the stack (ADR 52, ADR 57).

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use futures_util::{FutureExt as _, StreamExt as _};
use h2::server::{Builder, SendResponse};
use h2::{Reason, RecvStream};
use http::Request;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::body::Body;

use super::pings::Pings;
use super::request::RequestBody;
use super::response::respond;
use super::windows::Windows;
use crate::accept::{Admitted, Arrival, Connection};
use crate::limits::{
    ENDED_STREAM_REMEMBERED, FIRST_WINDOW_BYTES, FRAME_BYTES_MAX, HEADER_LIST_READ_BYTES_MAX,
    KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, PENDING_RESETS_MAX, PROVOKED_RESETS_MAX,
    STREAMS_PER_CONNECTION_MAX,
};
use crate::link::Link;
use crate::simulation::Io;
use crate::socket::Socket;
use crate::stack::CallService;
use crate::unsent::{Budget, Chunk, Outlet};

/// The bytes of one response that may wait for the socket. It is also the most room that a stream can be seen to have.
const QUEUED_BYTES_MAX: usize = 1 << 20;

struct Serving<IO, S> {
    connection: h2::server::Connection<Socket<Connection<IO>>, Chunk>,
    arrival: Arrival,
    stack: S,
    link: Arc<Link>,
    windows: Windows,
    pings: Pings,
}

/// Serves each connection by a task of its own. After `stopped` it accepts no more, sends GOAWAY on the open ones, and waits for their ends.
/// See [`Socket::new`] for `gathers`.
pub(super) async fn serve<IO: Io>(
    incoming: Admitted<IO>,
    stack: impl CallService,
    unread: Budget,
    gathers: bool,
    stopped: impl Future<Output = ()>,
) {
    // Each connection holds a receiver.
    let (going_away, _) = watch::channel(());
    let accepting = incoming.take_until(stopped).for_each(|connection| {
        let (stack, unread) = (stack.clone(), unread.clone());
        let serving = serve_one(connection, stack, unread, gathers, going_away.subscribe());
        tokio::spawn(serving.map(|ended| {
            ended.unwrap_or_else(|error| tracing::debug!(%error, "gRPC connection failed"));
        }));
        std::future::ready(())
    });
    // The port is closed when `incoming` is dropped here.
    accepting.await;
    going_away.send_replace(());
    going_away.closed().await;
}

async fn serve_one(
    connection: Connection<impl Io>,
    stack: impl CallService,
    unread: Budget,
    gathers: bool,
    mut going_away: watch::Receiver<()>,
) -> io::Result<()> {
    let (arrival, link) = (connection.watcher.arrival(), Arc::<Link>::default());
    let handshake = builder().handshake(Socket::new(connection, Arc::clone(&link), gathers));
    let connection = timeout(KEEP_ALIVE_INTERVAL + KEEP_ALIVE_TIMEOUT, handshake).await?;
    let mut connection = connection.map_err(io::Error::other)?;
    let pings = connection.ping_pong().expect("they are taken only here");
    let (pings, windows) =
        (Pings::new(pings, Arc::clone(&link)), Windows::new(Arc::clone(&link), &unread));
    let mut serving = Serving { connection, arrival, stack, link, windows, pings };
    let mut stopped = pin!(going_away.changed().fuse());
    poll_fn(|context| {
        if stopped.as_mut().poll(context).is_ready() {
            serving.connection.graceful_shutdown();
        }
        serving.poll(context)
    })
    .await
}

impl<IO: Io, S: CallService> Serving<IO, S> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Poll::Ready(accepted) = self.connection.poll_accept(context) {
            match accepted.transpose().map_err(io::Error::other)? {
                Some((request, reply)) => self.call(request, reply),
                None => return Poll::Ready(Ok(())),
            }
        }
        if self.windows.review(&mut self.connection) {
            context.waker().wake_by_ref();
        }
        self.pings.poll_dead(context).map(|()| {
            // A client that only was frozen learns why, if its socket has room for that.
            self.connection.abrupt_shutdown(Reason::NO_ERROR);
            let _ = self.connection.poll_closed(context);
            Err(io::Error::new(io::ErrorKind::TimedOut, "the client has not answered a ping"))
        })
    }

    fn call(&mut self, request: Request<RecvStream>, reply: SendResponse<Chunk>) {
        let request = request.map(|stream| RequestBody::new(stream, Arc::clone(&self.link)));
        self.windows.add(request.body());
        // HAProxy drops a status that a reset follows closely, even one without an error.
        let kept = self.link.peer_is_haproxy.load(Relaxed).then(|| request.body().clone());
        let mut request = self.arrival.attach(request.map(Body::new));
        let (link, outlet) = (Arc::clone(&self.link), Outlet::on(Arc::clone(&self.link)));
        request.extensions_mut().insert(outlet.clone());
        let answer = self.stack.call(request);
        tokio::spawn(async move {
            respond(answer, reply, outlet, &link).await;
            if let Some(request) = kept {
                request.linger().await;
            }
        });
    }
}

/// The HTTP/2 settings that our dependencies and limits require. ADR 57 lists the library's guards.
fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        .initial_connection_window_size(2 * FIRST_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_send_buffer_size(QUEUED_BYTES_MAX)
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .max_header_list_size(HEADER_LIST_READ_BYTES_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(Some(PROVOKED_RESETS_MAX))
        .reset_stream_duration(ENDED_STREAM_REMEMBERED)
        // This guard closes a connection whose window is full of small messages. `Windows` joins such frames instead.
        .data_frame_budget(usize::MAX);
    builder
}
