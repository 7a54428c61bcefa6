//! Sends the response of one call, no faster than the client's windows and the link allow.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::Reason;
use h2::server::SendResponse;
use http::Response;
use http_body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;

use crate::link::Link;
use crate::unsent::{Chunk, Outlet, Stall};

/// While the link is the bottleneck, its streams take turns with so many bytes each.
const TURN_BYTES: usize = 16 << 10;

/// If only this much of a piece has to wait for the client, it is copied, so that the piece is freed.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// The client has cancelled the call, or the connection has ended.
struct Gone;

struct Sending<'a> {
    outlet: &'a Outlet,
    link: &'a Link,
    body: Body,
}

/// The call is dropped as soon as its client is gone.
pub(super) async fn respond(
    answer: impl Future<Output = Result<Response<Body>, !>>,
    mut reply: SendResponse<Chunk>,
    outlet: Outlet,
    link: &Link,
) {
    let Ok(response) = tokio::select! {
        biased;
        response = answer => response,
        _ = poll_fn(|context| reply.poll_reset(context)) => return,
    };
    let (head, body) = response.into_parts();
    let is_end = body.is_end_stream();
    let Ok(stream) = reply.send_response(Response::from_parts(head, ()), is_end) else { return };
    if is_end {
        return;
    }
    outlet.open(stream);
    let mut sending = Sending { outlet: &outlet, link, body };
    let (mut sent, mut stall) = (pin!(sending.send_all()), Stall::default());
    poll_fn(|context| {
        if sent.as_mut().poll(context).is_ready() || outlet.is_cancelled(context) {
            return Poll::Ready(());
        }
        ready!(stall.poll(&outlet, context));
        // A status cannot follow half a message. gRPC's libraries report this reason as RESOURCE_EXHAUSTED.
        outlet.with_stream(|stream| stream.send_reset(Reason::ENHANCE_YOUR_CALM));
        Poll::Ready(())
    })
    .await;
}

impl Sending<'_> {
    async fn send_all(&mut self) -> Result<(), Gone> {
        let ended = loop {
            match poll_fn(|context| self.poll_frame(context))
                .await
                .map(|it| it.map(Frame::into_data))
            {
                Some(Ok(Ok(data))) => self.send(data).await?,
                Some(Ok(Err(frame))) => {
                    if let Ok(trailers) = frame.into_trailers() {
                        break self.outlet.with_stream(|stream| stream.send_trailers(trailers));
                    }
                }
                Some(Err(status)) => {
                    tracing::debug!(%status, "gRPC response failed");
                    self.outlet.with_stream(|stream| stream.send_reset(Reason::INTERNAL_ERROR));
                    return Ok(());
                }
                None => {
                    let end = self.outlet.chunk(Bytes::new());
                    break self.outlet.with_stream(|stream| stream.send_data(end, true));
                }
            }
        };
        ended.map_err(|_| Gone)
    }

    fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        if frame.is_pending() {
            // This also wakes a service that waits for the client's window, whose changes wake only this task.
            self.outlet.hold(self.later_bytes());
        }
        frame
    }

    async fn send(&mut self, mut data: Bytes) -> Result<(), Gone> {
        // A slice keeps all of its piece in memory.
        let (outlet, mut held_bytes, later_bytes) = (self.outlet, data.len(), self.later_bytes());
        outlet.hold(held_bytes + later_bytes);
        while !data.is_empty() {
            let room_bytes = poll_fn(|context| {
                let room = poll_window(outlet, data.len(), context);
                if room.is_pending() && data.len() <= COPIED_BYTES_MAX.min(held_bytes / 2) {
                    (data, held_bytes) = (Bytes::copy_from_slice(&data), data.len());
                    outlet.hold(held_bytes + later_bytes);
                }
                room
            });
            let bytes = room_bytes.await?.min(data.len());
            let chunk = outlet.chunk(data.split_to(take_credit(self.link, bytes).await));
            outlet.with_stream(|stream| stream.send_data(chunk, false)).map_err(|_| Gone)?;
        }
        Ok(())
    }

    /// The rest of the present message, which the body still has.
    fn later_bytes(&self) -> usize {
        usize::try_from(self.body.size_hint().lower()).unwrap_or_default()
    }
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        self.outlet.close();
    }
}

/// Waits until the client's windows let some of these bytes through, and returns how many.
fn poll_window(
    outlet: &Outlet,
    bytes: usize,
    context: &mut Context<'_>,
) -> Poll<Result<usize, Gone>> {
    outlet.with_stream(|stream| {
        stream.reserve_capacity(bytes);
        match stream.capacity() {
            0 => stream.poll_capacity(context).map(|it| it.and_then(Result::ok).ok_or(Gone)),
            bytes => Poll::Ready(Ok(bytes)),
        }
    })
}

/// Returns how many of these bytes may be sent.
async fn take_credit(link: &Link, bytes: usize) -> usize {
    match link.credit.forget_permits(bytes) {
        0 => {
            let bytes = bytes.min(TURN_BYTES);
            // Nobody closes the semaphore.
            if let Ok(permits) = link.credit.acquire_many(bytes as u32).await {
                permits.forget();
            }
            bytes
        }
        bytes => bytes,
    }
}
