//! What a test program has printed, and the table of all of them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use super::plan::{Run, WHOLE};

/// Lines of a program's output that are shown when it fails.
const LINES_SHOWN: usize = 400;

/// How the message of `too_slow` in `testkit/src/wait.rs` begins.
const TOO_SLOW: &str = "the machine may be too slow: ";

/// How the line of `testkit/src/skip.rs` begins. The test's name and the reason follow.
const SKIPPED: &str = "skipped: ";

/// The harness's exit code after it has reported failed tests.
const TESTS_FAILED: i32 = 101;

/// What one run has brought.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) run: Run,
    pub(super) wall: Duration,
    pub(super) cpu: Duration,
    pub(super) results: Results,
}

/// The part of it that the program prints.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Results {
    pub(super) passed: usize,
    pub(super) failed: Vec<String>,
    /// The failed tests that may be repeated, each with its wait.
    pub(super) late: BTreeMap<String, String>,
    /// The tests that could not run here, each with its reason.
    pub(super) skipped: BTreeMap<String, String>,
    /// Tests with `#[ignore]`, which belong to `make soak`.
    pub(super) ignored: usize,
}

impl Results {
    /// Reads the output of Rust's test harness.
    pub(super) fn read(output: &str, exit_code: Option<i32>) -> Self {
        let mut results = Self::default();
        // "test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 3 filtered out; finished in 0.05s"
        let last = output.lines().rev().find(|line| line.starts_with("test result: "));
        for part in last.into_iter().flat_map(|line| line.split(['.', ';'])) {
            match part.trim().split_once(' ') {
                Some((count, "passed")) => results.passed = count.parse().unwrap_or(0),
                Some((count, "ignored")) => results.ignored = count.parse().unwrap_or(0),
                _ => {}
            }
        }
        // The last list of that name has the names; an earlier one what they have printed.
        if let Some((_, list)) = output.rsplit_once("\nfailures:\n") {
            let names = list.lines().map_while(|line| line.strip_prefix("    "));
            results.failed = names.map(str::to_owned).collect();
        }
        let expected_code = if results.failed.is_empty() { 0 } else { TESTS_FAILED };
        if exit_code != Some(expected_code) || last.is_none() {
            results.failed.push(WHOLE.to_owned());
        }
        let late = |test: &String| Some((test.clone(), declared_wait(output, test)?.to_owned()));
        results.late = results.failed.iter().filter_map(late).collect();
        let skips = output.lines().filter_map(|line| line.strip_prefix(SKIPPED)?.split_once(": "));
        results.skipped =
            skips.map(|(test, reason)| (test.to_owned(), reason.to_owned())).collect();
        results.skipped.retain(|test, _| !results.failed.contains(test));
        // The harness has counted them as passed.
        results.passed = results.passed.saturating_sub(results.skipped.len());
        results
    }

    /// The number of tests that were started.
    pub(super) fn started(&self) -> usize {
        self.passed + self.failed.len() + self.skipped.len()
    }

    /// Of a program that could not be run.
    pub(super) fn broken(error: &str) -> Self {
        Self { failed: vec![format!("{WHOLE} {error}")], ..Self::default() }
    }
}

impl Outcome {
    pub(super) fn line(&self) -> String {
        let Self { run, wall, cpu, results: Results { passed, failed, skipped, .. } } = self;
        let [wall, cpu] = [wall, cpu].map(Duration::as_secs_f64);
        let [skipped, failed] =
            [(skipped.len(), "skipped"), (failed.len(), "FAILED")].map(|(count, word)| {
                if count == 0 { String::new() } else { format!("  {count} {word}") }
            });
        format!("{wall:>6.1} {cpu:>6.1} {passed:>5}  {}{skipped}{failed}", run.name)
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = String> {
        self.results.failed.iter().map(|test| format!("failed: {} {test}", self.run.name))
    }

    /// The end of what the program has printed.
    pub(super) fn output(&self) -> String {
        let output = std::fs::read(&self.run.log).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let lines: Vec<_> = output.lines().collect();
        lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
    }
}

/// The wait that failed `test`, if its output has no other kind of panic. A process's panic in a quoted log counts too.
fn declared_wait<'a>(output: &'a str, test: &str) -> Option<&'a str> {
    let (_, own) = output.split_once(&format!("\n---- {test} stdout ----\n"))?;
    let is_title = |line: &str| line.starts_with("---- ") && line.ends_with(" stdout ----");
    let mut lines = own.lines().take_while(|line| !is_title(line));
    let mut first = None;
    // A test that returns an error fails without a panic.
    while lines.any(|line| line.contains("panicked at") || line.starts_with("Error: ")) {
        first.get_or_insert(lines.next()?.strip_prefix(TOO_SLOW)?);
    }
    first
}

/// All of them, in the order given.
pub(super) fn table(outcomes: &[Outcome]) -> String {
    let mut table = "  wall    cpu tests  program\n".to_owned();
    for outcome in outcomes {
        let _ = writeln!(table, "{}", outcome.line());
    }
    table
}
