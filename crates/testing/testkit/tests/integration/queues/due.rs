//! A queue's lag counts only the jobs that are due, with workers and without, and an autoscaler can follow it.

use std::time::SystemTime;

use serde_json::json;
use thalweg_proto::queue::v1::Verdict;
use thalweg_testkit::{Operator as _, Server, cluster, documents, finish, promtool, wait_until};

use super::calls::{Queue, shown};
use super::{FEW_PARTITIONS, produce};

const DAY_MS: i64 = 86_400_000;

pub(super) fn start(test: &str) -> Option<Server> {
    let settings = [&FEW_PARTITIONS[..], &[("gateway.group_lag_interval_ms", "100")]].concat();
    Server::start_with(test, &settings)
}

/// A job that was written yesterday, and is due `in_ms` from now.
fn schedule(server: &Server, partition: i32, in_ms: i64) {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as i64;
    let line = format!("produce workers --partition {partition} --input kcat");
    let line = format!("{line} --header thalweg.deliver.at={}", now + in_ms);
    let job = json!({ "ts": now - DAY_MS, "key": null, "payload": "a job" });
    finish(&mut server.command_of(&line), job.to_string().as_bytes()).expect_success();
}

/// The queue's series whose names begin with `thalweg_gateway_` and `name`.
pub(super) fn series(server: &Server, name: &str) -> Vec<(String, f64)> {
    let metrics = cluster::get(server.http(), "/metrics").expect("it answers");
    let lines = metrics.lines().filter(|line| line.starts_with(&format!("thalweg_gateway_{name}")));
    let samples = lines
        .filter(|line| line.contains("group=\"workers\""))
        .filter_map(|it| it.rsplit_once(' '));
    samples.map(|(series, value)| (series.to_owned(), value.parse().expect("a number"))).collect()
}

/// Waits until `queue list` and the metrics agree on these counts. The lag is the sum of the first two.
fn expect_jobs(server: &Server, [waiting, held, delayed]: [i32; 3]) {
    wait_until(&format!("{waiting} jobs wait, {held} are held and {delayed} delayed"), || {
        let listed = &server.json("queue list")[0];
        let exported = ["queue_waiting_jobs", "queue_held_jobs", "group_lag_records"]
            .map(|name| series(server, name).pop().map(|(_, value)| value as i32));
        json!([listed["waiting"], listed["held"], listed["delayed"]])
            == json!([waiting, held, delayed])
            && exported == [waiting, held, waiting + held].map(Some)
    });
}

/// What the alert `ThalwegGroupBehind` compares with five minutes.
fn lag_seconds(server: &Server) -> f64 {
    series(server, "group_lag_seconds").pop().expect("the lag is known").1
}

#[test]
fn jobs_for_tomorrow_are_no_lag_whether_or_not_a_worker_has_seen_them() {
    let Some(mut server) = start("queues::due") else { return };
    server.ok("topic create workers --partitions 1");
    server.ok("queue create workers --topic workers");
    let queue = Queue::new(&server, "workers", "thalweg.share.schedule=true", &[]);
    schedule(&server, 0, DAY_MS);
    expect_jobs(&server, [0, 0, 1]);
    assert_eq!(lag_seconds(&server), 0.0);

    // A job ages from its delivery time.
    schedule(&server, 0, -600_000);
    schedule(&server, 0, DAY_MS);
    expect_jobs(&server, [1, 0, 2]);
    assert!((600.0..3600.0).contains(&lag_seconds(&server)), "{}", lag_seconds(&server));
    let taken = queue.take(10);
    assert_eq!(shown(&taken), [(1, 1)]);
    expect_jobs(&server, [0, 1, 2]);
    assert_eq!(queue.settle(&taken[0], Verdict::Accept), None);
    expect_jobs(&server, [0, 0, 2]);
    assert_eq!(lag_seconds(&server), 0.0);
    assert!(server.ok("group diagnose workers --watch 300ms").contains("no lag"));

    // No worker returns after the restart, and none has a position in the added partition.
    drop(queue);
    server.kill();
    server.restart();
    server.ok("topic add-partitions workers --partitions 2");
    schedule(&server, 1, DAY_MS);
    expect_jobs(&server, [0, 0, 3]);
    schedule(&server, 0, 2_000);
    expect_jobs(&server, [1, 0, 3]);
    assert!(lag_seconds(&server) < 300.0);

    server.ok("group reset workers --to earliest");
    expect_jobs(&server, [2, 0, 3]);
    server.ok("config set group workers thalweg.share.schedule=false");
    expect_jobs(&server, [5, 0, 0]);
    server.ok("group delete workers");
    wait_until("the series are gone", || series(&server, "").is_empty());
}

#[test]
fn the_autoscaler_of_the_guide_counts_the_jobs_that_need_a_worker() {
    let test = "queues::autoscaler";
    let (Some(mut promtool), Some(server)) = (promtool(test), start(test)) else { return };
    let configs = "thalweg.share.order=key thalweg.share.retry.backoff.ms=3600000";
    let queue = Queue::new(&server, "workers", configs, &["a:retried", "a:blocked", "b:held"]);
    assert_eq!(queue.settle(&queue.take(10)[0], Verdict::Release), None);
    produce(&server, "workers", ["c:waiting", "d:waiting"]);
    let mut jobs = Vec::new();
    wait_until("two jobs wait and one is held", || {
        jobs = series(&server, "queue_");
        jobs.iter().map(|(_, value)| *value).eq([2.0, 1.0, 1.0, 1.0, 0.0])
    });

    let guide = documents::read("docs/guides/queues.md");
    let query = guide.lines().find_map(|line| line.trim().strip_prefix("query: "));
    let of_gateway = |gateway: u8| {
        let instance = format!("{{instance=\"{gateway}\",");
        jobs.iter().map(move |(series, value)| json!({ "series": series.replace('{', &instance), "values": value.to_string() }))
    };
    let case = json!({ "tests": [{
        "interval": "1m",
        "input_series": of_gateway(1).chain(of_gateway(2)).collect::<Vec<_>>(),
        "promql_expr_test": [{ "expr": query, "eval_time": "0m", "exp_samples": [{ "labels": "{}", "value": 3 }] }],
    }] });
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(file.path(), case.to_string()).expect("the file is ours");
    finish(promtool.args(["test", "rules"]).arg(file.path()), b"").expect_success();
}
