//! `thalweg-model`: goes through scopes, with a planted bug or without, and says what there is in them.

#![expect(clippy::print_stdout, reason = "what was found is the result")]

use std::fmt::Debug;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use thalweg_invariants::Mutant;
use thalweg_model::{Explored, QUICK, THOROUGH, explore, tiered_storage, transactions};

/// Goes through every state that replication, transactions or remote logs can reach within bounds.
#[derive(Debug, Parser)]
struct Arguments {
    /// One scope, or several with `*` at the end: 'txn*'. All of them without a name.
    scope: Option<String>,
    /// A bug to plant: M1, M2, ...
    #[arg(long)]
    bug: Option<String>,
    /// Steps after which a scope is given up.
    #[arg(long, default_value_t = 100_000_000)]
    steps_max: usize,
}

fn main() -> ExitCode {
    // A broken invariant is reported with the steps that lead to it.
    std::panic::set_hook(Box::new(|_| {}));
    let arguments = Arguments::parse();
    let bug = arguments.bug.as_deref().map(bug_named);
    let is_wanted = |name: &str| match arguments.scope.as_deref() {
        Some(wanted) => wanted.strip_suffix('*').map_or(wanted == name, |it| name.starts_with(it)),
        None => true,
    };
    let partitions: Vec<_> = QUICK.iter().chain(THOROUGH).filter(|it| is_wanted(it.name)).collect();
    let all = transactions::QUICK.iter().chain(transactions::THOROUGH);
    let transactional: Vec<_> = all.filter(|it| is_wanted(it.name)).collect();
    let all = tiered_storage::QUICK.iter().chain(tiered_storage::THOROUGH);
    let tiered: Vec<_> = all.filter(|it| is_wanted(it.name)).collect();
    if partitions.len() + transactional.len() + tiered.len() == 0 || bug == Some(None) {
        println!("there is no such scope or no such bug");
        return ExitCode::from(2);
    }
    let (bug, steps_max) = (bug.flatten(), arguments.steps_max);
    let mut all_sound = true;
    for scope in partitions {
        all_sound &= is_sound(scope.name, || explore(*scope, bug, steps_max));
    }
    for scope in transactional {
        all_sound &= is_sound(scope.name, || transactions::explore(*scope, bug, steps_max));
    }
    for scope in tiered {
        all_sound &= is_sound(scope.name, || tiered_storage::explore(*scope, bug, steps_max));
    }
    if all_sound { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn bug_named(name: &str) -> Option<Mutant> {
    Mutant::ALL.iter().copied().find(|mutant| mutant.name().eq_ignore_ascii_case(name))
}

/// Goes through one scope and says what is in it.
fn is_sound<S: Debug>(name: &str, explore: impl FnOnce() -> Explored<S>) -> bool {
    #[expect(clippy::disallowed_methods, reason = "how long it takes is real time")]
    let began = Instant::now();
    let found = explore();
    let seconds = began.elapsed().as_secs_f64();
    println!("{name}: {found}, {seconds:.1} s");
    for missed in &found.missed {
        println!("    never seen: {missed}");
    }
    found.is_sound()
}
