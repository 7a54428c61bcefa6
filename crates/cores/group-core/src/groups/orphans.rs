//! Orphans: members that a gateway ran for its clients, and whose gateway has left the cluster.
//!
//! Nobody sends their heartbeats or reads their partitions any more, so waiting for their sessions to end would only stall the group.
//! An orphan keeps its place for a short time, in which its client can resume it through another gateway without a rebalance. It is
//! removed earlier if another member is waiting for partitions. A static member is never an orphan: it keeps its place for its session.
//!
//! G6: a gateway may be alive and only cut off from the controllers. So no orphan is removed within [`HOLDER_SILENCE_MS`] of its gateway's
//! last call, and a gateway sends records to a client only within that time after a heartbeat.
//!
//! Nothing is stored. Member ids name their gateways, so a coordinator that takes over finds the orphans again.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{BrokerEpoch, GroupId, HOLDER_SILENCE_MS, Holder, MemberId, Moment};

use super::Groups;
use crate::step::Step;

/// Time for a client to notice, reconnect after gRPC's first backoff of one second, and resume.
const RETURN_WAIT_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct Orphans {
    by_group: BTreeMap<GroupId, GroupOrphans>,
    /// For each gateway registration, when it will have been silent long enough. A restarted server keeps its node id, but not its epoch.
    silent_at: BTreeMap<BrokerEpoch, Moment>,
    /// The same for all gateways, to cover the calls that the previous coordinator answered.
    all_silent_at: Moment,
}

/// The orphans of one group.
#[derive(Debug, Default)]
struct GroupOrphans {
    /// The deadline for resuming each orphan.
    members: BTreeMap<MemberId, Moment>,
    deadline: Option<Moment>,
}

impl Orphans {
    pub(super) fn start(&mut self, now: Moment) {
        self.all_silent_at = now.saturating_add_ms(HOLDER_SILENCE_MS);
    }

    /// Notes a gateway's call for this member. The gateway of a joining member may already have left the cluster.
    pub(super) fn note_call(&mut self, group: &GroupId, member: &MemberId, step: &Step<'_>) {
        let Some(holder) = Holder::of(member) else { return };
        self.silent_at.insert(holder.epoch, step.now.moment.saturating_add_ms(HOLDER_SILENCE_MS));
        self.check(group, member, step);
    }

    pub(super) fn next_deadline(&self, group: &GroupId) -> Option<Moment> {
        self.by_group.get(group)?.deadline
    }

    fn check(&mut self, group: &GroupId, member: &MemberId, step: &Step<'_>) {
        if step.has_lost_its_holder(member) {
            let waiting = self.by_group.entry(group.clone()).or_default();
            let until = step.now.moment.saturating_add_ms(RETURN_WAIT_MS);
            waiting.members.entry(member.clone()).or_insert(until);
        }
    }

    fn silent_at(&self, member: &MemberId) -> Moment {
        let own = Holder::of(member).and_then(|holder| self.silent_at.get(&holder.epoch));
        own.map_or(self.all_silent_at, |own| self.all_silent_at.max(*own))
    }
}

impl Groups {
    /// Checks every member, after a load or a metadata change.
    pub(super) fn find_orphans(&mut self, step: &mut Step<'_>) {
        self.orphans.silent_at.retain(|_, at| *at > step.now.moment);
        for (id, group) in self.groups.iter() {
            group.for_each_member(|member| self.orphans.check(id, member, step));
        }
        let with_orphans: Vec<GroupId> = self.orphans.by_group.keys().cloned().collect();
        for id in &with_orphans {
            self.remove_orphans(id, step);
            self.settle(id);
        }
    }

    /// Removes the group's orphans whose deadline has passed.
    pub(super) fn remove_orphans(&mut self, id: &GroupId, step: &mut Step<'_>) {
        let Some(GroupOrphans { mut members, .. }) = self.orphans.by_group.remove(id) else {
            return;
        };
        let Some(group) = self.groups.get_mut(id) else { return };
        members.retain(|member, _| group.has_dynamic_member(member));
        let is_awaited = group.waits_for_partitions(|member| members.contains_key(member));
        let due = |member: &MemberId, until: Moment| match self.orphans.silent_at(member) {
            silent_at if is_awaited => silent_at,
            silent_at => silent_at.max(until),
        };
        let over = members.extract_if(.., |member, until| due(member, *until) <= step.now.moment);
        let over: BTreeSet<MemberId> = over.map(|(member, _)| member).collect();
        let deadline = members.iter().map(|(member, until)| due(member, *until)).min();
        if deadline.is_some() {
            self.orphans.by_group.insert(id.clone(), GroupOrphans { members, deadline });
        }
        if !over.is_empty() {
            group.remove_members(&over, step);
            self.downgrade_if_classic(id, step);
        }
    }
}

#[cfg(test)]
mod tests;
