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
//! | The writes of `finish` take effect once, with their offsets. | `ledger`, in the runs of `processors` |

mod broker;
mod calls;
mod client;
mod coordinator;
mod ledger;
mod log;
mod member;
mod process;
mod processors;
mod progress;
mod report;
mod run;
mod world;

use std::collections::BTreeSet;

use thalweg_invariants::Mutant;

use process::Trace;
use report::{Event, Rule};

const SEEDS: u64 = 16;
const BUG_SEEDS_MAX: u64 = 40;

#[test]
fn the_rules_hold_on_many_seeds() {
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().unwrap());
    if let Some(seed) = number(process::SEED_VARIABLE) {
        return run::run_seed(seed);
    }
    let first = number("THALWEG_GATEWAY_SEED").unwrap_or(1);
    let count = number("THALWEG_GATEWAY_SEEDS").unwrap_or(SEEDS);
    let (mut missed, mut failures) = (BTreeSet::from_iter(Event::ALL), Vec::new());
    for seed in first..first + count {
        let trace = Trace::of(seed, None);
        if number("THALWEG_GATEWAY_TRACE").is_some() {
            println!("{}", trace.0);
        }
        missed.retain(|event| !trace.has_met(**event));
        failures.extend(trace.violation().map(|what| {
            format!(
                "seed {seed}: {what}\n    THALWEG_GATEWAY_SEED={seed} THALWEG_GATEWAY_SEEDS=1 \
                 THALWEG_GATEWAY_TRACE=1 scripts/dev/test thalweg-gateway -- simulated::the_rules"
            )
        }));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(count < SEEDS || missed.is_empty(), "no run has met {missed:?}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    let [first, second] = [(); 2].map(|()| Trace::of(1, None).0);
    assert_eq!(first.lines().zip(second.lines()).find(|(one, other)| one != other), None);
}

#[test]
fn each_rule_finds_its_planted_bug() {
    for (bug, rule) in [
        (Mutant::M136, Rule::WithinBudget),
        (Mutant::M137, Rule::ServedInTime),
        (Mutant::M138, Rule::NothingPassedOver),
        (Mutant::M140, Rule::ExactlyOnce),
    ] {
        let suits = |seed: &u64| run::has_processors(*seed) == (rule == Rule::ExactlyOnce);
        let mut violations = (1..=BUG_SEEDS_MAX)
            .filter(suits)
            .filter_map(|seed| Trace::of(seed, Some(bug)).violation());
        let found = violations.find(|what| what.starts_with(&format!("{rule:?}")));
        println!("{}: {found:?}", bug.name());
        assert!(found.is_some(), "not found: {}", bug.meaning());
    }
}
