//! Workers that fail at random, while brokers, the coordinator and gateways are killed: every key in order, and no record lost.
//!
//! Order is judged by the deliveries whose settlement succeeded. Only of those is it certain that the worker held them when it saw them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::queue::v1::receive_request::Message;
use thalweg_proto::queue::v1::{self as proto, Verdict};
use thalweg_rpc::Error;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Dice, Operator as _, Shape, wait_until};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{TAKES_LETTERS, configure, lag, produce};

struct Size {
    records: u64,
    keys: u64,
    workers: u64,
    /// In each, a broker, the coordinator and a gateway are killed.
    rounds: usize,
}

/// What all workers saw. A record's value is its number, and its key is that modulo the number of keys.
#[derive(Default)]
struct Seen {
    deliveries: u64,
    /// By the order of their deliveries.
    settled: BTreeMap<u64, (u64, Verdict)>,
    /// Whatever became of the acceptance.
    accepted: BTreeSet<u64>,
    /// A real worker would give up at these.
    lasting_errors: Vec<Error>,
}

#[derive(Clone, Default)]
struct Witness(Arc<Mutex<Seen>>);

#[test]
fn keys_stay_in_order_through_kills() {
    run("queues through kills", &Size { records: 9_000, keys: 100, workers: 8, rounds: 1 });
}

#[test]
#[ignore = "a million records; `make soak` runs it"]
fn a_million_records_stay_in_order_through_kills() {
    run(
        "queues through many kills",
        &Size { records: 1_000_000, keys: 10_000, workers: 32, rounds: 6 },
    );
}

fn run(test: &str, size: &Size) {
    let shape = Shape::new(1, 3, 2)
        .returning_leaders()
        .coordinators(1)
        .with("broker.offsets_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    cluster.ok("topic create jobs --partitions 6");
    cluster.ok(&format!("topic create dlq.jobs {TAKES_LETTERS}"));
    let configs = "thalweg.share.order=key thalweg.share.retry.backoff.ms=5,20 share.record.lock.duration.ms=2000 \
                   errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true";
    configure(&cluster, "workers", configs);

    let (witness, runtime) =
        (Witness::default(), tokio::runtime::Runtime::new().expect("a runtime"));
    let mut workers = JoinSet::new();
    for seed in 0..size.workers {
        let worker = work(cluster.grpc(1 + seed as usize % 2), Dice::new(seed), witness.clone());
        workers.spawn_on(worker, runtime.handle());
    }
    let victims = (0..size.rounds).flat_map(|round| {
        [Party::Broker(1 + round % 3), Party::Coordinator(1), Party::Gateway(1 + round % 2)]
    });
    let (victims, begun): (Vec<_>, _) = (victims.collect(), Instant::now());
    let bound = |part: u64| size.records * part / victims.len() as u64;
    for (part, victim) in (0..).zip(&victims) {
        produce(
            &cluster,
            "jobs",
            (bound(part)..bound(part + 1)).map(|number| format!("{}:{number}", number % size.keys)),
        );
        // Within the new records, so that the kill meets workers at work.
        witness.wait_for(bound(part) + (bound(part + 1) - bound(part)) / 4);
        cluster.kill(*victim);
        cluster.restart(*victim);
    }
    witness.wait_for(size.records * 9 / 10);
    wait_until("every record is finished", || lag(&cluster, "workers") == Some(0));
    runtime.block_on(workers.shutdown());

    let seen = witness.seen();
    assert!(seen.lasting_errors.is_empty(), "{:?}", seen.lasting_errors);
    let (mut next, mut ended) = (BTreeMap::new(), BTreeSet::new());
    for &(number, verdict) in seen.settled.values() {
        let before = next.insert(number % size.keys, number);
        assert!(
            before <= Some(number),
            "record {number} was held after record {before:?} of its key (Q3)"
        );
        assert!(
            !ended.contains(&number),
            "record {number} was held again after it was accepted or rejected (Q1)"
        );
        ended.extend((verdict != Verdict::Release).then_some(number));
    }
    let letters: BTreeSet<u64> = cluster
        .ok("consume dlq.jobs")
        .lines()
        .map(|line| line.parse().expect("a number"))
        .collect();
    let lost: Vec<_> = (0..size.records)
        .filter(|it| !seen.accepted.contains(it) && !letters.contains(it))
        .collect();
    assert!(lost.is_empty(), "neither accepted nor a dead letter (Q4): {lost:?}");
    assert!(
        !letters.is_empty() && seen.settled.len() as u64 > size.records,
        "the workers did not fail"
    );
    println!(
        "{} deliveries and {} dead letters in {:?}",
        seen.deliveries,
        letters.len(),
        begun.elapsed()
    );
}

impl Witness {
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().expect("no worker has panicked")
    }

    /// For as long as the workers advance.
    fn wait_for(&self, accepted: u64) {
        loop {
            let count = self.seen().accepted.len();
            if count as u64 >= accepted {
                return;
            }
            wait_until("the workers advance", || self.seen().accepted.len() > count);
        }
    }
}

async fn work(gateway: SocketAddr, mut dice: Dice, witness: Witness) {
    loop {
        let channel = thalweg_rpc::channel(&gateway.to_string()).expect("an address");
        if let Err(status) = receive(QueueClient::new(channel), &mut dice, &witness).await {
            witness
                .seen()
                .lasting_errors
                .extend(Some(Error::from(status)).filter(|error| !error.retriable));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn receive(
    mut client: QueueClient<tonic::transport::Channel>,
    dice: &mut Dice,
    witness: &Witness,
) -> tonic::Result<()> {
    let (requests, sent) = mpsc::unbounded_channel();
    let send = |message| drop(requests.send(proto::ReceiveRequest { message: Some(message) }));
    send(Message::Start(with!(proto::ReceiveStart {
        group_id: "workers".into(),
        topics: vec!["jobs".into()],
        max_unsettled: 100,
        // Some deliveries are never answered.
        work_time_max_ms: 2_000
    })));
    let mut responses = client.receive(UnboundedReceiverStream::new(sent)).await?.into_inner();
    let mut unanswered = VecDeque::new();
    while let Some(response) = responses.message().await? {
        let (mut seen, mut settlements) = (witness.seen(), Vec::new());
        for result in response.results {
            let (place, settled) = unanswered.pop_front().expect("one result for each settlement");
            seen.settled.extend(result.error.is_none().then_some((place, settled)));
        }
        for proto::Delivery { token, record, .. } in response.deliveries {
            let value = record.and_then(|record| record.value).expect("a value");
            let number = String::from_utf8_lossy(&value).parse().expect("a number");
            seen.deliveries += 1;
            let verdict = match dice.below(2_000) {
                0 => continue,
                1..10 => Verdict::Reject,
                10..200 => Verdict::Release,
                _ => Verdict::Accept,
            };
            seen.accepted.extend((verdict == Verdict::Accept).then_some(number));
            unanswered.push_back((seen.deliveries, (number, verdict)));
            settlements.push(with!(proto::Settlement { token, verdict: verdict.into() }));
        }
        if !settlements.is_empty() {
            send(Message::Settle(proto::Settlements { settlements }));
        }
    }
    Ok(())
}
