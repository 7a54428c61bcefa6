//! What readers cost between a gateway and its brokers, counted in requests and bytes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_gateway::GatewayOptions;
use thalweg_kafka::fetch::FetchMemory;
use thalweg_metadata_core::NodeRole;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{BrokerPort as _, FetchCall, NoCoordinators, ProduceCall, RoutedOptions};
use thalweg_rpc::{Dialer, Purpose, Traffic};
use thalweg_share_core::Leaders as _;
use thalweg_types::{CompressionType, ErrorCode, Offset, PartitionIndex, TopicIdPartition};
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::reads::{call, fetch, fetch_from_all, from, shape, to};
use crate::edge::rig;
use crate::nodes::{PATIENCE, at, until};

const BRIEF: Duration = Duration::from_millis(20);
const BATCH_BYTES: usize = 100_000;

/// Also returns a count of the bytes that fetches have moved in both directions.
async fn counted(brokers: i32, topics: &[&str]) -> (Cluster, impl Fn() -> usize + use<>) {
    let traffic = Traffic::default();
    let dialer = Dialer::default().with_traffic(traffic.clone());
    let cluster = Cluster::with(brokers, topics, RoutedOptions { dialer, ..Default::default() });
    let moved = move || {
        let fetches = traffic.totals().into_iter().filter(|it| it.purpose == Purpose::Fetch);
        fetches.map(|it| (it.sent_bytes + it.received_bytes) as usize).sum()
    };
    (cluster.await, moved)
}

/// Appends batches of ten records.
async fn fill(cluster: &Cluster, partition: i32, count: usize) {
    let batch = rig::batch(CompressionType::None, &[&*"x".repeat(BATCH_BYTES / 10); 10]);
    for _ in 0..count {
        cluster.produce(ProduceCall { batch: batch[..].into(), ..to(partition, 0) }).await.unwrap();
    }
}

fn asked(cluster: &Cluster, broker: i32) -> usize {
    cluster.tap(broker).requests::<()>("Fetch").len()
}

fn messages(cluster: &Cluster) -> Vec<proto::FetchStreamRequest> {
    cluster.tap(1).requests("FetchStream")
}

async fn until_watches(cluster: &Cluster, count: usize) {
    until(async || messages(cluster).iter().map(|it| it.watches.len()).sum::<usize>() >= count)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_readers_share_one_watch_and_outlast_a_pause() {
    let cluster = Cluster::start(1).await;
    let wait = |time| fetch(&cluster, call(vec![from(0, 0)], 1, time));
    fetch_from_all(&cluster, call(vec![from(0, 0)], 1, BRIEF)).await;
    until_watches(&cluster, 1).await;
    let before = asked(&cluster, 1);
    cluster.tap(1).freeze(true);
    let (patient, _) = tokio::join!(join_all((0..9_000).map(|_| wait(PATIENCE))), async {
        for _ in 0..5 {
            assert_eq!(shape(&wait(BRIEF).await), [(0, Ok(0))]);
        }
        assert_eq!(asked(&cluster, 1), before);
        cluster.tap(1).freeze(false);
        cluster.produce(to(0, 0)).await.unwrap()
    });
    assert!(patient.iter().all(|fetched| shape(fetched) == [(0, Ok(1))]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_beyond_the_limit_of_a_stream_wait_their_turn() {
    let cluster = Cluster::start(1).await;
    cluster.produce(to(0, 0)).await.unwrap();
    cluster.tap(1).answer(false);
    let reads = (0..4_200).map(|_| fetch(&cluster, call(vec![from(0, 0)], 1, PATIENCE)));
    let (all, ()) = tokio::join!(join_all(reads), async {
        cluster.tap(1).until_requests("Fetch", 4_096).await;
        sleep(BRIEF).await;
        assert_eq!(asked(&cluster, 1), 4_096);
        cluster.tap(1).answer(true);
    });
    assert!(all.iter().all(|fetched| shape(fetched) == [(0, Ok(1))]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_for_a_reader_of_many_partitions_moves_few_bytes() {
    let (cluster, moved) = counted(1, &[]).await;
    cluster.real.create_on("orders", std::iter::repeat_n(vec![1], 100)).await;
    cluster.catch_up();
    let wide = |end, wait| {
        call((0..100).map(|it| from(it, if it == 0 { end } else { 0 })).collect(), 1, wait)
    };
    fetch_from_all(&cluster, wide(0, BRIEF)).await;
    until_watches(&cluster, 100).await;
    let before = moved();
    for end in 0..10 {
        let (fetched, _) =
            tokio::join!(fetch(&cluster, wide(end, PATIENCE)), cluster.produce(to(0, 0)));
        assert_eq!(shape(&fetched)[..2], [(0, Ok(1)), (1, Ok(0))]);
    }
    assert!(moved() - before < 10 * 300, "{}", moved() - before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn asking_for_offsets_moves_no_record_and_leaves_kept_ones_but_kafka_gets_a_batch() {
    let (cluster, moved) = counted(1, &["orders"]).await;
    fill(&cluster, 0, 1).await;
    let whole = call(vec![from(0, 0)], 1, PATIENCE);
    let mut none = whole.clone();
    none.partitions[0].wanted.max_bytes = 0;
    assert_eq!(shape(&fetch_from_all(&cluster, none.clone()).await), [(0, Ok(0))]);
    assert!(moved() < BATCH_BYTES / 10, "{}", moved());

    cluster.routed.give_back(fetch_from_all(&cluster, whole).await.remove(0), Offset(0));
    assert_eq!(shape(&fetch_from_all(&cluster, none.clone()).await), [(0, Ok(0))]);
    let memory = FetchMemory::new(1 << 24);
    assert_eq!(shape(&cluster.routed.fetch_within(none, vec![None], &memory).await), [(0, Ok(1))]);
    assert!(moved() < 2 * BATCH_BYTES, "{}", moved());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unary_fetches_move_a_backlog_once_however_little_each_takes() {
    let (cluster, moved) = counted(3, &["orders"]).await;
    join_all((0..3).map(|partition| fill(&cluster, partition, 4))).await;
    let (feed, routed) = (cluster.feed.clone(), Arc::clone(&cluster.routed));
    let (_gateway, channel, _) = rig::gateway(
        &cluster.real.nodes,
        feed,
        routed,
        Arc::new(NoCoordinators),
        GatewayOptions::default(),
    )
    .await;
    let (mut consumer, mut next) = (ConsumerClient::new(channel), [0; 3]);
    while next != [40; 3] {
        let request = consumer::FetchRequest {
            partitions: (0..)
                .zip(next)
                .map(|(it, offset)| rig::from("orders", it, offset))
                .collect(),
            max_bytes: 35_000,
            min_bytes: 1,
            max_wait_ms: 30_000,
            ..Default::default()
        };
        let response = consumer.fetch(request).await.unwrap().into_inner();
        for (next, fetched) in next.iter_mut().zip(response.partitions) {
            assert!(fetched.records.iter().map(|it| it.offset).eq(*next..fetched.next_offset));
            *next = fetched.next_offset;
        }
    }
    assert_eq!(moved() / BATCH_BYTES, 12);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_answer_serves_the_next_fetch() {
    let (cluster, moved) = counted(1, &["orders"]).await;
    fill(&cluster, 0, 2).await;
    cluster.tap(1).answer(false);
    let reading = || fetch(&cluster, call(vec![from(0, 0)], 2 * BATCH_BYTES, PATIENCE));
    for count in 1..=3 {
        tokio::select! {
            _ = reading() => panic!("no answer has passed"),
            () = cluster.tap(1).until_requests("Fetch", count) => {}
        }
    }
    cluster.tap(1).answer(true);
    assert_eq!(shape(&reading().await), [(0, Ok(2))]);
    assert_eq!(moved() / BATCH_BYTES, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_records_hide_neither_later_writes_nor_deletions() {
    let cluster = Cluster::start(1).await;
    let reading = call(vec![from(0, 0)], 0, Duration::ZERO);
    let read_and_give_back = async || {
        let mut fetched = fetch_from_all(&cluster, reading.clone()).await;
        let found = shape(&fetched);
        cluster.routed.give_back(fetched.remove(0), Offset::ZERO);
        found
    };
    for count in 1..=2 {
        cluster.produce(to(0, 0)).await.unwrap();
        assert_eq!(read_and_give_back().await, [(0, Ok(count))]);
    }
    cluster.routed.delete_records(at("orders", 0), Offset(1), PATIENCE).await.unwrap();
    assert_eq!(read_and_give_back().await, [(0, Err(ErrorCode::OffsetOutOfRange))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_waits_for_memory_holds_up_no_other() {
    let (cluster, moved) = counted(1, &["orders"]).await;
    fill(&cluster, 0, 1).await;
    cluster.produce(to(0, 0)).await.unwrap();
    let memory = FetchMemory::new(1 << 20);
    let all = memory.take(1 << 20).await;
    let read = |offset| {
        let call = call(vec![from(0, offset)], 1, PATIENCE);
        timeout(PATIENCE, cluster.routed.fetch_within(call, vec![None], &memory))
    };
    let (large, ()) = tokio::join!(read(0), async {
        until(async || memory.is_short()).await;
        assert_eq!(shape(&read(10).await.unwrap()), [(0, Ok(1))]);
        drop(all);
    });
    assert!(memory.try_take(1 << 20).is_none(), "the answer is charged until it is dropped");
    assert_eq!((shape(&large.unwrap()), moved() / BATCH_BYTES), (vec![(0, Ok(1))], 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_near_reader_sees_every_acknowledged_write_even_if_its_replica_is_frozen() {
    let cluster = Cluster::start(2).await;
    let near = |offset, wait| FetchCall {
        rack: "rack-2".to_owned(),
        ..call(vec![from(0, offset)], 1, wait)
    };
    for count in 1..=5 {
        cluster.produce(to(0, 0)).await.unwrap();
        assert_eq!(
            shape(&fetch_from_all(&cluster, near(0, Duration::ZERO)).await),
            [(0, Ok(count))]
        );
    }
    assert!(asked(&cluster, 1) >= 5 && asked(&cluster, 2) > 0);
    cluster.tap(2).freeze(true);
    assert_eq!(shape(&fetch(&cluster, near(4, PATIENCE)).await), [(0, Ok(1))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_without_the_stream_is_read_by_calls_until_it_is_upgraded() {
    let cluster = Cluster::start(1).await;
    let old = cluster.tap(1).serve_at("127.0.0.1:0".parse().unwrap(), false).unwrap();
    let address = old.local_addr().unwrap();
    cluster.register(1, address.port(), NodeRole::Broker);
    let wait = |offset| fetch(&cluster, call(vec![from(0, offset)], 1, PATIENCE));
    let (fetched, _) = tokio::join!(wait(0), async {
        cluster.tap(1).until_requests("Fetch", 3).await;
        cluster.produce(to(0, 0)).await.unwrap()
    });
    assert_eq!((shape(&fetched), messages(&cluster)), (vec![(0, Ok(1))], vec![]));
    let mut new = None;
    let (fetched, _) = tokio::join!(wait(1), async {
        drop(old);
        until(async || {
            new = cluster.tap(1).serve_at(address, true).ok();
            new.is_some()
        })
        .await;
        until_watches(&cluster, 1).await;
        cluster.produce(to(0, 1)).await.unwrap()
    });
    assert_eq!(shape(&fetched), [(0, Ok(1))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_group_waits_on_the_stream_and_cancels_there() {
    let cluster = Cluster::start(1).await;
    let (topic_id, group) = (cluster.id_of("orders"), "workers".into());
    let partitions = [TopicIdPartition { topic_id, partition: PartitionIndex(0) }];
    let wait = || cluster.routed.await_share(&group, &partitions, 2 * PATIENCE);
    // The share-partition is not loaded, so the broker answers at once.
    timeout(PATIENCE, wait()).await.unwrap();
    cluster.tap(1).freeze(true);
    tokio::select! {
        () = wait() => panic!("no answer has passed"),
        () = cluster.tap(1).until_requests("FetchStream", 2) => {}
    }
    cluster.tap(1).freeze(false);
    cluster.tap(1).until_requests("FetchStream", 3).await;
    let messages = messages(&cluster);
    assert_eq!(messages[2].cancelled, [messages[1].share_waits[0].number]);
    assert!(cluster.tap(1).requests::<()>("AwaitShare").is_empty());
}
