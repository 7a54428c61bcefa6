//! What a batch costs with three replicas, and the trace that says where its time goes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape, finish};

use super::{PATIENCE, Producer, TOPIC, count};

/// A cluster with the topic, a producer, and the node ids of the replicas. The leader is the first.
fn start(test: &str, shape: &Shape) -> Option<(Cluster, Producer, [i64; 3])> {
    let cluster = Cluster::start(test, shape)?;
    run(&cluster, &format!("topic create {TOPIC} --partitions 1 --replication-factor 3"));
    let described = run(&cluster, &format!("topic describe {TOPIC} --output json"));
    let described: serde_json::Value = serde_json::from_str(&described).expect("JSON");
    let topic = described.get(0).unwrap_or(&described);
    let replicas =
        [0, 1, 2].map(|at| topic["partitions"][0]["replicas"][at].as_i64().expect("a node id"));
    let producer = Producer::connect(cluster.kafka_itself(party(&cluster, replicas[0])));
    Some((cluster, producer, replicas))
}

fn run(cluster: &Cluster, command: &str) -> String {
    finish(&mut cluster.command(&Vec::from_iter(command.split(' '))), b"").expect_success()
}

fn party(cluster: &Cluster, node: i64) -> Party {
    Party::Broker(cluster.broker_with_id(node))
}

/// gRPC's threads would write at least four messages per batch on the leader, and one on each follower.
#[test]
fn pushes_and_reports_are_written_by_the_threads_that_append_and_flush() {
    const BATCHES: u64 = 300;
    const WRITES: (&str, &str) = ("io", "syscw:");
    /// Heartbeats to the controller, signs of life and deferred commits, with the wake-ups they cause.
    const TIMED_WRITES_PER_SECOND: f64 = 100.0;
    let shape = Shape::new(1, 3, 1).direct();
    let Some((cluster, mut producer, replicas)) = start("the cost of replication", &shape) else {
        return;
    };
    let brokers = replicas.map(|node| cluster.process_id(party(&cluster, node)));
    let writes = || brokers.map(|broker| count(broker, "tokio", WRITES));

    let (before, begun) = (writes(), Instant::now());
    for _ in 0..BATCHES {
        producer.produce(1);
    }
    let allowed = BATCHES / 2 + (begun.elapsed().as_secs_f64() * TIMED_WRITES_PER_SECOND) as u64;
    for (after, before) in writes().into_iter().zip(before) {
        println!("{} writes, {allowed} allowed", after - before);
        assert!(after - before < allowed);
    }
}

#[test]
fn the_trace_is_switched_on_while_running_and_names_the_slow_follower() {
    let Some((cluster, mut producer, [leader, quick, slow])) =
        start("the trace", &Shape::new(1, 3, 1))
    else {
        return;
    };
    let (leading, paused) = (party(&cluster, leader), party(&cluster, slow));
    assert!(!cluster.whole_log(leading).contains("slow acknowledgement"));
    run(&cluster, "config set cluster thalweg.trace.slow.ms=0");

    let stages = [
        "checked",
        "appended",
        &format!("sent({quick})"),
        &format!("replicated({quick})"),
        &format!("replicated({slow})"),
        "released",
    ]
    .map(str::to_owned);
    let is_explained = |line: &str| {
        let places = stages.each_ref().map(|stage| line.find(stage));
        line.contains("cost-0")
            && line.contains("flushed")
            && places[0].is_some()
            && places.is_sorted()
    };
    let begun = Instant::now();
    while !(cluster.whole_log(leading).lines().any(is_explained)
        && cluster.whole_log(paused).contains("slow journal flush"))
    {
        assert!(begun.elapsed() < PATIENCE, "{}", cluster.log(leading));
        cluster.pause(paused);
        std::thread::scope(|scope| {
            scope.spawn(|| producer.produce(1));
            sleep(Duration::from_millis(300));
            cluster.resume(paused);
        });
    }
}
