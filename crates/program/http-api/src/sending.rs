//! Hands a response to its connection chunk by chunk, and counts the rest among the gateway's unsent responses.
//!
//! The HTTP library tells nothing about its socket. But it drops a chunk once that is written, and that shows whether the client reads.

use std::future::poll_fn;
use std::io;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _};
use thalweg_rpc::unsent::Stall;
use tokio::sync::oneshot;

use crate::limits::{Holding, RequestPermit};

const CHUNK_BYTES: usize = 32 << 10;

struct Sending {
    place: RequestPermit,
    pieces: BoxStream<'static, Vec<u8>>,
    rest: Bytes,
    /// Is closed when the last chunk has been written. With that chunk's size.
    written: Option<(oneshot::Receiver<()>, usize)>,
    stall: Stall,
}

/// The body of a response that is made whole.
pub(crate) fn whole(place: RequestPermit, bytes: Vec<u8>) -> Body {
    place.outlet.hold(bytes.len());
    if bytes.len() <= CHUNK_BYTES {
        return Bytes::from_owner(Holding { bytes, _held: place }).into();
    }
    pieces(place, stream::iter([bytes]))
}

/// The next piece is asked for only when the last one has been written.
pub(crate) fn pieces(
    place: RequestPermit,
    pieces: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> Body {
    let (pieces, rest, stall) = (pieces.boxed(), Bytes::new(), Stall::default());
    let sending = Sending { place, pieces, rest, written: None, stall };
    Body::from_stream(stream::try_unfold(sending, async |mut sending| {
        Ok::<_, io::Error>(sending.next().await?.map(|chunk| (chunk, sending)))
    }))
}

impl Sending {
    /// An error closes the connection.
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let outlet = &self.place.outlet;
        if let Some((written, bytes)) = self.written.take() {
            tokio::select! {
                biased;
                _ = written => outlet.note_sent(bytes),
                () = poll_fn(|context| self.stall.poll(outlet, context)) => {
                    return Err(io::Error::other("the client reads nothing, and others need its memory"));
                }
            }
            if self.rest.is_empty() {
                outlet.hold(0);
            }
        }
        while self.rest.is_empty() {
            let Some(mut piece) = self.pieces.next().await else { return Ok(None) };
            piece.shrink_to_fit();
            outlet.hold(piece.len());
            self.rest = piece.into();
        }
        // It is a copy, because the library keeps the last chunk after it has dropped the body.
        let bytes = self.rest.split_to(self.rest.len().min(CHUNK_BYTES)).to_vec();
        if self.rest.is_empty() {
            self.rest = Bytes::new();
            outlet.hold(bytes.len());
        }
        let (sender, written) = oneshot::channel();
        self.written = Some((written, bytes.len()));
        Ok(Some(Bytes::from_owner(Holding { bytes, _held: (sender, outlet.clone()) })))
    }
}
