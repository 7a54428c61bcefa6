//! Removing members: they leave, their session times out, or they do not revoke partitions in time.
//!
//! A removal raises the group epoch. The member's partitions are free at once, and are reassigned at the next heartbeat of any member.

use std::collections::BTreeSet;

use thalweg_client_core::PartitionSet;
use thalweg_types::{ErrorCode, MemberEpoch, MemberId};

use super::group::Group;
use crate::Refusal;
use crate::membership::{AWAY, Caller};
use crate::response::ConsumerHeartbeatAnswer;
use crate::step::Step;

impl Group {
    // ---- Leaving ----

    /// Handles a heartbeat that leaves the group. A static member that leaves temporarily keeps its partitions until its session ends.
    pub(super) fn leave(
        &mut self,
        caller: &Caller<'_, PartitionSet>,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatAnswer, Refusal> {
        let (id, member) = (caller.id, self.members.check_leaver(caller)?);
        if caller.epoch == AWAY {
            let record = self.current_record(id, &member.away());
            self.emit(step, record);
            self.members.entry(id).deadlines.revocation = None;
        } else {
            self.remove_members(&BTreeSet::from([id.clone()]), step);
        }
        Ok(left(id, caller.epoch))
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
        self.members.renew_session(id, self.session_timeout_ms(step), step.now.moment);
    }

    pub(crate) fn start(&mut self, step: &Step<'_>) {
        self.is_metadata_stale = true;
        self.members.start(self.session_timeout_ms(step), step.now.moment);
    }

    /// Removes the members that have missed a deadline.
    pub(crate) fn handle_deadline(&mut self, step: &mut Step<'_>) {
        let over = self.members.overdue(step.now.moment);
        self.remove_members(&over, step);
    }

    fn session_timeout_ms(&self, step: &Step<'_>) -> u64 {
        let own = step.topics.own_times(&self.id).session_timeout_ms;
        own.unwrap_or(step.config.consumer_session_timeout_ms)
    }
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
