//! Checks whether there is an active controller, and how many controllers may fail.

use thalweg_notation::amounts::counted;
use thalweg_proto::admin::v1 as proto;

use super::{agreeing, ids};
use crate::facts::Facts;
use crate::finding::Finding;

const CHECK: &str = "quorum";

/// A healthy voter never lags by this many entries for longer than a moment.
const LAG_ENTRIES_MAX: u64 = 1_000;

/// The leader normally hears from each voter many times a second.
const SILENCE_MS_MAX: i64 = 5_000;

const MAJORITY_ADVICE: &str = "a majority of the voters must be up and reach each other; see `thalweg cluster quorum` and their logs. \
    If most have lost their disks, see `thalweg controller --help`";

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let quorum = match &facts.quorum {
        Ok(quorum) => quorum,
        Err(reason) => {
            findings.push(Finding::error(
                CHECK,
                format!("cannot query any controller: {reason}"),
                "start the controllers and make sure that the gateway can reach them; until then, \
                 metadata cannot change and failed leaders are not replaced",
            ));
            return;
        }
    };
    if !quorum.brokers_ahead.is_empty() {
        findings.push(Finding::error(
            "restore",
            format!(
                "the controllers were restored from an older copy: {} {} seen later metadata, \
                 and no broker can start",
                ids("broker", &quorum.brokers_ahead),
                agreeing(&quorum.brokers_ahead, "has", "have")
            ),
            "start all brokers, restart those that run, then run `thalweg cluster recover`",
        ));
    }
    let Some(leader) = quorum.leader_id else {
        findings.push(Finding::error(
            CHECK,
            "there is no active controller, because they have no quorum",
            MAJORITY_ADVICE,
        ));
        return;
    };
    let voters: Vec<_> = quorum.members.iter().filter(|member| member.voter).collect();
    // Only the active controller knows lags and when it last heard from the others.
    let is_from_leader = voters.iter().any(|voter| voter.lag.is_some());
    // A follower that is left alone goes on naming the last active controller.
    if !is_from_leader && matches!(facts.balance, Some(Err(_))) {
        let what = format!(
            "controller {leader} was the last active one, and does not respond: there is no quorum"
        );
        return findings.push(Finding::error(CHECK, what, MAJORITY_ADVICE));
    }
    let lagging: Vec<_> = voters
        .iter()
        .filter(|voter| is_from_leader && is_behind(voter, leader))
        .map(|v| v.controller_id)
        .collect();
    let learners = quorum.members.iter().filter(|member| !member.voter);
    let learners: Vec<_> = learners.map(|member| member.controller_id).collect();
    let majority = voters.len() / 2 + 1;
    let may_fail = (voters.len() - lagging.len()).saturating_sub(majority);
    findings.push(if !lagging.is_empty() {
        let what = format!(
            "{} {} unresponsive or lagging; the quorum tolerates {}",
            ids("controller", &lagging),
            agreeing(&lagging, "is", "are"),
            counted(may_fail, "more failure")
        );
        let advice = "check their logs, disks and network; restart those that are down. One whose disk \
                      is lost needs only an empty one";
        match may_fail {
            0 => Finding::error(CHECK, what, advice),
            _ => Finding::warning(CHECK, what, advice),
        }
    } else if !learners.is_empty() {
        let what = format!("{} {} no vote yet", ids("controller", &learners), agreeing(&learners, "has", "have"));
        Finding::warning(CHECK, what, "start those that are down: a controller votes as soon as it has caught up")
    } else if voters.len() == 1 {
        Finding::note(
            CHECK,
            "only one controller: metadata cannot change while it is down",
            "run three controllers to survive the loss of one machine",
        )
    } else if voters.len() % 2 == 0 {
        Finding::warning(
            CHECK,
            format!(
                "the quorum has {} voters: an even number tolerates no more failures than one \
                 voter fewer",
                voters.len()
            ),
            "run `thalweg cluster add-voter` or `thalweg cluster remove-voter`",
        )
    } else {
        let count = voters.len();
        Finding::ok(
            CHECK,
            format!(
                "controller {leader} is active; the quorum tolerates the loss of {may_fail} of \
                 {count} voters"
            ),
        )
    });
}

fn is_behind(voter: &proto::QuorumMember, leader: u64) -> bool {
    voter.controller_id != leader
        && (voter.lag.is_some_and(|lag| lag > LAG_ENTRIES_MAX)
            || voter.last_heard_ms.is_none_or(|ms| ms > SILENCE_MS_MAX))
}
