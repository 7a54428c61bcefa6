//! Runs every test of the workspace and says what each program has taken.
//!
//! `cargo test` runs one test program after another, whatever they do meanwhile. Here they run side by side:
//!
//! - in front, programs that need the processor now and then, or that measure time;
//! - behind them at low priority, programs that only compute (simulators, models): they take what the others leave.
//!
//! A package says in its manifest which it is, `[package.metadata.tests] pace = "waits" | "computes"`; see [`plan::Pace`].
//!
//! A failed test is final, unless its only failure is a wait that is declared to depend on the machine's speed (`testkit/src/wait.rs`).
//! Such a test is run again, alone, and each repeat is listed with its wait. A skipped test is counted as skipped, and fails a run with `CI=true`.
//!
//! Each program's CPU time is printed, and never judged.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

mod outcome;
mod plan;
mod prepare;
mod run;
#[cfg(test)]
mod tests;

use outcome::{Outcome, Results};
use plan::{Pace, Run};

/// How often a late test is run again.
const REPETITIONS_MAX: usize = 2;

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
    outcomes.retain(|outcome| outcome.results.started() + outcome.results.ignored > 0);
    if outcomes.is_empty() {
        return Err(vec!["no test has run".to_owned()]);
    }
    outcomes.sort_by_key(|outcome| std::cmp::Reverse(outcome.wall));
    println!("\n{}", outcome::table(&outcomes));
    println!("{:.0} s for all of them\n", began.elapsed().as_secs_f64());

    let repeats = repeat(&mut outcomes, wall_max);
    repeats.iter().for_each(|repeat| println!("repeated: {repeat}"));
    for Outcome { run, results, .. } in &outcomes {
        for (test, reason) in &results.skipped {
            println!("skipped: {} {test}: {reason}", run.name);
        }
    }
    verdict(&outcomes, std::env::var("CI").as_deref() == Ok("true"))
}

/// The counts of tests, which follow the faults if there are any.
fn verdict(outcomes: &[Outcome], is_ci: bool) -> Result<String, Vec<String>> {
    let sum =
        |count: fn(&Results) -> usize| outcomes.iter().map(|it| count(&it.results)).sum::<usize>();
    let skipped = sum(|results| results.skipped.len());
    let counts = format!(
        "{} passed, {} failed, {skipped} skipped, {} left to `make soak`",
        sum(|results| results.passed),
        sum(|results| results.failed.len()),
        sum(|results| results.ignored),
    );
    let mut faults: Vec<_> = outcomes.iter().flat_map(Outcome::failures).collect();
    if is_ci && skipped > 0 {
        faults.push("with CI=true nothing may be skipped".to_owned());
    }
    if faults.is_empty() {
        return Ok(counts);
    }
    faults.push(counts);
    Err(faults)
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
            if outcome.results.started() > 0 {
                println!("{}", outcome.line());
            }
            if !outcome.results.failed.is_empty() {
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

/// Runs late tests again, one at a time, and counts them by their last run. Returns each repeat with the wait that caused it.
///
/// It stops at the first test that never passes, because the result is then decided.
fn repeat(outcomes: &mut [Outcome], wall_max: Duration) -> Vec<String> {
    let mut repeats = Vec::new();
    for Outcome { run, results, .. } in outcomes {
        for (test, wait) in std::mem::take(&mut results.late) {
            let Some(again) = until_in_time(run, &test, wait, wall_max, &mut repeats) else {
                return repeats;
            };
            results.failed.retain(|failed| *failed != test);
            results.passed += again.passed;
            results.skipped.extend(again.skipped);
        }
    }
    repeats
}

/// The results of the first repeat of `test` that does not fail. `None` if it stays late, or fails in another way.
fn until_in_time(
    run: &Run,
    test: &str,
    mut wait: String,
    wall_max: Duration,
    repeats: &mut Vec<String>,
) -> Option<Results> {
    for _ in 0..REPETITIONS_MAX {
        println!("once more: {} {test}", run.name);
        repeats.push(format!("{} {test}: {wait}", run.name));
        let mut again = run::run(&run.again(test), wall_max);
        if again.results.failed.is_empty() && again.results.started() > 0 {
            return Some(again.results);
        }
        println!("{}", again.output());
        wait = again.results.late.remove(test).filter(|_| again.results.failed == [test])?;
    }
    None
}
