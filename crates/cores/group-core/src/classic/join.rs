//! JoinGroup: admitting members, and the effects of a join.

use thalweg_types::{ErrorCode, InstanceId, MemberId, Uuid};

use super::Group;
use super::member::{self, Member};
use super::state::State;
use crate::Token;
use crate::config::{GroupConfig, ID_BYTES_MAX};
use crate::request::{Client, Join};
use crate::response::{Joined, JoinedMember, Response, Synced};
use crate::step::Step;

/// Checks the parts of a join that do not depend on the group's state.
pub(crate) fn check(join: &Join, config: &GroupConfig) -> Result<(), ErrorCode> {
    if join.group.is_empty() || join.group.as_str().len() > ID_BYTES_MAX {
        return Err(ErrorCode::InvalidGroupId);
    }
    let range = config.session_timeout_min_ms..=config.session_timeout_max_ms;
    if !range.contains(&join.session_timeout_ms) {
        return Err(ErrorCode::InvalidSessionTimeout);
    }
    let instance = join.instance.as_ref().map_or("", InstanceId::as_str);
    let names = join.protocols.iter().map(|protocol| &*protocol.name);
    let is_long = |text: &str| text.len() > ID_BYTES_MAX;
    if join.protocols.len() > config.member_protocols_max
        || names.chain([instance, &*join.protocol_type]).any(is_long)
    {
        return Err(ErrorCode::InvalidRequest);
    }
    if member::metadata_bytes(&join.protocols) > config.member_metadata_bytes_max {
        return Err(ErrorCode::MessageTooLarge);
    }
    Ok(())
}

/// One JoinGroup request with its caller.
pub(crate) struct Joining {
    pub(crate) token: Token,
    pub(crate) client: Client,
    pub(crate) fresh: Uuid,
    pub(crate) join: Join,
}

impl Group {
    /// `joining` has passed [`check`].
    pub(crate) fn join(&mut self, step: &mut Step<'_>, mut joining: Joining) {
        joining.join.protocols = member::unique(&joining.join.protocols);
        let is_unknown = joining.join.member.is_empty();
        let before = self.predecessor(&joining);
        if !self.has_room(step.config, &joining.join, before.as_ref()) {
            self.refuse_full(step, &joining);
        } else if !self.fits(&joining.join) {
            let member = joining.join.member.clone();
            self.refuse(step, joining.token, member, ErrorCode::InconsistentGroupProtocol);
        } else if is_unknown {
            self.join_new(step, joining, before);
        } else if self.pending_ids.contains_key(&joining.join.member) {
            self.join_with_pending_id(step, joining);
        } else {
            self.join_again(step, joining);
        }
    }

    /// The member that the caller replaces. A static member is found by its instance id; a gateway names the member that it resumes.
    fn predecessor(&self, Joining { client, join, .. }: &Joining) -> Option<MemberId> {
        match &join.instance {
            Some(instance) => self.static_members.get(instance).cloned(),
            None if join.member.is_empty() => {
                let is_same =
                    |id: &&MemberId| self.has_dynamic_member(id) && self.keeps_topics(id, join);
                client.predecessors().find(is_same).cloned()
            }
            None => None,
        }
    }

    /// During a rebalance only rejoined members count, as in Kafka, so an oversized group drops the last to rejoin. Unlike Kafka, this also
    /// limits pending member ids and the total size of the members' metadata.
    fn has_room(&self, config: &GroupConfig, join: &Join, before: Option<&MemberId>) -> bool {
        let members_max = config.group_members_max;
        let known = self.members.get(before.unwrap_or(&join.member));
        if join.member.is_empty() && self.pending_ids.len() >= members_max {
            return false;
        }
        let before = known.map_or(0, Member::metadata_bytes);
        let after = self.metadata_bytes - before + member::metadata_bytes(&join.protocols);
        if after > config.group_metadata_bytes_max {
            return false;
        }
        match self.state {
            State::Empty | State::Dead => true,
            State::PreparingRebalance(_) => {
                // This runs for every join, so rejoined members are counted only if the group may be full.
                let others = self.members.len() - usize::from(known.is_some());
                others < members_max
                    || known.is_some_and(|member| member.joining.is_some())
                    || self.members.values().filter(|member| member.joining.is_some()).count()
                        < members_max
            }
            State::CompletingRebalance(_) | State::Stable(_) => {
                known.is_some() || self.members.len() < members_max
            }
        }
    }

    /// Refuses a join to a full group. During a rebalance, a refused member is also removed.
    fn refuse_full(&mut self, step: &mut Step<'_>, joining: &Joining) {
        let id = &joining.join.member;
        self.refuse(step, joining.token, MemberId::default(), ErrorCode::GroupMaxSizeReached);
        if matches!(self.state, State::PreparingRebalance(_)) {
            self.remove(step, id);
            self.complete_if_all_joined(step);
        }
    }

    fn refuse(&self, step: &mut Step<'_>, token: Token, member: MemberId, error: ErrorCode) {
        step.answer(token, Response::Join(Joined::refused(member, error)));
    }

    /// A join without a member id.
    fn join_new(&mut self, step: &mut Step<'_>, joining: Joining, before: Option<MemberId>) {
        let Joining { token, client, fresh, join } = &joining;
        let made = || member::make_id(client, join.instance.as_ref(), *fresh);
        let id = client.claimed_id().unwrap_or_else(made);
        if let Some(old) = before {
            self.replace(step, joining, &old, id);
        } else if self.members.contains_key(&id) {
            // A gateway is retrying a join whose answer was lost, and its topics have changed since.
            self.update(step, &id, join, *token);
            self.rebalance_or_complete(step);
        } else if join.requires_known_member && join.instance.is_none() && client.claim.is_none() {
            let deadline = step.now.moment.saturating_add_ms(join.session_timeout_ms as u64);
            self.pending_ids.insert(id.clone(), deadline);
            self.alarm.no_later_than(deadline);
            self.refuse(step, *token, id, ErrorCode::MemberIdRequired);
        } else {
            self.add(step, joining, id);
        }
    }

    /// A join with an id from MEMBER_ID_REQUIRED.
    fn join_with_pending_id(&mut self, step: &mut Step<'_>, joining: Joining) {
        let id = joining.join.member.clone();
        if joining.join.instance.is_some() {
            // Only dynamic members get such ids.
            return self.refuse(step, joining.token, id, ErrorCode::InvalidRequest);
        }
        self.pending_ids.remove(&id);
        self.add(step, joining, id);
    }

    fn add(&mut self, step: &mut Step<'_>, joining: Joining, id: MemberId) {
        let Joining { token, client, join, .. } = joining;
        let mut member = Member::new(client, &join);
        member.joining = Some(token);
        if let State::PreparingRebalance(joins) = &mut self.state
            && let Some(initial) = &mut joins.initial
        {
            initial.newcomers = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some(join.protocol_type);
        }
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), id.clone());
        }
        self.leader.get_or_insert_with(|| id.clone());
        self.insert(id.clone(), member);
        self.renew_session(step, &id);
        self.rebalance_or_complete(step);
    }

    /// A join that names an existing member, in any state of the group.
    fn join_again(&mut self, step: &mut Step<'_>, joining: Joining) {
        let Joining { token, join, .. } = &joining;
        let id = join.member.clone();
        if let Err(error) = self.check_member(&id, join.instance.as_ref()) {
            return self.refuse(step, *token, id, error);
        }
        let same = self.members.get(&id).is_some_and(|member| member.offers(&join.protocols));
        let must_rebalance = match self.state {
            State::PreparingRebalance(_) => true,
            // The answer may have been lost. If the metadata is unchanged, send it again.
            State::CompletingRebalance(_) => !same,
            // A leader rejoins to compute a new assignment, even if its metadata is unchanged.
            State::Stable(_) => !same || self.is_leader(&id),
            State::Empty | State::Dead => {
                return self.refuse(step, *token, id, ErrorCode::UnknownMemberId);
            }
        };
        if must_rebalance {
            self.update(step, &id, join, *token);
            self.rebalance_or_complete(step);
        } else {
            let completing = matches!(self.state, State::CompletingRebalance(_));
            self.renew_session(step, &id);
            let members = completing && self.is_leader(&id);
            step.answer(*token, Response::Join(self.joined(&id, members)));
        }
    }

    /// Updates the member from `join`, and makes `token` its pending join.
    fn update(&mut self, step: &mut Step<'_>, id: &MemberId, join: &Join, token: Token) {
        let Some(mut member) = self.take(id) else { return };
        member.update(join);
        let before = member.joining.replace(token);
        self.insert(id.clone(), member);
        if let Some(before) = before {
            // The later join replaces the earlier one.
            let error = ErrorCode::RebalanceInProgress;
            self.refuse(step, before, id.clone(), error);
        }
    }

    /// A static or resumed member replaces its previous incarnation, which is fenced.
    fn replace(&mut self, step: &mut Step<'_>, joining: Joining, old: &MemberId, id: MemberId) {
        let Joining { token, client, join, .. } = joining;
        let leader_before = self.leader.clone();
        self.rename(step, old, &id, client);
        self.update(step, &id, &join, token);
        self.renew_session(step, &id);
        let is_settled = matches!(self.state, State::Stable(_));
        if is_settled && self.protocol == self.select_protocol() && self.store(step) {
            let answer = self.rejoined(&id, &join, leader_before);
            if let Some(member) = self.members.get_mut(&id) {
                member.joining = None;
            }
            return step.answer(token, Response::Join(answer));
        }
        // The leader may have been sent the old id, and would assign nothing to the new one.
        self.rebalance_or_complete(step);
    }

    /// Moves a member to a new id, and fences the pending requests of the old one.
    fn rename(&mut self, step: &mut Step<'_>, old: &MemberId, id: &MemberId, client: Client) {
        let Some(mut member) = self.take(old) else { return };
        let error = ErrorCode::FencedInstanceId;
        if let Some(token) = member.joining.take() {
            self.refuse(step, token, old.clone(), error);
        }
        if let Some(token) = member.syncing.take() {
            step.answer(token, Response::Sync(Synced::refused(error)));
        }
        member.client = client;
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), id.clone());
        }
        if self.is_leader(old) {
            self.leader = Some(id.clone());
        }
        if let State::CompletingRebalance(syncs) | State::Stable(syncs) = &mut self.state
            && syncs.missing.remove(old)
        {
            syncs.missing.insert(id.clone());
        }
        self.insert(id.clone(), member);
    }

    /// The answer to a member that returns without a rebalance. A returning leader must not assign again. It is asked to skip that
    /// (KIP-814) or, in older versions, is sent its old id as the leader's.
    fn rejoined(&self, id: &MemberId, join: &Join, leader_before: Option<MemberId>) -> Joined {
        let leads = self.is_leader(id);
        if join.supports_skipping_assignment {
            return Joined { skips_assignment: leads, ..self.joined(id, leads) };
        }
        Joined { leader: leader_before.unwrap_or_default(), ..self.joined(id, false) }
    }

    /// The JoinGroup answer for this generation. The leader's answer lists all members.
    pub(super) fn joined(&self, id: &MemberId, with_members: bool) -> Joined {
        let protocol = self.protocol.clone().unwrap_or_default();
        let describe = |(id, member): (&MemberId, &Member)| JoinedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(&protocol),
        };
        Joined {
            error: ErrorCode::None,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skips_assignment: false,
            member: id.clone(),
            members: if with_members {
                self.members.iter().map(describe).collect()
            } else {
                Vec::new()
            },
        }
    }

    // ---- The set of members ----

    pub(super) fn insert(&mut self, id: MemberId, member: Member) {
        self.support.add(&member);
        self.metadata_bytes += member.metadata_bytes();
        self.members.insert(id, member);
    }

    /// Takes a member out so that the caller can change and reinsert it. `static_members`, `leader` and `state` still refer to it.
    fn take(&mut self, id: &MemberId) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.support.remove(&member);
        self.metadata_bytes -= member.metadata_bytes();
        Some(member)
    }

    /// Removes a member or a pending id, and fails its pending requests. If it was the leader, another member becomes leader.
    pub(super) fn remove(&mut self, step: &mut Step<'_>, id: &MemberId) {
        self.pending_ids.remove(id);
        let Some(member) = self.take(id) else { return };
        if let Some(instance) = &member.instance
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.remove(instance);
        }
        if let State::CompletingRebalance(syncs) | State::Stable(syncs) = &mut self.state {
            syncs.missing.remove(id);
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        let error = ErrorCode::UnknownMemberId;
        if let Some(token) = member.joining {
            self.refuse(step, token, MemberId::default(), error);
        }
        if let Some(token) = member.syncing {
            step.answer(token, Response::Sync(Synced::refused(error)));
        }
    }
}
