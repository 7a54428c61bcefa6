//! Scripts: members of groups and their coordinator. Members 0 and 1 speak the classic protocol, 2 and 3 the consumer protocol.

use thalweg_group_core::Request;

use super::{Step, at, when};
use crate::network::SECOND;
use crate::sim::{Crash, Sim};

/// What members do in every run in which the coordinator fails at some step.
pub(super) fn steps() -> Vec<Step> {
    vec![
        at(5_000, |sim| sim.start_members(&[0, 2])),
        at(6_500, |sim| sim.start_members(&[1, 3])),
        at(8_500, |sim| sim.let_leave(&[1, 3])),
        at(9_000, |sim| sim.start_members(&[1, 3])),
        at(10_500, |sim| sim.let_members_stand(&[0, 2], 2 * SECOND)),
        at(13_000, |_| {}),
    ]
}

/// The coordinator is killed while members join, while one fetches its share, and while they commit.
pub(super) fn coordinator_gone() -> Vec<Step> {
    vec![
        at(5_000, |sim| sim.start_members(&[0, 2])),
        when(5_000, |sim| sim.asks(is_join), |sim| sim.fail_coordinator(Crash::Killed)),
        at(9_000, |sim| sim.start_members(&[1, 3])),
        when(9_000, |sim| sim.asks(is_sync), |sim| sim.fail_coordinator(Crash::Killed)),
        when(13_000, |sim| sim.asks(is_commit), |sim| sim.fail_coordinator(Crash::Killed)),
        at(17_000, |sim| sim.let_leave(&[0, 2])),
        at(17_010, |sim| sim.fail_coordinator(Crash::Killed)),
        at(20_000, |sim| sim.start_members(&[0, 2])),
        at(24_000, |_| {}),
    ]
}

/// The coordinator stands still in the middle of a rebalance and of a commit, is replaced, and goes on.
pub(super) fn zombie_coordinator() -> Vec<Step> {
    vec![
        at(5_000, |sim| sim.start_members(&[0, 1, 2, 3])),
        when(9_000, |sim| sim.asks(is_commit), |sim| sim.fail_coordinator(Crash::StandsStill)),
        at(15_000, |sim| sim.let_leave(&[1, 3])),
        at(15_500, |sim| sim.start_members(&[1, 3])),
        when(15_500, |sim| sim.asks(is_join), |sim| sim.fail_coordinator(Crash::StandsStill)),
        when(21_000, |sim| sim.asks(is_commit), |sim| sim.fail_coordinator(Crash::CutOff)),
        at(26_000, Sim::heal_network),
        at(30_000, |_| {}),
    ]
}

/// Members come and go, and stand still until they are replaced; the groups move to another coordinator in the middle of it.
pub(super) fn group_churn() -> Vec<Step> {
    vec![
        at(5_000, |sim| sim.start_members(&[0, 1, 2, 3])),
        at(8_000, |sim| sim.let_members_stand(&[0, 2], 5 * SECOND)),
        at(10_000, |sim| sim.fail_coordinator(Crash::Leaves)),
        at(14_000, |sim| sim.let_members_die(&[1, 3])),
        at(15_000, |sim| sim.start_members(&[1, 3])),
        when(15_000, |sim| sim.asks(is_join), |sim| sim.fail_coordinator(Crash::Leaves)),
        at(19_000, |sim| sim.let_members_stand(&[1, 3], 2 * SECOND)),
        at(19_500, |sim| sim.let_leave(&[0, 2])),
        at(20_000, |sim| sim.start_members(&[0, 2])),
        when(20_000, |sim| sim.asks(is_sync), |sim| sim.fail_coordinator(Crash::Leaves)),
        at(25_000, |sim| sim.let_members_stand(&[0, 1, 2, 3], 4 * SECOND)),
        at(31_000, |_| {}),
    ]
}

/// A member joins, by either protocol.
fn is_join(request: &Request) -> bool {
    match request {
        Request::Join(_) => true,
        Request::ConsumerHeartbeat(beat) => beat.member_epoch.0 == 0,
        _ => false,
    }
}

fn is_sync(request: &Request) -> bool {
    matches!(request, Request::Sync(_))
}

fn is_commit(request: &Request) -> bool {
    matches!(request, Request::CommitOffsets(_))
}

impl Sim {
    /// Whether a member waits for the answer to such a call.
    fn asks(&self, is_one: fn(&Request) -> bool) -> bool {
        let waiting = self.members.all.iter().filter_map(|member| member.waits_for.as_ref());
        waiting.into_iter().any(|(_, _, request)| is_one(request))
    }

    fn start_members(&mut self, members: &[usize]) {
        members.iter().for_each(|at| self.members.start(*at));
    }

    fn let_leave(&mut self, members: &[usize]) {
        let Some(place) = self.place_of_groups() else { return };
        for at in members {
            self.members.leave(&mut self.env, &mut self.group_judge, place, *at);
        }
    }

    fn let_members_die(&mut self, members: &[usize]) {
        members.iter().for_each(|at| self.members.die(&mut self.env, *at));
    }

    fn let_members_stand(&mut self, members: &[usize], long: crate::network::Time) {
        members.iter().for_each(|at| self.members.stand_still(&mut self.env, *at, long));
    }

    fn fail_coordinator(&mut self, how: Crash) {
        if let Some(host) = self.coordinator_of_groups() {
            self.crash_coordinator(host, how);
        }
    }
}
