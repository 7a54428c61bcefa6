//! Removing members: they leave, their session times out, or they do not revoke partitions in time.
//!
//! A removal raises the group epoch. The member's partitions are free at once, and are reassigned at the next heartbeat of any member.

use std::collections::BTreeSet;

use thalweg_client_core::PartitionSet;
use thalweg_types::{ErrorCode, MemberEpoch, MemberId, Moment};

use super::group::Group;
use super::member::{AWAY, Member};
use super::reconcile::{Current, MemberState};
use crate::Refusal;
use crate::request::ConsumerHeartbeat;
use crate::response::ConsumerHeartbeatAnswer;
use crate::step::Step;

impl Group {
    // ---- Leaving ----

    /// Handles a heartbeat that leaves the group, permanently or temporarily.
    pub(super) fn leave(
        &mut self,
        request: &ConsumerHeartbeat,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatAnswer, Refusal> {
        let id = &request.member;
        match &request.instance {
            None if self.members.contains_key(id) => {}
            None => return Err(self.unknown_member(id)),
            Some(instance) => {
                let Some((owner, _)) = self.static_member(instance) else {
                    let message = format!("the group has no member with instance id {instance}");
                    return Err(Refusal::new(ErrorCode::UnknownMemberId, message));
                };
                if owner != id {
                    let message =
                        format!("member {id:?} is fenced: it does not own instance id {instance}");
                    return Err(Refusal::new(ErrorCode::FencedInstanceId, message));
                }
            }
        }
        if request.member_epoch == AWAY {
            self.leave_temporarily(id, step);
        } else {
            self.remove_members(&BTreeSet::from([id.clone()]), step);
        }
        Ok(left(id, request.member_epoch))
    }

    /// A static member keeps its partitions until it returns or its session ends. It has stopped reading, so pending revocations are
    /// complete.
    fn leave_temporarily(&mut self, id: &MemberId, step: &mut Step<'_>) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.deadlines.revocation = None;
        let current =
            Current { epoch: AWAY, revoking: PartitionSet::EMPTY, ..member.current.clone() };
        let record = self.current_record(id, &current);
        self.emit(step, record);
    }

    // ---- Removing ----

    /// Removes the members and raises the group epoch once.
    pub(crate) fn remove_members(&mut self, ids: &BTreeSet<MemberId>, step: &mut Step<'_>) {
        let mut is_any = false;
        for id in ids.iter().filter(|id| self.members.contains_key(*id)).collect::<Vec<_>>() {
            is_any = true;
            for record in self.member_tombstones(id) {
                self.emit(step, record);
            }
        }
        if is_any {
            self.empty_since = step.now.wall;
            self.raise_epoch_if_changed(true, step);
            // An empty group gets no more heartbeats, so its assignment is updated here.
            if self.is_empty() {
                self.assign_if_outdated(step);
            }
        }
    }

    // ---- Timeouts ----

    pub(super) fn renew_session(&mut self, id: &MemberId, step: &Step<'_>) {
        let timeout_ms = self.session_timeout_ms(step);
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline =
            step.now.moment.saturating_add_ms(stated_timeout_ms(member).unwrap_or(timeout_ms));
        member.deadlines.session = Some(deadline);
        self.alarm.no_later_than(deadline);
    }

    /// After the replay, each member gets a full session timeout, and a full rebalance timeout for a pending revocation.
    pub(crate) fn start(&mut self, step: &Step<'_>) {
        let now = step.now.moment;
        let session_timeout_ms = self.session_timeout_ms(step);
        self.is_metadata_stale = true;
        self.alarm.clear();
        for member in self.members.values_mut() {
            let timeout_ms = stated_timeout_ms(member).unwrap_or(session_timeout_ms);
            member.deadlines.session = Some(now.saturating_add_ms(timeout_ms));
            let must_revoke = member.current.state == MemberState::UnrevokedPartitions
                && member.classic().is_none();
            let timeout_ms = member.rebalance_timeout_ms();
            member.deadlines.revocation = must_revoke.then(|| now.saturating_add_ms(timeout_ms));
        }
        self.set_alarm();
    }

    /// Removes the members that have missed a deadline.
    pub(crate) fn handle_deadline(&mut self, step: &mut Step<'_>) {
        let now = step.now.moment;
        if self.alarm.at().is_none_or(|alarm| alarm > now) {
            return;
        }
        let is_over =
            |member: &Member| member.deadlines.next().is_some_and(|deadline| deadline <= now);
        let over = self.members.iter().filter(|(_, member)| is_over(member));
        let over: BTreeSet<MemberId> = over.map(|(id, _)| id.clone()).collect();
        self.remove_members(&over, step);
        self.set_alarm();
    }

    fn session_timeout_ms(&self, step: &Step<'_>) -> u64 {
        let own = step.topics.own_times(&self.id).session_timeout_ms;
        own.unwrap_or(step.config.consumer_session_timeout_ms)
    }

    pub(super) fn set_alarm(&mut self) {
        self.alarm.clear();
        let next: Option<Moment> =
            self.members.values().filter_map(|member| member.deadlines.next()).min();
        if let Some(deadline) = next {
            self.alarm.no_later_than(deadline);
        }
    }
}

/// A classic member's own session timeout. Other members use the group's.
fn stated_timeout_ms(member: &Member) -> Option<u64> {
    u64::try_from(member.classic()?.session_timeout_ms).ok()
}

fn left(id: &MemberId, epoch: MemberEpoch) -> ConsumerHeartbeatAnswer {
    ConsumerHeartbeatAnswer {
        error: ErrorCode::None,
        error_message: None,
        member: Some(id.clone()),
        member_epoch: epoch,
        heartbeat_interval_ms: 0,
        assignment: None,
    }
}
