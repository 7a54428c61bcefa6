//! Q1 to Q6 on a real cluster under random faults, with scheduled and aborted jobs, and with letters that are sent back meanwhile.
//!
//! Two groups work off the same topics, one of them in order by key. `THALWEG_CLUSTER_SEED` chooses the faults and the jobs.

mod clients;
mod judge;

use std::process::Stdio;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::{Cluster, Dice, Operator as _, Shape, Watched, finish, wait_until};

use super::{FEW_PARTITIONS, lag};
use judge::History;

const FREE: &str = "free";
const KEYED: &str = "keyed";
const GROUPS: [&str; 2] = [FREE, KEYED];
const LOCK: Duration = Duration::from_secs(4);
const DELIVERIES_MAX: u32 = 4;
const BACKOFF: Duration = Duration::from_millis(300);

/// With their configs. Only the first two keep every record.
const TOPICS: [(&str, &str); 4] = [
    ("jobs", "retention.ms=-1"),
    ("tiered", "remote.storage.enable=true local.retention.bytes=0 segment.ms=1500"),
    ("compact", "cleanup.policy=compact min.cleanable.dirty.ratio=0.01 segment.ms=1500"),
    ("short", "retention.ms=15000 segment.ms=1500"),
];

type Shared = Arc<Mutex<History>>;

#[test]
#[ignore = "takes minutes; `make soak` runs it"]
fn no_job_is_lost_repeated_or_out_of_turn_whatever_fails() {
    let number = |name| std::env::var(name).ok().and_then(|it| it.parse().ok());
    let seed = number("THALWEG_CLUSTER_SEED").unwrap_or(1);
    let time = Duration::from_secs(number("THALWEG_CLUSTER_SECONDS").unwrap_or(120));
    println!("THALWEG_CLUSTER_SEED={seed}");
    let bucket = tempfile::tempdir().expect("a folder");
    let Some(mut cluster) = start(&bucket.path().display().to_string()) else { return };
    let (history, runtime) =
        (Shared::default(), tokio::runtime::Runtime::new().expect("a runtime"));
    let producer =
        runtime.spawn(clients::produce(cluster.grpc(1), Dice::new(seed), Arc::clone(&history)));
    for (group, gateway) in GROUPS.into_iter().flat_map(|group| [(group, 1), (group, 2)]) {
        runtime.spawn(clients::take(cluster.grpc(gateway), group, Arc::clone(&history)));
        runtime.spawn(clients::receive(cluster.grpc(gateway), group, Arc::clone(&history)));
    }
    afflict(&mut cluster, Dice::new(seed), time);
    producer.abort();
    let read = |topics: &str| {
        // Readers see the end of a transaction a moment after its answer.
        wait_until("all transactions have ended", || {
            cluster.json("txn list --blocking").is_empty()
        });
        let lines =
            cluster.ok(&format!("consume {topics} --isolation read-committed --output json"));
        lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect::<Vec<_>>()
    };
    let (worked, began) = (read("jobs tiered"), Instant::now());
    while GROUPS.iter().any(|group| lag(&cluster, group) != Some(0)) {
        assert!(began.elapsed() < Duration::from_secs(300), "{}", cluster.ok("queue list"));
        sleep(Duration::from_secs(1));
    }
    drop(runtime);
    for group in GROUPS {
        cluster.ok(&format!("dlq redrive {group} --skip-missing"));
    }
    let history = history.lock();
    history.judge(&worked, &read("dlq.free dlq.keyed"), &read("jobs tiered"));
}

fn start(bucket: &str) -> Option<Cluster> {
    let settings = [
        ("bucket.url", bucket),
        ("broker.log.retention_check_interval_ms", "500"),
        ("broker.cleaner.backoff_ms", "500"),
    ];
    let shape = Shape::new(3, 3, 2).coordinators(2).short_sessions().returning_leaders();
    let shape = FEW_PARTITIONS.iter().chain(&settings).fold(shape, |all, it| all.with(it.0, it.1));
    let cluster = Cluster::start("queues::chaos", &shape)?;
    for (topic, configs) in TOPICS {
        cluster.ok(&format!("topic create {topic} --partitions 2 --replication-factor 3"));
        cluster.ok(&format!("config set topic {topic} {configs}"));
    }
    let topics = TOPICS.map(|(topic, _)| format!("--topic {topic}")).join(" ");
    let (lock, backoff) = (LOCK.as_millis(), BACKOFF.as_millis());
    for (group, order) in [(FREE, "none"), (KEYED, "key")] {
        cluster.ok(&format!(
            "config set group {group} thalweg.share.schedule=true thalweg.share.order={order}"
        ));
        cluster.ok(&format!(
            "queue create {group} {topics} --lock {lock}ms --backoff {backoff}ms --deliveries {DELIVERIES_MAX}"
        ));
    }
    Some(cluster)
}

/// One fault at a time. Commands run beside the faults, and are killed when the next one begins.
fn afflict(cluster: &mut Cluster, mut dice: Dice, time: Duration) {
    let (parties, end) = (cluster.parties(), Instant::now() + time);
    let (mut partitions, mut redrives, mut running) = (2, GROUPS.repeat(2), None);
    let brokers = [1, 2, 3].map(|broker| cluster.id_of_broker(broker));
    while Instant::now() < end {
        let line = match dice.below(4) {
            // Each round writes every bad job again, so there are few.
            0 if !redrives.is_empty() => {
                format!("dlq redrive {} --skip-missing", redrives.remove(0))
            }
            2 => {
                partitions += 1;
                format!("topic add-partitions jobs --partitions {}", partitions.min(6))
            }
            _ => {
                let topic =
                    ["jobs", "tiered", "dlq.keyed", "__consumer_offsets"][dice.below(4) as usize];
                let first = dice.below(3) as usize;
                let replicas = [0, 1, 2].map(|place| brokers[(first + place) % 3].to_string());
                format!("cluster reassign {topic}:0={}", replicas.join(","))
            }
        };
        let mut command = cluster.command_of(&line);
        running.insert(Watched::start(command.stdout(Stdio::null()))).allow_exit();
        sleep(dice.milliseconds_below(3_000));
        let (party, span) =
            (parties[dice.below(parties.len() as u64) as usize], dice.milliseconds_below(7_000));
        let kind = dice.below(5);
        println!("{line}; fault {kind} of {party} for {span:.1?}");
        match kind {
            0 | 1 => cluster.kill(party),
            2 => cluster.pause(party),
            3 => cluster.isolate(party, Fault::Hold),
            _ => cluster.network().set_between(
                party,
                Party::Broker(1 + dice.below(3) as usize),
                Fault::Cut,
            ),
        }
        sleep(span);
        match kind {
            0 | 1 => drop(cluster.restart(party)),
            2 => cluster.resume(party),
            _ => cluster.network().heal(),
        }
        finish(&mut cluster.command_of("cluster elect"), b"");
    }
    drop(running);
    // A redrive that was killed has left its transaction open, and the next one aborts it.
    for group in GROUPS {
        let redrive = format!("dlq redrive {group} --skip-missing --count 1");
        wait_until("a redrive succeeds", || {
            finish(&mut cluster.command_of(&redrive), b"").status.success()
        });
    }
}
