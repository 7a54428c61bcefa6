//! Compacted topics under random faults. Their scripts and planted bugs run with the others, in `seeds.rs`.

#![expect(clippy::print_stdout, reason = "the figures of a run are part of its result")]

use thalweg_sim::{Totals, run_compacted_seed};

/// `make soak` goes through thousands.
const SEEDS: u64 = 80;

/// Seeds that failed once.
const REGRESSIONS: [u64; 8] = [
    2_713,
    2_931,
    1_798_614_276_118,
    1_798_738_498_504,
    1_798_750_341_200,
    1_798_750_341_540,
    1_798_750_341_948,
    1_798_750_342_285,
];

#[test]
fn replicas_that_clean_at_different_times_agree() {
    let mut totals = Totals::default();
    for seed in (1..=SEEDS).chain(REGRESSIONS) {
        let report = run_compacted_seed(seed, false);
        totals.add(&report);
        assert_eq!(report.violation, None, "thalweg-sim replay {seed} --compacted --trace");
    }
    println!("{totals}");
    let counts = totals.compaction;
    assert!(counts.rounds > 20 * SEEDS && counts.full_maps > SEEDS, "too few rounds");
    assert!(counts.erasures > 5 * SEEDS, "too few tombstones were erased");
    assert!(counts.extensions.min(counts.restarts) > SEEDS / 2, "too few followers fell behind");
    assert!(counts.closed_sessions > SEEDS / 10, "too few rounds overtook a follower");
    assert!(counts.rebases > SEEDS / 30, "too few unfinished copies were elected");
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 1..=3 {
        let [first, second] = [seed; 2].map(|seed| run_compacted_seed(seed, false).trace_hash);
        assert_eq!(first, second, "seed {seed}");
    }
}
