//! What `acks=all` costs with three replicas, beside one.
//!
//! `thalweg-bench`, which `THALWEG_BENCH` names or which lies beside the program under measurement, writes to a partition with one replica
//! and to one with three by turns, both on the same broker: five batches in flight, and one.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::finish;
use thalweg_testkit::network::Party;

use crate::topics::{create, wait_in_sync};

/// Bytes of a batch, and of everything that one run writes.
const BATCH_BYTES: u64 = 64 << 10;
const RUN_BYTES: u64 = 128 << 20;

/// Of a run with one batch in flight.
const ALONE_BYTES: u64 = 16 << 20;

/// Topics that are made until one with one replica has it where it is wanted.
const TRIES: usize = 12;

/// What one run printed.
#[derive(Debug, Clone, Copy)]
struct Run {
    mb_per_second: f64,
    answered_ms: f64,
    p99_ms: f64,
}

pub(crate) fn acks(cluster: &mut Cluster, rounds: usize) {
    create(cluster, "three", 1, 3);
    wait_in_sync(cluster, "three", 1);
    let (leader, _) = cluster.replicas_of("three", 0).expect("it has a leader");
    let single = (0..TRIES).map(|at| format!("one-{at}")).find(|topic| {
        create(cluster, topic, 1, 1);
        wait_in_sync(cluster, topic, 1);
        cluster.replicas_of(topic, 0).is_some_and(|(at, _)| at == leader)
    });
    let single = single.expect("every broker is given some of the partitions");
    let address = cluster.kafka_itself(Party::Broker(leader));
    let kinds = [("five in flight", RUN_BYTES, 5), ("one in flight", ALONE_BYTES, 1)];
    for (name, bytes, in_flight) in kinds {
        let (mut one, mut three) = (Vec::new(), Vec::new());
        // The first of each is to warm up.
        for round in 0..=rounds {
            let runs = [&single[..], "three"].map(|topic| run(address, topic, bytes, in_flight));
            if round > 0 {
                one.push(runs[0]);
                three.push(runs[1]);
            }
        }
        for (replicas, runs) in [(1, &one), (3, &three)] {
            let of = |what: fn(&Run) -> f64| median(runs, what);
            println!(
                "{name}, {replicas} replicas: {:.0} MB/s, answered in {:.2} ms, p99 {:.2} ms",
                of(|run| run.mb_per_second),
                of(|run| run.answered_ms),
                of(|run| run.p99_ms),
            );
        }
        println!(
            "{name}: three replicas have {:.2} of the rate, and take {:.2} times as long",
            median(&three, |run| run.mb_per_second) / median(&one, |run| run.mb_per_second),
            median(&three, |run| run.answered_ms) / median(&one, |run| run.answered_ms),
        );
    }
}

fn run(address: SocketAddr, topic: &str, bytes: u64, in_flight: u32) -> Run {
    let mut command = Command::new(bench());
    command.args(["produce", "--topic", topic, "--address", &address.to_string()]);
    command.args(["--bytes", &bytes.to_string(), "--batch-bytes", &BATCH_BYTES.to_string()]);
    command.args(["--in-flight", &in_flight.to_string()]);
    let told = finish(&mut command, b"").expect_success();
    let number = |before: &str, after: &str| {
        let (_, rest) = told.split_once(before)?;
        rest.split_once(after)?.0.trim().parse().ok()
    };
    let read = || {
        let mb_per_second = number("s = ", " MB/s")?;
        let answered_ms = number("answered in ", " ms")?;
        Some(Run { mb_per_second, answered_ms, p99_ms: number("(p99 ", ")")? })
    };
    read().unwrap_or_else(|| panic!("figures are missing: {told}"))
}

fn bench() -> PathBuf {
    let named = std::env::var_os("THALWEG_BENCH").map(PathBuf::from);
    let beside = || {
        let program = PathBuf::from(std::env::var_os("THALWEG_BIN")?);
        Some(program.with_file_name("thalweg-bench"))
    };
    named.or_else(beside).expect("THALWEG_BENCH names thalweg-bench")
}

fn median(runs: &[Run], what: fn(&Run) -> f64) -> f64 {
    let mut all: Vec<_> = runs.iter().map(what).collect();
    all.sort_unstable_by(f64::total_cmp);
    all.get(all.len() / 2).copied().unwrap_or(f64::NAN)
}
