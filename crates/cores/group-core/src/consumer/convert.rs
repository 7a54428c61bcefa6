//! Migrating a running group between the two protocols.
//!
//! A classic group is upgraded when the first consumer-protocol member joins, and downgraded when the last one leaves. So clients can be
//! upgraded or rolled back one by one while the others keep reading. Members keep their ids and partitions, and the generation becomes the
//! member epoch. Classic members are asked to rejoin, as in any rebalance. An empty group takes the protocol of its next member.

use bytes::Bytes;

use thalweg_client_core::PartitionSet;
use thalweg_client_core::embedded::{self, Subscription};
use thalweg_types::{
    AssignmentEpoch, ErrorCode, GenerationId, GroupEpoch, GroupId, MemberEpoch, MemberId, Uuid,
};

use super::calls::not_found;
use super::classic_members::{by_id, by_name};
use super::group::Group;
use super::member::{Current, Member};
use crate::Refusal;
use crate::classic::{self, Migrant};
use crate::config::GroupConfig;
use crate::groups::{AnyGroup, Groups};
use crate::membership::{MemberState, State};
use crate::record::{
    ClassicMemberMetadata, ConsumerGroupMetadata, DecodeError, MemberMetadata, Record,
};
use crate::request::{Client, ConsumerHeartbeat, Join, Protocol};
use crate::response::{ConsumerHeartbeatAnswer, Joined};
use crate::step::Step;
use crate::topics::Topics;

impl Groups {
    // ---- To the consumer protocol ----

    /// The first consumer-protocol member joins a classic group. If it is refused, nothing changes.
    pub(super) fn upgrade(
        &mut self,
        request: &ConsumerHeartbeat,
        client: &Client,
        fresh: Uuid,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatAnswer, Refusal> {
        let id = &request.group;
        let Some(AnyGroup::Classic(classic)) = self.groups.get_mut(id) else {
            return Err(not_found(id));
        };
        let migrants = classic.migrants();
        check_upgrade(classic, &migrants, step.config)?;
        let mut tried = Step::new(step.config, step.topics, step.now);
        let mut group = Group::of_migrants(id.clone(), classic.generation(), migrants, &mut tried)?;
        let answer = group.heartbeat(request, client, fresh, &mut tried)?;

        classic.fail_pending_requests(step);
        if classic.is_stored() {
            step.record(Record::Group(id.clone(), None));
        }
        step.effects.records.append(&mut tried.effects.records);
        self.groups.insert(id.clone(), AnyGroup::Consumer(group));
        Ok(answer)
    }

    // ---- To the classic protocol ----

    /// Downgrades a group that has only classic members, unless they do not fit into a classic group's single record.
    pub(crate) fn downgrade_if_classic(&mut self, id: &GroupId, step: &mut Step<'_>) {
        self.downgrade(id, None, step);
    }

    /// Downgrades the group if this join has replaced its last consumer-protocol member, and returns the answer to the join.
    ///
    /// A stable group needs no rebalance for that. But it needs a client that knows that it leads, because only the leader watches for new
    /// partitions. So the rebalance is saved only if the joining member can lead without assigning.
    pub(crate) fn downgrade_after_join(
        &mut self,
        join: &Join,
        joined: Joined,
        step: &mut Step<'_>,
    ) -> Joined {
        let leader = join.supports_skipping_assignment.then(|| joined.member.clone());
        self.downgrade(&join.group, leader, step);
        match self.groups.get(&join.group) {
            Some(AnyGroup::Classic(group)) => {
                group.joined_as_leader(&joined.member).unwrap_or(joined)
            }
            _ => joined,
        }
    }

    fn downgrade(&mut self, id: &GroupId, leader: Option<MemberId>, step: &mut Step<'_>) {
        let Some(AnyGroup::Consumer(group)) = self.groups.get(id) else { return };
        if !group.may_downgrade(step.config) {
            return;
        }
        // No member has seen a later epoch. A member at this epoch may still commit its offsets before it rejoins.
        let generation = GenerationId(group.assignment_epoch.0);
        let migrants = group.migrants(step.topics);
        let mut tried = Step::new(step.config, step.topics, step.now);
        let leader = leader.filter(|_| group.state() == State::Stable);
        let classic =
            classic::Group::of_migrants(id.clone(), generation, migrants, leader, &mut tried);
        let Some(classic) = classic else { return };

        for record in group.tombstones() {
            step.record(record);
        }
        step.effects.records.append(&mut tried.effects.records);
        self.groups.insert(id.clone(), AnyGroup::Classic(classic));
    }
}

fn check_upgrade(
    classic: &classic::Group,
    migrants: &[Migrant],
    config: &GroupConfig,
) -> Result<(), Refusal> {
    let refused = |message: &str| Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
    if classic.is_empty() {
        Ok(())
    } else if !config.consumer_migration.may_upgrade() {
        refused(
            "cannot upgrade a non-empty classic group: group.consumer.migration.policy does not \
             allow it",
        )
    } else if !classic.may_migrate() {
        refused("cannot upgrade the classic group: its protocol type is not consumer")
    } else if migrants.len() > config.consumer_members_max {
        refused(
            "cannot upgrade the classic group: it has more members than group.consumer.max.size \
             allows",
        )
    } else {
        Ok(())
    }
}

impl Group {
    /// Builds a group from classic members. Their generation becomes every epoch, and their owned partitions become their targets.
    fn of_migrants(
        id: GroupId,
        generation: GenerationId,
        migrants: Vec<Migrant>,
        step: &mut Step<'_>,
    ) -> Result<Self, Refusal> {
        let mut group = Self::new(id.clone());
        if migrants.is_empty() {
            return Ok(group);
        }
        let value = ConsumerGroupMetadata { epoch: GroupEpoch(generation.0), metadata_hash: 0 };
        group.emit(step, Record::ConsumerGroup(id.clone(), Some(value)));
        for migrant in migrants {
            group.add_migrant(migrant, generation, step)?;
        }
        let epoch = AssignmentEpoch(generation.0);
        group.emit(step, Record::TargetEpoch(id, Some(epoch)));
        let members: Vec<MemberId> = group.members.keys().cloned().collect();
        members.iter().for_each(|id| group.renew_session(id, step));
        Ok(group)
    }

    fn add_migrant(
        &mut self,
        migrant: Migrant,
        generation: GenerationId,
        step: &mut Step<'_>,
    ) -> Result<(), Refusal> {
        let subscription = Subscription::decode(&migrant.subscription).map_err(unreadable)?;
        let (assigned, user_data) =
            embedded::decode_whole_assignment(&migrant.assignment).map_err(unreadable)?;
        if user_data.is_some_and(|bytes| !bytes.is_empty()) {
            let message =
                "cannot upgrade the classic group: its assignor puts user data in assignments";
            return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
        }
        let owned = match assigned {
            // During a rebalance a member may have no assignment, but still read the partitions that it reported in its join.
            assigned if assigned.is_empty() => by_id(&subscription.owned, step.topics),
            assigned => by_id(&assigned, step.topics),
        };
        let id = migrant.id.clone();
        // A client's assignor may give a partition to two members. Here it has only one owner.
        let owned = owned.filtered(|topic, partition| !self.is_taken(&id, topic, partition));
        let epoch = MemberEpoch(generation.0);
        let current = Current {
            state: MemberState::Stable,
            epoch,
            previous_epoch: epoch,
            assigned: owned.clone(),
            revoking: PartitionSet::EMPTY,
        };
        let metadata = metadata_of(migrant, subscription);
        self.emit(step, Record::ConsumerMember(self.key(&id), Some(metadata)));
        self.emit(step, Record::Target(self.key(&id), Some(owned.to_lists())));
        let record = self.current_record(&id, &current);
        self.emit(step, record);
        Ok(())
    }

    /// Whether only classic members remain, and the configuration allows a downgrade.
    fn may_downgrade(&self, config: &GroupConfig) -> bool {
        config.consumer_migration.may_downgrade()
            && self.members.len() <= config.group_members_max
            && self.speaks_classic()
    }

    /// Whether the group has members and all of them use the classic protocol.
    pub(crate) fn speaks_classic(&self) -> bool {
        !self.is_empty() && self.members.values().all(|member| member.classic().is_some())
    }

    fn migrants(&self, topics: &dyn Topics) -> Vec<Migrant> {
        let migrant = |(id, member): (&MemberId, &Member)| {
            let classic = member.classic()?;
            let first = classic.protocols.first().map(|(_, metadata)| metadata.clone());
            let subscription = first.unwrap_or_default();
            let version = Subscription::decode(&subscription).map_or(0, |own| own.version);
            // The member still reads the partitions that it has to revoke.
            let owned = member.current.assigned.union(&member.current.revoking);
            let protocols = classic.protocols.iter();
            Some(Migrant {
                id: id.clone(),
                instance: member.metadata.instance.clone(),
                client: Client {
                    claim: None,
                    id: member.metadata.client_id.clone(),
                    host: member.metadata.client_host.clone(),
                },
                protocols: protocols
                    .map(|(name, metadata)| Protocol {
                        name: name.clone(),
                        metadata: metadata.clone(),
                    })
                    .collect(),
                subscription,
                assignment: embedded::encode_assignment(version, &by_name(&owned, topics)),
                session_timeout_ms: u64::try_from(classic.session_timeout_ms).unwrap_or(0),
                rebalance_timeout_ms: member.rebalance_timeout_ms(),
            })
        };
        self.members.iter().filter_map(migrant).collect()
    }
}

fn unreadable(error: DecodeError) -> Refusal {
    let message = format!("cannot decode a member's metadata: {error}");
    Refusal::new(ErrorCode::GroupIdNotFound, message)
}

fn metadata_of(migrant: Migrant, subscription: Subscription) -> MemberMetadata {
    let clamp = |ms: u64| i32::try_from(ms).unwrap_or(i32::MAX);
    let mut subscribed_names = subscription.topics;
    subscribed_names.sort_unstable();
    subscribed_names.dedup();
    let protocols = migrant.protocols.into_iter();
    MemberMetadata {
        instance: migrant.instance,
        rack: subscription.rack,
        client_id: migrant.client.id,
        client_host: migrant.client.host,
        subscribed_names,
        subscribed_regex: None,
        rebalance_timeout_ms: clamp(migrant.rebalance_timeout_ms),
        server_assignor: None,
        classic: Some(ClassicMemberMetadata {
            session_timeout_ms: clamp(migrant.session_timeout_ms),
            protocols: protocols
                .map(|offered| (offered.name, Bytes::copy_from_slice(&offered.metadata)))
                .collect(),
        }),
    }
}
