//! The classic protocol: the members join a generation, and one of them assigns.
//!
//! ```text
//!   Joining ──► leader: Assigning ──► Syncing ──► Stable ──┐ somebody joins or leaves, or topics change
//!      ▲                                                   │
//!      └───────── an eager member first gives up all ──────┘
//! ```
//!
//! A cooperative member keeps its partitions while it joins. It gives up what its new assignment lacks, then joins again so that others can get it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka_codec::consumer_protocol::PROTOCOL_TYPE;
use thalweg_kafka_codec::messages::join_group::JoinGroupRequestProtocol;
use thalweg_kafka_codec::messages::leave_group::MemberIdentity;
use thalweg_kafka_codec::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_kafka_codec::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
    SyncGroupResponse,
};
use thalweg_types::{ErrorCode, GenerationId, MemberId, Moment, TopicName, TopicPartition};

use super::member::{Member, Refusal};
use super::{Answer, Call, Subscription};
use crate::classic::{self, Assignor};
use crate::embedded::{self, Memory, SUBSCRIPTION_VERSION, decode_assignment};
use crate::wire::{by_topic, clamped};

/// How often the leader looks for a subscribed topic that does not exist yet.
const MISSING_TOPIC_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Rules {
    phase: Phase,
    /// The last assignment, for the sticky assignors.
    memory: Memory,
    /// The topics that the last JoinGroup named.
    subscribed: BTreeSet<TopicName>,
    /// Of a hosted member: assigned, and not taken up yet.
    awaited: BTreeSet<TopicPartition>,
    /// Of the leader: the topics of all members, and the partition counts that it assigned by.
    led_topics: BTreeSet<TopicName>,
    led_counts: BTreeMap<TopicName, i32>,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Joining,
    /// Waits for fresh metadata. Without members, the assignment stands: the leader is a static member that came back.
    Assigning(Assignor, Vec<classic::Member>),
    Syncing(Assignor, Vec<SyncGroupRequestAssignment>),
    Stable {
        must_join: bool,
    },
}

impl Rules {
    pub(super) fn poll_call(&mut self, member: &mut Member, now: Moment) -> Option<Call> {
        if matches!(self.phase, Phase::Stable { must_join: true }) && !member.is_revoking() {
            if !member.terms.assignors.iter().all(|assignor| assignor.is_cooperative()) {
                member.revoke(member.owned.iter().cloned().collect());
                self.awaited.clear();
            }
            if !member.is_revoking() {
                (self.phase, member.due) = (Phase::Joining, now);
            }
        }
        if now < member.due {
            return None;
        }
        let generation_id = member.epoch.unwrap_or(GenerationId::NONE.0);
        match &mut self.phase {
            Phase::Joining => self.join(member, now),
            Phase::Assigning(..) => None,
            Phase::Syncing(assignor, assignments) => Some(Call::Sync(SyncGroupRequest {
                group_id: member.group_id(),
                generation_id,
                member_id: member.member_id(),
                group_instance_id: member.instance_id(),
                protocol_type: Some(PROTOCOL_TYPE.into()),
                protocol_name: Some(assignor.name().into()),
                assignments: std::mem::take(assignments),
            })),
            Phase::Stable { .. } => Some(Call::Heartbeat(HeartbeatRequest {
                group_id: member.group_id(),
                generation_id,
                member_id: member.member_id(),
                group_instance_id: member.instance_id(),
            })),
        }
    }

    fn join(&mut self, member: &mut Member, now: Moment) -> Option<Call> {
        let Some(topics) = subscribed(member) else {
            if !member.is_looking_up() {
                member.look_up_at(now);
            }
            return None;
        };
        self.subscribed = topics;
        let terms = &member.terms;
        let protocol = |assignor: &Assignor| {
            let subscription = embedded::Subscription {
                version: SUBSCRIPTION_VERSION,
                topics: self.subscribed.iter().cloned().collect(),
                user_data: assignor.user_data(&self.memory),
                owned: by_topic(member.owned.iter().map(|one| (one.topic.clone(), one.partition))),
                generation: self.memory.generation,
                rack: terms.rack.as_deref().map(Into::into),
            };
            JoinGroupRequestProtocol {
                name: assignor.name().into(),
                metadata: subscription.encode(),
            }
        };
        Some(Call::Join(JoinGroupRequest {
            group_id: member.group_id(),
            session_timeout_ms: clamped(terms.session_timeout_ms),
            rebalance_timeout_ms: clamped(terms.rebalance_timeout_ms),
            member_id: member.member_id(),
            group_instance_id: member.instance_id(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: terms.assignors.iter().map(protocol).collect(),
            reason: None,
        }))
    }

    pub(super) fn on_answer(
        &mut self,
        member: &mut Member,
        answer: &Answer,
        now: Moment,
    ) -> Result<(), Refusal> {
        let next_beat = now.saturating_add_ms(member.terms.heartbeat_interval_ms);
        match (answer.code(), answer) {
            (ErrorCode::None, Answer::Join(response)) => self.on_joined(member, response, now)?,
            (ErrorCode::None, Answer::Sync(response)) => {
                member.due = next_beat;
                self.on_synced(member, response)?;
            }
            (ErrorCode::None, _) => member.due = next_beat,
            (ErrorCode::MemberIdRequired, Answer::Join(response)) => {
                member.id = response.member_id.as_str().into()
            }
            (ErrorCode::RebalanceInProgress, Answer::Heartbeat(_)) => {
                (self.phase, member.due) = (Phase::Stable { must_join: true }, next_beat);
            }
            (code @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration), _) => {
                member.lose();
                if code == ErrorCode::UnknownMemberId {
                    member.id = MemberId::default();
                }
                *self = Self::default();
                member.retry_later(now);
            }
            (code, _) if code.is_retriable() || code == ErrorCode::RebalanceInProgress => {
                if !matches!(self.phase, Phase::Stable { .. }) {
                    self.phase = Phase::Joining;
                }
                member.retry_later(now);
            }
            (code, _) => return Err((code, None)),
        }
        Ok(())
    }

    fn on_joined(
        &mut self,
        member: &mut Member,
        response: &JoinGroupResponse,
        now: Moment,
    ) -> Result<(), Refusal> {
        let chosen = response.protocol_name.as_deref().unwrap_or_default();
        let Some(&assignor) = member.terms.assignors.iter().find(|one| one.name() == chosen) else {
            let message =
                format!("the group chose the assignor {chosen:?}, which this member did not offer");
            return Err((ErrorCode::InconsistentGroupProtocol, Some(message)));
        };
        (member.id, member.epoch) =
            (response.member_id.as_str().into(), Some(response.generation_id));
        let mut members: Vec<_> = response.members.iter().map(classic::Member::from).collect();
        self.led_topics = members.iter().flat_map(|one| one.subscription.topics.clone()).collect();
        self.led_counts.clear();
        self.phase = Phase::Syncing(assignor, Vec::new());
        if response.leader == response.member_id {
            if response.skip_assignment {
                members.clear();
            }
            self.phase = Phase::Assigning(assignor, members);
            member.look_up_at(now);
        }
        Ok(())
    }

    fn on_synced(
        &mut self,
        member: &mut Member,
        response: &SyncGroupResponse,
    ) -> Result<(), Refusal> {
        let owned = decode_assignment(&response.assignment).map_err(|error| {
            let message = format!("cannot decode the assignment from the group's leader: {error}");
            (ErrorCode::InconsistentGroupProtocol, Some(message))
        })?;
        let is_wanted = |topic| member.is_hosted || self.subscribed.contains(topic);
        let mut assigned = BTreeSet::new();
        for (topic, partitions) in owned.iter().filter(|(topic, _)| is_wanted(topic)) {
            assigned.extend(
                partitions
                    .iter()
                    .map(|&partition| TopicPartition { topic: topic.clone(), partition }),
            );
        }
        // A static member that comes back with other topics gets its old assignment first.
        let is_outdated = owned.iter().any(|(topic, _)| !is_wanted(topic));
        self.memory = Memory { owned, generation: member.epoch.map(GenerationId) };
        member.revoke(member.owned.difference(&assigned).cloned().collect());
        if member.is_hosted {
            self.awaited = assigned;
        } else {
            member.take_up(assigned);
        }
        self.phase = Phase::Stable { must_join: member.is_revoking() || is_outdated };
        Ok(())
    }

    pub(super) fn on_topics(&mut self, member: &mut Member, now: Moment) {
        let known =
            member.catalog.iter().flatten().filter(|(name, _)| self.led_topics.contains(*name));
        let counts: BTreeMap<_, _> =
            known.map(|(name, topic)| (name.clone(), topic.partition_count)).collect();
        let is_missing = counts.len() < self.led_topics.len();
        match &mut self.phase {
            Phase::Assigning(assignor, members) => {
                self.phase = Phase::Syncing(*assignor, assignor.assignments(members, &counts));
                self.led_counts = counts;
            }
            Phase::Stable { must_join } => {
                *must_join |= counts != self.led_counts
                    || subscribed(member).as_ref() != Some(&self.subscribed);
                if let (Some(catalog), false) = (&member.catalog, member.is_revoking()) {
                    let known = self.awaited.extract_if(.., |one| catalog.contains_key(&one.topic));
                    let known: Vec<_> = known.collect();
                    member.take_up(known);
                }
            }
            Phase::Joining | Phase::Syncing(..) => {}
        }
        let age_ms =
            member.terms.topics_age_ms.min(if is_missing { MISSING_TOPIC_MS } else { u64::MAX });
        member.look_up_at(now.saturating_add_ms(age_ms.max(member.terms.retry_ms)));
    }

    pub(super) fn led_topics(&self) -> &BTreeSet<TopicName> {
        &self.led_topics
    }

    pub(super) fn led_counts(&self) -> &BTreeMap<TopicName, i32> {
        &self.led_counts
    }

    /// The topics that it leads or waits for. A topic may come more than once.
    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.led_topics.iter().chain(self.awaited.iter().map(|one| &one.topic))
    }

    /// Leaves the assignment to the caller: the next SyncGroup comes without one.
    pub(super) fn take_members(&mut self) -> Option<(Assignor, Vec<classic::Member>)> {
        let Phase::Assigning(assignor, members) = &mut self.phase else { return None };
        Some((*assignor, std::mem::take(members)))
    }

    pub(super) fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Stable { must_join: false })
    }
}

pub(super) fn goodbye(member: &Member) -> Call {
    let leaving =
        MemberIdentity { member_id: member.member_id(), group_instance_id: None, reason: None };
    Call::Leave(LeaveGroupRequest {
        group_id: member.group_id(),
        members: vec![leaving],
        ..Default::default()
    })
}

/// `None` while a pattern waits for the list of topics. Internal topics match no pattern, as with Kafka's consumers.
fn subscribed(member: &Member) -> Option<BTreeSet<TopicName>> {
    match &member.terms.subscription {
        Subscription::Topics(topics) => Some(topics.clone()),
        Subscription::Matching(_, pattern) => {
            let topics = member.catalog.as_ref()?.iter();
            let matching =
                topics.filter(|(name, topic)| !topic.is_internal && pattern.matches(name));
            Some(matching.map(|(name, _)| name.clone()).collect())
        }
    }
}
