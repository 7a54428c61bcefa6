//! Timeouts: of sessions, of pending member ids, and of the phases of a rebalance.

use std::collections::BTreeSet;

use thalweg_types::{MemberId, Moment};

use super::Group;
use super::state::State;
use crate::step::Step;

impl Group {
    /// Handles all due deadlines and sets the alarm for the remaining ones.
    pub(crate) fn handle_deadline(&mut self, step: &mut Step<'_>) {
        self.alarm.clear();
        self.expire_pending_ids(step);
        self.expire_sessions(step);
        self.expire_phase(step);
        self.set_alarm();
    }

    fn expire_pending_ids(&mut self, step: &mut Step<'_>) {
        let before = self.pending_ids.len();
        self.pending_ids.retain(|_, deadline| *deadline > step.now.moment);
        if self.pending_ids.len() < before {
            self.complete_if_all_joined(step);
        }
    }

    fn expire_sessions(&mut self, step: &mut Step<'_>) {
        let now = step.now.moment;
        let silent = self.members.iter().filter(|(_, member)| member.is_expired(now));
        let silent: BTreeSet<MemberId> = silent.map(|(id, _)| id.clone()).collect();
        if !silent.is_empty() {
            self.remove_members(&silent, step);
        }
    }

    pub(crate) fn remove_members(&mut self, ids: &BTreeSet<MemberId>, step: &mut Step<'_>) {
        ids.iter().for_each(|id| self.remove(step, id));
        self.rebalance_or_complete(step);
    }

    fn expire_phase(&mut self, step: &mut Step<'_>) {
        let now = step.now.moment;
        match &mut self.state {
            State::PreparingRebalance(joins) if joins.deadline <= now => self.end_joins(step),
            State::CompletingRebalance(syncs) | State::Stable(syncs)
                if syncs.deadline.is_some_and(|deadline| deadline <= now) =>
            {
                syncs.deadline = None;
                let missing = std::mem::take(&mut syncs.missing);
                if !missing.is_empty() {
                    missing.iter().for_each(|id| self.remove(step, id));
                    self.prepare_rebalance(step);
                }
            }
            _ => {}
        }
    }

    fn set_alarm(&mut self) {
        let phase = match &self.state {
            State::PreparingRebalance(joins) => Some(joins.deadline),
            State::CompletingRebalance(syncs) | State::Stable(syncs) => syncs.deadline,
            State::Empty | State::Dead => None,
        };
        // A member with a pending join or sync does not expire, unless it is new. Its session restarts with the answer.
        let waits = |member: &&super::Member| {
            member.is_new || (member.joining.is_none() && member.syncing.is_none())
        };
        let sessions = self.members.values().filter(waits).map(|member| member.expires_at);
        let earliest: Option<Moment> =
            sessions.chain(self.pending_ids.values().copied()).chain(phase).min();
        if let Some(earliest) = earliest {
            self.alarm.no_later_than(earliest);
        }
    }

    /// Starts the members' sessions after the replay.
    pub(crate) fn start(&mut self, step: &mut Step<'_>) {
        let members: Vec<MemberId> = self.members.keys().cloned().collect();
        members.iter().for_each(|id| self.renew_session(step, id));
        let is_leaderless = self.leader.is_none() && !members.is_empty();
        if is_leaderless || members.len() > step.config.group_members_max {
            self.prepare_rebalance(step);
        }
    }

    /// The client has stopped waiting for this answer. A new member that never learned its id cannot return, so it expires at once.
    pub(crate) fn cancel(&mut self, token: crate::Token) {
        let waits = |member: &&mut super::Member| member.joining == Some(token) && member.is_new;
        if let Some(member) = self.members.values_mut().find(waits)
            && !member.knows_its_id
        {
            member.expires_at = Moment(0);
            self.alarm.no_later_than(Moment(0));
        }
    }
}
