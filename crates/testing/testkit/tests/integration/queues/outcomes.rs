//! Every job ends as done or as a dead letter, although processes are killed, retention is shorter than a retry, and all disks are lost.
//!
//! Nobody runs `queue create`. A job's value is its number, which also says what its workers do with it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::queue::v1::{self as proto, Verdict};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Shape, finish, wait_repeatable, wait_until};
use tokio::runtime::Runtime;

use super::{FEW_PARTITIONS, lag, produce};

const JOBS: u64 = 10_000;
const PARTITIONS: i32 = 3;
const TOPIC_CONFIGS: &str =
    "--config remote.storage.enable=true --config retention.ms=1000 --config segment.ms=500";
const GROUP_CONFIGS: &str =
    "thalweg.share.retry.backoff.ms=2000 share.record.lock.duration.ms=3000";
const VICTIMS: [Party; 5] = [
    Party::Broker(1),
    Party::Coordinator(1),
    Party::Broker(2),
    Party::Gateway(1),
    Party::Broker(3),
];
/// The first cluster puts some of the jobs from this one on off, so that the backup has unfinished jobs among finished ones.
const LATE_FROM: u64 = JOBS * 9 / 10;
const LATE_DELAY_MS: u32 = 20_000;

/// What the workers of one cluster saw.
#[derive(Default)]
struct Seen {
    delivered: BTreeSet<u64>,
    /// Their work was done, whatever became of the acknowledgement.
    done: BTreeSet<u64>,
    /// Their acceptance was answered.
    accepted: BTreeSet<u64>,
}

#[test]
#[ignore = "takes a minute; part of make soak"]
fn ten_thousand_jobs_end_as_done_or_dead_under_kills_retention_and_a_restore() {
    let (test, bucket) = ("queues::outcomes", tempfile::tempdir().expect("a folder"));
    let url = bucket.path().display().to_string();
    let settings =
        [("bucket.url", url.as_str()), ("broker.log.retention_check_interval_ms", "200")];
    let shape = Shape::new(1, 3, 1).coordinators(1).returning_leaders();
    let shape = FEW_PARTITIONS.iter().chain(&settings).fold(shape, |all, it| all.with(it.0, it.1));
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    cluster.ok(&format!("topic create jobs --partitions {PARTITIONS} {TOPIC_CONFIGS}"));
    cluster.ok(&format!("config set group workers {GROUP_CONFIGS}"));
    let (workers, first) = start_workers(&cluster, true);
    wait_until("the workers have created their queue", || {
        let listed = finish(&mut cluster.command_of("queue list"), b"").stdout;
        String::from_utf8_lossy(&listed).contains("jobs")
    });
    let bound = |round: u64| JOBS * round / VICTIMS.len() as u64;
    for (round, victim) in (0..).zip(VICTIMS) {
        let numbers = bound(round)..bound(round + 1);
        produce(&cluster, "jobs", numbers.map(|number| format!("{number}:{number}")));
        cluster.kill(victim);
        // Longer than the retention.
        std::thread::sleep(Duration::from_secs(2));
        cluster.restart(victim);
    }
    wait_until("most jobs are done", || first.lock().done.len() as u64 > JOBS * 95 / 100);
    wait_until("finished jobs have expired", || start_offsets(&cluster) > 0);
    let (accepted_before, mut source) = (first.lock().accepted.clone(), None);
    wait_repeatable("a backup is complete", || {
        let finished = finish(&mut cluster.command_of("backup now --output json"), b"");
        let answer = serde_json::from_slice::<serde_json::Value>(&finished.stdout);
        source = answer.ok().and_then(|it| Some(it["backup"]["cluster_id"].as_str()?.to_owned()));
        finished.status.success()
    });
    drop(workers);
    drop(cluster);

    let Some(cluster) = Cluster::start(test, &shape) else { return };
    cluster.ok(&format!("cluster restore --from={} --execute", source.expect("it has an id")));
    let (workers, second) = start_workers(&cluster, false);
    wait_until("all jobs have expired", || start_offsets(&cluster) == JOBS.cast_signed());
    assert_eq!(lag(&cluster, "workers"), Some(0));
    drop(workers);

    let (first, second) = (first.lock(), second.lock());
    let letters = cluster.ok("consume dlq.workers");
    let dead = BTreeSet::from_iter(letters.lines().map(|it| it.parse::<u64>().expect("a copy")));
    let has_ended =
        |job: &u64| [&first.done, &second.done, &dead].iter().any(|it| it.contains(job));
    let lost = Vec::from_iter((0..JOBS).filter(|job| !has_ended(job)));
    assert!(lost.is_empty(), "neither done nor dead: {lost:?}");
    let repeated = Vec::from_iter(second.delivered.intersection(&accepted_before));
    assert!(repeated.is_empty(), "accepted before the backup, and delivered again: {repeated:?}");
    assert!(second.done.iter().any(|job| is_late(*job)), "the backup had no unfinished job");
    println!("done: {} and then {}; dead: {}", first.done.len(), second.done.len(), dead.len());
}

/// The number of jobs that retention has deleted.
fn start_offsets(cluster: &Cluster) -> i64 {
    (0..PARTITIONS).filter_map(|it| cluster.partition("jobs", it)["start_offset"].as_i64()).sum()
}

fn is_late(job: u64) -> bool {
    job >= LATE_FROM && job % 100 == 3
}

/// They work until the runtime is dropped.
fn start_workers(cluster: &Cluster, puts_off: bool) -> (Runtime, Arc<Mutex<Seen>>) {
    let (runtime, seen) = (Runtime::new().expect("a runtime"), Arc::default());
    for _ in 0..4 {
        runtime.spawn(work(cluster.grpc(1), puts_off, Arc::clone(&seen)));
    }
    (runtime, seen)
}

async fn work(gateway: SocketAddr, puts_off: bool, seen: Arc<Mutex<Seen>>) {
    let mut client =
        QueueClient::new(thalweg_rpc::channel(&gateway.to_string()).expect("an address"));
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let (group_id, topics) = ("workers".into(), vec!["jobs".into()]);
        let request =
            with!(proto::TakeRequest { group_id, topics, max_records: 50, max_wait_ms: 1_000 });
        let Ok(taken) = client.take(request).await else { continue };
        let (mut settlements, mut done) = (Vec::new(), Vec::new());
        for proto::Delivery { token, record, delivery_count, .. } in taken.into_inner().deliveries {
            let value = String::from_utf8_lossy(record.unwrap_or_default().value()).into_owned();
            let job: u64 = value.parse().expect("a number");
            let (verdict, delay_ms) = match job % 100 {
                0 => (Verdict::Release, None),
                1 => (Verdict::Reject, None),
                10..20 if delivery_count == 1 => (Verdict::Release, None),
                _ if puts_off && is_late(job) => (Verdict::Release, Some(LATE_DELAY_MS)),
                _ => (Verdict::Accept, None),
            };
            let accepted = (verdict == Verdict::Accept).then_some(job);
            let mut seen = seen.lock();
            seen.delivered.insert(job);
            seen.done.extend(accepted);
            done.push(accepted);
            settlements.push(with!(proto::Settlement { token, verdict: verdict.into(), delay_ms }));
        }
        if settlements.is_empty() {
            continue;
        }
        let request = proto::SettleRequest { group_id: "workers".into(), settlements };
        let Ok(settled) = client.settle(request).await else { continue };
        let results = done.into_iter().zip(settled.into_inner().results);
        seen.lock()
            .accepted
            .extend(results.filter(|it| it.1.error.is_none()).filter_map(|it| it.0));
    }
}
