//! Replicas and leaders that should move, and what keeps them from it. The controller's planner decides which replicas those are.

use thalweg_notation::amounts::counted;
use thalweg_proto::admin::v1 as proto;

use crate::facts::Facts;
use crate::finding::{Finding, Severity};

/// The percentage of all partitions that may be led by a replica other than the preferred leader.
const NOT_PREFERRED_PERCENT_MAX: u32 = 10;

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let before = findings.len();
    let health = facts.cluster.partitions.unwrap_or_default();
    // A move puts its new preferred leader first long before that can lead.
    let elsewhere =
        health.not_led_by_preferred.saturating_sub(health.without_leader + health.reassigning);
    if elsewhere > 1 && elsewhere * 100 > health.total * NOT_PREFERRED_PERCENT_MAX {
        let total = health.total;
        findings.push(Finding::warning(
            "leaders",
            format!("{elsewhere} of {total} partitions are not led by their preferred leader"),
            "run `thalweg cluster elect`; with controller.balance.leaders, which is on in a new \
             cluster, leadership returns automatically once all replicas are in sync",
        ));
    }
    let balance = match &facts.balance {
        Some(Ok(balance)) => balance,
        Some(Err(why)) => {
            let what = format!("the balance of replicas was not checked: {why}");
            return findings.push(Finding::note("balance", what, ""));
        }
        None => return,
    };
    let mut advised: Vec<_> = balance.advised.iter().collect();
    advised.sort();
    findings.extend(advised.into_iter().map(|(reason, count)| of_advice(balance, reason, *count)));
    findings.extend(balance.obstacles.iter().map(of_obstacle));
    // The planner counts moves in progress as finished.
    if findings.len() == before && balance.moves.is_empty() && balance.waiting_count == 0 {
        findings.push(Finding::ok("balance", "no replica or leader needs to move"));
    }
}

fn of_advice(balance: &proto::DescribeBalanceResponse, reason: &str, count: u32) -> Finding {
    let (check, purpose) = match reason {
        "replication factor" => ("balance", "to get their full number of replicas"),
        "racks" => ("racks", "to spread replicas over more racks"),
        "disk filling" => ("disk", "to relieve disks that are filling"),
        "broker lost" => ("balance", "off brokers that are offline"),
        "broker stopping" | "decommission" => ("balance", "off brokers that are leaving"),
        "leaders" => ("leaders", "to another preferred leader"),
        _ => ("balance", "to even out the brokers"),
    };
    let what = format!("{} should move {purpose}", counted(count, "partition"));
    let is_requested = reason == "decommission" || (balance.rebalancing && reason != "broker lost");
    if balance.automatic || is_requested {
        let advice = "the controller does this by itself; `thalweg cluster reassignments` shows \
                      its moves";
        return Finding::note(check, what, advice);
    }
    let remedy = match reason {
        "broker lost" => "start them, or run `thalweg cluster decommission ID --wait`",
        _ => "run `thalweg cluster rebalance` to see a plan",
    };
    let advice = format!("{remedy}; with controller.balance.replicas, replicas move automatically");
    Finding::warning(check, what, advice)
}

fn of_obstacle(obstacle: &proto::BalanceObstacle) -> Finding {
    let (severity, check) = match obstacle.kind.as_str() {
        "large partition" => (Severity::Note, "balance"),
        "racks" => (Severity::Warning, "racks"),
        "no room" => (Severity::Warning, "disk"),
        _ => (Severity::Warning, "balance"),
    };
    let (what, advice) = obstacle.message.rsplit_once("; ").unwrap_or((&obstacle.message, ""));
    Finding::new(severity, check, what, advice)
}
