//! Brokers that have much more to do than others.

use crate::facts::Facts;
use crate::finding::Finding;

/// The percentage of all partitions that may be led by a replica other than the preferred leader.
const NOT_PREFERRED_PERCENT_MAX: u32 = 10;

/// How far the fullest broker may exceed the emptiest, as a percentage of the brokers' average.
const UNEVEN_PERCENT_MAX: u32 = 20;

/// A few partitions can never be spread evenly, so smaller differences are ignored.
const UNEVEN_COUNT_MIN: u32 = 3;

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let before = findings.len();
    let health = facts.cluster.partitions.unwrap_or_default();
    let elsewhere = health.not_led_by_preferred.saturating_sub(health.without_leader);
    if elsewhere > 1 && elsewhere * 100 > health.total * NOT_PREFERRED_PERCENT_MAX {
        let total = health.total;
        findings.push(Finding::warning(
            "leaders",
            format!("{elsewhere} of {total} partitions are not led by their preferred leader"),
            "run `thalweg cluster elect`; with controller.balance.leaders, which is on in a new \
             cluster, leadership returns automatically once all replicas are in sync",
        ));
    }
    let brokers = facts.cluster.nodes.iter();
    let brokers = brokers.filter(|node| node.role == "broker" && !node.fenced && !node.cordoned);
    let counts: Vec<u32> = brokers.map(|node| node.replica_count).collect();
    let (Some(most), Some(least)) = (counts.iter().max(), counts.iter().min()) else { return };
    let mean = counts.iter().sum::<u32>() / u32::try_from(counts.len()).unwrap_or(u32::MAX);
    let apart = most - least;
    if apart >= UNEVEN_COUNT_MIN && apart * 100 > mean * UNEVEN_PERCENT_MAX {
        findings.push(Finding::warning(
            "balance",
            format!("replicas are unbalanced: brokers hold from {least} to {most} replicas"),
            "run `thalweg cluster rebalance` to see a plan, or enable controller.balance.replicas \
             to rebalance automatically",
        ));
    }
    if findings.len() == before {
        findings.push(Finding::ok("balance", "replicas and leaders are balanced"));
    }
}
