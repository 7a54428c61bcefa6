//! One suite on three servers: Thalweg's brokers, a Thalweg gateway, and Apache Kafka.
//!
//! The clients run on a runtime of their own, while the test's thread kills and restarts nodes.

mod admin;
mod fencing;
mod kafka;
mod records;
mod transactions;
mod volume;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use thalweg_client::admin::NewTopic;
use thalweg_client::{Client, ClientBuilder, Topic};
use thalweg_testkit::checker::{check, check_transactions};
use thalweg_testkit::history::Clock;
use thalweg_testkit::network::Party;
use thalweg_testkit::{ApacheKafka, Cluster, Shape, finish, wait_repeatable, wait_until};
use tokio::runtime::Runtime;

const PARTITIONS: i32 = 3;
const PATIENCE: Duration = Duration::from_secs(120);

/// Something that a run does to its cluster.
type Disturbance<'a> = &'a mut dyn FnMut(&Run);

/// What the clients of one run and the thread that disturbs them share.
struct Run {
    /// Of its topics and groups.
    name: &'static str,
    client: Client,
    clock: Clock,
    is_over: AtomicBool,
    acknowledged: AtomicU64,
    consumed: AtomicU64,
    /// In each version of the protocol.
    committed: [AtomicU64; 2],
}

impl Run {
    fn topic(&self, purpose: &str) -> Topic {
        Topic::new(&format!("{}-{purpose}", self.name)).expect("a valid name")
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Waits until every kind of client has made progress that began after this call.
    fn wait_for_progress(&self) {
        let counts = [
            ("records are acknowledged", &self.acknowledged, 60),
            ("records are consumed", &self.consumed, 60),
            ("transactions of version 1 commit", &self.committed[0], 2),
            ("transactions of version 2 commit", &self.committed[1], 2),
        ];
        for (what, count, target) in
            counts.map(|(what, it, step)| (what, it, it.load(Ordering::Relaxed) + step))
        {
            // A consumer also stands still when records are lost.
            let wait =
                if std::ptr::eq(count, &self.consumed) { wait_until } else { wait_repeatable };
            wait(what, || count.load(Ordering::Relaxed) >= target);
        }
    }
}

/// Runs all clients while `disturb` does its work, and judges what they saw.
fn under_load(
    runtime: &Runtime,
    name: &'static str,
    client: ClientBuilder,
    disturb: Disturbance<'_>,
) {
    let client = runtime.block_on(client.connect()).expect("the cluster is up");
    let (is_over, acknowledged, consumed, committed) = Default::default();
    let run = Arc::new(Run {
        name,
        client,
        clock: Clock::new(),
        is_over,
        acknowledged,
        consumed,
        committed,
    });
    for purpose in ["records", "transactions-1", "transactions-2"] {
        runtime.block_on(create(&run.client, &run.topic(purpose), PARTITIONS));
    }
    let records = runtime.spawn(records::history(Arc::clone(&run)));
    let transactions =
        [1, 2].map(|version| runtime.spawn(transactions::history(Arc::clone(&run), version)));
    run.wait_for_progress();
    disturb(&run);
    run.wait_for_progress();
    run.is_over.store(true, Ordering::Relaxed);

    let verdict = check(&runtime.block_on(records).expect("no client panics"));
    println!("{name}: records\n{verdict}");
    verdict.expect_sound();
    assert_eq!(
        (verdict.failed, verdict.unknown),
        (0, 0),
        "every outage was shorter than the delivery timeout"
    );
    for history in transactions {
        let verdict = check_transactions(&runtime.block_on(history).expect("no client panics"));
        println!(
            "{name}: {} transactions committed, {} aborted",
            verdict.acknowledged, verdict.failed
        );
        verdict.expect_sound();
    }
}

async fn create(client: &Client, topic: &Topic, partitions: i32) {
    let new = NewTopic::new(topic.name().as_str()).partitions(partitions);
    client.admin().create_topics(&[new]).await.all().expect("the topic is new");
}

/// Asks until `ask` has an answer: nodes learn of a change one after another.
async fn eventually<T>(what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        assert!(begun.elapsed() < PATIENCE, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn wait_in_sync(client: &Client) {
    eventually("every replica is in sync", async || {
        let topics = client.admin().list_topics().await.ok()?;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.all(|it| it.in_sync_replicas.len() == it.replicas.len()).then_some(())
    })
    .await;
}

fn thalweg() -> Shape {
    Shape::new(1, 3, 1)
        .coordinators(1)
        .with("broker.default_replication_factor", "3")
        .with("coordinator.groups.initial_rebalance_delay_ms", "0")
}

#[test]
fn on_thalweg_and_through_its_gateway() {
    let shape = thalweg().returning_leaders();
    let Some(mut cluster) = Cluster::start("the client's suite", &shape) else { return };
    let runtime = Runtime::new().unwrap();
    finish(&mut cluster.command(&["acl", "mode", "rehearse"]), b"").expect_success();
    runtime.block_on(Box::pin(kafka::invalid_records_are_named(&cluster.gateway_bootstrap())));
    for (name, bootstrap, broker, other) in [
        ("direct", cluster.bootstrap(), Party::Broker(1), Party::Coordinator(1)),
        ("gateway", cluster.gateway_bootstrap(), Party::Broker(2), Party::Gateway(1)),
    ] {
        runtime.block_on(Box::pin(admin::every_call(name, &bootstrap)));
        under_load(&runtime, name, Client::builder(&bootstrap), &mut |run| {
            cluster.kill(broker);
            run.wait_for_progress();
            cluster.restart(broker);
            cluster.kill(other);
            cluster.restart(other);
            runtime.block_on(wait_in_sync(&run.client));
        });
    }
}

#[test]
#[ignore = "waits for groups and timeouts; part of scripts/dev/soak"]
fn fencing_on_thalweg_and_through_its_gateway() {
    let Some(cluster) = Cluster::start("the client's fencing", &thalweg()) else { return };
    let runtime = Runtime::new().unwrap();
    for (name, bootstrap) in
        [("direct", cluster.bootstrap()), ("gateway", cluster.gateway_bootstrap())]
    {
        runtime.block_on(Box::pin(fencing::every_case(name, Client::builder(&bootstrap))));
    }
}

#[test]
#[ignore = "starts three nodes of Apache Kafka twice; part of scripts/dev/soak"]
fn on_apache_kafka() {
    let Some(mut nodes) = kafka::start() else { return };
    let runtime = Runtime::new().unwrap();
    let bootstrap = nodes.each_ref().map(ApacheKafka::bootstrap).join(",");
    let logins = nodes.each_ref().map(ApacheKafka::login_bootstrap).join(",");
    runtime.block_on(Box::pin(kafka::add_user(&bootstrap, &logins)));
    runtime.block_on(Box::pin(admin::every_call("kafka", &bootstrap)));
    runtime.block_on(Box::pin(kafka::logins_are_renewed(&logins)));
    runtime.block_on(Box::pin(kafka::invalid_records_are_named(&bootstrap)));
    // These cases expect certain outcomes. Kafka closes a connection whose short SASL session has expired, which makes an outcome unknown.
    runtime.block_on(Box::pin(fencing::every_case("kafka", Client::builder(&bootstrap))));
    runtime.block_on(Box::pin(fencing::across_changes_of_the_protocol(&bootstrap)));
    // Each node in turn, so that every leader, both coordinators and the active controller are lost.
    under_load(&runtime, "kafka", kafka::user(&logins), &mut |run| {
        for node in &mut nodes {
            node.kill();
            run.wait_for_progress();
            node.restart();
            runtime.block_on(wait_in_sync(&run.client));
        }
    });
}
