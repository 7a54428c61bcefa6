//! The real gateway on a paused clock, between model brokers and seeded clients that stall, crawl, cancel and return.
//!
//! ```text
//!  calls, member ─► client ─► HTTP/2 in memory ─► gateway ─► broker ──────► world ─► log
//!        └─► progress                                └─────► coordinator ──────┘
//! ```
//!
//! | rule | checked in |
//! |---|---|
//! | Counted bytes stay within the budget. | `run` |
//! | A client that reads gets its next message within a bound. | `client` |
//! | No record is passed over unannounced. | `progress`, and for commits `coordinator` |

mod broker;
mod calls;
mod client;
mod coordinator;
mod log;
mod member;
mod progress;
mod report;
mod run;
mod world;

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, Plant};

use report::{Event, Rule};
use run::run_seed;

const SEEDS: u64 = 12;
const BUG_SEEDS_MAX: u64 = 20;

#[test]
fn the_rules_hold_on_many_seeds() {
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().unwrap());
    let first = number("THALWEG_GATEWAY_SEED").unwrap_or(1);
    let count = number("THALWEG_GATEWAY_SEEDS").unwrap_or(SEEDS);
    let (mut totals, mut failures) = (BTreeMap::<Event, u64>::new(), Vec::new());
    for seed in first..first + count {
        let report = run_seed(seed);
        report.events.iter().for_each(|(event, count)| *totals.entry(*event).or_default() += count);
        failures.extend(report.violation.map(|(rule, what)| {
            format!(
                "seed {seed}: {rule:?}: {what}\n    THALWEG_GATEWAY_SEED={seed} THALWEG_GATEWAY_SEEDS=1 \
                 THALWEG_GATEWAY_TRACE=1 scripts/test thalweg-gateway -- simulated::the_rules"
            )
        }));
    }
    println!("{count} seeds: {totals:?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let missed: Vec<_> = Event::ALL.iter().filter(|it| !totals.contains_key(it)).collect();
    assert!(count < SEEDS || missed.is_empty(), "no run has met {missed:?}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run_seed(1), run_seed(1));
}

#[test]
fn each_rule_finds_its_planted_bug() {
    for (bug, rule) in [
        (Mutant::M136, Rule::WithinBudget),
        (Mutant::M137, Rule::ServedInTime),
        (Mutant::M138, Rule::NothingPassedOver),
    ] {
        let _plant = Plant::new(bug);
        let find = |seed| Some((seed, run_seed(seed).violation.filter(|it| it.0 == rule)?.1));
        let found = (1..=BUG_SEEDS_MAX).find_map(find);
        println!("{}: {found:?}", bug.name());
        assert!(found.is_some(), "not found: {}", bug.meaning());
    }
}
