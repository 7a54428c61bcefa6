//! The size of a partition under 1,000 commits a second, of ten offsets each.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::{Folder, Operator as _, Server};

use super::commits::{Commits, GROUPS};
use super::{OFFSETS, ONE_PARTITION};

const COMMITS_PER_SECOND: i64 = 1_000;

/// The commits write about 1.1 MiB a second.
const LOG_BYTES_MAX: u64 = 8 << 20;

#[test]
fn the_log_stays_below_its_bound() {
    commit_for(15);
}

#[test]
#[ignore = "takes ten minutes; part of make soak"]
fn the_log_stays_below_its_bound_for_ten_minutes() {
    let Some(elapsed) = commit_for(600) else { return };
    // At a lower rate, the bound would also hold for a cleaner that cannot keep up.
    assert!(elapsed.as_secs() < 610, "the server did not keep up: the commits took {elapsed:?}");
}

/// Returns how long the commits took, which is longer on a busy machine.
fn commit_for(seconds: i64) -> Option<Duration> {
    let mut server = Server::start_with("growth of the offsets topic", &[ONE_PARTITION])?;
    let folder = Folder::new(&server.data_directory(), OFFSETS, 0);
    let mut commits = Commits::begin(&server, server.kafka(), 10);
    let (begun, mut peak_bytes) = (Instant::now(), 0);
    let count = seconds * COMMITS_PER_SECOND;
    for round in 1..=count / GROUPS {
        commits.round();
        peak_bytes = folder.size_bytes().max(peak_bytes);
        if round % 3 == 0 {
            // The broker also counts batches that are not in the folder yet.
            let reported = server.partition(OFFSETS, 0)["size_bytes"].as_u64();
            peak_bytes = reported.expect("the broker reports the size").max(peak_bytes);
        }
        assert!(peak_bytes < LOG_BYTES_MAX, "{peak_bytes} bytes after {:?}", begun.elapsed());
        let due = Duration::from_secs_f64((round * GROUPS) as f64 / COMMITS_PER_SECOND as f64);
        thread::sleep(due.saturating_sub(begun.elapsed()));
    }
    let elapsed = begun.elapsed();
    println!("{count} commits in {elapsed:.1?}: the log held at most {} KiB", peak_bytes >> 10);

    // A stop writes to the folder what only the journal held.
    assert!(server.terminate().success());
    assert!((1..LOG_BYTES_MAX).contains(&folder.size_bytes()), "{} bytes", folder.size_bytes());
    server.restart();
    commits.assert_kept(server.kafka());
    Some(elapsed)
}
