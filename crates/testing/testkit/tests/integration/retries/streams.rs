//! The three kinds of streams that deliver records.

use std::net::SocketAddr;
use std::time::Duration;

use thalweg_proto::consumer::v1 as c;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::queue::v1 as q;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct Stream<Q, A> {
    requests: mpsc::UnboundedSender<Q>,
    responses: Streaming<A>,
}

pub(crate) type Reader = Stream<c::FetchStreamRequest, c::FetchStreamResponse>;
pub(crate) type Member = Stream<c::SubscribeRequest, c::SubscribeResponse>;
pub(crate) type Worker = Stream<q::ReceiveRequest, q::ReceiveResponse>;

pub(crate) fn connect(address: SocketAddr) -> Channel {
    thalweg_rpc::channel(&address.to_string()).expect("an address")
}

fn beginning_with<Q>(first: Q) -> (mpsc::UnboundedSender<Q>, UnboundedReceiverStream<Q>) {
    let (requests, sent) = mpsc::unbounded_channel();
    requests.send(first).ok();
    (requests, sent.into())
}

impl<Q, A> Stream<Q, A> {
    /// None of these streams may end well, because a program would then end too.
    pub(crate) async fn next(&mut self) -> Result<A, Status> {
        self.responses.message().await?.ok_or_else(|| Status::ok("the stream has ended"))
    }

    /// Skips messages until `pick` takes one.
    pub(crate) async fn until<T>(&mut self, pick: impl Fn(A) -> Option<T>) -> Result<T, Status> {
        loop {
            if let Some(picked) = pick(timeout(PATIENCE, self.next()).await.expect("in time")?) {
                return Ok(picked);
            }
        }
    }
}

impl Reader {
    pub(crate) async fn open(
        to: Channel,
        partitions: Vec<c::FetchPartition>,
    ) -> Result<Self, Status> {
        let start = with!(c::FetchStreamStart { partitions, credit_bytes: 1 << 40 });
        let message = Some(c::fetch_stream_request::Message::Start(start));
        let (requests, sent) = beginning_with(c::FetchStreamRequest { message });
        Ok(Self {
            requests,
            responses: ConsumerClient::new(to).fetch_stream(sent).await?.into_inner(),
        })
    }
}

pub(crate) fn subscription(group: &str, topic: &str) -> c::SubscribeStart {
    let (topics, offset_reset) = (vec![topic.into()], c::OffsetReset::Earliest.into());
    with!(c::SubscribeStart { group_id: group.into(), topics, offset_reset, paced: true })
}

impl Member {
    pub(crate) async fn open(to: Channel, start: c::SubscribeStart) -> Result<Self, Status> {
        let message = Some(c::subscribe_request::Message::Start(start));
        let (requests, sent) = beginning_with(c::SubscribeRequest { message });
        Ok(Self {
            requests,
            responses: ConsumerClient::new(to).subscribe(sent).await?.into_inner(),
        })
    }

    pub(crate) fn acknowledge(&self, part: &c::FetchedPartition) {
        let (topic, partition, offset) = (part.topic.clone(), part.partition, part.next_offset);
        let partitions = vec![c::PartitionPosition { topic, partition, offset }];
        let ack = c::subscribe_request::Message::Ack(c::PartitionPositions { partitions });
        self.requests.send(c::SubscribeRequest { message: Some(ack) }).ok();
    }
}

pub(crate) fn acceptance(token: &str) -> Vec<q::Settlement> {
    vec![with!(q::Settlement { token: token.into(), verdict: q::Verdict::Accept.into() })]
}

impl Worker {
    pub(crate) async fn open(to: Channel, group: &str, topic: &str) -> Result<Self, Status> {
        let start = with!(q::ReceiveStart { group_id: group.into(), topics: vec![topic.into()] });
        let message = Some(q::receive_request::Message::Start(start));
        let (requests, sent) = beginning_with(q::ReceiveRequest { message });
        Ok(Self { requests, responses: QueueClient::new(to).receive(sent).await?.into_inner() })
    }

    pub(crate) fn accept(&self, token: &str) {
        let settle = q::Settlements { settlements: acceptance(token) };
        let message = Some(q::receive_request::Message::Settle(settle));
        self.requests.send(q::ReceiveRequest { message }).ok();
    }
}
