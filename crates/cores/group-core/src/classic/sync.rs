//! SyncGroup: the leader sends the assignment, and each member fetches its part.

use std::collections::BTreeMap;

use bytes::Bytes;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{ErrorCode, MemberId};

use super::Group;
use super::state::{State, SyncPhase};
use crate::Token;
use crate::request::Sync;
use crate::response::{Response, Synced};
use crate::step::Step;

impl Group {
    pub(crate) fn sync(&mut self, step: &mut Step<'_>, token: Token, sync: Sync) {
        if let Err(error) = self.check_sync(&sync) {
            return step.answer(token, Response::Sync(Synced::refused(error)));
        }
        match &mut self.state {
            State::CompletingRebalance(syncs) => {
                syncs.missing.remove(&sync.member);
                self.wait_for_assignment(step, &sync.member, token);
                if self.is_leader(&sync.member) {
                    self.assign(step, sync.assignments);
                }
            }
            State::Stable(syncs) => {
                syncs.missing.remove(&sync.member);
                let synced = self.synced(&sync.member);
                step.answer(token, Response::Sync(synced));
                self.renew_session(step, &sync.member);
            }
            State::PreparingRebalance(_) => {
                let error = ErrorCode::RebalanceInProgress;
                step.answer(token, Response::Sync(Synced::refused(error)));
            }
            State::Empty | State::Dead => {
                let error = ErrorCode::UnknownMemberId;
                step.answer(token, Response::Sync(Synced::refused(error)));
            }
        }
    }

    fn check_sync(&self, sync: &Sync) -> Result<(), ErrorCode> {
        self.check_member(&sync.member, sync.instance.as_ref())?;
        if sync.generation != self.generation && !mutant!(Mutant::M21) {
            return Err(ErrorCode::IllegalGeneration);
        }
        let other_type = sync.protocol_type.is_some() && sync.protocol_type != self.protocol_type;
        if other_type || sync.protocol.is_some() && sync.protocol != self.protocol {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn wait_for_assignment(&mut self, step: &mut Step<'_>, id: &MemberId, token: Token) {
        let Some(member) = self.members.get_mut(id) else { return };
        if let Some(before) = member.syncing.replace(token) {
            // The later sync replaces the earlier one.
            let error = ErrorCode::RebalanceInProgress;
            step.answer(before, Response::Sync(Synced::refused(error)));
        }
    }

    /// Stores the assignment and answers the pending syncs. Entries for unknown members are dropped; an omitted member gets an empty
    /// assignment.
    fn assign(&mut self, step: &mut Step<'_>, assignments: Vec<(MemberId, Bytes)>) {
        let mut by_member: BTreeMap<MemberId, Bytes> = assignments.into_iter().collect();
        for (id, member) in &mut self.members {
            // Copy, so that the assignment does not keep the leader's whole request in memory.
            let assignment = by_member.remove(id).unwrap_or_default();
            member.assignment = Bytes::copy_from_slice(&assignment);
        }
        if !self.store(step) {
            // A retry would not fit either. Clients treat this error as fatal.
            self.fail_syncs(step, ErrorCode::UnknownServerError);
            return self.prepare_rebalance(step);
        }
        self.become_stable(step);
        let waiting: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in waiting {
            let synced = self.synced(&id);
            let Some(member) = self.members.get_mut(&id) else { continue };
            if let Some(token) = member.syncing.take() {
                step.answer(token, Response::Sync(synced));
                self.renew_session(step, &id);
            }
        }
    }

    fn become_stable(&mut self, step: &Step<'_>) {
        let syncs = match &mut self.state {
            State::CompletingRebalance(syncs) => std::mem::take(syncs),
            _ => SyncPhase::default(),
        };
        self.enter(step, State::Stable(syncs));
    }

    fn synced(&self, id: &MemberId) -> Synced {
        let assignment = self.members.get(id).map(|member| member.assignment.clone());
        Synced {
            error: ErrorCode::None,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: assignment.unwrap_or_default(),
        }
    }
}
