//! For how long producers are not acknowledged when the broker that leads their partitions ends.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{self as producer, produce_request::Payload};
use thalweg_rpc::{Error, channel};
use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::finish;
use thalweg_testkit::network::Party;
use thalweg_types::Outcome;

use super::topics::{PATIENCE, TOPIC, create, describe, wait_in_sync};
use crate::figures::percentiles;

/// Producers, each on a partition of its own.
const PRODUCERS: usize = 12;

/// Between an acknowledgement and the next record.
const PACE: Duration = Duration::from_millis(5);

/// Before the broker goes, and after everybody is acknowledged again.
const CALM: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Killed,
    Stopped,
}

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Runs {
    #[arg(default_value_t = 10)]
    runs: usize,
    #[arg(default_value_t = 1_000)]
    partitions: usize,
}

/// What one producer saw.
#[derive(Debug, Default)]
struct Seen {
    /// Longest time between two acknowledgements, in microseconds.
    gap_max: AtomicU64,
    acknowledged: AtomicU64,
    unknown: AtomicU64,
    refused: AtomicU64,
}

pub(crate) fn run(cluster: &mut Cluster, end: End, Runs { runs, partitions }: Runs) {
    create(cluster, TOPIC, partitions, 3);
    let (mut gaps, mut unknown, mut refused) = (Vec::new(), 0, 0);
    for run in 0..runs {
        wait_whole(cluster, partitions);
        let seen = interrupt(cluster, end, 1 + run % 3);
        let mut of_run: Vec<_> = seen.iter().map(|it| it.gap_max.load(Ordering::Relaxed)).collect();
        of_run.sort_unstable();
        let of_run_unknown: u64 = seen.iter().map(|it| it.unknown.load(Ordering::Relaxed)).sum();
        println!(
            "run {}: {} producers, not acknowledged for {} to {} ms, {of_run_unknown} unknown",
            run + 1,
            of_run.len(),
            of_run.first().map_or(0, |gap| gap / 1_000),
            of_run.last().map_or(0, |gap| gap / 1_000),
        );
        gaps.extend(of_run.into_iter().map(Duration::from_micros));
        unknown += of_run_unknown;
        refused += seen.iter().map(|it| it.refused.load(Ordering::Relaxed)).sum::<u64>();
    }
    let gaps = percentiles(gaps);
    println!(
        "{end:?}, {partitions} partitions, {runs} runs: {gaps}; {unknown} unknown, {refused} refused"
    );
}

/// Producers on partitions of one broker, which ends under them and is started again.
fn interrupt(cluster: &mut Cluster, end: End, broker: usize) -> Vec<Arc<Seen>> {
    let grpc = cluster.grpc(1);
    let led = partitions_led_by(cluster, broker);
    assert!(led.len() >= PRODUCERS, "broker {broker} leads {} partitions", led.len());
    let stop = Arc::new(AtomicBool::new(false));
    let seen: Vec<_> = (0..PRODUCERS).map(|_| Arc::<Seen>::default()).collect();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().expect("a runtime");
    let step = led.len() / PRODUCERS;
    for (seen, partition) in seen.iter().zip(led.into_iter().step_by(step)) {
        runtime.spawn(produce(grpc, partition, Arc::clone(&stop), Arc::clone(seen)));
    }
    wait_served(&seen, &[0; PRODUCERS]);
    thread::sleep(CALM);
    for seen in &seen {
        seen.gap_max.store(0, Ordering::Relaxed);
    }
    match end {
        End::Killed => cluster.kill(Party::Broker(broker)),
        End::Stopped => drop(cluster.terminate(Party::Broker(broker))),
    }
    let before: Vec<_> = seen.iter().map(|it| it.acknowledged.load(Ordering::Relaxed)).collect();
    wait_served(&seen, &before);
    thread::sleep(CALM);
    stop.store(true, Ordering::Relaxed);
    cluster.restart(Party::Broker(broker));
    runtime.shutdown_timeout(Duration::from_secs(5));
    seen
}

/// Until each has acknowledgements that were not under way any more when it had as many as it had `before`.
fn wait_served(seen: &[Arc<Seen>], before: &[u64]) {
    let waiting = Instant::now();
    let is_served =
        |(it, before): (&Arc<Seen>, &u64)| it.acknowledged.load(Ordering::Relaxed) >= before + 3;
    while !seen.iter().zip(before).all(is_served) {
        assert!(waiting.elapsed() < PATIENCE, "a producer is not served");
        thread::sleep(Duration::from_millis(10));
    }
}

async fn produce(grpc: SocketAddr, partition: i32, stop: Arc<AtomicBool>, seen: Arc<Seen>) {
    let channel = channel(&grpc.to_string()).expect("an address of a listener");
    let mut client = ProducerClient::new(channel);
    let identity = client.init_producer(producer::InitProducerRequest::default()).await;
    let Ok(identity) = identity.map(tonic::Response::into_inner) else { return };
    let mut base_sequence = 0;
    let mut last = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        let record = producer::Record { value: Some(vec![b'x'; 100].into()), ..Default::default() };
        let request = producer::ProduceRequest {
            topic: TOPIC.to_owned(),
            partition: Some(partition),
            payload: Some(Payload::Records(producer::Records { records: vec![record] })),
            producer: Some(producer::ProducerSequence {
                producer_id: identity.producer_id,
                producer_epoch: identity.producer_epoch,
                base_sequence,
                ..Default::default()
            }),
            ..Default::default()
        };
        let error = match client.produce(request).await {
            Ok(answer) => {
                let first = answer.into_inner().partitions.pop();
                first.and_then(|partition| partition.error).map(Error::from_detail)
            }
            Err(status) => Some(Error::from(status)),
        };
        match error {
            None => {
                let gap = u64::try_from(last.elapsed().as_micros()).unwrap_or(u64::MAX);
                last = Instant::now();
                seen.gap_max.fetch_max(gap, Ordering::Relaxed);
                seen.acknowledged.fetch_add(1, Ordering::Relaxed);
                base_sequence += 1;
            }
            // Sent again with the same number: if it was written, it is not written twice.
            Some(error) if error.outcome == Outcome::Unknown => {
                seen.unknown.fetch_add(1, Ordering::Relaxed);
            }
            Some(_) => {
                seen.refused.fetch_add(1, Ordering::Relaxed);
            }
        }
        tokio::time::sleep(PACE).await;
    }
}

/// Waits until every replica is in sync, and gives the partitions back to their preferred leaders.
fn wait_whole(cluster: &Cluster, partitions: usize) {
    wait_in_sync(cluster, TOPIC, partitions);
    finish(&mut cluster.command(&["cluster", "elect"]), b"").expect_success();
    thread::sleep(CALM);
}

fn partitions_led_by(cluster: &Cluster, broker: usize) -> Vec<i32> {
    let mut led = Vec::new();
    let topic = describe(cluster, TOPIC).expect("the topic was made");
    let node = (0..topic.partitions.len())
        .find_map(|at| {
            let (leader, _) = cluster.replicas_of(TOPIC, at)?;
            (leader == broker).then(|| topic.partitions[at].leader)
        })
        .expect("the broker leads something");
    led.extend(topic.partitions.iter().filter(|it| it.leader == node).map(|it| it.partition));
    led
}
