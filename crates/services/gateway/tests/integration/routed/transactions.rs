//! Transactions on their way through a gateway: the ids of batches, aborted ranges, markers and producers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_kafka::messages::{
    AddPartitionsToTxnResponse, DescribeProducersRequest, FetchRequest, describe_producers,
};
use thalweg_kafka::{Reply, Request, Response};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_proto::internal::coordinator::v1::CallRequest;
use thalweg_proto::producer::v1::ProducerSequence;
use thalweg_record::BatchBuilder;
use thalweg_routes::{BrokerPort as _, MarkerAuthor, ProduceCall, RoutedOptions, Transaction};
use thalweg_rpc::{Error, Routes, Server, ServerOptions};
use thalweg_types::{
    CompressionType, CoordinatorEpoch, ErrorCode, Marker, PartitionIndex, ProducerEpoch,
    ProducerId, Sequence, TransactionProtocol, TransactionResult,
};
use tokio::task::JoinHandle;

use crate::edge::transactions::init;
use crate::nodes::at;
use crate::routed::cluster::{Cluster, call, idempotent};
use crate::routed::kafka::{ask, backend, fetch_request, fetched, produce_request};
use crate::routed::kafka_calls::{KafkaCalls, body};

/// With a coordinator, and its producer `billing`.
async fn with_producer(brokers: i32) -> (Cluster, ProducerSequence) {
    let mut cluster = Cluster::start(brokers).await;
    cluster.real.nodes.add_coordinator().await;
    let producer = init(&cluster.real, "billing").await;
    cluster.real.nodes.served().await;
    (cluster, producer)
}

/// The producer's first batch.
fn transactional(of: &ProducerSequence) -> ProduceCall {
    let builder = BatchBuilder::new(CompressionType::None);
    let builder = builder.producer(ProducerId(of.producer_id), ProducerEpoch(0), Sequence(0));
    let transaction = Transaction { id: "billing".into(), protocol: TransactionProtocol::V2 };
    ProduceCall { transaction: Some(transaction), ..call("orders", builder.transactional(), 0) }
}

/// Aborts what the producer has open in the partition, if anything.
fn write_marker(
    cluster: &Cluster,
    partition: i32,
    producer_id: i64,
) -> JoinHandle<Result<(), Error>> {
    let marker = Marker {
        producer_id: ProducerId(producer_id),
        producer_epoch: ProducerEpoch(1),
        coordinator_epoch: CoordinatorEpoch(1),
        result: TransactionResult::Abort,
        protocol: TransactionProtocol::V2,
    };
    let (routed, author) =
        (Arc::clone(&cluster.routed), MarkerAuthor::Coordinator(PartitionIndex(0)));
    tokio::spawn(async move { routed.write_marker(at("orders", partition), marker, author).await })
}

/// Sends the producer's first batch in this version of Produce. Returns the protocol that the broker was told, and the client's answer.
async fn produce_in(
    cluster: &Cluster,
    of: &ProducerSequence,
    version: i16,
) -> (proto::TransactionProtocol, ErrorCode) {
    let request = produce_request(-1, [(0, transactional(of).batch)]);
    let Request::Produce(mut request) = request else { panic!("Produce") };
    request.transactional_id = Some("billing".into());
    let Reply::Response(Response::Produce(answer)) = ask(&backend(cluster), version, request).await
    else {
        panic!("an answer to Produce")
    };
    let sent = cluster.tap(1).requests::<proto::AppendRequest>("Append").pop();
    let named = sent.unwrap().transaction.unwrap();
    assert_eq!(named.transactional_id, "billing");
    let code = answer.responses[0].partition_responses[0].error_code;
    (named.protocol(), ErrorCode::from_code(code).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_takes_its_transaction_along_and_is_refused_in_words_that_its_client_knows() {
    let (cluster, producer) = with_producer(1).await;
    // In the first protocol the producer would have had to add the partition.
    for (version, protocol, code) in [
        (10, proto::TransactionProtocol::V1, ErrorCode::InvalidTxnState),
        (11, proto::TransactionProtocol::V1, ErrorCode::TransactionAbortable),
        (12, proto::TransactionProtocol::V2, ErrorCode::None),
    ] {
        assert_eq!(produce_in(&cluster, &producer, version).await, (protocol, code), "{version}");
    }
}

/// A coordinator that adds no partition, as a real one does when a transaction is too large.
struct Full;

impl KafkaCalls for Full {
    async fn call(&self, _: CallRequest) -> Result<Bytes, tonic::Status> {
        let error_code = ErrorCode::TransactionAbortable.code();
        Ok(body(5, AddPartitionsToTxnResponse { error_code, ..Default::default() }))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_the_second_protocol_is_told_to_abort_when_its_partition_cannot_be_added() {
    const TOPIC: &str = "__transaction_state";
    let (address, routes) =
        ("127.0.0.1:0".parse().unwrap(), Routes::new().with(Full.into_service()));
    let server = Server::new(ServerOptions::default()).serve(address, routes).unwrap();
    let cluster = Cluster::with(1, &["orders", TOPIC], RoutedOptions::default()).await;
    let _session = cluster.seat_coordinator(TOPIC, server.local_addr().unwrap().port()).await;
    assert_eq!(
        produce_in(&cluster, &ProducerSequence::default(), 12).await,
        (proto::TransactionProtocol::V2, ErrorCode::TransactionAbortable)
    );
}

/// Each broker sends its first batch whatever the limit, and the gateway keeps one of the two.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborted_transactions_go_with_the_batches_that_the_gateway_keeps() {
    let (cluster, producer) = with_producer(2).await;
    for partition in 0..2 {
        let call = ProduceCall { partition: PartitionIndex(partition), ..transactional(&producer) };
        cluster.produce(call).await.unwrap();
        write_marker(&cluster, partition, producer.producer_id).await.unwrap().unwrap();
    }
    let both = fetch_request((0, -1), &[(0, 0), (1, 0)]);
    let request = FetchRequest { isolation_level: 1, min_bytes: 0, max_bytes: 1, ..both };
    let answer = fetched(&backend(&cluster), request).await;
    let told = answer.responses[0].partitions.iter().map(|one| {
        let aborted = one.aborted_transactions.iter().flatten();
        (one.records.len(), aborted.map(|it| (it.producer_id, it.first_offset)).collect())
    });
    assert_eq!(
        told.collect::<Vec<(_, Vec<_>)>>(),
        [(1, vec![(producer.producer_id, 0)]), (0, vec![])]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_marker_follows_its_partition_away_from_a_silent_or_dead_leader() {
    let (cluster, _) = with_producer(3).await;
    cluster.tap(1).answer(false);
    let written = write_marker(&cluster, 0, 7);
    cluster.tap(1).until_requests("WriteMarkers", 1).await;
    write_marker(&cluster, 2, 7).await.unwrap().unwrap();

    cluster.tap(2).answer(false);
    cluster.elect("orders", 2).await;
    cluster.announce("orders", Some(2));
    cluster.tap(2).until_requests("WriteMarkers", 1).await;
    cluster.kill(2);
    assert!(!written.is_finished());
    cluster.tap(2).answer(true);
    cluster.revive(2);
    written.await.unwrap().unwrap();
    assert_eq!(cluster.tap(2).requests::<()>("WriteMarkers").len(), 2);
}

/// X4: the caller gives a marker up when its topic is gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_metadata_says_that_a_markers_topic_is_gone() {
    let options =
        RoutedOptions { leader_wait_max: Duration::from_millis(500), ..Default::default() };
    let cluster = Cluster::with(1, &["orders"], options).await;
    cluster.delete("orders").await;
    let error = write_marker(&cluster, 0, 7).await.unwrap().unwrap_err();
    assert!(error.retriable && error.code != ErrorCode::UnknownTopicOrPartition, "{error}");
    cluster.announce_deletion("orders");
    let error = write_marker(&cluster, 0, 7).await.unwrap().unwrap_err();
    assert_eq!(error.code, ErrorCode::UnknownTopicOrPartition);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_come_from_each_leader_also_after_a_change() {
    let cluster = Cluster::start(2).await;
    cluster.produce(idempotent("orders", 0)).await.unwrap();
    // Broker 2 does not lead, and refuses.
    cluster.announce("orders", Some(2));
    let topic = describe_producers::TopicRequest {
        name: "orders".into(),
        partition_indexes: vec![0, 1, 9],
    };
    let backend = backend(&cluster);
    let asking = tokio::spawn(async move {
        ask(&backend, 0, DescribeProducersRequest { topics: vec![topic] }).await
    });
    cluster.tap(2).until_requests("DescribeProducers", 1).await;
    cluster.announce("orders", Some(1));

    let Reply::Response(Response::DescribeProducers(answer)) = asking.await.unwrap() else {
        panic!("an answer to DescribeProducers")
    };
    let told = answer.topics[0].partitions.iter().map(|one| {
        (one.partition_index, one.error_code, one.active_producers.first().map(|it| it.producer_id))
    });
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(told.collect::<Vec<_>>(), [(0, 0, Some(7)), (1, 0, None), (9, unknown, None)]);
}
