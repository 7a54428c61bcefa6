//! Reading from several brokers as if they were one.

use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_core::ConfigTarget;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{
    Bounds, BrokerPort as _, FetchCall, FetchPartition, FetchedPartition, OffsetQuery, ProduceCall,
    RoutedOptions, Wanted,
};
use thalweg_rpc::Error;
use thalweg_types::{
    ErrorCode, IsolationLevel, LeaderEpoch, NodeId, Offset, Outcome, PartitionIndex, TopicName,
};
use tokio::time::{Instant, sleep, timeout};

use crate::nodes::{PATIENCE, at, until};
use crate::routed::cluster::{Cluster, numbered};
use crate::routed::kafka::{backend, delete};

pub(super) fn from(partition: i32, offset: i64) -> FetchPartition {
    FetchPartition {
        topic: TopicName::new("orders").unwrap(),
        partition: PartitionIndex(partition),
        wanted: Wanted {
            offset: Offset(offset),
            max_bytes: 1 << 20,
            reader_epoch: LeaderEpoch::NONE,
        },
    }
}

pub(super) fn call(
    partitions: Vec<FetchPartition>,
    min_bytes: usize,
    max_wait: Duration,
) -> FetchCall {
    FetchCall {
        partitions,
        bounds: Bounds {
            min_bytes,
            max_bytes: 1 << 20,
            max_wait,
            isolation: IsolationLevel::ReadUncommitted,
        },
        rack: String::new(),
    }
}

pub(super) fn to(partition: i32, number: i32) -> ProduceCall {
    ProduceCall { partition: PartitionIndex(partition), ..numbered("orders", number) }
}

fn batch_count(slices: &[bytes::Bytes]) -> usize {
    thalweg_record::Batches::new(&slices.concat()).count()
}

/// Partition and number of batches of each answer, in order; the error where there is one.
pub(super) fn shape(fetched: &[FetchedPartition]) -> Vec<(i32, Result<usize, ErrorCode>)> {
    let one = |fetched: &FetchedPartition| {
        let found = fetched.result.as_ref();
        (
            fetched.partition.0,
            found.map(|found| batch_count(&found.batches)).map_err(|error| error.code),
        )
    };
    fetched.iter().map(one).collect()
}

pub(super) async fn fetch(cluster: &Cluster, call: FetchCall) -> Vec<FetchedPartition> {
    timeout(PATIENCE, cluster.routed.fetch(call)).await.expect("it takes less").unwrap()
}

/// When one broker has answered, the others have only 250 ms. This asks again if a busy machine has kept one of them longer.
pub(super) async fn fetch_from_all(cluster: &Cluster, call: FetchCall) -> Vec<FetchedPartition> {
    let is_late = |(_, result): &(_, _)| *result == Err(ErrorCode::LeaderNotAvailable);
    let mut fetched = Vec::new();
    until(async || {
        fetched = fetch(cluster, call.clone()).await;
        !shape(&fetched).iter().any(is_late)
    })
    .await;
    fetched
}

/// Two batches in each of three partitions, which three brokers lead.
async fn filled() -> Cluster {
    let cluster = Cluster::start(3).await;
    for partition in 0..3 {
        for number in 0..2 {
            cluster.produce(to(partition, number)).await.unwrap();
        }
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_of_several_brokers_come_in_the_order_of_the_call() {
    let cluster = filled().await;
    let partitions = vec![from(2, 0), from(0, 1), from(1, 2)];
    let fetched = fetch_from_all(&cluster, call(partitions, 1, PATIENCE)).await;
    assert_eq!(shape(&fetched), [(2, Ok(2)), (0, Ok(1)), (1, Ok(0))]);
    assert_eq!(fetched[2].result.as_ref().unwrap().high_watermark, Offset(2));

    let fetched = fetch(&cluster, call(vec![from(1, 0), from(0, 0)], 0, Duration::ZERO)).await;
    assert_eq!(shape(&fetched), [(1, Ok(2)), (0, Ok(2))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_ends_when_the_brokers_have_enough_together() {
    let cluster = filled().await;
    let one = cluster.real.nodes.batches("orders", 0).await[0].len();
    let call = call(vec![from(0, 2), from(1, 2), from(2, 2)], 3 * one, PATIENCE);
    let reading = {
        let (routed, call) = (Arc::clone(&cluster.routed), call.clone());
        tokio::spawn(async move { routed.fetch(call).await.unwrap() })
    };
    // All on one broker, which alone is asked for a third of it at first.
    for number in 2..4 {
        cluster.produce(to(1, number)).await.unwrap();
        sleep(Duration::from_millis(50)).await;
        assert!(!reading.is_finished());
    }
    cluster.produce(to(1, 4)).await.unwrap();
    let fetched = timeout(PATIENCE, reading).await.unwrap().unwrap();
    assert_eq!(shape(&fetched)[1], (1, Ok(3)));
    let fetched = fetch_from_all(&cluster, call).await;
    assert_eq!(shape(&fetched), [(0, Ok(0)), (1, Ok(3)), (2, Ok(0))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_brokers_together_stay_within_the_bound_of_the_call() {
    let cluster = filled().await;
    let one = cluster.real.nodes.batches("orders", 0).await[0].len();
    let partitions = vec![from(0, 0), from(1, 0), from(2, 0)];
    let mut call = call(partitions, 1, PATIENCE);
    call.bounds.max_bytes = 2 * one;
    let fetched = fetch_from_all(&cluster, call.clone()).await;
    assert_eq!(shape(&fetched), [(0, Ok(1)), (1, Ok(1)), (2, Ok(0))]);
    call.bounds.max_bytes = 1;
    let fetched = fetch_from_all(&cluster, call).await;
    assert_eq!(shape(&fetched), [(0, Ok(1)), (1, Ok(0)), (2, Ok(0))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_is_in_its_place_and_ends_the_wait() {
    let cluster = filled().await;
    let began = Instant::now();
    let fetched = fetch_from_all(
        &cluster,
        call(vec![from(0, 2), from(1, 99), from(2, 0)], 1 << 20, PATIENCE),
    )
    .await;
    assert_eq!(shape(&fetched), [(0, Ok(0)), (1, Err(ErrorCode::OffsetOutOfRange)), (2, Ok(2))]);
    let fetched = fetch_from_all(&cluster, call(vec![from(0, 2), from(7, 0)], 1, PATIENCE)).await;
    assert_eq!(shape(&fetched), [(0, Ok(0)), (7, Err(ErrorCode::UnknownTopicOrPartition))]);
    assert!(began.elapsed() < PATIENCE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_near_replica_has_deleted_already_is_read_at_the_leader() {
    let cluster = filled().await;
    // Replicas delete by their own clocks. Here the only broker of another cluster plays the quicker one.
    let quick = Cluster::start(1).await;
    quick.produce(to(0, 0)).await.unwrap();
    assert_eq!(delete(backend(&quick), 1, 30_000).await, ErrorCode::None);
    cluster.serve(2, quick.tap(1));
    let near = |offset| FetchCall {
        rack: "rack-2".to_owned(),
        ..call(vec![from(0, offset)], 1, PATIENCE)
    };
    assert_eq!(shape(&fetch(&cluster, near(0)).await), [(0, Ok(2))]);
    assert!(!quick.tap(1).requests::<()>("Fetch").is_empty());
    let nowhere = fetch(&cluster, near(99)).await;
    assert_eq!(shape(&nowhere), [(0, Err(ErrorCode::OffsetOutOfRange))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_follows_a_partition_to_its_new_leader_while_it_waits() {
    let cluster = filled().await;
    let routed = Arc::clone(&cluster.routed);
    let reading =
        tokio::spawn(async move { routed.fetch(call(vec![from(0, 2)], 1, PATIENCE)).await });
    sleep(Duration::from_millis(50)).await;
    // The old leader does not even notice.
    cluster.tap(1).freeze(true);
    cluster.elect("orders", 3).await;
    cluster.announce("orders", Some(3));
    cluster.produce(to(0, 2)).await.unwrap();
    let fetched = timeout(PATIENCE, reading).await.unwrap().unwrap().unwrap();
    assert_eq!(shape(&fetched), [(0, Ok(1))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_broker_does_not_keep_the_records_of_the_others_back() {
    let cluster = filled().await;
    cluster.tap(2).freeze(true);
    for _ in 0..3 {
        let began = Instant::now();
        let fetched = fetch(&cluster, call(vec![from(0, 0), from(1, 0)], 1, PATIENCE)).await;
        assert_eq!(shape(&fetched), [(0, Ok(2)), (1, Err(ErrorCode::LeaderNotAvailable))]);
        assert!(began.elapsed() < PATIENCE / 2);
    }
    cluster.tap(2).freeze(false);
    let reads_again = async {
        loop {
            let fetched = fetch(&cluster, call(vec![from(1, 0)], 1, PATIENCE)).await;
            if shape(&fetched) == [(1, Ok(2))] {
                return;
            }
        }
    };
    timeout(PATIENCE, reads_again).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_any_leader_the_error_comes_when_the_wait_is_over() {
    let cluster = filled().await;
    cluster.announce("orders", None);
    let wait = Duration::from_millis(150);
    let began = Instant::now();
    let fetched = fetch(&cluster, call(vec![from(0, 0)], 1, wait)).await;
    assert_eq!(shape(&fetched), [(0, Err(ErrorCode::LeaderNotAvailable))]);
    assert!(began.elapsed() >= wait);
    let error: &Error = fetched[0].result.as_ref().unwrap_err();
    assert!(error.retriable && error.outcome == Outcome::NotApplied, "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offset_is_looked_for_until_there_is_a_leader() {
    let options = RoutedOptions { leader_wait_max: PATIENCE, ..RoutedOptions::default() };
    let cluster = Cluster::with(2, &["orders"], options).await;
    cluster.produce(to(0, 0)).await.unwrap();
    // Broker 2 does not lead, and refuses.
    cluster.announce("orders", Some(2));
    let find = |partition| {
        let routed = Arc::clone(&cluster.routed);
        let topic = TopicName::new("orders").unwrap();
        async move {
            let (at, level) = (OffsetQuery::Latest, IsolationLevel::ReadUncommitted);
            routed.list_offset(topic, PartitionIndex(partition), at, level).await
        }
    };
    let nowhere = timeout(PATIENCE, find(9)).await.unwrap().unwrap_err();
    assert_eq!(nowhere.code, ErrorCode::UnknownTopicOrPartition);
    let finding = tokio::spawn(find(0));
    cluster.tap(2).until_requests("FindOffset", 2).await;
    assert!(!finding.is_finished());
    cluster.announce("orders", Some(1));
    let found = timeout(PATIENCE, finding).await.unwrap().unwrap().unwrap().unwrap();
    assert_eq!(found.offset, Offset(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_answered_from_a_topic_of_that_name_which_the_gateway_has_not_heard_of() {
    let options = RoutedOptions { leader_wait_max: Duration::from_secs(1), ..Default::default() };
    let cluster = Cluster::with(1, &["orders"], options).await;
    cluster.delete("orders").await;
    cluster.real.create_on("orders", std::iter::once(vec![1])).await;
    let (routed, name) = (&cluster.routed, at("orders", 0));
    let (latest, level) = (OffsetQuery::Latest, IsolationLevel::ReadUncommitted);
    let ask = async || {
        let (listed, ended, mut fetched) = tokio::join!(
            routed.list_offset(name.topic.clone(), name.partition, latest, level),
            routed.epoch_end(name.clone(), LeaderEpoch(0)),
            fetch(&cluster, call(vec![from(0, 0)], 0, Duration::ZERO)),
        );
        [listed.err(), ended.err(), fetched.remove(0).result.err()]
    };
    for error in ask().await {
        assert!(error.as_ref().is_some_and(|it| it.retriable), "{error:?}");
    }
    cluster.catch_up();
    until(async || ask().await.iter().all(Option::is_none)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_alone_cannot_say_that_there_is_nothing_more() {
    let cluster = filled().await;
    let near = |asked| FetchCall { rack: "rack-2".to_owned(), ..call(asked, 0, Duration::ZERO) };
    let mut offsets_only = from(0, 0);
    offsets_only.wanted.max_bytes = 0;
    cluster.tap(1).freeze(true);
    let (at_end, offsets) = tokio::join!(
        fetch(&cluster, near(vec![from(0, 2)])),
        fetch(&cluster, near(vec![offsets_only]))
    );
    for fetched in [at_end, offsets] {
        assert!(fetched[0].result.as_ref().is_err_and(|it| it.retriable), "{fetched:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_living_broker_tells_what_any_may_and_each_its_own_configs() {
    let cluster = Cluster::start(2).await;
    let routed = Arc::clone(&cluster.routed);
    let orders = ConfigTarget::Topic("orders".to_owned());
    let entries = routed.describe_configs(orders.clone()).await.unwrap();
    let retention = entries.iter().find(|entry| entry.name == "retention.ms").unwrap();
    assert_eq!(retention.synonyms[0].name, "log.retention.ms");
    let source = proto::ConfigSource::StaticBroker.into();
    let config = |name: &str| proto::Config { name: name.to_owned(), source, ..Default::default() };
    let of_a_newer_broker = vec![config("retention.ms"), config("a.config.of.tomorrow")];
    assert_eq!(thalweg_kafka_cluster::entries_told(&orders, of_a_newer_broker).len(), 1);
    for id in 1..=2 {
        let target = ConfigTarget::Broker(NodeId(id));
        assert!(routed.describe_configs(target).await.is_ok());
    }
    let error = routed.describe_configs(ConfigTarget::Broker(NodeId(9))).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidRequest);
    assert!(!routed.describe_configs(ConfigTarget::Cluster).await.unwrap().is_empty());

    cluster.kill(1);
    for _ in 0..3 {
        timeout(PATIENCE, routed.init_producer()).await.unwrap().unwrap();
    }
    assert_eq!(cluster.tap(2).requests::<()>("InitProducer").len(), 3);
}
