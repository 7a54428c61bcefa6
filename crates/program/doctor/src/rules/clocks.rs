//! Compares the clocks of all nodes, and of this machine, with the cluster's time.

use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;

use crate::facts::Facts;
use crate::finding::Finding;
use crate::limits::{CLOCK_MS_MAX, clock_advice, clock_words};

/// A heartbeat may have been under way for so long, which makes its clock look behind.
const HEARTBEAT_MS_MAX: u64 = 2_000;

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let before = findings.len();
    let clocks = facts.quorum.as_ref().ok().and_then(|quorum| quorum.clocks.as_ref());
    findings.extend(clocks.and_then(jump));
    let nodes = clocks.map_or(&[][..], |clocks| &clocks.nodes);
    findings.extend(nodes.iter().filter_map(node));

    // The gateway's calls measure more exactly, and work without an active controller too.
    let is_named = |id: i32| {
        nodes.iter().any(|it| it.role == "broker" && it.id == i64::from(id) && node(it).is_some())
    };
    let told =
        facts.storage.brokers.iter().filter(|it| it.error.is_none() && !is_named(it.node_id));
    let brokers = told.map(|broker| {
        (format!("broker {}", broker.node_id), broker.clock_ahead_ms, broker.clock_error_ms)
    });
    let own_ahead_ms = facts.now_ms.saturating_sub(facts.storage.now_ms);
    let own = ("this machine".to_owned(), own_ahead_ms, facts.asked_for_ms);
    for (whose, ahead_ms, error_ms) in brokers.chain([own]) {
        if ahead_ms.unsigned_abs().saturating_sub(error_ms) > CLOCK_MS_MAX {
            let what = clock_words(&whose, ahead_ms, "the gateway");
            findings.push(Finding::warning("clock", what, clock_advice()));
        }
    }
    if findings.len() == before {
        let what = match clocks {
            Some(_) => "all clocks agree",
            None => "the clocks of the brokers and the gateway agree; the others were not checked",
        };
        findings.push(Finding::ok("clock", what));
    }
}

fn node(clock: &proto::NodeClock) -> Option<Finding> {
    let what = clock_words(&format!("{} {}", clock.role, clock.id), clock.ahead_ms, "the cluster");
    if clock.wrong {
        let advice = "correct that machine's clock and check its time service; meanwhile the node goes by the \
                      cluster's time and leaves its work to others where it can";
        return Some(Finding::error("clock", what, advice));
    }
    let is_off = clock.ahead_ms.unsigned_abs() > CLOCK_MS_MAX + HEARTBEAT_MS_MAX;
    is_off.then(|| Finding::warning("clock", what, clock_advice()))
}

fn jump(clocks: &proto::Clocks) -> Option<Finding> {
    let by = amounts::age(Some(clocks.jump_ms.saturating_abs()));
    let left = amounts::age(i64::try_from(clocks.grace_left_ms).ok());
    let exception = if clocks.disk_filling {
        ", except on the brokers' disks, because one is filling"
    } else {
        ""
    };
    let what = match clocks.jump_ms {
        0 => return None,
        ..0 => format!(
            "all clocks have jumped back by {by}; what is written now will look that much older if they return"
        ),
        1.. => format!(
            "all clocks have jumped ahead by {by}, or the cluster was stopped for so long; deletions by age \
             ignore that for another {left}{exception}"
        ),
    };
    let advice = "if the time is right, do nothing; if not, correct the clocks, and raise the cluster's config \
                  thalweg.clock.jump.grace.ms if that takes longer";
    Some(Finding::warning("clock", what, advice))
}
