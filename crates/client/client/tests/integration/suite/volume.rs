//! Very many records through broker kills. `THALWEG_CLIENT_RECORDS` says how many.
//!
//! One producer writes to a new topic, and each record holds its number within its partition. So a record is right exactly if its
//! number is its offset, in its receipt and when it is read. That finds every loss, repetition and reordering without keeping a history.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use thalweg_client::admin::{IsolationLevel, OffsetSpec};
use thalweg_client::{Client, Delivery, Offset, Producer, Topic};
use thalweg_testkit::Cluster;
use thalweg_testkit::network::Party;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::{PATIENCE, create, thalweg, wait_in_sync};

const RECORDS_DEFAULT: u64 = 300_000;
const PARTITIONS: u64 = 6;

/// Each broker is killed twice, in the middle of a slice of the records.
const KILLS: u64 = 6;

/// Deliveries wait in runs of this length, and in at most as many runs as `RUNS_OPEN_MAX`.
const RUN_LENGTH: u64 = 4_096;
const RUNS_OPEN_MAX: usize = 64;

#[test]
#[ignore = "sized by THALWEG_CLIENT_RECORDS; part of scripts/dev/soak"]
fn every_record_survives_broker_kills_once_and_in_order() {
    let wanted =
        std::env::var("THALWEG_CLIENT_RECORDS").map_or(RECORDS_DEFAULT, |it| it.parse().unwrap());
    let slice = wanted.div_ceil(KILLS * PARTITIONS).max(1) * PARTITIONS;
    let Some(mut cluster) = Cluster::start("the client's volume", &thalweg().direct()) else {
        return;
    };
    let (runtime, topic, begun) =
        (Runtime::new().unwrap(), Topic::new("volume").unwrap(), Instant::now());
    let client = runtime.block_on(Client::connect(&cluster.bootstrap())).unwrap();
    runtime.block_on(create(&client, &topic, PARTITIONS as i32));
    let producer = runtime.block_on(client.producer().build()).unwrap();
    let acknowledged = Arc::new(AtomicU64::new(0));
    let reading = runtime.spawn(read(client.clone(), topic.clone(), slice * KILLS));

    for kill in 0..KILLS {
        let (tell_halfway, halfway) = oneshot::channel();
        let (runs, open) = mpsc::channel(RUNS_OPEN_MAX);
        let numbers = kill * slice..(kill + 1) * slice;
        runtime.spawn(write(producer.clone(), topic.clone(), numbers, runs, tell_halfway));
        let receipts = runtime.spawn(check_receipts(open, Arc::clone(&acknowledged)));
        let broker = Party::Broker(1 + kill as usize % 3);
        halfway.blocking_recv().unwrap();
        cluster.kill(broker);
        runtime.block_on(receipts).unwrap();
        cluster.restart(broker);
        runtime.block_on(wait_in_sync(&client));
    }

    let total = slice * KILLS;
    assert_eq!(acknowledged.load(Ordering::Relaxed), total);
    runtime.block_on(reading).unwrap();
    let wanted: Vec<_> =
        (0..PARTITIONS as i32).map(|it| (topic.partition(it), OffsetSpec::Latest)).collect();
    let ends =
        runtime.block_on(client.admin().list_offsets(&wanted, IsolationLevel::ReadUncommitted));
    for (at, end) in ends.all().unwrap() {
        assert_eq!(end.unwrap().offset.0 as u64, total / PARTITIONS, "the end of {at}");
    }
    println!(
        "{total} records acknowledged and read through {KILLS} kills in {:.0?}",
        begun.elapsed()
    );
}

/// Record `n` is number `n / PARTITIONS` of partition `n % PARTITIONS`.
async fn write(
    producer: Producer,
    topic: Topic,
    numbers: Range<u64>,
    runs: mpsc::Sender<Vec<(u64, Delivery)>>,
    halfway: oneshot::Sender<()>,
) {
    let mut halfway = Some(halfway);
    for first in numbers.clone().step_by(RUN_LENGTH as usize) {
        let mut run = Vec::with_capacity(RUN_LENGTH as usize);
        for n in first..numbers.end.min(first + RUN_LENGTH) {
            let value = (n / PARTITIONS).to_be_bytes();
            let record = topic.encoded(None, Some(&value)).partition((n % PARTITIONS) as i32);
            run.push((n / PARTITIONS, producer.send(record).await.expect("there is room in time")));
            if let Some(halfway) = halfway.take_if(|_| n >= numbers.start.midpoint(numbers.end)) {
                halfway.send(()).expect("the test waits");
            }
        }
        runs.send(run).await.expect("the receipts are being checked");
    }
}

async fn check_receipts(
    mut runs: mpsc::Receiver<Vec<(u64, Delivery)>>,
    acknowledged: Arc<AtomicU64>,
) {
    while let Some(run) = runs.recv().await {
        let count = run.len() as u64;
        for (number, delivery) in run {
            let receipt = delivery.await.expect("a failover is shorter than the delivery timeout");
            assert_eq!(receipt.offset, Some(Offset(number as i64)), "{receipt:?}");
        }
        acknowledged.fetch_add(count, Ordering::Relaxed);
    }
}

async fn read(client: Client, topic: Topic, total: u64) {
    let reader = client.reader().set("auto.offset.reset", "earliest").expect("a known setting");
    let mut reader = reader.topics(&[topic.name().as_str()]).build().await.expect("a reader");
    let mut next = [0_u64; PARTITIONS as usize];
    while next.iter().sum::<u64>() < total {
        let polled = timeout(2 * PATIENCE, reader.poll()).await.expect("more records");
        for record in polled.expect("an outage is no error of a poll") {
            let number = &mut next[record.partition.partition.0 as usize];
            let is_right = record.offset.0 as u64 == *number
                && record.value.as_deref() == Some(&number.to_be_bytes()[..]);
            assert!(is_right, "expected number {number}, got {record:?}");
            *number += 1;
        }
    }
}
