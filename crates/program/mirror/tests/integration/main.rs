//! A tired operator: random sequences of the mirror's commands and of faults must keep N1 to N9.
//!
//! The copier, the commands and the servers' cores are the real ones. The two clusters around them are models, in simulated time.
//!
//! | module | job |
//! |---|---|
//! | `log`, `world` | the two clusters |
//! | `link` | calls to them, which are slow, fail, or lose their answers |
//! | `programs` | writers, a reader, and a program that works exactly once |
//! | `operator` | the steps: faults, and in `operator::commands` what the operator types |
//! | `judge` | what must hold |

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

mod judge;
mod link;
mod log;
mod operator;
mod programs;
mod world;

use thalweg_invariants::{Mutant, Plant};

/// Seeds that failed once.
const REGRESSIONS: [u64; 6] =
    [282, 568, 5_000_662, 1_798_750_341_018, 1_799_371_616_154, 11_799_163_294_065];

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn whatever_an_operator_does_the_rules_of_a_mirror_hold() {
    let first = number("THALWEG_OPERATOR_SEED", 0);
    for seed in (first..first + number("THALWEG_OPERATOR_SEEDS", 40)).chain(REGRESSIONS) {
        operator::run(seed).unwrap_or_else(|what| panic!("{what}"));
    }
}

#[test]
fn a_purge_goes_back_only_behind_the_offsets_and_with_a_whole_way_back() {
    operator::purge().unwrap_or_else(|what| panic!("{what}"));
}

#[test]
fn each_planted_bug_is_found() {
    let mut missed = Vec::<&Mutant>::new();
    for bug in Mutant::ALL.iter().filter(|it| it.is_of_mirrors()) {
        let _planted = Plant::new(*bug);
        let found = match bug {
            Mutant::M117 => operator::purge().err(),
            _ => (0..300).find_map(|seed| operator::run(seed).err()),
        };
        println!("{}: {:?}", bug.name(), found.as_ref().and_then(|it| it.lines().next()));
        missed.extend(found.is_none().then_some(bug));
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
