//! Heartbeat: renews a member's session, and tells the member when it must rejoin.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{ErrorCode, MemberId};

use super::Group;
use super::state::State;
use crate::request::Heartbeat;
use crate::step::Step;

impl Group {
    pub(crate) fn heartbeat(&mut self, step: &Step<'_>, heartbeat: &Heartbeat) -> ErrorCode {
        if let Err(error) = self.check_member(&heartbeat.member, heartbeat.instance.as_ref()) {
            return error;
        }
        if heartbeat.generation != self.generation && !mutant!(Mutant::M21) {
            return ErrorCode::IllegalGeneration;
        }
        match self.state {
            State::Empty | State::Dead => ErrorCode::UnknownMemberId,
            State::PreparingRebalance(_) => {
                self.renew_session(step, &heartbeat.member);
                ErrorCode::RebalanceInProgress
            }
            State::CompletingRebalance(_) | State::Stable(_) => {
                self.renew_session(step, &heartbeat.member);
                ErrorCode::None
            }
        }
    }

    /// Restarts the member's session. A new member cannot send heartbeats while its first join is pending, so it has a timeout of its own.
    pub(super) fn renew_session(&mut self, step: &Step<'_>, id: &MemberId) {
        let Some(member) = self.members.get_mut(id) else { return };
        let timeout_ms = if member.is_new && member.joining.is_some() {
            step.config.new_member_timeout_ms
        } else {
            member.session_timeout_ms
        };
        member.expires_at = step.now.moment.saturating_add_ms(timeout_ms);
        self.alarm.no_later_than(member.expires_at);
    }
}
