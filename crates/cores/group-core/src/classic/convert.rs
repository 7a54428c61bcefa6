//! The classic protocol's side of migrating a running group between the two protocols.

use bytes::Bytes;

use thalweg_types::{ErrorCode, GenerationId, GroupId, InstanceId, MemberId, Moment};

use super::member::Member;
use super::state::{State, SyncPhase};
use super::{CONSUMER_PROTOCOL_TYPE, Group};
use crate::request::{Client, Protocol};
use crate::response::{Joined, Response};
use crate::step::Step;

/// A member that is being migrated between the protocols.
#[derive(Debug, Clone)]
pub(crate) struct Migrant {
    pub(crate) id: MemberId,
    pub(crate) instance: Option<InstanceId>,
    pub(crate) client: Client,
    /// In order of preference.
    pub(crate) protocols: Vec<Protocol>,
    /// Its metadata for the group's chosen protocol.
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
    pub(crate) session_timeout_ms: u64,
    pub(crate) rebalance_timeout_ms: u64,
}

impl Group {
    pub(crate) fn generation(&self) -> GenerationId {
        self.generation
    }

    /// Whether the group can be upgraded to the consumer protocol.
    pub(crate) fn may_migrate(&self) -> bool {
        self.is_empty() || self.is_consuming()
    }

    /// The members that have been in a generation. New members are left out: their pending joins fail, and they retry.
    pub(crate) fn migrants(&self) -> Vec<Migrant> {
        let chosen = self.protocol.clone().or_else(|| self.select_protocol()).unwrap_or_default();
        let settled = self.members.iter().filter(|(_, member)| !member.is_new);
        let migrant = |(id, member): (&MemberId, &Member)| Migrant {
            id: id.clone(),
            instance: member.instance.clone(),
            client: member.client.clone(),
            protocols: member.protocols.clone(),
            subscription: member.metadata(&chosen),
            assignment: member.assignment.clone(),
            session_timeout_ms: member.session_timeout_ms,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
        };
        settled.map(migrant).collect()
    }

    /// Fails all pending joins and syncs, so that their members rejoin the upgraded group.
    pub(crate) fn fail_pending_requests(&mut self, step: &mut Step<'_>) {
        let error = ErrorCode::RebalanceInProgress;
        self.fail_syncs(step, error);
        for (id, member) in &mut self.members {
            if let Some(token) = member.joining.take() {
                step.answer(token, Response::Join(Joined::refused(id.clone(), error)));
            }
        }
    }

    /// Builds a group from members of a consumer-protocol group, and stores it. Without a leader, it starts a rebalance. `None` if it does
    /// not fit into one record.
    pub(crate) fn of_migrants(
        id: GroupId,
        generation: GenerationId,
        migrants: Vec<Migrant>,
        leader: Option<MemberId>,
        step: &mut Step<'_>,
    ) -> Option<Self> {
        let mut group = Self::new(id, step.now.wall);
        group.generation = generation;
        group.leader = leader;
        group.protocol_type = Some(CONSUMER_PROTOCOL_TYPE.into());
        for migrant in migrants {
            group.add_migrant(migrant);
        }
        group.protocol = group.select_protocol();
        group.state = State::Stable(SyncPhase::default());
        group.subscribed = group.read_subscriptions();
        if !group.store(step) {
            return None;
        }
        let members: Vec<MemberId> = group.members.keys().cloned().collect();
        members.iter().for_each(|id| group.renew_session(step, id));
        if group.leader.is_none() {
            group.prepare_rebalance(step);
        }
        Some(group)
    }

    /// The answer to the join that has downgraded the group, if its member leads it. The assignment stands (KIP-814).
    pub(crate) fn joined_as_leader(&self, id: &MemberId) -> Option<Joined> {
        self.is_leader(id).then(|| Joined { skips_assignment: true, ..self.joined(id, true) })
    }

    fn add_migrant(&mut self, migrant: Migrant) {
        if let Some(instance) = &migrant.instance {
            self.static_members.insert(instance.clone(), migrant.id.clone());
        }
        let member = Member {
            instance: migrant.instance,
            client: migrant.client,
            protocols: migrant.protocols,
            session_timeout_ms: migrant.session_timeout_ms,
            rebalance_timeout_ms: migrant.rebalance_timeout_ms,
            assignment: migrant.assignment,
            joining: None,
            syncing: None,
            is_new: false,
            knows_its_id: true,
            expires_at: Moment(u64::MAX),
        };
        self.insert(migrant.id, member);
    }
}
