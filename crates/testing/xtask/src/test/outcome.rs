//! What a test program has printed, and the table of all of them.

use std::fmt::Write as _;
use std::time::Duration;

use super::plan::{Run, WHOLE};

/// Lines of a program's output that are shown when it fails.
const LINES_SHOWN: usize = 400;

/// What one run has brought.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) run: Run,
    pub(super) wall: Duration,
    pub(super) cpu: Duration,
    /// The CPU time on the reference machine.
    pub(super) cost: Duration,
    pub(super) passed: usize,
    pub(super) failed: Vec<String>,
    pub(super) ignored: usize,
}

/// The part of it that the program prints.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Results {
    pub(super) passed: usize,
    pub(super) failed: Vec<String>,
    pub(super) ignored: usize,
}

impl Results {
    /// Reads the output of Rust's test harness.
    pub(super) fn read(output: &str, is_success: bool) -> Self {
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
        if !is_success && results.failed.is_empty() || last.is_none() {
            results.failed.push(WHOLE.to_owned());
        }
        results
    }

    /// Of a program that could not be run.
    pub(super) fn broken(error: &str) -> Self {
        Self { failed: vec![format!("{WHOLE} {error}")], ..Self::default() }
    }
}

impl Outcome {
    pub(super) fn line(&self) -> String {
        let Self { run, wall, cpu, cost, passed, failed, .. } = self;
        let [wall, cpu, cost] = [wall, cpu, cost].map(Duration::as_secs_f64);
        let budget = run.budget.as_secs();
        let failed = match failed.len() {
            0 => String::new(),
            count => format!("  {count} FAILED"),
        };
        format!("{wall:>6.1} {cpu:>6.1} {cost:>6.1} {budget:>6} {passed:>5}  {}{failed}", run.name)
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = String> {
        self.failed.iter().map(|test| format!("failed: {} {test}", self.run.name))
    }

    /// What to say if the program has cost more than its budget.
    pub(super) fn excess(&self) -> Option<String> {
        let (cost, budget) = (self.cost.as_secs(), self.run.budget.as_secs());
        (self.cost > self.run.budget).then(|| {
            format!(
                "over budget: {} costs {cost} s of {budget}. Make its tests cheaper; CONTRIBUTING.md says how",
                self.run.name
            )
        })
    }

    /// The end of what the program has printed.
    pub(super) fn output(&self) -> String {
        let output = std::fs::read(&self.run.log).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let lines: Vec<_> = output.lines().collect();
        lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
    }
}

/// All of them, in the order given.
pub(super) fn table(outcomes: &[Outcome]) -> String {
    let mut table = "  wall    cpu   cost budget tests  program\n".to_owned();
    for outcome in outcomes {
        let _ = writeln!(table, "{}", outcome.line());
    }
    table
}
