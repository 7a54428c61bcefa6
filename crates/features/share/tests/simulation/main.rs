//! Share groups under faults: the real share-partitions and the real coordinator core, on a clock that only the simulation moves.
//!
//! ```text
//!   worker ─► fetcher ─► Link ─► three nodes' managers ─► NodeHost ─► logs, dead letters, the coordinator
//!                         │                                                     │               │
//!                         └─────────────────────► Checker ◄─────────────────────┴───────────────┘
//! ```
//!
//! `THALWEG_QUEUE_SEEDS` sets the number of seeds, and `THALWEG_QUEUE_SEED` the first one. `THALWEG_QUEUE_TRACE=1` prints what happens.

#![expect(clippy::print_stdout, reason = "the numbers of a run are part of its result")]

mod checker;
mod coordinator;
mod faults;
mod host;
mod log;
mod run;
mod worker;
mod world;

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, Plant};

use run::run_seed;

/// `make soak` goes through thousands.
const SEEDS: u64 = 80;

/// Four times as many seeds as the hardest planted bug needed when this was written. It is at most `SEEDS`, so each seed is known to pass
/// without the bug.
const BUG_SEEDS_MAX: u64 = 60;

/// Each of these events must happen now and then. Otherwise passing seeds prove less than they seem to.
const EVENTS: &[&str] = &[
    "acquisition",
    "acquisition by a replaced leader",
    "acceptance",
    "renewal",
    "refused acknowledgement",
    "cancelled call",
    "dead letter",
    "failed dead letter",
    "late call",
    "broken append",
    "reset",
    "retention",
    "truncation",
];

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect("a number"))
}

#[test]
fn many_seeds_keep_every_invariant() {
    let (first, count) = (setting("THALWEG_QUEUE_SEED", 1), setting("THALWEG_QUEUE_SEEDS", SEEDS));
    let (mut totals, mut failures) = (BTreeMap::<_, u64>::new(), Vec::new());
    for seed in first..first + count {
        let report = run_seed(seed);
        report.events.iter().for_each(|(name, count)| *totals.entry(*name).or_default() += count);
        failures.extend(report.violation.map(|what| {
            format!("THALWEG_QUEUE_SEED={seed} THALWEG_QUEUE_SEEDS=1 THALWEG_QUEUE_TRACE=1: {what}")
        }));
    }
    println!("{count} seeds: {totals:?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    for event in EVENTS.iter().filter(|_| count >= SEEDS) {
        assert!(totals.get(event).is_some_and(|total| *total >= count / 10), "too rare: {event}");
    }
}

/// The node had another record at the offset when the call began, because an unclean election had replaced it.
#[test]
fn an_acceptance_counts_at_a_node_that_is_elected_during_the_call() {
    assert_eq!(run_seed(1_798_778_557_608).violation, None);
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 1..=5 {
        assert_eq!(run_seed(seed), run_seed(seed), "seed {seed}");
    }
    assert_ne!(run_seed(1).trace_hash, run_seed(2).trace_hash);
}

#[test]
fn every_planted_bug_is_found() {
    let mut missed = Vec::new();
    for bug in Mutant::ALL.iter().filter(|bug| bug.is_of_queues()) {
        let _plant = Plant::new(*bug);
        match (1..=BUG_SEEDS_MAX).find_map(|seed| Some((seed, run_seed(seed).violation?))) {
            Some((seeds, what)) => println!("{}: {seeds} seeds: {what}", bug.name()),
            None => missed.push(bug.name()),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
