//! Runs of the simulated cluster: thousands of seeds, named scripts, planted bugs, and the same seed twice.

#![expect(clippy::print_stdout, reason = "the figures of a run are part of its result")]

use thalweg_invariants::Mutant;
use thalweg_sim::{
    Named, Totals, run_balanced_seed, run_early_seed, run_named, run_restored_seed, run_seed,
    seeds_to_find,
};

/// Seeds that failed once, in the mix of then.
const EARLY_REGRESSIONS: &[u64] = &[
    1, 12, 14, 16, 17, 23, 47, 142, 158, 178, 230, 2550, 2912, 101_495, 101_848, 107_683, 109_926,
    111_550, 111_657, 116_151, 119_106, 124_157, 128_360, 131_799, 139_436, 133_963, 140_484,
    145_871,
];

/// Seeds that failed once, in today's mix.
const REGRESSIONS: &[u64] = &[681, 400_864, 405_775];

/// New ones, besides those that failed once. `make soak` goes through thousands.
const SEEDS: u64 = 400;

#[test]
fn hundreds_of_seeds_lose_nothing() {
    let mut totals = Totals::default();
    for seed in EARLY_REGRESSIONS {
        let report = run_early_seed(*seed, false);
        totals.add(&report);
        assert_eq!(report.violation, None, "thalweg-sim replay {seed} --early --trace");
    }
    for seed in REGRESSIONS.iter().copied().chain(10_000..10_000 + SEEDS) {
        let report = run_seed(seed, false);
        totals.add(&report);
        assert_eq!(report.violation, None, "seed {seed}: thalweg-sim replay {seed} --trace");
    }
    println!("{totals}");
    let counts = totals.counts;
    assert_eq!((counts.lost, counts.duplicated, counts.reordered, counts.torn), (0, 0, 0, 0));
    assert!(counts.acknowledged > 1_000 * totals.seeds, "hardly anything was written");
    assert!(counts.by_leader > 0 && totals.repeats > 0, "acks=1 and repeated calls were left out");
    assert!(totals.follower_reads > 10 * totals.seeds, "hardly anything was read from followers");
    assert!(totals.held_back > totals.seeds, "hardly anything was held back");
    assert!(totals.faults > 20 * totals.seeds, "hardly anything went wrong");
}

#[test]
fn brokers_that_are_restored_from_copies_lose_nothing() {
    for seed in (1..=40).chain([1_798_442_412_371]) {
        let violation = run_restored_seed(seed, false).violation;
        assert_eq!(violation, None, "thalweg-sim replay {seed} --restored --trace");
    }
}

#[test]
fn the_balancer_loses_nothing_among_faults_and_replaces_lost_brokers() {
    let mut moves = 0;
    for seed in (1..=30).chain([395]) {
        let report = run_balanced_seed(seed, false);
        assert_eq!(report.violation, None, "thalweg-sim replay {seed} --balanced --trace");
        moves += report.balancer_moves;
    }
    assert!(moves > 300, "only {moves} moves");
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 5_000..5_020 {
        let (first, second) = (run_seed(seed, false), run_seed(seed, false));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
        assert_eq!(first.events, second.events, "seed {seed}");
    }
    assert_ne!(run_seed(1, false).trace_hash, run_seed(2, false).trace_hash);
}

#[test]
fn named_scripts_lose_nothing() {
    for named in Named::ALL {
        for seed in 1..=3 {
            let report = run_named(seed, *named, false);
            assert_eq!(report.violation, None, "{} with seed {seed}", named.name());
            assert!(report.faults > 0 && report.counts.acknowledged > 100, "{named:?} {seed}");
        }
    }
}

/// Three times as many as the hardest of them took when this was written.
const BUG_SEEDS_MAX: u64 = 130;

#[test]
fn every_planted_bug_is_found() {
    let mut missed = Vec::new();
    let is_elsewhere = |bug: &Mutant| {
        bug.is_of_coordinators()
            || bug.is_of_storage()
            || bug.is_of_queues()
            || bug.is_of_tiered_storage()
            || bug.is_of_mirrors()
            || bug.is_of_gateways()
            || bug.is_of_balancing()
            || bug.is_of_the_model()
    };
    for bug in Mutant::ALL.iter().filter(|bug| !is_elsewhere(bug)) {
        match seeds_to_find(*bug, BUG_SEEDS_MAX) {
            Some((seeds, what)) => println!("{}: {seeds} seeds: {what}", bug.name()),
            None => missed.push(bug.name()),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
