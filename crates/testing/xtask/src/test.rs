//! Runs every test of the workspace and says what each program has taken.
//!
//! `cargo test` runs one test program after another, whatever they do meanwhile. Here they run side by side:
//!
//! - in front, programs that need the processor now and then, or that measure time;
//! - behind them at low priority, programs that only compute (simulators, models): they take what the others leave.
//!
//! A package says in its manifest which it is, `[package.metadata.tests] pace = "waits" | "computes"`; see [`plan::Pace`].
//!
//! A machine that stands still for seconds can make a test of real processes late. A test that failed is therefore run once more, alone.
//! If it passes then, it does not decide, but it is named at the end: it is a fault whose cause is to be found. A history that shows
//! a broken promise decides at once.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

mod outcome;
mod plan;
mod run;
#[cfg(test)]
mod tests;

use outcome::Outcome;
use plan::{Pace, Run};

/// More tests than these have not failed by chance.
const REPEATED_MAX: usize = 3;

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
        println!("failed once, and passed when it was repeated: {test}");
    }
    let sum = |count: fn(&Outcome) -> usize| outcomes.iter().map(count).sum::<usize>();
    let failed = sum(|outcome| outcome.failed.len());
    let counts = format!(
        "{} passed, {failed} failed, {} skipped",
        sum(|outcome| outcome.passed) + late.len(),
        sum(|outcome| outcome.ignored),
    );
    if failed == 0 {
        return Ok(counts);
    }
    let failures = outcomes.iter().flat_map(Outcome::failures);
    Err(failures.chain([counts]).collect())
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
        let workers: Vec<_> = (0..cores)
            .map(|_| scope.spawn(|| work(&[&front, &behind])))
            .chain([scope.spawn(|| work(&[&behind]))])
            .collect();
        let done = workers.into_iter().map(|worker| worker.join().expect("it reports failures"));
        done.flatten().collect()
    })
}

/// Runs failed tests once more, one at a time. Those that pass are taken from the failed ones and returned.
fn repeat(outcomes: &mut [Outcome], wall_max: Duration) -> Vec<String> {
    let failed: usize = outcomes.iter().map(|outcome| outcome.failed.len()).sum();
    let is_decided = || outcomes.iter().any(|outcome| outcome.output().contains(BROKEN_PROMISE));
    if failed == 0 || failed > REPEATED_MAX || is_decided() {
        return Vec::new();
    }
    let mut passed = Vec::new();
    for outcome in outcomes {
        outcome.failed.retain(|test| {
            let name = format!("{} {test}", outcome.run.name);
            println!("once more: {name}");
            let again = run::run(&outcome.run.again(test), wall_max);
            if again.failed.is_empty() && again.passed > 0 {
                passed.push(name);
                return false;
            }
            println!("{}", again.output());
            true
        });
    }
    passed
}
