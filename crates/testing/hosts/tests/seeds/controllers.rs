//! Seeds of the simulated quorum.

use crate::running;

/// Seeds of a test run, unless `THALWEG_HOSTS_SECONDS` and `THALWEG_HOSTS_SEED` say otherwise.
const SEEDS: u64 = 5;

/// Further ones, run twice.
const TWICE: u64 = 2;

#[test]
fn what_was_created_is_never_lost_and_everybody_learns_it() {
    let (mut created, mut unknown, mut faults, mut seconds) = (0, 0, 0, 0);
    let all = running::run_soundly(SEEDS, &["--quorum"]);
    let count = all.len() as u64;
    for ran in all {
        created += ran.figure("created");
        unknown += ran.figure("unknown");
        faults += ran.figure("faults");
        seconds += ran.figure("seconds");
    }
    println!("{count} seeds, {seconds} s, {faults} faults: {created} created, {unknown} unknown");
    assert!(created > 30 * count, "hardly anything was created: {created}");
    assert!(faults > 3 * count, "hardly anything went wrong: {faults}");
}

#[test]
fn taking_a_state_ahead_of_the_log_for_a_lost_log_is_found_by_a_controller_that_does_not_start() {
    running::expect_found(&["--quorum", "--bug", "M105"], &["a host ended: this node has applied"]);
}

#[test]
fn the_same_seed_is_the_same_trace() {
    running::expect_same_traces(101..=100 + TWICE, &["--quorum"]);
}
