//! The requests of an append stream, as frames.

use std::task::{Context, Poll};

use futures_util::{Stream, StreamExt as _};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::REQUEST_BYTES_MAX;
use thalweg_rpc::slices::Slices;

/// The method whose job the frames do.
pub const PATH: &str = "/thalweg.internal.broker.v1.Broker/Append";

/// A frame of this size takes no further request, because the broker begins only when it has all of a frame.
const FULL_FRAME_BYTES: usize = 256 * 1024;

/// One that is nearly full, and the largest request with its tag and length.
pub const FRAME_BYTES_MAX: usize = FULL_FRAME_BYTES + REQUEST_BYTES_MAX + 16;

/// An `AppendFrame` of the requests that are ready. Large batches are not copied. `requests` must be fused.
pub(crate) fn poll_frame(
    requests: &mut (impl Stream<Item = proto::AppendRequest> + Unpin),
    context: &mut Context<'_>,
) -> Poll<Option<Slices>> {
    const REQUESTS: u32 = 1;
    const BATCH: u32 = 3;
    let mut frame = Slices::default();
    while frame.len() < FULL_FRAME_BYTES {
        let mut request = match requests.poll_next_unpin(context) {
            Poll::Ready(Some(request)) => request,
            nothing if frame.is_empty() => return nothing.map(|_| None),
            _ => break,
        };
        let (batch, mut sliced) = (std::mem::take(&mut request.batch), Slices::default());
        sliced.put_message(&request);
        sliced.put_bytes(BATCH, batch);
        frame.put_nested(REQUESTS, sliced);
    }
    Poll::Ready(Some(frame))
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use bytes::Bytes;
    use futures_util::stream;
    use prost::Message as _;

    use super::*;

    #[test]
    fn requests_that_are_ready_share_a_frame_until_it_is_full() {
        let request = |bytes: usize| proto::AppendRequest {
            topic: "orders".to_owned(),
            batch: Bytes::from(vec![7; bytes]),
            round: bytes as u64,
            ..Default::default()
        };
        let all = [10, 0, FULL_FRAME_BYTES, 20].map(request);
        let mut requests = stream::iter(all.clone()).chain(stream::pending());
        let mut next = || {
            let frame = poll_frame(&mut requests, &mut Context::from_waker(Waker::noop()));
            let message = frame.map(|frame| frame.unwrap().framed(0).concat().split_off(5));
            message.map(|message| proto::AppendFrame::decode(&message[..]).unwrap().requests)
        };
        assert_eq!(next(), Poll::Ready(all[..3].to_vec()));
        assert_eq!(next(), Poll::Ready(all[3..].to_vec()));
        assert_eq!(next(), Poll::Pending);
    }
}
