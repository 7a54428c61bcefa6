//! Seeds of the simulated quorum.

use std::time::Duration;

use crate::running;

/// Seeds of a test run.
const SEEDS: u64 = 3;

/// Further ones, run twice.
const TWICE: u64 = 2;

#[test]
fn what_was_created_is_never_lost_and_everybody_learns_it() {
    let (mut created, mut unknown, mut faults, mut seconds) = (0, 0, 0, 0);
    for ran in running::run_all(1..=SEEDS, Duration::MAX, &["--quorum"]) {
        ran.expect_sound();
        created += ran.figure("created");
        unknown += ran.figure("unknown");
        faults += ran.figure("faults");
        seconds += ran.figure("seconds");
    }
    println!("{SEEDS} seeds, {seconds} s, {faults} faults: {created} created, {unknown} unknown");
    assert!(created > 30 * SEEDS, "hardly anything was created: {created}");
    assert!(faults > 3 * SEEDS, "hardly anything went wrong: {faults}");
}

#[test]
fn the_same_seed_is_the_same_trace() {
    running::expect_same_traces(101..=100 + TWICE, &["--quorum"]);
}
