//! `thalweg-sim`: runs seeds, replays one, looks for planted bugs.

#![expect(clippy::print_stdout, reason = "this is a command-line tool")]

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use thalweg_invariants::Mutant;
use thalweg_sim::{
    Crash, Named, Report, Totals, run_balanced_seed, run_compacted_seed, run_coordinated_seed,
    run_crash, run_early_seed, run_named, run_restored_seed, run_seed, run_transactional_crash,
    run_transactional_seed, run_with_bug, seeds_to_find,
};

#[derive(Parser)]
#[command(about = "A simulated cluster: one seed is one run")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run seeds; those that fail are printed with what was broken.
    Run {
        /// How many; without it and without --seconds, 200.
        #[arg(long)]
        seeds: Option<u64>,
        /// For how long.
        #[arg(long)]
        seconds: Option<u64>,
        #[arg(long, default_value_t = 1)]
        from: u64,
        /// With coordinators.
        #[arg(long)]
        coordinated: bool,
        /// With compacted topics.
        #[arg(long, conflicts_with = "coordinated")]
        compacted: bool,
        /// With transactions.
        #[arg(long, conflicts_with_all = ["coordinated", "compacted"])]
        transactional: bool,
        /// With brokers that are restored from copies.
        #[arg(long, conflicts_with_all = ["coordinated", "compacted", "transactional"])]
        restored: bool,
        /// With the balancer.
        #[arg(long, conflicts_with_all = ["coordinated", "compacted", "transactional", "restored"])]
        balanced: bool,
    },
    /// Run one seed, with everything that happens if asked.
    Replay {
        seed: u64,
        #[arg(long)]
        trace: bool,
        /// With this bug planted, in the work load made for it.
        #[arg(long)]
        bug: Option<String>,
        /// The script of this name instead of the random mix.
        #[arg(long)]
        script: Option<String>,
        /// In the mix of the first seeds.
        #[arg(long)]
        early: bool,
        /// With coordinators.
        #[arg(long)]
        coordinated: bool,
        /// With compacted topics.
        #[arg(long, conflicts_with = "coordinated")]
        compacted: bool,
        /// With transactions.
        #[arg(long, conflicts_with_all = ["coordinated", "compacted"])]
        transactional: bool,
        /// With brokers that are restored from copies.
        #[arg(long, conflicts_with_all = ["coordinated", "compacted", "transactional"])]
        restored: bool,
        /// With the balancer.
        #[arg(long, conflicts_with_all = ["coordinated", "compacted", "transactional", "restored"])]
        balanced: bool,
    },
    /// Play every named script.
    Scripts {
        #[arg(long, default_value_t = 20)]
        seeds: u64,
        /// Only this one.
        #[arg(long)]
        only: Option<String>,
    },
    /// Let a coordinator fail at every step of what it does.
    Steps {
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Only every so many.
        #[arg(long, default_value_t = 1)]
        every: usize,
        /// Only this one, with everything that happens.
        #[arg(long)]
        only: Option<u64>,
        /// Of transactions instead of groups.
        #[arg(long)]
        transactional: bool,
    },
    /// Plant every known bug in turn and say how many seeds it takes to find it.
    Mutants {
        #[arg(long, default_value_t = 500)]
        seeds: u64,
        /// Only this one.
        #[arg(long)]
        only: Option<String>,
    },
}

fn main() -> ExitCode {
    // What a run finds is reported by the run; the default hook would print a panic of its own for each.
    std::panic::set_hook(Box::new(|_| {}));
    match Arguments::parse().command {
        Command::Run {
            seeds,
            seconds,
            from,
            coordinated,
            compacted,
            transactional,
            restored,
            balanced,
        } => {
            let one = if coordinated {
                run_coordinated_seed
            } else if compacted {
                run_compacted_seed
            } else if balanced {
                run_balanced_seed
            } else if restored {
                run_restored_seed
            } else if transactional {
                run_transactional_seed
            } else {
                run_seed
            };
            run(seeds, seconds, from, one)
        }
        Command::Replay {
            seed,
            trace,
            bug,
            script,
            early,
            coordinated,
            compacted,
            transactional,
            restored,
            balanced,
        } => {
            let bug = bug.and_then(|name| Mutant::ALL.iter().find(|bug| bug.name() == name));
            let script = script.and_then(|name| Named::ALL.iter().find(|s| s.name() == name));
            let report = match (bug, script) {
                (Some(bug), _) => run_with_bug(seed, *bug, trace),
                (None, Some(script)) => run_named(seed, *script, trace),
                (None, None) if early => run_early_seed(seed, trace),
                (None, None) if coordinated => run_coordinated_seed(seed, trace),
                (None, None) if compacted => run_compacted_seed(seed, trace),
                (None, None) if transactional => run_transactional_seed(seed, trace),
                (None, None) if balanced => run_balanced_seed(seed, trace),
                (None, None) if restored => run_restored_seed(seed, trace),
                (None, None) => run_seed(seed, trace),
            };
            println!("{report:#?}");
            ExitCode::from(u8::from(report.violation.is_some()))
        }
        Command::Scripts { seeds, only } => scripts(seeds, only.as_deref()),
        Command::Steps { seed, every, only, transactional } => steps(
            seed,
            every,
            only,
            if transactional { run_transactional_crash } else { run_crash },
        ),
        Command::Mutants { seeds, only } => mutants(seeds, only.as_deref()),
    }
}

#[expect(clippy::disallowed_methods, reason = "how long to run is real time; no run sees it")]
fn run(
    seeds: Option<u64>,
    seconds: Option<u64>,
    from: u64,
    one: fn(u64, bool) -> Report,
) -> ExitCode {
    let began = std::time::Instant::now();
    let count = seeds.unwrap_or_else(|| if seconds.is_some() { u64::MAX } else { 200 });
    let mut totals = Totals::default();
    let mut failed = 0_u64;
    for seed in (from..).take(usize::try_from(count).unwrap_or(usize::MAX)) {
        if seconds.is_some_and(|seconds| began.elapsed().as_secs() >= seconds) {
            break;
        }
        let report = one(seed, false);
        totals.add(&report);
        if let Some(violation) = &report.violation {
            failed += 1;
            println!("seed {seed}: {violation}");
        }
    }
    println!("{totals}");
    println!("{failed} seeds failed, {:.1} s", began.elapsed().as_secs_f64());
    ExitCode::from(u8::from(failed > 0))
}

fn scripts(seeds: u64, only: Option<&str>) -> ExitCode {
    let mut failed = 0_u64;
    for script in Named::ALL.iter().filter(|script| only.is_none_or(|only| only == script.name())) {
        let mut totals = Totals::default();
        for seed in 1..=seeds {
            let report = run_named(seed, *script, false);
            totals.add(&report);
            if let Some(violation) = &report.violation {
                failed += 1;
                println!("{} {seed}: {violation}", script.name());
            }
        }
        println!(
            "{}: {} faults, {} acknowledged",
            script.name(),
            totals.faults,
            totals.counts.acknowledged
        );
    }
    ExitCode::from(u8::from(failed > 0))
}

fn steps(
    seed: u64,
    every: usize,
    only: Option<u64>,
    run: fn(u64, u64, Crash, bool) -> Report,
) -> ExitCode {
    let count = run(seed, u64::MAX, Crash::Killed, false).steps;
    let mut failed = 0_u64;
    for how in Crash::ALL {
        let mut totals = Totals::default();
        for step in (1..=count).step_by(every.max(1)).filter(|at| only.is_none_or(|o| o == *at)) {
            let report = run(seed, step, *how, only.is_some());
            totals.add(&report);
            if let Some(violation) = &report.violation {
                failed += 1;
                println!("{how:?} at step {step} of {count}: {violation}");
            }
        }
        println!("{how:?}\n{totals}\n");
    }
    println!("{failed} steps failed");
    ExitCode::from(u8::from(failed > 0))
}

fn mutants(seeds: u64, only: Option<&str>) -> ExitCode {
    let mut missed = 0_u8;
    let simulated = Mutant::ALL.iter().filter(|bug| {
        !(bug.is_of_storage()
            || bug.is_of_queues()
            || bug.is_of_tiered_storage()
            || bug.is_of_mirrors()
            || bug.is_of_gateways()
            || bug.is_of_balancing()
            || bug.is_of_the_model()
 // The histories of `group-core` find these, whose members are slow and have processes.
 || matches!(bug, Mutant::M123 | Mutant::M124))
    });
    for bug in simulated.filter(|bug| only.is_none_or(|only| only == bug.name())) {
        match seeds_to_find(*bug, seeds) {
            Some((count, violation)) => println!("{}: {count} seeds: {violation}", bug.name()),
            None => {
                missed += 1;
                println!("{}: NOT FOUND in {seeds} seeds: {}", bug.name(), bug.meaning());
            }
        }
    }
    ExitCode::from(missed.min(1))
}
