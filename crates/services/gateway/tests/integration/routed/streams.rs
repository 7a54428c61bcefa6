//! The public streams of a gateway in front of several brokers.

use std::sync::Arc;
use std::time::Duration;

use thalweg_gateway::GatewayOptions;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1::produce_stream_response::Result as Answer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_routes::{NoCoordinators, ProduceCall, RoutedOptions};
use thalweg_types::PartitionIndex;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use crate::edge::reading::{Read, orders};
use crate::edge::rig::{from, gateway, values};
use crate::nodes::PATIENCE;
use crate::routed::cluster::{Cluster, numbered};

fn from_the_start() -> consumer::FetchStreamRequest {
    let partitions = (0..2).map(|partition| consumer::FetchPartition {
        topic: "orders".to_owned(),
        partition,
        ..Default::default()
    });
    let start = consumer::FetchStreamStart {
        partitions: partitions.collect(),
        credit_bytes: 1 << 30,
        ..Default::default()
    };
    let message = Some(consumer::fetch_stream_request::Message::Start(start));
    consumer::FetchStreamRequest { message }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_of_producers_and_consumers_outlive_their_leaders() {
    const COUNT: i32 = 300;
    let cluster = Cluster::start(2).await;
    let (feed, routed) = (cluster.feed.clone(), Arc::clone(&cluster.routed));
    let (gateway, channel, _) = gateway(
        &cluster.real.nodes,
        feed,
        routed,
        Arc::new(NoCoordinators),
        GatewayOptions::default(),
    )
    .await;

    let (grants, granted) = mpsc::channel(1);
    grants.send(from_the_start()).await.unwrap();
    let mut consumer = ConsumerClient::new(channel.clone());
    let mut messages =
        consumer.fetch_stream(ReceiverStream::new(granted)).await.unwrap().into_inner();
    let consuming = tokio::spawn(async move {
        let mut seen: Vec<i32> = Vec::new();
        while seen.len() < usize::try_from(COUNT).unwrap() {
            let message = messages.message().await.unwrap().unwrap();
            for partition in message.partitions {
                assert_eq!(partition.error, None);
                seen.extend(partition.records.iter().map(|record| {
                    let value = record.value.as_ref().unwrap().to_vec();
                    String::from_utf8(value).unwrap().parse::<i32>().unwrap()
                }));
            }
        }
        seen
    });

    let (requests, requested) = mpsc::channel(75);
    let mut producer = ProducerClient::new(channel);
    let mut answers =
        producer.produce_stream(ReceiverStream::new(requested)).await.unwrap().into_inner();
    for (first, leader) in [(0, 2), (75, 1), (150, 2), (225, 1)] {
        cluster.announce("orders", None);
        for number in first..first + 75 {
            requests.send(values("orders", &[&number.to_string()])).await.unwrap();
        }
        cluster.elect("orders", leader).await;
        cluster.announce("orders", Some(leader));
        for _ in 0..75 {
            let answer = timeout(PATIENCE, answers.message()).await.unwrap().unwrap().unwrap();
            assert!(matches!(answer.result, Some(Answer::Produced(_))), "{answer:?}");
        }
    }
    drop(requests);
    assert_eq!(answers.message().await.unwrap(), None);
    let all: Vec<i32> = (0..COUNT).collect();
    assert_eq!(timeout(PATIENCE, consuming).await.unwrap().unwrap(), all);
    assert_eq!(cluster.numbers("orders", 0).await, all);
    drop(grants);
    timeout(PATIENCE, gateway.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_offset_that_is_still_being_looked_up_delays_no_other_partition() {
    let options = RoutedOptions { leader_wait_max: 2 * PATIENCE, ..RoutedOptions::default() };
    let cluster = Cluster::with(1, &["orders", "late"], options).await;
    let (feed, routed) = (cluster.feed.clone(), Arc::clone(&cluster.routed));
    let (nodes, options) = (&cluster.real.nodes, GatewayOptions::default());
    let (_gateway, channel, _) =
        gateway(nodes, feed, routed, Arc::new(NoCoordinators), options).await;
    for topic in ["orders", "late"] {
        cluster.produce(numbered(topic, 1)).await.unwrap();
    }
    cluster.announce("late", None);

    let earliest = |topic| consumer::FetchPartition {
        start: consumer::OffsetSpec::Earliest.into(),
        ..from(topic, 0, 0)
    };
    let partitions = ["late", "orders"].map(earliest).into();
    let start = consumer::FetchStreamStart { partitions, ..Default::default() };
    let message = Some(consumer::fetch_stream_request::Message::Start(start));
    let requests = tokio_stream::iter([consumer::FetchStreamRequest { message }]);
    let mut consumer = ConsumerClient::new(channel);
    let mut messages = consumer.fetch_stream(requests).await.unwrap().into_inner();
    let mut next = async || {
        let message = timeout(PATIENCE, messages.message()).await.unwrap().unwrap().unwrap();
        message.partitions.iter().map(|it| (it.topic.clone(), it.records.len())).collect::<Vec<_>>()
    };
    assert_eq!(next().await, [("orders".to_owned(), 1)]);
    cluster.announce("late", Some(1));
    assert_eq!(next().await, [("late".to_owned(), 1)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_waits_for_a_leader_without_limit_and_its_cursor_works_through_another_gateway() {
    let cluster = Cluster::start(2).await;
    let (feed, routed) = (cluster.feed.clone(), Arc::clone(&cluster.routed));
    let options = GatewayOptions { leader_wait_max: Duration::ZERO, ..Default::default() };
    let (_gateway, channel, _) =
        gateway(&cluster.real.nodes, feed, routed, Arc::new(NoCoordinators), options).await;
    let second = ProduceCall { partition: PartitionIndex(1), ..numbered("orders", 8) };
    cluster.produce(numbered("orders", 7)).await.unwrap();
    cluster.produce(second).await.unwrap();

    cluster.announce("orders", None);
    let mut export = Read::open(&channel, orders()).await;
    let mut follower =
        Read::open(&channel, consumer::ReadRequest { follow: true, ..orders() }).await;
    assert_eq!(follower.next_records().await, ["18"], "the other partition does not wait");
    let early = follower.cursor.clone();
    cluster.elect("orders", 2).await;
    cluster.announce("orders", Some(2));
    assert_eq!(export.rest().await.unwrap(), ["07", "18"]);
    assert_eq!(follower.next_records().await, ["07"]);

    cluster.announce("orders", None);
    cluster.elect("orders", 1).await;
    cluster.announce("orders", Some(1));
    cluster.produce(numbered("orders", 9)).await.unwrap();
    assert_eq!(follower.next_records().await, ["09"]);

    let request = consumer::ReadRequest { cursor: early, partitions: vec![0], ..orders() };
    let mut elsewhere = Read::open(&cluster.real.channel, request).await;
    assert_eq!(elsewhere.rest().await.unwrap(), ["07", "09"]);
}
