//! Read: a whole topic, from a start or a cursor.

use std::time::Duration;

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::producer::v1 as producer;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::edge::rig::{Responses, Rig, assert_refused, from, record, records_to};
use crate::edge::subscribing::produce;
use crate::nodes::PATIENCE;
use proto::consumer_client::ConsumerClient;

pub(crate) struct Read {
    responses: Responses<proto::ReadResponse>,
    /// Of the last response.
    pub(crate) cursor: String,
    has_caught_up: bool,
}

pub(crate) fn orders() -> proto::ReadRequest {
    proto::ReadRequest { topic: "orders".to_owned(), ..Default::default() }
}

fn after(cursor: &str) -> proto::ReadRequest {
    proto::ReadRequest { cursor: cursor.to_owned(), ..orders() }
}

impl Read {
    pub(crate) async fn open(channel: &Channel, request: proto::ReadRequest) -> Self {
        let responses = ConsumerClient::new(channel.clone()).read(request).await;
        Self { responses: Responses(responses), cursor: String::new(), has_caught_up: false }
    }

    /// The records of one response, each as its partition and value, such as `0a`.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<String>>, Status> {
        let response = timeout(PATIENCE, self.responses.message()).await.expect("in time")?;
        let Some(proto::ReadResponse { records, cursor, caught_up, .. }) = response else {
            return Ok(None);
        };
        assert!(!cursor.is_empty());
        (self.cursor, self.has_caught_up) = (cursor, caught_up);
        let text = |it: proto::Record| {
            format!("{}{}", it.partition, String::from_utf8_lossy(&it.value.unwrap()))
        };
        Ok(Some(records.into_iter().map(text).collect()))
    }

    pub(crate) async fn next_records(&mut self) -> Vec<String> {
        loop {
            match self.next().await.unwrap().expect("no end") {
                records if records.is_empty() => {}
                records => return records,
            }
        }
    }

    /// By partition, and in each as they came.
    pub(crate) async fn rest(&mut self) -> Result<Vec<String>, Status> {
        let mut all = Vec::new();
        while let Some(records) = self.next().await? {
            all.extend(records);
        }
        all.sort_by_key(|text| text.chars().next());
        Ok(all)
    }
}

/// The records, and the last cursor.
async fn read(rig: &Rig, request: proto::ReadRequest) -> (Vec<String>, String) {
    let mut read = Read::open(&rig.channel, request).await;
    (read.rest().await.unwrap(), read.cursor)
}

async fn refusal(rig: &Rig, request: proto::ReadRequest) -> Error {
    Read::open(&rig.channel, request).await.rest().await.unwrap_err().into()
}

async fn grow(rig: &Rig, partition_count: u32) {
    let topic = "orders".to_owned();
    let topics = vec![admin::NewPartitions { topic, partition_count, ..Default::default() }];
    let request = admin::CreatePartitionsRequest { topics, ..Default::default() };
    rig.admin().create_partitions(request).await.unwrap();
}

#[tokio::test]
async fn a_topic_is_read_to_the_end_that_it_had_and_goes_on_from_any_cursor() {
    let rig = Rig::start(&[("orders", 3)]).await;
    let (none, empty) = read(&rig, orders()).await;
    assert!(none.is_empty() && !empty.is_empty());
    produce(&rig, 0, &["a", "b"]).await;
    produce(&rig, 2, &["c"]).await;
    produce(&rig, 2, &["d"]).await;
    let all = ["0a", "0b", "2c", "2d"];
    assert_eq!(read(&rig, after(&empty)).await.0, all);

    let mut stream =
        Read::open(&rig.channel, proto::ReadRequest { max_bytes: 1, ..orders() }).await;
    let mut seen = Vec::new();
    while let Some(records) = stream.next().await.unwrap() {
        assert!(records.len() <= 1);
        seen.extend(records);
        let mut whole = [seen.clone(), read(&rig, after(&stream.cursor)).await.0].concat();
        whole.sort();
        assert_eq!(whole, all, "after {seen:?}");
    }
    assert_eq!(seen.len(), 4);

    grow(&rig, 4).await;
    produce(&rig, 3, &["e"]).await;
    let start = proto::OffsetSpec::Latest.into();
    assert_eq!(read(&rig, proto::ReadRequest { start, ..after(&stream.cursor) }).await.0, ["3e"]);
    assert_eq!(
        read(&rig, after("0:1,1:0,2:2")).await.0,
        ["0b", "3e"],
        "a cursor as people write it"
    );
    assert_eq!(
        read(&rig, proto::ReadRequest { partitions: vec![2, 2], ..orders() }).await.0,
        all[2..]
    );
}

#[tokio::test]
async fn records_that_come_during_a_read_are_left_to_the_next() {
    let rig = Rig::start(&[("orders", 1)]).await;
    // These are more than the connection's windows take, so the gateway cannot read ahead to the end.
    let large = "x".repeat(900_000);
    for _ in 0..24 {
        produce(&rig, 0, &[&large]).await;
    }
    let mut stream = Read::open(&rig.channel, orders()).await;
    assert_eq!(stream.next().await.unwrap(), Some(Vec::new()));
    produce(&rig, 0, &["late"]).await;
    assert_eq!(stream.rest().await.unwrap().len(), 24);
    assert_eq!(read(&rig, after(&stream.cursor)).await.0, ["0late"]);
}

#[tokio::test]
async fn a_read_starts_at_a_time_and_every_call_says_each_records_partition() {
    let rig = Rig::start(&[("orders", 2)]).await;
    for (partition, time_ms, value) in [(0, 100, "a"), (1, 100, "b"), (1, 200, "c")] {
        let timed = producer::Record { timestamp_ms: Some(time_ms), ..record(None, value) };
        let request = records_to("orders", vec![timed]);
        rig.produce(producer::ProduceRequest { partition: Some(partition), ..request }).await;
    }
    let start = proto::OffsetSpec::Timestamp.into();
    assert_eq!(
        read(&rig, proto::ReadRequest { start, timestamp_ms: 150, ..orders() }).await.0,
        ["1c"]
    );

    let fetch =
        proto::FetchRequest { partitions: vec![from("orders", 1, 0)], ..Default::default() };
    let fetched = rig.consumer().fetch(fetch).await.unwrap().into_inner();
    assert_eq!(fetched.partitions[0].records[0].partition, 1);
    let search = proto::SearchRequest { topic: "orders".to_owned(), ..Default::default() };
    let found = rig.consumer().search(search).await.unwrap().into_inner().records;
    assert_eq!(found.iter().map(|it| it.record.as_ref().unwrap().partition).sum::<i32>(), 2);
}

#[tokio::test]
async fn a_follower_gets_new_records_and_added_partitions_until_its_gateway_stops() {
    let rig = Rig::start(&[("orders", 1)]).await;
    produce(&rig, 0, &["old"]).await;
    let start = proto::OffsetSpec::Latest.into();
    let request = proto::ReadRequest { start, follow: true, ..orders() };
    let mut stream = Read::open(&rig.channel, request).await;
    assert_eq!(stream.next().await.unwrap(), Some(Vec::new()));
    let first = stream.cursor.clone();
    produce(&rig, 0, &["a"]).await;
    assert_eq!(stream.next_records().await, ["0a"]);
    grow(&rig, 2).await;
    produce(&rig, 1, &["b"]).await;
    assert_eq!(stream.next_records().await, ["1b"]);
    assert_eq!(read(&rig, after(&first)).await.0, ["0a", "1b"]);
    let (_, ended) = tokio::join!(rig.gateway.shutdown(), stream.rest());
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_follower_says_when_it_has_sent_what_the_topic_had_and_a_filter_moves_its_cursor() {
    let rig = Rig::start(&[("orders", 2)]).await;
    produce(&rig, 0, &["tea", "milk", "tea"]).await;
    produce(&rig, 1, &["milk", "tea", "milk"]).await;
    let filter = Some(proto::RecordFilter { contains: "tea".to_owned(), ..Default::default() });
    let request = proto::ReadRequest { filter, follow: true, max_bytes: 1, ..orders() };
    let (mut stream, mut seen) = (Read::open(&rig.channel, request).await, Vec::new());
    while !stream.has_caught_up {
        seen.extend(stream.next().await.unwrap().unwrap());
    }
    seen.sort();
    assert_eq!(seen, ["0tea", "0tea", "1tea"]);
    assert!(read(&rig, after(&stream.cursor)).await.0.is_empty());
    produce(&rig, 1, &["milk", "tea"]).await;
    assert_eq!(
        (stream.next_records().await, stream.has_caught_up),
        (vec!["1tea".to_owned()], true)
    );

    let filter =
        Some(proto::RecordFilter { expression: "value.".to_owned(), ..Default::default() });
    assert_refused(
        &refusal(&rig, proto::ReadRequest { filter, ..orders() }).await,
        ErrorCode::InvalidRequest,
    );
}

#[tokio::test]
async fn a_bad_request_or_cursor_is_refused_with_its_reason() {
    let rig = Rig::start(&[("orders", 2), ("other", 2)]).await;
    produce(&rig, 0, &["a"]).await;
    let (_, cursor) = read(&rig, orders()).await;
    let other = proto::ReadRequest { topic: "other".to_owned(), ..after(&cursor) };
    let start = |spec: proto::OffsetSpec, timestamp_ms| proto::ReadRequest {
        start: spec.into(),
        timestamp_ms,
        ..orders()
    };
    for (request, reason) in [
        (after(&cursor[..cursor.len() - 1]), "damaged"),
        (after(&format!("{cursor}A")), "damaged"),
        (after("yesterday"), "neither"),
        (after("0:-1"), "neither"),
        (after("0:0,2:0"), "no partition 2"),
        (after("0:0,0:1"), "partition 0 twice"),
        (other, "another topic"),
        (start(proto::OffsetSpec::Earliest, 5), "timestamp_ms"),
        (start(proto::OffsetSpec::Timestamp, -5), "negative"),
        (start(proto::OffsetSpec::EpochEnd, 0), "start must be"),
        (proto::ReadRequest { partitions: vec![-1], ..orders() }, "no partition -1"),
        (proto::ReadRequest { max_bytes: u32::MAX, ..orders() }, "max_bytes"),
    ] {
        let error = refusal(&rig, request).await;
        assert_refused(&error, ErrorCode::InvalidRequest);
        assert!(error.message.contains(reason) && !error.retriable, "{error}");
    }
    let absent = proto::ReadRequest { topic: "absent".to_owned(), ..orders() };
    assert_eq!(refusal(&rig, absent).await.grpc_code(), Code::NotFound);
    for follow in [false, true] {
        let error = refusal(&rig, proto::ReadRequest { follow, ..after("0:2") }).await;
        assert_refused(&error, ErrorCode::OffsetOutOfRange);
        assert!(error.message.contains("offset 2, but the log ends at 1"), "{error}");
    }

    let following = proto::ReadRequest { follow: true, ..after(&cursor) };
    let mut stream = Read::open(&rig.channel, following).await;
    stream.next().await.unwrap();
    let names = vec!["orders".to_owned()];
    rig.admin()
        .delete_topics(admin::DeleteTopicsRequest { names, ..Default::default() })
        .await
        .unwrap();
    rig.create(&[("orders", 2)]).await;
    produce(&rig, 0, &["x", "y"]).await;
    assert_eq!(stream.next().await.unwrap_err().code(), Code::NotFound);
    assert!(refusal(&rig, after(&cursor)).await.message.contains("has been deleted"));
}

#[tokio::test]
async fn a_cursor_behind_retention_fails_and_can_skip_what_is_gone() {
    let rig = Rig::start(&[("orders", 2)]).await;
    let (_, cursor) = read(&rig, orders()).await;
    for partition in 0..2 {
        produce(&rig, partition, &["a", "b", "c"]).await;
        let records = Some(admin::delete_records_request::Records::BeforeOffset(2));
        let (topic, partition) = ("orders".to_owned(), Some(partition));
        rig.admin()
            .delete_records(admin::DeleteRecordsRequest { topic, partition, records })
            .await
            .unwrap();
    }
    for follow in [false, true] {
        let error = refusal(&rig, proto::ReadRequest { follow, ..after(&cursor) }).await;
        assert_refused(&error, ErrorCode::OffsetOutOfRange);
        for said in ["2 records were deleted", "2 more in other", "skip_deleted"] {
            assert!(error.message.contains(said), "{error}");
        }
    }
    let skipping = proto::ReadRequest { skip_deleted: true, ..after(&cursor) };
    assert_eq!(read(&rig, skipping).await.0, ["0c", "1c"]);
    assert_eq!(read(&rig, orders()).await.0, ["0c", "1c"]);
}

#[tokio::test]
async fn a_cursor_notices_deleted_records_of_a_partition_that_was_added_later() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let (_, cursor) = read(&rig, orders()).await;
    grow(&rig, 2).await;
    produce(&rig, 1, &["a", "b", "c"]).await;
    let records = Some(admin::delete_records_request::Records::BeforeOffset(2));
    let (topic, partition) = ("orders".to_owned(), Some(1));
    rig.admin()
        .delete_records(admin::DeleteRecordsRequest { topic, partition, records })
        .await
        .unwrap();
    for follow in [false, true] {
        let error = refusal(&rig, proto::ReadRequest { follow, ..after(&cursor) }).await;
        assert!(error.message.contains("2 records were deleted"), "{error}");
    }
    assert_eq!(
        read(&rig, proto::ReadRequest { skip_deleted: true, ..after(&cursor) }).await.0,
        ["1c"]
    );
    // A partition that the reader had only left out starts at its first record.
    let (_, narrow) = read(&rig, proto::ReadRequest { partitions: vec![0], ..orders() }).await;
    assert_eq!(read(&rig, after(&narrow)).await.0, ["1c"]);
}

#[tokio::test]
async fn a_read_ends_at_its_deadline() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let mut request = tonic::Request::new(proto::ReadRequest { follow: true, ..orders() });
    request.set_timeout(Duration::from_millis(500));
    let ended = async {
        let responses = Responses(rig.consumer().read(request).await);
        Read { responses, cursor: String::new(), has_caught_up: false }.rest().await
    };
    assert_eq!(Error::from(ended.await.unwrap_err()).code, ErrorCode::RequestTimedOut);
}
