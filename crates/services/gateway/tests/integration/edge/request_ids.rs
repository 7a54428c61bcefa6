//! Writes with a `request_id`.

use std::sync::Arc;

use futures_util::future::join_all;
use thalweg_client_core::partitioner::partition_of;
use thalweg_gateway::GatewayOptions;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::common::v1::{Compression, Header};
use thalweg_proto::producer::v1 as proto;
use thalweg_record::{BatchBuilder, RequestId};
use thalweg_routes::NoCoordinators;
use thalweg_types::{CompressionType, ErrorCode, Timestamp};
use tonic::Code;

use crate::edge::numbered::{as_duplicate, init, large, stored, stream, with_small_batches};
use crate::edge::repeating::other_gateway;
use crate::edge::rig::{NOW_MS, Rig, assert_refused, batch_to, gateway, record, records_to};
use proto::producer_client::ProducerClient;

fn with_id(id: &str, records: Vec<proto::Record>) -> proto::ProduceRequest {
    proto::ProduceRequest { request_id: id.to_owned(), ..records_to("orders", records) }
}

/// Twenty records with different keys, and one without a key.
fn order(id: &str) -> proto::ProduceRequest {
    let keyed = (0..20).map(|key| record(Some(&key.to_string()), &format!("{id}-{key}")));
    with_id(id, keyed.chain([record(None, id)]).collect())
}

async fn grow(rig: &Rig, partition_count: u32) {
    let topic = "orders".to_owned();
    let topics = vec![admin::NewPartitions { topic, partition_count, ..Default::default() }];
    let request = admin::CreatePartitionsRequest { topics, ..Default::default() };
    rig.admin().create_partitions(request).await.unwrap();
    rig.nodes.served().await;
}

#[tokio::test]
async fn racing_copies_are_stored_once_through_any_gateway() {
    let rig = Rig::start(&[("orders", 3)]).await;
    let (_other, other) = other_gateway(&rig).await;
    let copies = (0..16).map(|copy| {
        let mut client = if copy % 2 == 0 { rig.producer() } else { other.clone() };
        let compression = [Compression::None, Compression::Lz4, Compression::Zstd][copy % 3].into();
        async move { client.produce(proto::ProduceRequest { compression, ..order("17") }).await }
    });
    let answers = join_all(copies).await.into_iter().map(|it| it.unwrap().into_inner().partitions);
    let mut batches = answers.collect::<Vec<_>>().concat();
    assert_eq!(batches.iter().filter(|it| !it.duplicate).count(), 3);
    batches.retain(|it| it.base_offset != 0);
    assert_eq!(batches, []);
    let streamed = stream(&rig, vec![order("17"), order("18"), order("18")]).await;
    let repeats = streamed.iter().map(|it| it.as_ref().unwrap().partitions[0].duplicate);
    assert_eq!(Vec::from_iter(repeats), [true, false, true]);
    assert_eq!(stored(&rig, 3).await.concat().len(), 2 * 21);

    let request =
        admin::DescribeProducersRequest { topic: "orders".to_owned(), ..Default::default() };
    let described = rig.admin().describe_producers(request).await.unwrap().into_inner();
    assert_eq!(described.producers, []);
}

#[tokio::test]
async fn a_repeat_finds_its_records_after_their_keys_have_moved() {
    let rig = Rig::start(&[("orders", 2)]).await;
    let (_other, mut other) = other_gateway(&rig).await;
    let mut firsts = Vec::new();
    for partition_count in [3, 5, 6] {
        let id = format!("before {partition_count}");
        firsts.push((order(&id), rig.produce(order(&id)).await));
        grow(&rig, partition_count).await;
        for (request, first) in &firsts {
            let again = other.produce(request.clone()).await.unwrap().into_inner();
            assert_eq!(again, as_duplicate(first.clone()));
        }
    }
    assert_eq!(rig.produce(order("after")).await.partitions.len(), 6);
    assert_eq!(stored(&rig, 6).await.concat().len(), 4 * 21);
}

#[tokio::test]
async fn a_request_that_was_stored_in_part_is_completed_in_the_new_partitions() {
    let rig = Rig::start(&[("orders", 2)]).await;
    let records: Vec<_> = (0..20).map(|key| record(Some(&key.to_string()), "v")).collect();
    let placed = rig.produce(records_to("orders", records.clone())).await.partitions;
    // These are the batch that the whole request has for partition 0.
    let half = placed[0].record_indexes.iter().map(|index| records[*index as usize].clone());
    rig.produce(with_id("17", half.collect())).await;
    grow(&rig, 5).await;

    let whole = rig.produce(with_id("17", records.clone())).await.partitions;
    let found: Vec<_> = whole.iter().filter(|it| it.duplicate).collect();
    assert_eq!((found.len(), &found[0].record_indexes), (1, &placed[0].record_indexes));
    let again = rig.produce(with_id("17", records)).await.partitions;
    assert!(again.len() == whole.len() && again.iter().all(|it| it.duplicate));
    assert_eq!(stored(&rig, 5).await.concat().len(), 2 * 20);
}

#[tokio::test]
async fn a_gateway_that_has_not_heard_of_new_partitions_stores_nothing() {
    let rig = Rig::start(&[("orders", 2)]).await;
    let (nodes, options) = (&rig.nodes, GatewayOptions::default());
    let (stale, _feeder) = Feed::manual(Image::clone(&nodes.feed.image()));
    let (_slow, channel, _) =
        gateway(nodes, stale, nodes.direct.clone(), Arc::new(NoCoordinators), options).await;
    grow(&rig, 4).await;
    rig.produce(order("17")).await;

    let status = ProducerClient::new(channel).produce(order("17")).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(status.message().contains("grown from 2 to 4"), "{status}");
    assert_eq!(stored(&rig, 4).await.concat().len(), 21);
}

#[tokio::test]
async fn a_request_of_many_batches_is_recognised_whole() {
    let rig = with_small_batches(1).await;
    let first = rig.produce(with_id("17", large(60))).await;
    assert_eq!(first.partitions.len(), 10);
    assert_eq!(rig.produce(with_id("17", large(60))).await, as_duplicate(first));
    assert_eq!(stored(&rig, 1).await[0].len(), 60);
}

#[tokio::test]
async fn other_records_under_a_used_id_are_refused() {
    let rig = Rig::start(&[("orders", 1), ("other", 1)]).await;
    let records = || vec![record(Some("k"), "a"), record(Some("k"), "b")];
    rig.produce(with_id("16", vec![record(None, "earlier")])).await;
    rig.produce(with_id("17", records())).await;
    let changes: [fn(&mut Vec<proto::Record>); 5] = [
        |records| records[1].value = None,
        |records| records[1].key = Some("other".into()),
        |records| records[0].headers.push(Header { key: "h".to_owned(), value: None }),
        |records| records.push(records[0].clone()),
        |records| records.truncate(1),
    ];
    for change in changes {
        let mut changed = records();
        change(&mut changed);
        let error = rig.refused(with_id("17", changed)).await;
        assert_refused(&error, ErrorCode::DuplicateResource);
        assert_eq!(error.grpc_code(), Code::InvalidArgument);
        assert_eq!(error.earlier_batch.map(|it| (it.partition, it.base_offset)), Some((0, 1)));
    }
    assert_eq!(stored(&rig, 1).await[0], ["earlier", "a", "b"]);
    let elsewhere = proto::ProduceRequest { topic: "other".to_owned(), ..with_id("17", records()) };
    assert!(!rig.produce(elsewhere).await.partitions[0].duplicate);
}

#[tokio::test]
async fn a_repeat_of_deleted_records_says_so_and_stores_nothing() {
    let rig = Rig::start(&[("orders", 1)]).await;
    rig.produce(order("17")).await;
    let records = Some(admin::delete_records_request::Records::All(true));
    let request =
        admin::DeleteRecordsRequest { topic: "orders".to_owned(), partition: None, records };
    rig.admin().delete_records(request).await.unwrap();
    let status = rig.producer().produce(order("17")).await.unwrap_err();
    assert_eq!(status.code(), Code::AlreadyExists, "{status}");
    assert_eq!(rig.produce(order("18")).await.partitions[0].base_offset, 21);
}

#[tokio::test]
async fn a_repeat_gets_the_first_ones_time_and_passes_its_condition() {
    let rig = Rig::start(&[]).await;
    let configs = [("message.timestamp.type".to_owned(), "LogAppendTime".to_owned())].into();
    let topic = admin::NewTopic { name: "orders".to_owned(), configs, ..Default::default() };
    rig.create_as(vec![admin::NewTopic { partition_count: 1, ..topic }]).await;
    let at_start =
        |id| proto::ProduceRequest { partition: Some(0), expected_offset: Some(0), ..order(id) };
    let first = rig.produce(at_start("17")).await;
    assert!(first.partitions[0].log_append_time_ms > Some(NOW_MS));
    assert_eq!(rig.produce(at_start("17")).await, as_duplicate(first));
    assert_refused(&rig.refused(at_start("18")).await, ErrorCode::InvalidUpdateVersion);
}

#[tokio::test]
async fn a_repeat_completes_a_request_whose_stored_part_has_been_deleted() {
    // The stored part is a former partition's batch, or the first batch of a split request.
    for is_grown in [true, false] {
        let rig = with_small_batches(1).await;
        let first = rig.produce(records_to("orders", large(18))).await.partitions[0].record_count;
        rig.produce(with_id("17", large(18)[..first as usize].to_vec())).await;
        let records = Some(admin::delete_records_request::Records::All(true));
        let request =
            admin::DeleteRecordsRequest { topic: "orders".to_owned(), partition: None, records };
        let start = rig.produce(with_id("18", large(1))).await.partitions[0].base_offset + 1;
        rig.admin().delete_records(request).await.unwrap();
        if is_grown {
            grow(&rig, 2).await;
        }
        let status = rig.producer().produce(with_id("17", large(18))).await.unwrap_err();
        assert_eq!(status.code(), Code::AlreadyExists, "{status}");
        let mut ends = 0;
        for partition in 0..=i32::from(is_grown) {
            let probe = proto::ProduceRequest {
                partition: Some(partition),
                ..records_to("orders", large(1))
            };
            ends += rig.produce(probe).await.partitions[0].base_offset;
        }
        assert_eq!(ends - start, 18 - i64::from(first));
    }
}

#[tokio::test]
async fn deleted_records_do_not_hide_a_partition_that_fails() {
    let rig = Rig::with_foreign_partition(0).await;
    let keyed = |keys: std::ops::Range<u32>| keys.map(|key| record(Some(&key.to_string()), "v"));
    let is_served = |it: &proto::Record| partition_of(it.key.as_ref().unwrap(), 2).0 == 1;
    rig.produce(with_id("17", keyed(0..20).filter(is_served).collect())).await;
    let records = Some(admin::delete_records_request::Records::All(true));
    let request =
        admin::DeleteRecordsRequest { topic: "orders".to_owned(), partition: Some(1), records };
    rig.admin().delete_records(request).await.unwrap();
    let whole =
        proto::ProduceRequest { timeout_ms: 2_000, ..with_id("17", keyed(0..20).collect()) };
    let error = rig.refused(whole).await;
    assert!(error.grpc_code() == Code::Unavailable && error.retriable, "{error}");
}

#[tokio::test]
async fn a_repeat_may_have_other_trace_headers() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let traced = |pairs: &[(&str, &'static str)]| {
        let header = |(key, value): &(&str, &'static str)| Header {
            key: (*key).to_owned(),
            value: Some((*value).into()),
        };
        with_id(
            "17",
            vec![proto::Record {
                headers: pairs.iter().map(header).collect(),
                ..record(None, "tea")
            }],
        )
    };
    let first = rig.produce(traced(&[("traceparent", "00-aa-01"), ("kind", "order")])).await;
    let again = traced(&[("X-B3-SpanId", "2"), ("kind", "order"), ("traceparent", "00-aa-02")]);
    assert_eq!(rig.produce(again).await, as_duplicate(first));
    assert_refused(&rig.refused(traced(&[("kind", "refund")])).await, ErrorCode::DuplicateResource);
}

#[tokio::test]
async fn a_header_gives_a_call_its_id_and_is_refused_on_a_stream() {
    fn with<T>(headers: &[(&'static str, &str)], message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        for (name, value) in headers {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        request
    }
    let rig = Rig::start(&[("orders", 1)]).await;
    let request = |id| with_id(id, vec![record(None, "tea")]);
    let first = rig.produce(request("17")).await;
    for (header, id) in [
        (("idempotency-key", "\"17\""), ""),
        (("nats-msg-id", "17"), ""),
        (("x-idempotency-key", "any"), "17"),
    ] {
        let again = rig.producer().produce(with(&[header], request(id))).await.unwrap();
        assert_eq!(again.into_inner(), as_duplicate(first.clone()));
    }
    let two = [("idempotency-key", "18"), ("nats-msg-id", "19")];
    let unary = rig.producer().produce(with(&two, request(""))).await.unwrap_err();
    let streamed = rig
        .producer()
        .produce_stream(with(&two[..1], tokio_stream::once(request(""))))
        .await
        .unwrap_err();
    assert_eq!([unary.code(), streamed.code()], [Code::InvalidArgument; 2]);
    assert_eq!(stored(&rig, 1).await[0], ["tea"]);
}

#[tokio::test]
async fn a_repeat_is_recognised_with_a_higher_limit_or_another_compression() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let first = rig.produce(with_id("17", large(12_000))).await;
    assert_eq!(first.partitions.len(), 2);
    let compression = Compression::Lz4.into();
    let compressed = proto::ProduceRequest { compression, ..with_id("17", large(12_000)) };
    assert_eq!(rig.produce(compressed).await, as_duplicate(first.clone()));
    rig.set_config("orders", "max.message.bytes", "4000000").await;
    assert_eq!(rig.produce(with_id("17", large(12_000))).await, as_duplicate(first));
}

#[tokio::test]
async fn bad_uses_of_an_id_are_named_and_write_nothing() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let (producer_token, good) = (init(&rig, "").await, || order("17"));
    let (id, epoch, sequence) = RequestId::new(7, Timestamp(i64::MAX)).to_producer();
    let mut forged = BatchBuilder::new(CompressionType::None).producer(id, epoch, sequence);
    forged.push(Timestamp(NOW_MS), None, None, &[]).unwrap();
    let forged = batch_to("orders", forged.finish().unwrap().freeze());
    let producer = Some(proto::ProducerSequence::default());
    for (request, words) in [
        (order(&"x".repeat(257)), "256"),
        (proto::ProduceRequest { producer_token, request_number: 1, ..good() }, "producer_token"),
        (proto::ProduceRequest { producer, partition: Some(0), ..good() }, "with producer"),
        (proto::ProduceRequest { acks: proto::Acks::Leader.into(), ..good() }, "ACKS_ALL"),
        (proto::ProduceRequest { request_id: "17".to_owned(), ..forged.clone() }, "with batch"),
        (forged, "reserved for request ids"),
    ] {
        let status = rig.producer().produce(request).await.unwrap_err();
        assert!(
            status.code() == Code::InvalidArgument && status.message().contains(words),
            "{status}"
        );
    }
    assert_eq!(stored(&rig, 1).await[0], [""; 0]);
    rig.produce(order(&"x".repeat(256))).await;
}
