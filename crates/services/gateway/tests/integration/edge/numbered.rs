//! Producers with a token, and requests that are split.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use thalweg_gateway::GatewayOptions;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::common::v1::{Compression, Header};
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::producer::v1 as proto;
use thalweg_routes::NoCoordinators;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Outcome};

use crate::edge::rig::{Rig, assert_refused, from, gateway, record, records_to, texts};
use crate::edge::subscribing;
use proto::produce_request::Payload;
use proto::produce_stream_response::Result as Answer;
use proto::producer_client::ProducerClient;

pub(super) async fn init(rig: &Rig, transactional_id: &str) -> Bytes {
    let request = proto::InitProducerRequest {
        transactional_id: transactional_id.to_owned(),
        topics: vec!["orders".to_owned()],
        ..Default::default()
    };
    rig.producer().init_producer(request).await.unwrap().into_inner().producer_token.unwrap()
}

/// Twenty records with different keys, and one without a key.
pub(super) fn keyed(token: &Bytes, number: u64) -> proto::ProduceRequest {
    let keyed = (0..20).map(|key| record(Some(&key.to_string()), &format!("{number}-{key}")));
    numbered(token, number, keyed.chain([record(None, &number.to_string())]).collect())
}

pub(super) fn numbered(
    token: &Bytes,
    number: u64,
    records: Vec<proto::Record>,
) -> proto::ProduceRequest {
    let (producer_token, request_number) = (token.clone(), number);
    proto::ProduceRequest { producer_token, request_number, ..records_to("orders", records) }
}

/// Records of 100 bytes, of which a batch of 1,000 bytes takes six.
pub(super) fn large(count: usize) -> Vec<proto::Record> {
    (0..count).map(|n| record(Some("k"), &format!("{n:0100}"))).collect()
}

pub(super) async fn with_small_batches(partition_count: u32) -> Rig {
    let rig = Rig::start(&[]).await;
    let configs = [("max.message.bytes".to_owned(), "1000".to_owned())].into();
    let name = "orders".to_owned();
    rig.create_as(vec![admin::NewTopic { name, partition_count, configs, ..Default::default() }])
        .await;
    rig
}

pub(super) async fn stored(rig: &Rig, partition_count: i32) -> Vec<Vec<String>> {
    let partitions = (0..partition_count).map(|partition| from("orders", partition, 0)).collect();
    let isolation_level = thalweg_proto::common::v1::IsolationLevel::ReadUncommitted.into();
    let request = consumer::FetchRequest { partitions, isolation_level, ..Default::default() };
    let fetched = rig.consumer().fetch(request).await.unwrap().into_inner();
    fetched.partitions.iter().map(texts).collect()
}

pub(super) async fn stream(
    rig: &Rig,
    requests: Vec<proto::ProduceRequest>,
) -> Vec<Result<proto::ProduceResponse, Error>> {
    let answers = rig.producer().produce_stream(tokio_stream::iter(requests)).await.unwrap();
    let answers = answers.into_inner().map_ok(|answer| match answer.result.unwrap() {
        Answer::Produced(produced) => Ok(produced),
        Answer::Error(error) => Err(Error::from_detail(error)),
    });
    answers.try_collect().await.unwrap()
}

/// The response that a request gets when it is repeated.
pub(super) fn as_duplicate(mut first: proto::ProduceResponse) -> proto::ProduceResponse {
    for batch in &mut first.partitions {
        assert!(!std::mem::replace(&mut batch.duplicate, true));
    }
    first
}

#[tokio::test]
async fn a_request_is_stored_once_through_any_gateway_while_partitions_are_added() {
    let rig = Rig::start(&[("orders", 2)]).await;
    let (nodes, options) = (&rig.nodes, GatewayOptions::default());
    let (_other, channel, _) =
        gateway(nodes, nodes.feed.clone(), nodes.direct.clone(), Arc::new(NoCoordinators), options)
            .await;
    let mut token = init(&rig, "").await;
    for number in 1..=12 {
        let lost = rig.produce(keyed(&token, number)).await;
        if number <= 3 {
            let partition_count = 2 + number as u32;
            let topic = "orders".to_owned();
            let topics =
                vec![admin::NewPartitions { topic, partition_count, ..Default::default() }];
            let request = admin::CreatePartitionsRequest { topics, ..Default::default() };
            rig.admin().create_partitions(request).await.unwrap();
        }
        let again = ProducerClient::new(channel.clone()).produce(keyed(&token, number)).await;
        let again = again.unwrap().into_inner();
        assert_eq!(again.partitions, as_duplicate(lost).partitions);
        token = again.producer_token;
    }
    let stored = stored(&rig, 5).await;
    assert_eq!(stored.concat().len(), 12 * 21);
    assert!(stored.iter().all(|partition| !partition.is_empty()), "all partitions are used");
}

#[tokio::test]
async fn other_records_under_a_used_number_fail_the_whole_call() {
    let rig = Rig::start(&[("orders", 3)]).await;
    let token = init(&rig, "").await;
    let first = rig.produce(keyed(&token, 1)).await;
    let changes: [fn(&mut Vec<proto::Record>); 4] = [
        |records| records[7].value = Some("other".into()),
        |records| records[7].value = None,
        |records| records[7].headers.push(Header { key: "h".to_owned(), value: None }),
        |records| records.push(records[7].clone()),
    ];
    let changed = |change: &dyn Fn(&mut Vec<proto::Record>)| {
        let mut request = keyed(&token, 1);
        let Some(Payload::Records(list)) = &mut request.payload else { unreachable!() };
        change(&mut list.records);
        request
    };
    for change in changes {
        assert!(!rig.refused(changed(&change)).await.retriable);
    }
    let mut repeat = changed(&|records| records[7].timestamp_ms = Some(5));
    repeat.compression = Compression::Zstd.into();
    assert_eq!(rig.produce(repeat).await, as_duplicate(first));
    assert_eq!(stored(&rig, 3).await.concat().len(), 21);
}

#[tokio::test]
async fn a_repeat_of_records_that_were_deleted_is_not_called_stored() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let token = init(&rig, "").await;
    let next = rig.produce(keyed(&token, 1)).await.producer_token;
    rig.produce(keyed(&next, 2)).await;
    let records = Some(admin::delete_records_request::Records::BeforeOffset(21));
    let request =
        admin::DeleteRecordsRequest { topic: "orders".to_owned(), partition: Some(0), records };
    rig.admin().delete_records(request).await.unwrap();
    let error = rig.refused(keyed(&token, 1)).await;
    assert_eq!((error.outcome, error.retriable), (Outcome::Unknown, false));
    assert!(error.message.contains("cannot be compared"), "{error}");
    assert!(rig.produce(keyed(&next, 2)).await.partitions[0].duplicate);
}

#[tokio::test]
async fn five_unanswered_requests_of_a_stream_can_be_repeated_and_a_sixth_is_refused() {
    let rig = Rig::start(&[("orders", 3)]).await;
    let token = init(&rig, "").await;
    let requests: Vec<_> = (1..=6).map(|number| keyed(&token, number)).collect();
    let first = stream(&rig, requests.clone()).await;
    let repeated: Vec<_> = first.iter().cloned().map(|it| it.map(as_duplicate)).collect();
    assert_eq!(stream(&rig, requests).await, repeated);
    assert_refused(first[5].as_ref().unwrap_err(), ErrorCode::OutOfOrderSequenceNumber);
    rig.produce(keyed(&first[4].as_ref().unwrap().producer_token, 6)).await;
    assert_eq!(stored(&rig, 3).await.concat().len(), 6 * 21);
}

#[tokio::test]
async fn no_request_gets_a_token_after_an_earlier_one_has_failed() {
    let rig = with_small_batches(2).await;
    let to = |partition, token: &Bytes, number, value: &str| proto::ProduceRequest {
        partition: Some(partition),
        ..numbered(token, number, vec![record(None, value)])
    };
    let token = init(&rig, "").await;
    let token = rig.produce(to(0, &token, 1, "a")).await.producer_token;
    let token = rig.produce(to(1, &token, 2, "b")).await.producer_token;
    let answers =
        stream(&rig, vec![to(0, &token, 3, &"x".repeat(2000)), to(1, &token, 4, "c")]).await;
    assert_refused(answers[0].as_ref().unwrap_err(), ErrorCode::MessageTooLarge);
    assert_eq!(answers[1].as_ref().unwrap_err().code, ErrorCode::OutOfOrderSequenceNumber);
}

#[tokio::test]
async fn nothing_passes_a_producers_first_batch_that_has_failed() {
    let rig = with_small_batches(1).await;
    let token = init(&rig, "").await;
    let one = |number, value: &str| numbered(&token, number, vec![record(None, value)]);
    let answers = stream(&rig, vec![one(1, &"x".repeat(2000)), one(2, "b")]).await;
    assert_refused(answers[1].as_ref().unwrap_err(), ErrorCode::OutOfOrderSequenceNumber);
    assert!(rig.nodes.batches("orders", 0).await.is_empty());
}

#[tokio::test]
async fn a_split_request_is_stored_once_although_the_leader_remembers_only_its_end() {
    let rig = with_small_batches(1).await;
    let token = init(&rig, "").await;
    let first = rig.produce(numbered(&token, 1, large(60))).await;
    let again = rig.produce(numbered(&token, 1, large(60))).await;
    let offsets = |it: &proto::ProduceResponse| -> Vec<_> {
        it.partitions.iter().map(|batch| batch.base_offset).collect()
    };
    assert_eq!(offsets(&first), [0, 6, 12, 18, 24, 30, 36, 42, 48, 54]);
    assert_eq!(offsets(&again), [-1, -1, -1, -1, -1, 30, 36, 42, 48, 54]);
    assert_eq!(again.producer_token, first.producer_token);
    let token = again.producer_token;
    let hasty =
        stream(&rig, vec![numbered(&token, 2, large(1)), numbered(&token, 3, large(60))]).await;
    assert!(hasty[1].as_ref().is_err_and(|it| it.retriable && it.outcome == Outcome::NotApplied));
    assert_eq!(stored(&rig, 1).await[0].len(), 61);
}

/// The sequences wrap, so a new partition refuses the first batch and takes the second, as if another producer had written in between.
#[tokio::test]
async fn a_batch_that_a_new_partition_has_refused_is_not_reported_as_stored() {
    let rig = with_small_batches(1).await;
    let producer = proto::ProducerSequence {
        producer_id: 1,
        base_sequence: i32::MAX - 5,
        ..Default::default()
    };
    let request = proto::ProduceRequest {
        partition: Some(0),
        producer: Some(producer),
        ..records_to("orders", large(18))
    };
    let error = rig.refused(request).await;
    assert_eq!(
        (error.code, error.outcome),
        (ErrorCode::OutOfOrderSequenceNumber, Outcome::Unknown)
    );
    assert_eq!(stored(&rig, 1).await[0].len(), 6);
}

#[tokio::test]
async fn a_split_request_keeps_its_place_in_a_stream_and_is_refused_whole() {
    let rig = with_small_batches(1).await;
    let mut spoilt = large(18);
    spoilt[7].timestamp_ms = Some(i64::MAX);
    let requests = [large(20), vec![record(None, "after")], spoilt];
    let answers = stream(&rig, requests.map(|records| records_to("orders", records)).into()).await;
    let error = answers[2].as_ref().unwrap_err();
    assert_refused(error, ErrorCode::InvalidTimestamp);
    assert_eq!(error.record_errors[0].index, 7);
    let stored = stored(&rig, 1).await.concat();
    assert_eq!((stored.len(), &*stored[20]), (21, "after"));
}

#[tokio::test]
async fn what_must_stay_whole_is_not_split() {
    let rig = with_small_batches(1).await;
    let conditional = proto::ProduceRequest {
        partition: Some(0),
        expected_offset: Some(0),
        ..records_to("orders", large(20))
    };
    let with_giant =
        records_to("orders", [large(20), vec![record(Some("k"), &"x".repeat(2000))]].concat());
    for request in [conditional, with_giant] {
        assert_refused(&rig.refused(request).await, ErrorCode::MessageTooLarge);
    }
    let compression = thalweg_proto::common::v1::Compression::Zstd.into();
    let fitting = proto::ProduceRequest { compression, ..records_to("orders", large(20)) };
    assert_eq!(rig.produce(fitting).await.partitions.len(), 1);
}

#[tokio::test]
async fn a_newcomers_mistakes_are_refused_with_their_remedy() {
    let rig = Rig::start(&[("orders", 1), ("other", 1)]).await;
    let first = init(&rig, "").await;
    let second = rig.produce(keyed(&first, 1)).await.producer_token;
    for (request, words) in [
        (keyed(&second, 0), "count from 1"),
        (keyed(&Bytes::new(), 2), "InitProducer returns one"),
        (keyed(&first, 2), "send the token of the last response"),
        (keyed(&second, 1), "count on"),
        (keyed(&second.slice(1..), 2), "not as a gateway has returned it"),
        (
            proto::ProduceRequest { topic: "other".to_owned(), ..keyed(&second, 2) },
            "among the topics",
        ),
        (
            proto::ProduceRequest { acks: proto::Acks::Leader.into(), ..keyed(&second, 2) },
            "ACKS_ALL",
        ),
    ] {
        let error = rig.refused(request).await;
        assert!(error.message.contains(words), "{error}");
        assert_eq!((error.outcome, error.retriable), (Outcome::NotApplied, false), "{error}");
    }
    let names = vec!["orders".to_owned()];
    rig.admin()
        .delete_topics(admin::DeleteTopicsRequest { names, ..Default::default() })
        .await
        .unwrap();
    rig.create(&[("orders", 1)]).await;
    assert_refused(&rig.refused(keyed(&second, 2)).await, ErrorCode::UnknownTopicId);
}

#[tokio::test]
async fn a_transaction_needs_only_its_token_and_fails_as_a_whole() {
    let rig = subscribing::rig(2).await;
    let end = async |token: &Bytes, result: proto::TransactionResult| {
        let (producer_token, result) = (token.clone(), result.into());
        let request = proto::EndTransactionRequest { producer_token, result, ..Default::default() };
        rig.producer().end_transaction(request).await.unwrap().into_inner().producer_token.unwrap()
    };
    let token = init(&rig, "pay").await;
    let spoilt = (0..9).map(|key| proto::Record {
        timestamp_ms: (key == 0).then_some(i64::MAX),
        ..record(Some(&key.to_string()), "aborted")
    });
    let error = rig.refused(numbered(&token, 1, spoilt.collect())).await;
    assert_eq!((error.code, error.outcome), (ErrorCode::InvalidTimestamp, Outcome::Unknown));
    let token = end(&token, proto::TransactionResult::Abort).await;
    let newer = rig.produce(keyed(&token, 1)).await.producer_token;
    rig.produce(keyed(&newer, 2)).await;
    let next = end(&token, proto::TransactionResult::Commit).await;
    assert_eq!(end(&newer, proto::TransactionResult::Commit).await, next);
    rig.produce(keyed(&next, 1)).await;
    // An abort with that token would say the same.
    assert_eq!(rig.refused(keyed(&newer, 2)).await.code, ErrorCode::ProducerFenced);
}
