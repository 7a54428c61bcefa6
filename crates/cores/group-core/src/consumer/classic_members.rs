//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic members of a consumer-protocol group.
//!
//! A classic member sees its member epoch as the generation. It never leads: the coordinator assigns, and SyncGroup only fetches the
//! result. JoinGroup acts as a heartbeat that carries the subscription and the owned partitions. REBALANCE_IN_PROGRESS asks the member to
//! rejoin, and the member is removed if it does not rejoin in time.

use std::collections::BTreeSet;

use bytes::Bytes;

use thalweg_client_core::PartitionSet;
use thalweg_client_core::embedded::{self, NamedPartitions, Subscription};
use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{ErrorCode, GenerationId, InstanceId, MemberId, Uuid};

use super::group::Group;
use super::member::Member;
use crate::classic::CONSUMER_PROTOCOL_TYPE;
use crate::config::Migration;
use crate::membership::{MemberState, Metadata as _, Report};
use crate::record::{ClassicMemberMetadata, MemberMetadata};
use crate::request::{Client, Heartbeat, Join, Leave, LeavingMember, Sync};
use crate::response::{Joined, Left, LeftMember, Synced};
use crate::step::Step;
use crate::topics::Topics;

impl Group {
    // ---- JoinGroup ----

    pub(crate) fn join_classic(
        &mut self,
        join: &Join,
        client: &Client,
        fresh: Uuid,
        step: &mut Step<'_>,
    ) -> Joined {
        let joined = self.decide_join(join, client, fresh, step);
        joined.unwrap_or_else(|error| Joined::refused("".into(), error))
    }

    fn decide_join(
        &mut self,
        join: &Join,
        client: &Client,
        fresh: Uuid,
        step: &mut Step<'_>,
    ) -> Result<Joined, ErrorCode> {
        if step.config.consumer_migration == Migration::Disabled {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let given = &join.member;
        let before =
            join.instance.as_ref().and_then(|instance| self.members.static_member(instance));
        let resumed = self.resumed(client, join.instance.as_ref()).filter(|_| given.is_empty());
        let before = before.map(|(id, _)| id).or(resumed).cloned();
        if self.members.len() >= step.config.consumer_members_max
            && before.is_none()
            && !self.members.contains_key(given)
        {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let preferred = join.protocols.first().filter(|_| self.shares_protocol(join));
        let preferred = preferred.ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let id = if given.is_empty() {
            client.claimed_id().unwrap_or_else(|| fresh.to_string().into())
        } else {
            given.clone()
        };
        let is_nameless = given.is_empty() && join.instance.is_none() && client.claim.is_none();
        if is_nameless && join.requires_known_member {
            return Ok(Joined::refused(id, ErrorCode::MemberIdRequired));
        }
        let subscription = Subscription::decode(&preferred.metadata)
            .map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let is_known = before.is_some() || self.members.contains_key(given);
        if !is_known && !given.is_empty() && !subscription.owned.is_empty() {
            // The member was removed and has not noticed. Others may own its partitions by now; this error makes it give them up.
            return Err(ErrorCode::UnknownMemberId);
        }
        match before {
            Some(before) if given.is_empty() => self.replace_member(&before, &id, step),
            Some(before) if before != id => return Err(ErrorCode::FencedInstanceId),
            None if join.instance.is_some() && !given.is_empty() => {
                return Err(ErrorCode::UnknownMemberId);
            }
            _ => {}
        }
        self.join_as(&id, join, &subscription, client, step);
        Ok(self.joined(&id, preferred.name.clone()))
    }

    fn join_as(
        &mut self,
        id: &MemberId,
        join: &Join,
        subscription: &Subscription,
        client: &Client,
        step: &mut Step<'_>,
    ) {
        let before = self.members.get(id).map(|member| member.metadata.clone());
        let mut updated = before.clone().unwrap_or_else(MemberMetadata::unknown);
        update_from_join(&mut updated, join, subscription, client);
        let updated = (before.as_ref() != Some(&updated)).then_some(updated);
        let is_changed = self.store_metadata(id, updated, step);
        self.raise_epoch_if_changed(is_changed, step);
        self.assign_if_outdated(step);
        // A joining member takes up no partitions, so its report of owned partitions is complete.
        let owned = by_id(&subscription.owned, step.topics);
        self.reconcile(id, &Report::Complete(&owned), step);
        self.renew_session(id, step);
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline = step.now.moment.saturating_add_ms(member.rebalance_timeout_ms());
        (member.deadlines.join, member.deadlines.sync) = (None, Some(deadline));
        self.members.alarm.no_later_than(deadline);
    }

    /// Whether the join offers a protocol that all other classic members support.
    fn shares_protocol(&self, join: &Join) -> bool {
        let others = self.members.iter().filter(|(id, _)| **id != join.member);
        let others: Vec<_> = others.filter_map(|(_, member)| member.classic()).collect();
        let all_know = |name: &str| {
            others.iter().all(|other| other.protocols.iter().any(|(known, _)| **known == *name))
        };
        *join.protocol_type == *CONSUMER_PROTOCOL_TYPE
            && join.protocols.iter().any(|offered| all_know(&offered.name))
    }

    fn joined(&self, id: &MemberId, protocol: std::sync::Arc<str>) -> Joined {
        let epoch = self.members.get(id).map_or(0, |member| member.current.epoch.0);
        Joined {
            generation: GenerationId(epoch),
            protocol_type: Some(CONSUMER_PROTOCOL_TYPE.into()),
            protocol: Some(protocol),
            ..Joined::refused(id.clone(), ErrorCode::None)
        }
    }

    // ---- SyncGroup ----

    pub(crate) fn sync_classic(&mut self, sync: &Sync, step: &mut Step<'_>) -> Synced {
        match self.check_sync(sync, step) {
            Ok(assignment) => {
                if let Some(member) = self.members.get_mut(&sync.member) {
                    member.deadlines.sync = None;
                }
                self.renew_session(&sync.member, step);
                Synced {
                    error: ErrorCode::None,
                    protocol_type: sync.protocol_type.clone(),
                    protocol: sync.protocol.clone(),
                    assignment,
                }
            }
            Err(error) => Synced::refused(error),
        }
    }

    fn check_sync(&mut self, sync: &Sync, step: &Step<'_>) -> Result<Bytes, ErrorCode> {
        let member = self.check_classic(&sync.member, sync.instance.as_ref(), sync.generation)?;
        let own = member.classic().and_then(|classic| classic.protocols.first());
        let (name, metadata) = own.ok_or(ErrorCode::UnknownMemberId)?;
        let is_other = |given: Option<&str>, own: &str| given.is_some_and(|given| given != own);
        if is_other(sync.protocol_type.as_deref(), CONSUMER_PROTOCOL_TYPE)
            || is_other(sync.protocol.as_deref(), name)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let is_behind =
            self.epoch.0 > member.current.epoch.0 && member.current.state != MemberState::Unrevoked;
        // The subscription was readable when the member joined.
        let version = Subscription::decode(metadata).map_or(0, |own| own.version);
        let assigned = by_name(&member.current.assigned, step.topics);
        if is_behind {
            self.request_rejoin(&sync.member, step);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(embedded::encode_assignment(version, &assigned))
    }

    // ---- Heartbeat ----

    pub(crate) fn heartbeat_classic(
        &mut self,
        heartbeat: &Heartbeat,
        step: &mut Step<'_>,
    ) -> ErrorCode {
        let id = &heartbeat.member;
        let check = self.check_classic(id, heartbeat.instance.as_ref(), heartbeat.generation);
        if let Err(error) = check {
            return error;
        }
        self.raise_epoch_if_changed(false, step);
        self.renew_session(id, step);
        if self.members.get(id).is_some_and(|member| self.must_join_again(id, member)) {
            self.request_rejoin(id, step);
            return ErrorCode::RebalanceInProgress;
        }
        ErrorCode::None
    }

    /// Whether the member is behind the group epoch, or has partitions to revoke or to receive.
    fn must_join_again(&self, id: &MemberId, member: &Member) -> bool {
        let is_waiting = || {
            let missing = self.target(id).difference(&member.current.assigned);
            missing.iter().any(|(topic, partition)| self.is_taken(id, topic, partition))
        };
        member.current.epoch.0 < self.epoch.0
            || match member.current.state {
                MemberState::Unrevoked => true,
                MemberState::Unreleased => !is_waiting(),
                MemberState::Stable | MemberState::Unknown => false,
            }
    }

    /// Gives the member its rebalance timeout to rejoin. A deadline that is already set stays.
    fn request_rejoin(&mut self, id: &MemberId, step: &Step<'_>) {
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline = step.now.moment.saturating_add_ms(member.rebalance_timeout_ms());
        let deadline = *member.deadlines.join.get_or_insert(deadline);
        self.members.alarm.no_later_than(deadline);
    }

    // ---- LeaveGroup ----

    pub(crate) fn leave_classic(&mut self, leave: &Leave, step: &mut Step<'_>) -> Left {
        let mut leaving_ids = BTreeSet::new();
        let mut members = Vec::with_capacity(leave.members.len());
        for leaving in &leave.members {
            let found = self.find_leaving(leaving).and_then(|id| {
                // A member that is named twice is unknown the second time.
                if leaving_ids.contains(&id) { Err(ErrorCode::UnknownMemberId) } else { Ok(id) }
            });
            let error = found.as_ref().err().copied().unwrap_or(ErrorCode::None);
            let member = leaving.member.clone();
            members.push(LeftMember { member, instance: leaving.instance.clone(), error });
            leaving_ids.extend(found);
        }
        self.remove_members(&leaving_ids, step);
        Left { error: ErrorCode::None, members }
    }

    /// Administrators remove the members of both protocols with LeaveGroup.
    fn find_leaving(&self, leaving: &LeavingMember) -> Result<MemberId, ErrorCode> {
        let id = match &leaving.instance {
            None => leaving.member.clone(),
            Some(instance) => {
                let found = self.members.static_member(instance);
                let (id, _) = found.ok_or(ErrorCode::UnknownMemberId)?;
                // Administrators give only the instance id.
                if !leaving.member.is_empty() && leaving.member != *id {
                    return Err(ErrorCode::FencedInstanceId);
                }
                id.clone()
            }
        };
        if self.members.contains_key(&id) { Ok(id) } else { Err(ErrorCode::UnknownMemberId) }
    }

    // ---- Checks ----

    /// Checks that the caller is a classic member and names its current generation.
    fn check_classic(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
        generation: GenerationId,
    ) -> Result<&Member, ErrorCode> {
        if let Some(instance) = instance {
            let (owner, _) =
                self.members.static_member(instance).ok_or(ErrorCode::UnknownMemberId)?;
            if owner != id {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        let member = self.members.get(id).filter(|member| member.classic().is_some());
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if member.current.epoch.0 != generation.0 && !mutant!(Mutant::M21) {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok(member)
    }
}

/// Overwrites the member's metadata with the values from its join.
fn update_from_join(
    updated: &mut MemberMetadata,
    join: &Join,
    subscription: &Subscription,
    client: &Client,
) {
    updated.client_id = client.id.clone();
    updated.client_host = client.host.clone();
    updated.subscribed_names = subscription.topics.clone();
    updated.subscribed_names.sort_unstable();
    updated.subscribed_names.dedup();
    updated.subscribed_regex = None;
    updated.rebalance_timeout_ms = join.rebalance_timeout_ms;
    if join.instance.is_some() {
        updated.instance.clone_from(&join.instance);
    }
    if subscription.rack.is_some() {
        updated.rack.clone_from(&subscription.rack);
    }
    updated.classic = Some(ClassicMemberMetadata {
        session_timeout_ms: join.session_timeout_ms,
        // Copy, so that the metadata does not keep the whole request in memory.
        protocols: join
            .protocols
            .iter()
            .map(|offered| (offered.name.clone(), Bytes::copy_from_slice(&offered.metadata)))
            .collect(),
    });
}

/// Replaces topic names by ids, and drops unknown topics.
pub(super) fn by_id(named: &NamedPartitions, topics: &dyn Topics) -> PartitionSet {
    let mut set = PartitionSet::EMPTY;
    for (name, partitions) in named {
        if let Some(facts) = topics.topic(name.as_str()) {
            set.extend_topic(facts.id, partitions.iter().copied());
        }
    }
    set
}

/// Replaces topic ids by names, and drops unknown topics.
pub(super) fn by_name(set: &PartitionSet, topics: &dyn Topics) -> NamedPartitions {
    let named = set.topics().filter_map(|(topic, partitions)| {
        topics.name_of(topic).map(|name| (name, partitions.to_vec()))
    });
    named.collect()
}
