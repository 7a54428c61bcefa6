//! Finds problems in the facts that a cluster has reported. No rule makes a call.

mod balance;
mod bucket;
mod clocks;
mod logs;
mod mirrors;
mod nodes;
mod partitions;
mod quorum;
mod racks;
mod security;
#[cfg(test)]
mod tests;
mod transactions;

use thalweg_notation::amounts::{age, counted};

use crate::facts::Facts;
use crate::finding::{Finding, NAMED_MAX};

/// Runs every rule, in the order in which an operator would investigate.
pub fn judge(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    findings.extend(unseen(facts));
    quorum::judge(facts, &mut findings);
    nodes::judge(facts, &mut findings);
    racks::judge(facts, &mut findings);
    partitions::judge(facts, &mut findings);
    logs::judge(facts, &mut findings);
    transactions::judge(facts, &mut findings);
    bucket::judge(facts, &mut findings);
    mirrors::judge(facts, &mut findings);
    balance::judge(facts, &mut findings);
    security::judge(facts, &mut findings);
    findings.extend(outages(facts));
    findings
}

/// A warning, so that `--strict` does not pass a cluster of which it has seen only a part.
fn unseen(facts: &Facts) -> Option<Finding> {
    let what = format!("not all topics were checked: {}", facts.view.gap("topics")?);
    Some(Finding::warning("permissions", what, "run this as a user with Describe on every topic"))
}

/// A note, because they are over.
fn outages(facts: &Facts) -> Option<Finding> {
    let newest = facts.outages.first()?;
    let what = format!(
        "{} in the last day; {} ago, {}",
        counted(facts.outages.len(), "outage"),
        age(Some((facts.storage.now_ms - newest.time_ms).max(0))),
        newest.detail
    );
    Some(Finding::note(
        "outages",
        what,
        "see `thalweg audit list --since 1d --kind outage,cluster`",
    ))
}

/// Some names, and how many more there are.
fn named<T: ToString>(all: &[T]) -> String {
    let some: Vec<_> = all.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    match all.len().checked_sub(NAMED_MAX) {
        None | Some(0) => some.join(", "),
        Some(more) => format!("{} and {more} more", some.join(", ")),
    }
}

/// `broker 5` or `brokers 4, 5`. Without its noun, an id reads like a count.
fn ids<T: ToString>(noun: &str, all: &[T]) -> String {
    format!("{noun}{} {}", agreeing(all, "", "s"), named(all))
}

/// The words that agree with the number of `all`.
fn agreeing<'a, T>(all: &[T], one: &'a str, several: &'a str) -> &'a str {
    if all.len() == 1 { one } else { several }
}
