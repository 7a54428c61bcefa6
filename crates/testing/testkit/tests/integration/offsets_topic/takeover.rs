//! The work of a coordinator that takes over depends on the number of offsets, and not on the number of commits.

use std::time::Instant;

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Folder, Operator as _, Shape};

use super::commits::{Commits, GROUPS};
use super::{OFFSETS, ONE_PARTITION};

const PARTITIONS: i32 = 50;
const LIVE_RECORDS: i64 = GROUPS * PARTITIONS as i64;

/// The cleaner leaves an active segment alone until it has 1 MiB, and a record here has more than 90 bytes.
const DIRTY_RECORDS_MAX: i64 = (1 << 20) / 90;

#[test]
fn a_new_coordinator_replays_a_bounded_number_of_records() {
    take_over_after(40);
}

/// By default, a day of commits every 5 seconds. `THALWEG_COMMIT_ROUNDS` sets another number of commits for each group.
#[test]
#[ignore = "writes 86 million records; part of make soak"]
fn a_new_coordinator_replays_no_more_after_very_many_commits() {
    take_over_after(
        std::env::var("THALWEG_COMMIT_ROUNDS").map_or(17_280, |text| text.parse().unwrap()),
    );
}

fn take_over_after(rounds: i64) {
    let shape = Shape::new(1, 1, 1).direct().coordinators(2).with(ONE_PARTITION.0, ONE_PARTITION.1);
    let Some(mut cluster) = Cluster::start("takeover after many commits", &shape) else { return };
    let (first, second) = (Party::Coordinator(1), Party::Coordinator(2));
    assert!(cluster.terminate(second).success());
    let folder = Folder::new(&cluster.data_directory(Party::Broker(1)), OFFSETS, 0);
    let mut commits = Commits::begin(&cluster, cluster.kafka(1), PARTITIONS);
    let begun = Instant::now();
    (0..rounds).for_each(|_| commits.round());
    let (writing, end) = (begun.elapsed(), cluster.end_offset(OFFSETS, 0));
    assert!(end >= rounds * LIVE_RECORDS);
    // The commits came far faster than those that they stand for, so the cleaner may catch up first.
    folder.wait_clean_to(end - DIRTY_RECORDS_MAX);
    println!(
        "{end} records written in {writing:.1?}, compacted {:.1?} later",
        begun.elapsed() - writing
    );

    cluster.restart(second);
    let killed = Instant::now();
    cluster.kill(first);
    commits.assert_kept(cluster.kafka(1));

    let served = killed.elapsed();
    let replayed = cluster.metric(second, "thalweg_coordinator_loaded_records_total") as i64;
    let load_ms = cluster.metric(second, "thalweg_coordinator_load_milliseconds_total");
    println!(
        "{replayed} records replayed in {load_ms} ms from {} KiB; all groups read {served:.2?} after the kill",
        folder.size_bytes() >> 10
    );
    assert!((LIVE_RECORDS..=LIVE_RECORDS + DIRTY_RECORDS_MAX).contains(&replayed));
    commits.round();
}
