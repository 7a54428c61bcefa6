//! Transactions over the Kafka protocol: what a request's version means, and what readers and operators get.

use thalweg_broker::KafkaBackend;
use thalweg_env::OsRandom;
use thalweg_kafka::messages::{
    DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, ProduceRequest, delete_records,
    describe_producers, fetch, produce,
};
use thalweg_kafka::{Backend as _, Reply, Request, RequestContext, Response};
use thalweg_types::Caller;

use super::*;

async fn ask(cluster: &Cluster, version: i16, request: impl Into<Request>) -> Response {
    let broker = Arc::clone(&cluster.rig.nodes[&1].broker);
    let backend = Arc::new(KafkaBackend::new(
        broker,
        Arc::new(thalweg_routes::NoCoordinators),
        Arc::new(OsRandom),
    ));
    let request = request.into();
    let context = RequestContext {
        hurry: Default::default(),
        closing: Default::default(),
        permit: Default::default(),
        api_key: request.api_key(),
        api_version: version,
        correlation_id: 1,
        client_id: None,
        client_software: None,
        caller: Caller::local().into(),
        peer: "127.0.0.1:1".parse().unwrap(),
        listener: "127.0.0.1:2".parse().unwrap(),
        connection: 1,
        received_at: std::time::Instant::now(),
    };
    let Reply::Response(response) = backend.handle(context, request).await else {
        panic!("a response")
    };
    response
}

/// The producer's first batch; returns the error code.
async fn produce(cluster: &Cluster, version: i16, producer: Producer) -> i16 {
    let data = produce::PartitionProduceData { index: 0, records: Some(producer.batch(0, 1)) };
    let topic = produce::TopicProduceData {
        name: "orders".into(),
        partition_data: vec![data],
        ..Default::default()
    };
    let request = ProduceRequest {
        transactional_id: Some(producer.transactional_id().into()),
        acks: -1,
        timeout_ms: 60_000,
        topic_data: vec![topic],
    };
    let Response::Produce(answer) = ask(cluster, version, request).await else { panic!("Produce") };
    answer.responses[0].partition_responses[0].error_code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_version_of_produce_chooses_the_protocol_and_the_code_of_a_refusal() {
    let cluster = Cluster::start(1).await;
    for (version, protocol, code) in [
        (10, TransactionProtocol::V1, ErrorCode::InvalidTxnState),
        (11, TransactionProtocol::V1, ErrorCode::TransactionAbortable),
        (12, TransactionProtocol::V2, ErrorCode::TransactionAbortable),
    ] {
        let refusing = async {
            let question = cluster.rig.coordinators.next().await;
            assert_eq!(question.protocol, protocol, "{version}");
            question.refuse(ErrorCode::TransactionAbortable);
        };
        let (told, ()) = tokio::join!(produce(&cluster, version, Producer::v1(1)), refusing);
        assert_eq!(told, code.code(), "{version}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetch_lists_aborted_transactions_and_describe_producers_the_open_ones() {
    let cluster = Cluster::start(1).await;
    let (aborted, open) = (Producer::v2(1), Producer::v2(2));
    cluster.begin(aborted, 0).await;
    cluster.end(aborted, TransactionResult::Abort).await.unwrap();
    let confirming = async { cluster.rig.coordinators.next().await.confirm() };
    assert_eq!(tokio::join!(produce(&cluster, 12, open), confirming).0, 0);

    let partition = fetch::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = fetch::FetchTopic {
        topic: "orders".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = FetchRequest { isolation_level: 1, topics: vec![topic], ..Default::default() };
    let Response::Fetch(answer) = ask(&cluster, 12, request).await else { panic!("Fetch") };
    let read = &answer.responses[0].partitions[0];
    assert_eq!((read.last_stable_offset, read.high_watermark), (2, 3));
    let listed = fetch::AbortedTransaction { producer_id: 1, first_offset: 0 };
    assert_eq!(read.aborted_transactions, Some(vec![listed]));

    let topic = |name: &str, partition_indexes| describe_producers::TopicRequest {
        name: name.into(),
        partition_indexes,
    };
    let topics = vec![topic("no name", vec![0]), topic("orders", vec![0, 9, 0])];
    let Response::DescribeProducers(answer) =
        ask(&cluster, 0, DescribeProducersRequest { topics }).await
    else {
        panic!("DescribeProducers")
    };
    let partitions: Vec<_> = answer.topics.iter().flat_map(|topic| &topic.partitions).collect();
    let codes =
        [ErrorCode::InvalidTopicException, ErrorCode::None, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(
        partitions.iter().map(|it| it.error_code).collect::<Vec<_>>(),
        codes.map(ErrorCode::code)
    );
    let told = partitions[1].active_producers.iter().map(|it| {
        (it.producer_id, it.last_sequence, it.coordinator_epoch, it.current_txn_start_offset)
    });
    let epoch = cluster.coordinator_epoch().0;
    assert_eq!(told.collect::<Vec<_>>(), [(1, -1, epoch, -1), (2, 0, -1, 2)]);
    cluster.stop().await;
}

/// Returns the error code and the low watermark.
async fn delete(cluster: &Cluster, offset: i64, timeout_ms: i32) -> (i16, i64) {
    let partitions = vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: "orders".into(), partitions }];
    let Response::DeleteRecords(answer) =
        ask(cluster, 2, DeleteRecordsRequest { topics, timeout_ms }).await
    else {
        panic!("DeleteRecords")
    };
    let partition = &answer.topics[0].partitions[0];
    (partition.error_code, partition.low_watermark)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_behind_an_open_transaction_are_deleted_when_it_ends_or_not_at_all() {
    let cluster = Cluster::start(1).await;
    let producer = Producer::v2(1);
    cluster.plain("orders").await;
    cluster.begin(producer, 0).await;
    let end = cluster.plain("orders").await + 1;
    for offset in [end, -1] {
        assert_eq!(delete(&cluster, offset, 20).await, (ErrorCode::RequestTimedOut.code(), -1));
    }
    assert_eq!(delete(&cluster, 0, 20).await, (0, 0), "nothing was deleted");

    let ending = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        cluster.end(producer, TransactionResult::Commit).await.unwrap();
    };
    assert_eq!(tokio::join!(delete(&cluster, end, 60_000), ending).0, (0, end));
    cluster.stop().await;
}
