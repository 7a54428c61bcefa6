//! Runs every test of the workspace and says what each program has taken.
//!
//! `cargo test` runs one test program after another, whatever they do meanwhile. Here they run side by side:
//!
//! - in front, programs that need the processor now and then, or that measure time;
//! - behind them at low priority, programs that only compute (simulators, models): they take what the others leave.
//!
//! A package says in its manifest which it is, `[package.metadata.tests] pace = "waits" | "computes"`; see [`plan::Pace`].
//!
//! A starved machine can make tests of real processes late, and many of them at once. A test that failed is therefore run again, alone.
//! If it passes then, it does not decide, but it is named at the end: it is a fault whose cause is to be found. A history that shows
//! a broken promise decides at once.
//!
//! Each program has a budget of CPU time, corrected for the machine's [`speed`]. A run of all tests fails if a program exceeds its budget
//! twice. A run of some packages only shows the cost, because it is often given more cases than the budget is meant for.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

mod outcome;
mod plan;
mod run;
mod speed;
#[cfg(test)]
mod tests;

use outcome::Outcome;
use plan::{Pace, Run};

/// How often a test that has failed is run again.
const REPETITIONS_MAX: usize = 2;

/// What the checker of `crates/testing/testkit` says.
const BROKEN_PROMISE: &str = "a promise was broken";

/// Runs the tests of the repository at `root`: a summary, or why it failed. `arguments` are names of packages, all of them if there is none, and
/// after `--` what every test program is given (names of tests).
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<String, Vec<String>> {
    let (packages, for_programs) = match arguments.iter().position(|it| *it == "--") {
        Some(at) => (&arguments[..at], &arguments[at + 1..]),
        None => (arguments, &[][..]),
    };
    let minutes_max = std::env::var(run::MINUTES_MAX).ok();
    let wall_max = run::wall_max(minutes_max.as_deref()).map_err(|error| vec![error])?;
    let runs = plan::build(root, packages, for_programs).map_err(|error| vec![error])?;
    let began = Instant::now();
    let mut outcomes = run_all(runs, wall_max);
    // Programs without tests are no news.
    outcomes.retain(|outcome| outcome.passed + outcome.failed.len() + outcome.ignored > 0);
    if outcomes.is_empty() {
        return Err(vec!["no test has run".to_owned()]);
    }
    outcomes.sort_by_key(|outcome| std::cmp::Reverse(outcome.wall));
    println!("\n{}", outcome::table(&outcomes));
    println!("{:.0} s for all of them\n", began.elapsed().as_secs_f64());

    let late = repeat(&mut outcomes, wall_max);
    for test in &late {
        println!("failed, and passed when it was repeated: {test}");
    }
    let excesses = if arguments.is_empty() { over_budget(&outcomes, wall_max) } else { Vec::new() };
    let sum = |count: fn(&Outcome) -> usize| outcomes.iter().map(count).sum::<usize>();
    let failed = sum(|outcome| outcome.failed.len());
    let counts = format!(
        "{} passed, {failed} failed, {} skipped",
        sum(|outcome| outcome.passed) + late.len(),
        sum(|outcome| outcome.ignored),
    );
    if failed == 0 && excesses.is_empty() {
        return Ok(counts);
    }
    let failures = outcomes.iter().flat_map(Outcome::failures);
    Err(failures.chain(excesses).chain([counts]).collect())
}

/// Runs all of them, the computing ones at low priority beside the others.
fn run_all(runs: Vec<Run>, wall_max: Duration) -> Vec<Outcome> {
    let cores = thread::available_parallelism().map_or(2, usize::from);
    let (behind, front): (VecDeque<_>, VecDeque<_>) =
        runs.into_iter().partition(|run| run.pace == Pace::Computes);
    let (behind, front) = (Mutex::new(behind), Mutex::new(front));
    let next = |queues: &[&Mutex<VecDeque<Run>>]| {
        let take = |queue: &&Mutex<VecDeque<Run>>| {
            queue.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
        };
        queues.iter().find_map(take)
    };
    let work = |queues: &[&Mutex<VecDeque<Run>>]| {
        let mut outcomes = Vec::new();
        while let Some(run) = next(queues) {
            let outcome = run::run(&run, wall_max);
            if outcome.passed > 0 || !outcome.failed.is_empty() {
                println!("{}", outcome.line());
            }
            if !outcome.failed.is_empty() {
                println!("{}", outcome.output());
            }
            outcomes.push(outcome);
        }
        outcomes
    };
    thread::scope(|scope| {
        // Programs in front wait for much of their time, so it takes one more than there are cores to use them.
        let workers: Vec<_> = (0..=cores)
            .map(|_| scope.spawn(|| work(&[&front, &behind])))
            .chain([scope.spawn(|| work(&[&behind]))])
            .collect();
        let done = workers.into_iter().map(|worker| worker.join().expect("it reports failures"));
        done.flatten().collect()
    })
}

/// Runs failed tests again, one at a time. Those that pass are taken from the failed ones and returned.
///
/// It stops at the first test that never passes, because the result is then decided.
fn repeat(outcomes: &mut [Outcome], wall_max: Duration) -> Vec<String> {
    let mut passed = Vec::new();
    if outcomes.iter().any(|outcome| outcome.output().contains(BROKEN_PROMISE)) {
        return passed;
    }
    for outcome in outcomes {
        while let Some(test) = outcome.failed.last() {
            let name = format!("{} {test}", outcome.run.name);
            if !passes(&outcome.run.again(test), &name, wall_max) {
                return passed;
            }
            passed.push(name);
            outcome.failed.pop();
        }
    }
    passed
}

fn passes(run: &Run, name: &str, wall_max: Duration) -> bool {
    for _ in 0..REPETITIONS_MAX {
        println!("once more: {name}");
        let again = run::run(run, wall_max);
        if again.failed.is_empty() && again.passed > 0 {
            return true;
        }
        let output = again.output();
        println!("{output}");
        if output.contains(BROKEN_PROMISE) {
            break;
        }
    }
    false
}

/// Names the programs that exceed their budget also when they run alone. A starved test waits longer, and its servers work meanwhile.
fn over_budget(outcomes: &[Outcome], wall_max: Duration) -> Vec<String> {
    let excess_alone = |outcome: &Outcome| {
        outcome.excess()?;
        println!("once more, for its cost: {}", outcome.run.name);
        let again = run::run(&outcome.run.again(plan::WHOLE), wall_max);
        // A run that fails may end early, so its cost proves nothing.
        again.failures().next().or_else(|| again.excess())
    };
    outcomes.iter().filter_map(excess_alone).collect()
}
