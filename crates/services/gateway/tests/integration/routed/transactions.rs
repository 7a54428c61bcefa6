//! Transactions on their way through a gateway: the ids of batches, aborted ranges, markers and producers.

use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::messages::{DescribeProducersRequest, FetchRequest, describe_producers};
use thalweg_kafka::{Reply, Request, Response};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{BrokerPort as _, MarkerAuthor, ProduceCall, RoutedOptions};
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorEpoch, ErrorCode, Marker, PartitionIndex, ProducerEpoch, ProducerId, TopicName,
    TopicPartition, TransactionProtocol, TransactionResult,
};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::routed::cluster::{Cluster, PATIENCE, numbered};
use crate::routed::kafka::{ask, backend, fetch_request, fetched, produce_request};

fn write_marker(cluster: &Cluster, partition: i32) -> JoinHandle<Result<(), Error>> {
    let marker = Marker {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(1),
        coordinator_epoch: CoordinatorEpoch(1),
        result: TransactionResult::Commit,
        protocol: TransactionProtocol::V2,
    };
    let topic = TopicName::new("orders").unwrap();
    let at = TopicPartition { topic, partition: PartitionIndex(partition) };
    let (routed, author) =
        (Arc::clone(&cluster.routed), MarkerAuthor::Coordinator(PartitionIndex(0)));
    tokio::spawn(async move { routed.write_marker(at, marker, author).await })
}

async fn until_read(cluster: &Cluster, broker: i32, count: usize) {
    let mut markers = cluster.script(broker).markers.subscribe();
    timeout(PATIENCE, markers.wait_for(|read| read.len() >= count)).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_takes_its_transaction_along_and_is_refused_in_words_that_its_client_knows() {
    let cluster = Cluster::start(1, "orders").await;
    let (backend, script) = (backend(&cluster), cluster.script(1));
    script.fail_with(Some(ErrorCode::TransactionAbortable));
    for (version, protocol, code) in [
        (10, proto::TransactionProtocol::V1, ErrorCode::InvalidTxnState),
        (11, proto::TransactionProtocol::V1, ErrorCode::TransactionAbortable),
        (12, proto::TransactionProtocol::V2, ErrorCode::TransactionAbortable),
    ] {
        let request = produce_request(-1, [(0, numbered("orders", 0).batch)]);
        let Request::Produce(mut request) = request else { panic!("Produce") };
        request.transactional_id = Some("billing".into());
        let Reply::Response(Response::Produce(answer)) = ask(&backend, version, request).await
        else {
            panic!("an answer to Produce")
        };
        assert_eq!(answer.responses[0].partition_responses[0].error_code, code.code());
        let named = script.transactions.lock().unwrap().pop().unwrap();
        assert_eq!((named.transactional_id.as_str(), named.protocol()), ("billing", protocol));
    }
}

/// Each broker sends its first batch whatever the limit, and the gateway keeps one of the two.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborted_transactions_go_with_the_batches_that_the_gateway_keeps() {
    let cluster = Cluster::start(2, "orders").await;
    let range = proto::AbortedRange { producer_id: 7, first_offset: 0, last_offset: 5 };
    for partition in 0..2 {
        let call = ProduceCall { partition: PartitionIndex(partition), ..numbered("orders", 0) };
        cluster.produce(call).await.unwrap();
        cluster.script(partition + 1).aborted.lock().unwrap().push(range);
    }
    let both = fetch_request((0, -1), &[(0, 0), (1, 0)]);
    let request = FetchRequest { isolation_level: 1, min_bytes: 0, max_bytes: 1, ..both };
    let answer = fetched(&backend(&cluster), request).await;
    let told = answer.responses[0].partitions.iter().map(|one| {
        let aborted = one.aborted_transactions.iter().flatten();
        (one.records.len(), aborted.map(|it| (it.producer_id, it.first_offset)).collect())
    });
    assert_eq!(told.collect::<Vec<(_, Vec<_>)>>(), [(1, vec![(7, 0)]), (0, vec![])]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_marker_follows_its_partition_away_from_a_silent_or_dead_leader() {
    let mut cluster = Cluster::start(3, "orders").await;
    cluster.script(1).answer(false);
    let written = write_marker(&cluster, 0);
    until_read(&cluster, 1, 1).await;
    write_marker(&cluster, 2).await.unwrap().unwrap();

    cluster.script(2).answer(false);
    cluster.script(2).lead("orders", 0, 2);
    cluster.announce("orders", 0, Some(2));
    until_read(&cluster, 2, 1).await;
    let dead = cluster.kill(2);
    assert!(!written.is_finished());
    cluster.script_of(&dead).answer(true);
    cluster.revive(dead);
    written.await.unwrap().unwrap();
    assert_eq!(cluster.script(2).markers.borrow().len(), 2);
}

/// X4: the caller gives a marker up when its topic is gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_metadata_says_that_a_markers_topic_is_gone() {
    let options =
        RoutedOptions { leader_wait_max: Duration::from_millis(500), ..Default::default() };
    let cluster = Cluster::with_options(1, "orders", options).await;
    cluster.script(1).fail_with(Some(ErrorCode::UnknownTopicOrPartition));
    let error = write_marker(&cluster, 0).await.unwrap().unwrap_err();
    assert!(error.retriable && error.code != ErrorCode::UnknownTopicOrPartition, "{error}");
    cluster.delete("orders");
    let error = write_marker(&cluster, 0).await.unwrap().unwrap_err();
    assert_eq!(error.code, ErrorCode::UnknownTopicOrPartition);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_come_from_each_leader_also_after_a_change() {
    let mut cluster = Cluster::start(2, "orders").await;
    cluster.script(1).resign("orders", 0);
    let topic = describe_producers::TopicRequest {
        name: "orders".into(),
        partition_indexes: vec![0, 1, 9],
    };
    let backend = backend(&cluster);
    let asking = tokio::spawn(async move {
        ask(&backend, 0, DescribeProducersRequest { topics: vec![topic] }).await
    });
    cluster.script(1).lookup_count.subscribe().wait_for(|count| *count > 0).await.unwrap();
    cluster.script(2).lead("orders", 0, 2);
    cluster.announce("orders", 0, Some(2));

    let Reply::Response(Response::DescribeProducers(answer)) = asking.await.unwrap() else {
        panic!("an answer to DescribeProducers")
    };
    let told = answer.topics[0].partitions.iter().map(|one| {
        (one.partition_index, one.error_code, one.active_producers.first().map(|it| it.producer_id))
    });
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(told.collect::<Vec<_>>(), [(0, 0, Some(2)), (1, 0, Some(2)), (9, unknown, None)]);
}
