//! Transactions under random faults, and with a coordinator that fails at each step. Their scripts run with the others, in `seeds.rs`.

#![expect(clippy::print_stdout, reason = "the figures of a run are part of its result")]

use thalweg_invariants::{Mutant, Plant};
use thalweg_sim::{
    Crash, Named, Totals, run_named, run_transactional_crash, run_transactional_seed, run_unjudged,
    seeds_to_find,
};
use thalweg_types::TransactionProtocol::{self, V1, V2};

/// `make soak` goes through thousands.
const SEEDS: u64 = 60;

/// Each planted bug, and the invariant that it breaks first.
const BUGS: &[(Mutant, &str)] = &[
    (Mutant::M13, "I1"),
    (Mutant::M15, "T3"),
    (Mutant::M16, "T8"),
    (Mutant::M22, "T4"),
    (Mutant::M27, "T5"),
    (Mutant::M37, "T4"),
    (Mutant::M38, "X4"),
    (Mutant::M39, "X7"),
];

#[test]
fn transactions_are_atomic_and_end_whatever_fails() {
    let mut totals = Totals::default();
    for seed in 1..=SEEDS {
        let report = run_transactional_seed(seed, false);
        totals.add(&report);
        assert_eq!(report.violation, None, "thalweg-sim replay {seed} --transactional --trace");
    }
    println!("{totals}");
    let counts = totals.transactions;
    assert!(counts.first_protocol_commits > 10 * SEEDS, "too few commits of the first protocol");
    assert!(counts.commits - counts.first_protocol_commits > 20 * SEEDS, "or of the second");
    assert!(counts.aborts > 10 * SEEDS && counts.outputs > 20 * SEEDS, "too few aborts or outputs");
    assert!(counts.timeouts.min(counts.fenced) > SEEDS, "too few producers failed");
    assert!(counts.exhausted_ids > SEEDS / 10, "too few producer ids were used up");
    assert!(counts.lost_guards.min(counts.refused_markers) > SEEDS / 4, "too little came late");
    assert!(counts.unstable_fetches > SEEDS, "too few offsets were fetched while pending");
}

#[test]
fn the_same_seed_with_transactions_is_the_same_run() {
    let [first, second] = [3; 2].map(|seed| run_transactional_seed(seed, false).trace_hash);
    assert_eq!(first, second);
}

/// It is killed at every step. The other ways to fail take turns; `make soak` tries each at every step.
#[test]
fn a_coordinator_may_fail_at_any_step_of_a_transaction() {
    let undisturbed = run_transactional_crash(1, u64::MAX, Crash::Killed, false);
    let counts = undisturbed.transactions;
    assert_eq!((counts.commits, counts.first_protocol_commits, counts.exhausted_ids), (4, 2, 1));
    let mut totals = Totals::default();
    for (step, other) in (1..=undisturbed.steps).zip(Crash::ALL[1..].iter().cycle()) {
        for how in [Crash::Killed, *other] {
            let report = run_transactional_crash(1, step, how, false);
            totals.add(&report);
            let again = format!("{how:?}: thalweg-sim steps --transactional --only {step}");
            assert_eq!(report.violation, None, "{again}");
            assert!(report.steps >= step, "{again} did not come to that step");
        }
    }
    println!("{} steps\n{totals}", undisturbed.steps);
    assert!(totals.transactions.commits > 2 * totals.seeds, "hardly anything was committed");
}

#[test]
fn each_planted_bug_breaks_its_invariant() {
    for (bug, invariant) in BUGS {
        let found = seeds_to_find(*bug, 3);
        println!("{}: {found:?}", bug.name());
        assert!(found.is_some_and(|(_, what)| what.starts_with(invariant)), "{}", bug.name());
    }
}

#[test]
fn the_same_bugs_are_found_at_the_coordinator_of_offsets() {
    for (bug, invariant) in [(Mutant::M16, "T2"), (Mutant::M37, "T4")] {
        let _planted = Plant::new(bug);
        let found = run_named(1, Named::LateOffsets, false).violation.unwrap_or_default();
        assert!(found.starts_with(invariant), "{}: {found}", bug.name());
    }
}

/// This is why the first protocol promises less. It also shows that the checker sees each anomaly without the oracle.
#[test]
fn a_late_commit_tears_the_next_transaction_only_under_the_first_protocol() {
    assert_eq!(anomalies(Named::LateEnd, V1), [true; 4]);
    assert_eq!(anomalies(Named::LateEnd, V2), [false; 4]);
}

#[test]
fn the_checker_sees_an_offset_that_is_committed_without_its_outputs() {
    let _planted = Plant::new(Mutant::M16);
    let [is_precommitted, _, _, has_wrong_total] = anomalies(Named::LateOffsets, V2);
    assert!(is_precommitted && has_wrong_total);
}

/// Whether clients saw a precommitted read, an aborted read, a torn transaction, and a wrong total.
fn anomalies(named: Named, protocol: TransactionProtocol) -> [bool; 4] {
    let report = run_unjudged(1, named, protocol);
    assert_eq!(report.violation, None);
    let seen = report.transactions;
    [seen.precommitted_reads, seen.aborted_reads, seen.torn, seen.wrong_totals].map(|it| it > 0)
}
