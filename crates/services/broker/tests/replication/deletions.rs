//! DeleteRecords: records confirmed as deleted stay deleted under every leader.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use thalweg_broker::KafkaBackend;
use thalweg_env::OsRandom;
use thalweg_kafka::messages::DeleteRecordsRequest;
use thalweg_kafka::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_kafka::{ApiKey, Backend as _, Reply, RequestContext, Response};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode, Offset, Outcome};

use crate::produce;
use crate::rig::{PATIENCE, Rig, value_of};

/// Asks a broker as a Kafka client does; returns the low watermark.
async fn delete(rig: &Rig, number: usize, to: i64, wait: Duration) -> Result<i64, ErrorCode> {
    let broker = Arc::clone(&rig.nodes[&number].broker);
    let backend = Arc::new(KafkaBackend::new(
        broker,
        Arc::new(thalweg_routes::NoCoordinators),
        Arc::new(OsRandom),
    ));
    let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let context = RequestContext {
        hurry: Default::default(),
        closing: Default::default(),
        permit: Default::default(),
        api_key: ApiKey::DeleteRecords,
        api_version: 2,
        correlation_id: 1,
        client_id: None,
        client_software: None,
        caller: Arc::new(Caller::anonymous("kafka", Some(nowhere))),
        peer: nowhere,
        listener: nowhere,
        connection: 1,
        received_at: Instant::now(),
    };
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: to }];
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic { name: "orders".into(), partitions }],
        timeout_ms: i32::try_from(wait.as_millis()).unwrap(),
    };
    let Reply::Response(Response::DeleteRecords(answer)) =
        backend.handle(context, request.into()).await
    else {
        panic!("an answer to DeleteRecords")
    };
    let partition = &answer.topics[0].partitions[0];
    match ErrorCode::from_code(partition.error_code).unwrap() {
        ErrorCode::None => Ok(partition.low_watermark),
        code => Err(code),
    }
}

/// Asks as a gateway does.
async fn delete_for_gateway(
    rig: &Rig,
    number: usize,
    to: i64,
    wait: Duration,
) -> Result<i64, Error> {
    let mut client = BrokerClient::new(thalweg_rpc::channel(&rig.internal(number)).unwrap());
    let deletion = proto::Deletion { topic: "orders".into(), partition: 0, before_offset: to };
    let request = proto::DeleteRecordsRequest {
        partitions: vec![deletion],
        timeout_ms: u32::try_from(wait.as_millis()).unwrap(),
    };
    let deleted = client.delete_records(request).await?.into_inner().partitions.remove(0);
    match deleted.refusal {
        None => Ok(deleted.log_start_offset),
        Some(refusal) => Err(Error::from_detail(refusal.detail.unwrap())),
    }
}

fn log_start(rig: &Rig, number: usize) -> Offset {
    rig.log(number, "orders").offsets().log_start()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_records_do_not_come_back_with_the_next_leader() {
    let mut rig = Rig::new(3).await;
    rig.create("orders", &[1, 2, 3], 2).await;
    produce(&rig, "orders", 0..10).await;
    assert_eq!(delete(&rig, 1, 4, PATIENCE).await, Ok(4));
    assert_eq!([2, 3].map(|follower| log_start(&rig, follower)), [Offset(4); 2]);
    assert_eq!(delete_for_gateway(&rig, 1, 6, PATIENCE).await.unwrap(), 6);
    rig.kill(1).await;
    rig.until("another leads", || rig.leader("orders").is_some_and(|leader| leader != 1)).await;

    let leader = rig.leader("orders").unwrap();
    rig.produce("orders", b"later").await;
    let deleted = rig.fetch(leader, rig.reading(leader, "orders", 5, false)).await;
    assert_eq!(deleted.unwrap_err().code(), ErrorCode::OffsetOutOfRange);
    let kept = rig.fetch(leader, rig.reading(leader, "orders", 6, false)).await.unwrap();
    assert_eq!(kept.batches.len(), 5);
    // A deletion does not wait for a dead replica.
    assert_eq!(delete(&rig, leader, 8, PATIENCE).await, Ok(8));
    rig.start(1).await;
    rig.in_sync("orders", 3).await;
    rig.until("the records are gone everywhere", || log_start(&rig, 1) == Offset(8)).await;
    rig.stop().await;
}

/// Waits until the broker leads and serves, and returns its log start.
async fn start_as_leader(rig: &Rig, number: usize) -> Offset {
    rig.until("it leads", || rig.leader("orders") == Some(number)).await;
    rig.nodes[&number].broker.served(rig.image().position().index).await;
    log_start(rig, number)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_was_down_during_a_deletion_drops_the_records_before_it_leads() {
    let mut rig = Rig::new(2).await;
    rig.create("orders", &[1, 2], 2).await;
    produce(&rig, "orders", 0..10).await;
    rig.stop_one(2).await;
    rig.in_sync("orders", 1).await;
    assert_eq!(delete(&rig, 1, 6, PATIENCE).await, Ok(6));
    rig.stop_one(1).await;

    rig.start(2).await;
    assert_eq!(start_as_leader(&rig, 2).await, Offset(6));
    rig.start(1).await;
    rig.in_sync("orders", 2).await;
    assert_eq!(rig.converged("orders", &[1, 2]).await.len(), 4);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_a_short_retention_has_deleted_stay_deleted_under_a_longer_one() {
    let mut rig = Rig::new(0).await;
    rig.retention_check_interval = Duration::from_millis(50);
    for number in 1..=2 {
        rig.start(number).await;
    }
    rig.create("orders", &[1, 2], 2).await;
    produce(&rig, "orders", 0..10).await;
    rig.stop_one(2).await;
    rig.configure_all("log.retention.ms", "1").await;
    let id = rig.partition(1, "orders").id();
    rig.until("the log start is committed", || rig.image().log_start(id) == Offset(10)).await;
    rig.configure_all("log.retention.ms", "-1").await;
    rig.stop_one(1).await;

    rig.start(2).await;
    assert_eq!(start_as_leader(&rig, 2).await, Offset(10));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unclean_leader_whose_log_ends_among_the_deleted_records_begins_after_them() {
    let mut rig = Rig::new(2).await;
    rig.create("orders", &[1, 2], 1).await;
    produce(&rig, "orders", 0..5).await;
    rig.stop_one(2).await;
    rig.in_sync("orders", 1).await;
    produce(&rig, "orders", 5..10).await;
    assert_eq!(delete(&rig, 1, 8, PATIENCE).await, Ok(8));
    rig.stop_one(1).await;

    rig.start(2).await;
    rig.until("nobody leads", || rig.state("orders").leader.is_none()).await;
    assert_eq!(rig.elect_unclean("orders", false).await.error, None);
    assert_eq!(start_as_leader(&rig, 2).await, Offset(8));
    assert_eq!(rig.produce("orders", b"later").await, Offset(8));
    rig.start(1).await;
    rig.in_sync("orders", 2).await;
    let log = rig.converged("orders", &[1, 2]).await;
    assert_eq!(Vec::from_iter(log.iter().map(|batch| value_of(batch))), [b"later"]);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_no_controller_has_committed_does_not_succeed() {
    let mut rig = Rig::new(1).await;
    rig.create("orders", &[1], 1).await;
    produce(&rig, "orders", 0..3).await;
    rig.cut_from_controller(1);
    let error = delete_for_gateway(&rig, 1, 2, Duration::ZERO).await.unwrap_err();
    assert!(error.code.is_retriable(), "{error:?}");
    rig.kill(1).await;
    rig.stop().await;
}

/// The test holds a log's lock, which blocks every task that uses the log. So it needs more threads.
#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn a_deletion_that_a_follower_in_sync_does_not_confirm_times_out_and_stays() {
    let rig = Rig::new(3).await;
    rig.create("orders", &[1, 2, 3], 2).await;
    produce(&rig, "orders", 0..10).await;
    rig.converged("orders", &[1, 2, 3]).await;
    let log = rig.log(3, "orders");
    let (hold, held) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let runtime = tokio::runtime::Handle::current();
    let holding = std::thread::spawn(move || {
        log.inspect(|_| {
            hold.send(()).unwrap();
            // The worker that blocks on the lock may be the one that ran the timers. A new task wakes another, which takes them over.
            while released.recv_timeout(Duration::from_millis(20))
                == Err(mpsc::RecvTimeoutError::Timeout)
            {
                runtime.spawn(async {});
            }
        });
    });
    held.recv().unwrap();

    let wait = Duration::from_millis(300);
    assert_eq!(delete(&rig, 1, 4, wait).await, Err(ErrorCode::RequestTimedOut));
    let error = delete_for_gateway(&rig, 1, 5, wait).await.unwrap_err();
    assert_eq!((error.code, error.outcome), (ErrorCode::RequestTimedOut, Outcome::Unknown));
    assert_eq!(log_start(&rig, 1), Offset(5));

    release.send(()).unwrap();
    holding.join().unwrap();
    assert_eq!(delete(&rig, 1, 5, PATIENCE).await, Ok(5));
    assert_eq!(log_start(&rig, 3), Offset(5));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_with_one_replica_waits_for_nobody() {
    let rig = Rig::new(1).await;
    rig.create("orders", &[1], 1).await;
    produce(&rig, "orders", 0..3).await;
    assert_eq!(delete(&rig, 1, 2, Duration::ZERO).await, Ok(2));
    rig.stop().await;
}
