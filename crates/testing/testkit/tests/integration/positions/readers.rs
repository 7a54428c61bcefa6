//! The readers that keep a position, on a topic of one partition: Read, HTTP's pages, and the member of a group.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::{subscribe_request, subscribe_response};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Server, cluster};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

/// One gateway's clients.
pub(crate) struct Readers {
    pub(super) runtime: Runtime,
    pub(super) client: ConsumerClient<Channel>,
    pub(super) http: SocketAddr,
}

/// The offsets that were read, and the cursor after them.
type Records = (Vec<i64>, String);

/// A member that acknowledges only when it leaves.
pub(super) struct Member<'a> {
    readers: &'a Readers,
    topic: &'a str,
    requests: mpsc::UnboundedSender<proto::SubscribeRequest>,
    responses: Streaming<proto::SubscribeResponse>,
    pub(super) warnings: Vec<String>,
}

impl Readers {
    pub(crate) fn of_server(server: &Server) -> Self {
        Self::at(server.grpc(), server.http())
    }

    pub(crate) fn of_cluster(cluster: &Cluster) -> Self {
        Self::at(cluster.grpc(1), cluster.http(Party::Gateway(1)))
    }

    fn at(grpc: SocketAddr, http: SocketAddr) -> Self {
        let runtime = Runtime::new().unwrap();
        let channel = runtime.block_on(async { thalweg_rpc::channel(&grpc.to_string()) });
        Self { runtime, client: ConsumerClient::new(channel.unwrap()), http }
    }

    /// Reads the whole topic. The cursors are those of Read and of HTTP.
    pub(crate) fn cursors_at_end(&self, topic: &str) -> [String; 2] {
        let (read, page) = (self.read(topic, "", false), self.page(topic, "earliest", 10_000));
        let (read, page) = (read.unwrap(), page.unwrap());
        assert_eq!(read.0, page.0);
        [read.1, page.1]
    }

    /// Read and HTTP go on from each cursor with exactly these offsets.
    #[track_caller]
    pub(crate) fn assert_goes_on(
        &self,
        topic: &str,
        cursors: &[String],
        offsets: impl IntoIterator<Item = i64>,
    ) {
        let expected = Vec::from_iter(offsets);
        for cursor in cursors {
            assert_eq!(self.read(topic, cursor, false).unwrap().0, expected);
            assert_eq!(self.page(topic, cursor, 10_000).unwrap().0, expected);
        }
    }

    /// Read and HTTP refuse each cursor as out of range, and say `cause`.
    #[track_caller]
    pub(crate) fn assert_refuses(&self, topic: &str, cursors: &[String], cause: &str) {
        for cursor in cursors {
            let status = self.read(topic, cursor, false).unwrap_err();
            assert_eq!(status.code(), Code::OutOfRange, "{status}");
            for said in [status.message(), &self.page(topic, cursor, 10_000).unwrap_err()] {
                assert!(said.contains(cause), "{cause:?} is not in: {said}");
            }
        }
    }

    /// With `skip_deleted`, Read goes on from each cursor with exactly these offsets, and its cursor is sound again.
    #[track_caller]
    pub(crate) fn assert_skips_to(
        &self,
        topic: &str,
        cursors: &[String],
        offsets: impl IntoIterator<Item = i64>,
    ) {
        let expected = Vec::from_iter(offsets);
        for cursor in cursors {
            let (found, next) = self.read(topic, cursor, true).unwrap();
            assert_eq!(found, expected);
            self.assert_goes_on(topic, &[next], []);
        }
    }

    /// A member of the group that has the topic's name gets exactly these offsets, and commits them. Returns its warnings.
    #[track_caller]
    pub(crate) fn group_reads(&self, topic: &str, offsets: std::ops::Range<i64>) -> String {
        let mut member = self.join(topic);
        let records = member.take(offsets.clone().count());
        assert_eq!(
            Vec::from_iter(records.iter().map(|it| it.offset)),
            Vec::from_iter(offsets.clone())
        );
        member.leave(offsets.end).join("\n")
    }

    pub(super) fn read(
        &self,
        topic: &str,
        cursor: &str,
        skip_deleted: bool,
    ) -> Result<Records, Status> {
        let request =
            with!(proto::ReadRequest { topic: topic.into(), cursor: cursor.into(), skip_deleted });
        self.runtime.block_on(async {
            let mut responses = self.client.clone().read(patient(request)).await?.into_inner();
            let (mut offsets, mut cursor) = Records::default();
            while let Some(response) = responses.message().await? {
                offsets.extend(response.records.iter().map(|record| record.offset));
                cursor = response.cursor;
            }
            Ok((offsets, cursor))
        })
    }

    /// The error is the whole body.
    pub(super) fn page(&self, topic: &str, from: &str, limit: usize) -> Result<Records, String> {
        let path = format!("/v1/topics/{topic}/records?from={from}&limit={limit}");
        let body = cluster::get(self.http, &path).unwrap();
        let page: Value = serde_json::from_str(&body).unwrap();
        let records = page["records"].as_array().ok_or(body)?;
        let offsets = records.iter().map(|record| record["offset"].as_i64().unwrap());
        Ok((offsets.collect(), page["next"].as_str().unwrap().to_owned()))
    }

    pub(super) fn join<'a>(&'a self, topic: &'a str) -> Member<'a> {
        let (requests, sent) = mpsc::unbounded_channel();
        let start =
            with!(proto::SubscribeStart { group_id: topic.into(), topics: vec![topic.into()] });
        let message = Some(subscribe_request::Message::Start(start));
        requests.send(proto::SubscribeRequest { message }).unwrap();
        let call = patient(UnboundedReceiverStream::new(sent));
        let responses = self.runtime.block_on(self.client.clone().subscribe(call));
        let responses = responses.unwrap().into_inner();
        Member { readers: self, topic, requests, responses, warnings: Vec::new() }
    }
}

impl Member<'_> {
    /// Waits for at least so many records.
    pub(super) fn take(&mut self, count: usize) -> Vec<proto::Record> {
        let mut records = Vec::new();
        while records.len() < count {
            records.extend(self.next().expect("the stream goes on"));
        }
        records
    }

    pub(super) fn finish(&self, offsets: std::ops::Range<i64>) {
        let done = |offset| proto::RecordRef { topic: self.topic.into(), partition: 0, offset };
        let records = offsets.map(done).collect();
        self.send(subscribe_request::Message::Done(proto::RecordRefs { records }));
    }

    /// Commits `end`, and returns all warnings.
    pub(super) fn leave(mut self, end: i64) -> Vec<String> {
        let position =
            proto::PartitionPosition { topic: self.topic.into(), partition: 0, offset: end };
        let partitions = vec![position];
        self.send(subscribe_request::Message::Ack(proto::PartitionPositions { partitions }));
        self.send(subscribe_request::Message::Drain(proto::Drain {}));
        while let Some(records) = self.next() {
            assert_eq!(records, []);
        }
        self.warnings
    }

    fn send(&self, message: subscribe_request::Message) {
        self.requests.send(proto::SubscribeRequest { message: Some(message) }).unwrap();
    }

    /// The records of the next response.
    fn next(&mut self) -> Option<Vec<proto::Record>> {
        let response = self.readers.runtime.block_on(self.responses.message());
        let response =
            response.unwrap_or_else(|status| panic!("{status}, after {:?}", self.warnings));
        match response?.message {
            Some(subscribe_response::Message::Records(sent)) => {
                return Some(sent.partitions.into_iter().flat_map(|it| it.records).collect());
            }
            Some(subscribe_response::Message::Warning(it)) => self.warnings.push(it.message),
            _ => {}
        }
        Some(Vec::new())
    }
}

pub(super) fn patient<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(Duration::from_secs(60));
    request
}
