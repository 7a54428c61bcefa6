//! Seeds of a whole simulated cluster.
//!
//! `THALWEG_HOSTS_SECONDS` and `THALWEG_HOSTS_SEED` make it longer, and begin elsewhere.

use std::time::{Duration, Instant};

use crate::running::{self, Ran, expect_found, number, run_soundly};

/// Seeds of a test run.
const SEEDS: u64 = 2;

#[test]
fn what_all_in_sync_replicas_acknowledged_outlives_crashes_power_cuts_and_partitions() {
    let all = run_soundly(SEEDS, &[]);
    let sum = |word| all.iter().map(|ran| ran.figure(word)).sum::<u64>();
    let count = all.len() as u64;
    println!(
        "{count} seeds, {} s, {} faults: {} acknowledged, {} refused, {} unknown; {} drained, {} compared on all replicas",
        sum("seconds"),
        sum("faults"),
        sum("acknowledged"),
        sum("refused"),
        sum("unknown"),
        sum("drained"),
        sum("compared"),
    );
    let (by_kafka, commits) = (sum("Kafka"), sum("commits"));
    println!("over the Kafka protocol: {by_kafka} records and {commits} commits acknowledged");
    assert!(sum("acknowledged") - by_kafka > 500 * count, "hardly anything was acknowledged");
    assert!(by_kafka > 100 * count, "hardly anything was acknowledged over the Kafka protocol");
    assert!(commits > 50 * count, "hardly any offset was committed");
    assert!(sum("compared") >= sum("acknowledged"), "not everything was compared");
    assert!(sum("faults") > 2 * count, "hardly anything went wrong");
    let [records, commits, flipped, repaired] =
        ["compacted", "superseded", "flipped", "repaired"].map(sum);
    println!(
        "compaction removed {records} records and {commits} commits; {flipped} bits flipped, {repaired} ranges repaired"
    );
    assert!(records > 50 * count && commits > 50 * count, "hardly anything was compacted");
    assert!(sum("replicas") > count, "hardly any replica erased tombstones");
    assert!(repaired > count, "hardly any damage was repaired");
}

#[test]
fn what_all_replicas_have_dropped_is_read_from_a_bucket_that_fails() {
    let all = run_soundly(1, &["--tiered"]);
    for word in ["drained", "cleaned", "gets", "deletes"] {
        let sum: u64 = all.iter().map(|ran| ran.figure(word)).sum();
        println!("{} seeds: {sum} {word}", all.len());
        assert!(sum > 20 * all.len() as u64, "hardly anything: {sum} {word}");
    }
}

#[test]
fn a_broker_that_is_restored_from_a_copy_loses_nothing() {
    // In seed 19 a coordinator stores a commit and loses its partition, and the next one does not know the member (G4).
    let all = [running::run(1, &["--restore"]), running::run(19, &["--restore", "--tiered"])];
    all.iter().for_each(Ran::expect_sound);
    assert!(all.iter().any(|ran| ran.figure("restored") == 1), "no disk was put back");
}

/// With `THALWEG_HOSTS_SECONDS`, every fault in turn for that long. Otherwise three that no test with real processes has.
#[test]
fn the_cluster_gets_on_while_a_fault_lasts() {
    const FAULTS: [&str; 11] = [
        "cut-from-brokers",
        "controller-cut",
        "no-quorum",
        "no-controllers",
        "no-controllers-and-broker",
        "cut-from-controllers",
        "disk-full",
        "disk-hangs",
        "disk-slow",
        "clock-ahead",
        "controller-clock-ahead",
    ];
    let (began, first) = (Instant::now(), number("THALWEG_HOSTS_SEED").unwrap_or(1));
    let time = number("THALWEG_HOSTS_SECONDS").map(Duration::from_secs);
    for (count, fault) in (0..).zip(FAULTS.iter().cycle()) {
        if time.map_or(count >= 3, |time| count >= 11 && began.elapsed() >= time) {
            break;
        }
        running::run(first + count, &["--lasting", fault]).expect_sound();
    }
}

#[test]
fn a_log_dir_that_does_not_ask_the_disk_is_found_by_what_power_cuts_take() {
    // Records that are gone, or a journal that knows of durable frames and does not have them.
    let damaged = "a host ended: /logs/journal: the journal is damaged";
    expect_found(&["--bug", "M36"], &["Lost:", "InconsistentOffset:", "I2:", damaged]);
}

#[test]
fn counting_as_durable_what_is_not_flushed_is_found_by_the_invariant() {
    expect_found(&["--bug", "M8"], &["a task panicked: invariant I13 broken"]);
}

#[test]
fn a_coordinator_that_ignores_epochs_is_found_by_a_commit_that_moves_an_offset_back() {
    expect_found(&["--bug", "M21"], &["G1:", "G2:"]);
}

#[test]
fn a_node_that_goes_by_its_own_clock_is_found_by_the_records_that_it_deletes() {
    expect_found(&["--bug", "M103"], &["W1:"]);
}

#[test]
fn the_same_seed_is_the_same_trace() {
    running::expect_same_traces(101..=101, &[]);
}
