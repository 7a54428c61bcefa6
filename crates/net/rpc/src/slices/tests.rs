//! Messages in slices: cut anywhere, not copied, and broken; and calls for them.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::HeaderMap;
use http_body::{Body as _, Frame};
use thalweg_proto::internal::broker::v1 as proto;
use tonic::server::NamedService;

use super::*;
use crate::{Routes, Server, ServerOptions, channel_in_memory};

/// A body of these frames.
struct Frames(VecDeque<Result<Frame<Bytes>, Status>>);

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.0.pop_front())
    }
}

fn messages(frames: impl IntoIterator<Item = Frame<Bytes>>) -> Messages<proto::FetchedPartition> {
    let frames = Frames(frames.into_iter().map(Ok).collect());
    Messages::new(Body::new(frames), 64 * 1024)
}

fn trailers(status: &Status) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers).unwrap();
    Frame::trailers(trailers)
}

const BATCHES: u32 = 5;

fn partition(batches: &[usize]) -> proto::FetchedPartition {
    let batch = |(number, bytes): (usize, &usize)| Bytes::from(vec![number as u8; *bytes]);
    proto::FetchedPartition {
        index: 7,
        high_watermark: 1 << 40,
        log_start_offset: 3,
        batches: batches.iter().enumerate().map(batch).collect(),
        ..Default::default()
    }
}

fn sliced(mut partition: proto::FetchedPartition) -> Slices {
    let mut slices = Slices::default();
    let batches = std::mem::take(&mut partition.batches);
    slices.put_message(&partition);
    for batch in batches {
        slices.put_bytes(BATCHES, batch);
    }
    slices
}

/// The frames of a response as its connection would take them.
async fn frames(response: Response<Body>) -> Vec<Frame<Bytes>> {
    let mut body = response.into_body();
    let mut frames = Vec::new();
    while let Some(frame) = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
        frames.push(frame.unwrap());
    }
    frames
}

#[tokio::test]
async fn messages_read_the_same_however_they_are_cut() {
    let sent = [partition(&[10, 9_000, 0, 20_000]), partition(&[]), partition(&[8_192, 8_191])];
    let slices = sent.clone().map(|message| Ok(sliced(message)));
    let frames = frames(response(futures_util::stream::iter(slices))).await;
    let wire: Vec<u8> =
        frames.into_iter().filter_map(|frame| frame.into_data().ok()).flatten().collect();
    for frame_bytes in [1, 6, 500, 8_192, wire.len()] {
        let frames = wire.chunks(frame_bytes).map(|data| Frame::data(Bytes::copy_from_slice(data)));
        let mut messages = messages(frames.chain([trailers(&Status::ok(""))]));
        for message in &sent {
            assert_eq!(messages.next().await.unwrap().as_ref(), Some(message), "{frame_bytes}");
        }
        assert_eq!(messages.next().await.unwrap(), None);
    }
}

#[tokio::test]
async fn large_payload_is_not_copied_on_either_side() {
    let sent = partition(&[100, 30_000, 30_000]);
    let places: Vec<_> = sent.batches.iter().map(|batch| batch.as_ptr()).collect();
    let mut outer = Slices::default();
    outer.put_nested(1, sliced(sent));
    let frames = frames(response(futures_util::stream::iter([Ok(outer)]))).await;
    let mut messages = Messages::<proto::FetchResponse>::new(
        Body::new(Frames(frames.into_iter().map(Ok).collect())),
        MESSAGE_BYTES_MAX,
    );
    let received = messages.next().await.unwrap().unwrap().partitions.remove(0).batches;
    assert_ne!(received[0].as_ptr(), places[0], "a small one is");
    assert_eq!([received[1].as_ptr(), received[2].as_ptr()], places[1..]);
}

#[tokio::test]
async fn whatever_is_not_a_whole_answer_is_an_error() {
    let data = |bytes: &[u8]| Frame::data(Bytes::copy_from_slice(bytes));
    let refused = Status::unavailable("not here");
    let cases = [
        (vec![], Code::Unknown, "no end"),
        (vec![data(&[0, 0, 0])], Code::Unknown, "half a prefix"),
        (
            vec![data(&[0, 0, 0, 0, 9, 1]), trailers(&Status::ok(""))],
            Code::Unknown,
            "half a message",
        ),
        (vec![data(&[1, 0, 0, 0, 0])], Code::Unimplemented, "compressed"),
        (vec![data(&[0, 1, 0, 0, 0])], Code::OutOfRange, "too long"),
        (vec![data(&[0, 0, 0, 0, 2, 0xff, 0xff])], Code::Internal, "no protobuf"),
        (vec![trailers(&refused)], Code::Unavailable, "refused"),
    ];
    for (frames, code, what) in cases {
        assert_eq!(messages(frames).next().await.unwrap_err().code(), code, "{what}");
    }
    let failed = futures_util::stream::iter([Ok(sliced(partition(&[1]))), Err(refused)]);
    let mut messages = messages(frames(response(failed)).await);
    assert!(messages.next().await.unwrap().is_some());
    assert_eq!(messages.next().await.unwrap_err().message(), "not here");
}

/// Answers how many partitions it was asked for.
#[derive(Clone)]
struct Counting;

impl NamedService for Counting {
    const NAME: &'static str = "test.Counting";
}

impl tower::Service<Request<Body>> for Counting {
    type Response = Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(async move {
            let answer = read_request::<proto::FetchRequest>(request).await.map(|wanted| {
                let index = u32::try_from(wanted.partitions.len()).unwrap();
                sliced(proto::FetchedPartition { index, ..Default::default() })
            });
            Ok(response(futures_util::stream::iter([answer])))
        })
    }
}

#[tokio::test]
async fn requests_of_every_size_arrive_whole() {
    let (_server, connector) =
        Server::new(ServerOptions::default()).serve_in_memory(Routes::new().with(Counting));
    let channel = channel_in_memory(connector);
    // The largest ones fill several frames.
    for count in [0, 1, 100, 1_000, 100_000] {
        let wanted = proto::FetchPartition { topic: "orders".to_owned(), ..Default::default() };
        let partitions = vec![wanted; count];
        let request = proto::FetchRequest { partitions, ..Default::default() };
        let path = "/test.Counting/Count";
        let mut answer =
            call::<proto::FetchedPartition>(channel.clone(), path, &request).await.unwrap();
        let counted = answer.next().await.unwrap().unwrap();
        assert_eq!(usize::try_from(counted.index), Ok(count));
    }
}
