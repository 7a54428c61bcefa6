//! Groups at simulated coordinators: whatever befalls these and the members, offsets never go back, nobody reads what is another's, and no commit from
//! before a rebalance is taken.

#![expect(clippy::print_stdout, reason = "the figures of a run are part of its result")]

use thalweg_invariants::Mutant;
use thalweg_sim::{Crash, Totals, run_coordinated_seed, run_crash, seeds_to_find};

/// Seeds with groups that failed once.
const REGRESSIONS: &[u64] = &[1168, 2_700_022, 1_798_614_275_013, 1_798_738_498_154];

/// Of the steps of a run, one in so many is where the coordinator fails. `make soak` tries them all.
const STRIDE: usize = 5;

#[test]
fn seeds_that_failed_once_are_well() {
    for seed in REGRESSIONS {
        let report = run_coordinated_seed(*seed, false);
        assert_eq!(report.violation, None, "thalweg-sim replay {seed} --coordinated --trace");
        assert!(report.groups.commits > 20 && report.groups.generations > 10, "{report:?}");
    }
}

/// With every way to fail.
#[test]
fn a_coordinator_may_fail_at_any_step_of_a_join_or_a_commit() {
    let count = run_crash(1, u64::MAX, Crash::Killed, false).steps;
    assert!(count > 100, "{count} steps are not a group's life");
    let mut totals = Totals::default();
    for step in (1..=count).step_by(STRIDE) {
        for how in Crash::ALL {
            let report = run_crash(1, step, *how, false);
            totals.add(&report);
            assert_eq!(report.violation, None, "{how:?}: thalweg-sim steps --only {step}");
            assert!(report.steps >= step, "{how:?} did not come to step {step}");
        }
    }
    println!("{totals}");
    assert!(totals.groups.commits > 20 * totals.seeds && totals.groups.strays_refused > 0);
}

#[test]
fn a_generation_that_is_not_compared_is_found_out() {
    let found = seeds_to_find(Mutant::M21, 20);
    println!("M21: {found:?}");
    assert!(found.is_some_and(|(_, what)| what.starts_with("G2")), "not found");
}

#[test]
fn a_task_with_two_owners_and_a_commit_of_a_former_owner_are_found_out() {
    for (bug, rule) in [(Mutant::M121, "G3"), (Mutant::M122, "G2")] {
        let found = seeds_to_find(bug, 40);
        println!("{}: {found:?}", bug.name());
        assert!(found.is_some_and(|(_, what)| what.starts_with(rule)), "not found");
    }
}
