//! Concurrent writes that share batches at a real broker.

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::common::v1::Compression;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{CompressionType, ErrorCode};
use tokio::task::JoinHandle;

use crate::edge::numbered::{init, numbered, stored, stream};
use crate::edge::rig::{
    NOW_MS, Rig, assert_refused, batch, batch_to, from, record, records_to, values,
};
use crate::nodes::until;

/// Resolves with the offset.
fn call(rig: &Rig, request: proto::ProduceRequest) -> JoinHandle<Result<i64, Error>> {
    let mut producer = rig.producer();
    tokio::spawn(
        async move { Ok(producer.produce(request).await?.get_ref().partitions[0].base_offset) },
    )
}

fn one(record: proto::Record) -> proto::ProduceRequest {
    records_to("orders", vec![record])
}

/// Holds back the broker's answers to two writes, so that further ones wait.
async fn occupy(rig: &Rig) {
    rig.broker.answer(false);
    for _ in 0..2 {
        call(rig, one(record(Some("k"), "first")));
    }
    rig.nodes.until_batches("orders", 0, 2).await;
}

/// Lets the answers pass once the gateway has taken `count` more records.
async fn release(rig: &Rig, count: usize) {
    let line = format!("produced_records_total {}\n", count + 2);
    until(async || rig.registry.encode().unwrap().contains(&line)).await;
    rig.broker.answer(true);
}

#[tokio::test]
async fn a_hundred_calls_take_a_few_batches_and_each_finds_its_record_at_its_offset() {
    let rig = Rig::start(&[("orders", 1)]).await;
    occupy(&rig).await;
    let began = tokio::time::Instant::now();
    let own = |n: i64| proto::Record {
        timestamp_ms: Some(NOW_MS - n * n),
        ..record(None, &n.to_string())
    };
    let calls: Vec<_> = (0..100).map(|n| call(&rig, one(own(n)))).collect();
    release(&rig, 100).await;
    // Calls share a batch only if their deadlines are close.
    let batches_max = 3 + began.elapsed().as_millis() as usize / 250;
    let offsets = futures_util::future::try_join_all(calls).await.unwrap();
    assert!(rig.broker.requests::<()>("Append").len() <= batches_max);
    let request =
        consumer::FetchRequest { partitions: vec![from("orders", 0, 0)], ..Default::default() };
    let read =
        rig.consumer().fetch(request).await.unwrap().into_inner().partitions.remove(0).records;
    assert_eq!(read.len(), 102);
    for (sent, offset) in (0..).map(own).zip(offsets) {
        let found = &read[offset.unwrap() as usize];
        assert_eq!((&found.value, Some(found.timestamp_ms)), (&sent.value, sent.timestamp_ms));
    }
}

#[tokio::test]
async fn a_bad_record_fails_only_its_own_call() {
    let rig = Rig::start(&[]).await;
    let configs = [("cleanup.policy", "compact"), ("max.message.bytes", "2000")];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let name = "orders".to_owned();
    rig.create_as(vec![admin::NewTopic {
        name,
        partition_count: 1,
        configs,
        ..Default::default()
    }])
    .await;
    rig.nodes.served().await;
    occupy(&rig).await;
    let untimely = proto::Record { timestamp_ms: Some(i64::MAX), ..record(Some("k"), "bad") };
    let calls = [
        (record(None, "bad"), ErrorCode::InvalidRecord, vec![0]),
        (untimely, ErrorCode::InvalidTimestamp, vec![0]),
        (record(Some("k"), &"x".repeat(2000)), ErrorCode::MessageTooLarge, vec![]),
    ]
    .map(|(bad, code, named)| {
        (call(&rig, one(record(Some("k"), "good"))), call(&rig, one(bad)), code, named)
    });
    release(&rig, 6).await;
    for (good, bad, code, named) in calls {
        good.await.unwrap().unwrap();
        let error = bad.await.unwrap().unwrap_err();
        assert_refused(&error, code);
        assert_eq!(Vec::from_iter(error.record_errors.iter().map(|it| it.index)), named);
    }
    assert_eq!(stored(&rig, 1).await[0], ["first", "first", "good", "good", "good"]);
}

#[tokio::test]
async fn requests_that_need_their_own_batch_wait_for_no_other() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let token = init(&rig, "").await;
    occupy(&rig).await;
    let plain = || values("orders", &["own"]);
    let producer = Some(proto::ProducerSequence { producer_id: 99, ..Default::default() });
    let requests = [
        proto::ProduceRequest { expected_offset: Some(2), ..plain() },
        proto::ProduceRequest { producer, ..plain() },
        proto::ProduceRequest { compression: Compression::Lz4.into(), ..plain() },
        numbered(&token, 1, vec![record(None, "own")]),
        batch_to("orders", batch(CompressionType::None, &["own"])),
    ];
    for (count, request) in (3..).zip(requests) {
        call(&rig, request);
        rig.nodes.until_batches("orders", 0, count).await;
    }
}

#[tokio::test]
async fn a_stream_keeps_its_order_although_its_first_request_was_in_a_refused_batch() {
    let rig = Rig::start(&[("orders", 1)]).await;
    occupy(&rig).await;
    call(&rig, one(proto::Record { timestamp_ms: Some(i64::MAX), ..record(None, "bad") }));
    let requests = ["a", "b", "c"].map(|value| values("orders", &[value]));
    tokio::join!(stream(&rig, requests.into()), release(&rig, 2));
    assert_eq!(stored(&rig, 1).await[0], ["first", "first", "a", "b", "c"]);
}
