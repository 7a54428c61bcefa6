//! A group on real servers, with fetch sessions, compressed batches, little memory and a crash.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_client::admin::NewTopic;
use thalweg_client::{Client, Rebalance};
use thalweg_testkit::{ApacheKafka, Server};
use tokio::sync::watch;

use super::*;

const PARTITIONS: usize = 4;
const RECORDS: i64 = 1_500;

/// Short waits in groups.
pub(crate) const QUICK_GROUPS: &[(&str, &str)] = &[
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "100"),
    ("coordinator.groups.consumer_heartbeat_interval_min_ms", "100"),
];

/// The next offset of each partition that no member has seen.
type Unseen = Arc<Mutex<[i64; PARTITIONS]>>;

async fn produce(client: &Client, topic: &str, compression: &str, offsets: std::ops::Range<i64>) {
    let builder = client.producer().set("compression.type", compression).unwrap();
    let producer = builder.set("batch.size", "4000").unwrap().build().await.unwrap();
    let topic = Topic::new(topic).unwrap().values(Utf8);
    for offset in offsets {
        for index in 0..PARTITIONS as i32 {
            drop(
                producer
                    .send(topic.keyless(&format!("{offset:0100}")).partition(index))
                    .await
                    .unwrap(),
            );
        }
    }
    producer.close(2 * MINUTE).await.unwrap();
}

/// Returns how many records it has read.
async fn consume(
    builder: ConsumerBuilder,
    unseen: Unseen,
    mut stop: watch::Receiver<bool>,
) -> usize {
    let (mut consumer, mut count) = (builder.build().await.unwrap(), 0);
    loop {
        let records = tokio::select! {
            records = consumer.poll() => records.unwrap(),
            _ = stop.changed() => break,
        };
        for record in records {
            let next = &mut unseen.lock()[record.partition.partition.0 as usize];
            assert!(record.offset.0 <= *next, "{} skipped {next}", record.partition);
            assert_eq!(record.value.unwrap(), format!("{:0100}", record.offset.0));
            *next = (*next).max(record.offset.0 + 1);
            count += 1;
        }
    }
    consumer.close(2 * MINUTE).await.unwrap();
    count
}

/// The topic and the group are named after the protocol.
async fn share_a_topic(bootstrap: &str, protocol: &str, crash: impl FnOnce()) {
    let client = Client::connect(bootstrap).await.unwrap();
    let admin = client.admin();
    admin
        .create_topics(&[NewTopic::new(protocol).partitions(PARTITIONS as i32)])
        .await
        .all()
        .unwrap();
    let settings = [
        ("group.protocol", protocol),
        ("auto.offset.reset", "earliest"),
        ("heartbeat.interval.ms", "100"),
        ("fetch.memory.bytes", "20000"),
    ];
    let builder = settings.iter().fold(client.consumer(protocol), |builder, (name, value)| {
        builder.set(name, value).unwrap()
    });
    let (unseen, stop, owners) =
        (Unseen::default(), watch::Sender::new(false), watch::Sender::new(0));
    let start = || {
        let owners = owners.clone();
        let listener = move |change, _| {
            // The first pair of partitions is assigned when the second member has joined.
            owners.send_modify(|count| {
                *count += usize::from(matches!(change, Rebalance::Assigned(new) if new.len() == 2))
            });
            async {}
        };
        tokio::spawn(consume(
            builder.clone().topics(&[protocol]).on_rebalance(listener),
            Arc::clone(&unseen),
            stop.subscribe(),
        ))
    };
    let first = start();
    produce(&client, protocol, "none", 0..RECORDS / 3).await;
    until("the first part is read", || *unseen.lock() == [RECORDS / 3; PARTITIONS]).await;
    let second = start();
    until("both have partitions", || *owners.borrow() > 0).await;
    produce(&client, protocol, "zstd", RECORDS / 3..RECORDS * 2 / 3).await;
    tokio::task::block_in_place(crash);
    produce(&client, protocol, "lz4", RECORDS * 2 / 3..RECORDS).await;
    until("all is read", || {
        *unseen.lock() == [RECORDS; PARTITIONS] || first.is_finished() || second.is_finished()
    })
    .await;

    stop.send_replace(true);
    assert!(first.await.unwrap() > 0 && second.await.unwrap() > 0);
    let topic = Topic::new(protocol).unwrap();
    let partitions: Vec<_> = (0..PARTITIONS as i32).map(|index| topic.partition(index)).collect();
    let observer = client.consumer(protocol).partitions(&[(topic.partition(0), Position::Latest)]);
    let observer = observer.build().await.unwrap();
    let committed = observer.control().committed(&partitions).await.unwrap();
    assert_eq!(
        committed.into_values().map(|(offset, _)| offset.0).collect::<Vec<_>>(),
        [RECORDS; PARTITIONS]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_skips_nothing_when_thalweg_crashes() {
    let Some(mut server) = Server::start_with("client group", QUICK_GROUPS) else { return };
    let bootstrap = server.kafka().to_string();
    let crash = || {
        server.kill();
        server.restart();
    };
    share_a_topic(&bootstrap, "consumer", crash).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts Apache Kafka"]
async fn a_group_skips_nothing_when_apache_kafka_crashes() {
    let Some(mut kafka) = ApacheKafka::start("client group", &[]) else { return };
    let bootstrap = kafka.bootstrap();
    share_a_topic(&bootstrap, "classic", || {}).await;
    let crash = || {
        kafka.kill();
        kafka.restart();
    };
    share_a_topic(&bootstrap, "consumer", crash).await;
}
