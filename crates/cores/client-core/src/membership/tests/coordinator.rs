//! A naive coordinator of both protocols, for one topic.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::consumer_group_heartbeat::{
    AssignedTopicPartitions, Assignment,
};
use thalweg_kafka_codec::messages::join_group::JoinGroupResponseMember;
use thalweg_types::Uuid;

use super::super::*;

const TOPIC_ID: TopicId = TopicId(Uuid::from_bytes([7; 16]));

/// A member's number, and its call.
pub(super) type Asker = (usize, Token);

#[derive(Default)]
pub(super) struct Coordinator {
    pub(super) partition_count: i32,
    pub(super) is_classic_only: bool,
    pub(super) answers: Vec<(Asker, Answer)>,
    /// Of the consumer protocol: what each member was last told, and what it may own.
    holders: BTreeMap<usize, (BTreeSet<i32>, BTreeSet<i32>)>,
    /// Of the classic protocol: each member's id, and its JoinGroup while that waits.
    members: BTreeMap<usize, (KafkaString, Option<(Token, JoinGroupRequest)>)>,
    generation: i32,
    is_rebalancing: bool,
    assignments: Option<BTreeMap<String, Bytes>>,
    syncing: Vec<(Asker, SyncGroupRequest)>,
}

impl Coordinator {
    pub(super) fn knows(&self, member: usize) -> bool {
        self.holders.contains_key(&member) || self.members.contains_key(&member)
    }

    pub(super) fn expel(&mut self, member: usize) {
        self.holders.remove(&member);
        if let Some((_, waiting)) = self.members.remove(&member) {
            self.answers.extend(waiting.map(|(token, _)| ((member, token), Answer::Lost)));
            self.rebalance();
        }
    }

    pub(super) fn call(&mut self, asker: Asker, call: Call) {
        let member = asker.0;
        let answer = match call {
            Call::Topics(_) => {
                let partition_count = self.partition_count;
                let topic = Listed { id: TOPIC_ID, partition_count, is_internal: false };
                // No pattern may match it, whatever its name.
                let internal = Listed { id: TopicId::ZERO, is_internal: true, ..topic };
                let named = |(name, topic)| (TopicName::new(name).unwrap(), topic);
                Answer::Topics([("t", topic), ("trail", internal)].map(named).into())
            }
            Call::ConsumerHeartbeat(_) if self.is_classic_only => Answer::Unsupported,
            Call::ConsumerHeartbeat(request) => {
                Answer::ConsumerHeartbeat(self.heartbeat(member, request))
            }
            Call::Join(request) => return self.join(asker, request),
            Call::Sync(request) => return self.sync(asker, request),
            Call::Heartbeat(request) => {
                let error_code =
                    self.check(member, &request.member_id, request.generation_id).code();
                Answer::Heartbeat(HeartbeatResponse { error_code, ..Default::default() })
            }
            Call::Leave(_) => {
                self.expel(member);
                Answer::Leave(LeaveGroupResponse::default())
            }
        };
        self.answers.push((asker, answer));
    }

    /// Believes every report at once, as Kafka does.
    fn heartbeat(
        &mut self,
        member: usize,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let mut response = ConsumerGroupHeartbeatResponse {
            member_epoch: 1,
            heartbeat_interval_ms: 100,
            ..Default::default()
        };
        let is_full = request.rebalance_timeout_ms >= 0;
        match request.member_epoch {
            0 => {
                assert!(is_full && request.topic_partitions == Some(Vec::new()));
                self.holders.insert(member, Default::default());
            }
            ..0 => self.expel(member),
            _ => {}
        }
        let Some((told, mut held)) = self.holders.get(&member).cloned() else {
            response.error_code = ErrorCode::UnknownMemberId.code();
            return response;
        };
        if let Some(topics) = request.topic_partitions {
            held = topics.into_iter().flat_map(|topic| topic.partitions).collect();
        }
        let place = self.holders.range(..member).count();
        let is_free = |partition: &i32| {
            self.holders
                .iter()
                .all(|(other, (_, held))| *other == member || !held.contains(partition))
        };
        let target = (0..self.partition_count).skip(place).step_by(self.holders.len());
        let assigned: BTreeSet<i32> = target.filter(is_free).collect();
        if is_full || assigned != told {
            let partitions = assigned.iter().copied().collect();
            let topic_partitions =
                vec![AssignedTopicPartitions { topic_id: TOPIC_ID.0, partitions }];
            response.assignment = Some(Assignment { topic_partitions });
        }
        held.extend(&assigned);
        self.holders.insert(member, (assigned, held));
        response
    }

    fn check(&self, member: usize, id: &KafkaString, generation: i32) -> ErrorCode {
        match self.members.get(&member) {
            Some((known, _)) if known != id => ErrorCode::UnknownMemberId,
            None => ErrorCode::UnknownMemberId,
            Some(_) if generation != self.generation => ErrorCode::IllegalGeneration,
            Some(_) if self.is_rebalancing => ErrorCode::RebalanceInProgress,
            Some(_) => ErrorCode::None,
        }
    }

    fn join(&mut self, (member, token): Asker, request: JoinGroupRequest) {
        let mut refusal = JoinGroupResponse::default();
        if request.member_id.is_empty() {
            refusal.member_id = format!("{member}-{token:?}").into();
            refusal.error_code = ErrorCode::MemberIdRequired.code();
            self.members.insert(member, (refusal.member_id.clone(), None));
        } else if let Some((_, waiting)) = self.members.get_mut(&member) {
            *waiting = Some((token, request));
            return self.rebalance();
        } else {
            refusal.error_code = ErrorCode::UnknownMemberId.code();
        }
        self.answers.push(((member, token), Answer::Join(refusal)));
    }

    fn rebalance(&mut self) {
        self.is_rebalancing = true;
        self.answer_syncs();
        if self.members.is_empty() || self.members.values().any(|(_, waiting)| waiting.is_none()) {
            return;
        }
        (self.generation, self.is_rebalancing, self.assignments) =
            (self.generation + 1, false, None);
        let joins: Vec<_> =
            self.members.iter_mut().map(|(member, one)| (*member, one.1.take().unwrap())).collect();
        let mut members: Vec<_> = joins
            .iter()
            .map(|(_, (_, join))| JoinGroupResponseMember {
                member_id: join.member_id.clone(),
                group_instance_id: None,
                metadata: join.protocols[0].metadata.clone(),
            })
            .collect();
        let leader = members[0].member_id.clone();
        for (member, (token, join)) in joins {
            let response = JoinGroupResponse {
                generation_id: self.generation,
                protocol_name: Some(join.protocols[0].name.clone()),
                leader: leader.clone(),
                member_id: join.member_id,
                members: std::mem::take(&mut members),
                ..Default::default()
            };
            self.answers.push(((member, token), Answer::Join(response)));
        }
    }

    fn sync(&mut self, asker: Asker, request: SyncGroupRequest) {
        let is_valid =
            self.check(asker.0, &request.member_id, request.generation_id) == ErrorCode::None;
        if is_valid && !request.assignments.is_empty() {
            let shares = request
                .assignments
                .iter()
                .map(|one| (one.member_id.to_string(), one.assignment.clone()));
            self.assignments = Some(shares.collect());
        }
        self.syncing.push((asker, request));
        self.answer_syncs();
    }

    fn answer_syncs(&mut self) {
        for (asker, request) in std::mem::take(&mut self.syncing) {
            let code = self.check(asker.0, &request.member_id, request.generation_id);
            if code == ErrorCode::None && self.assignments.is_none() {
                self.syncing.push((asker, request));
                continue;
            }
            let share =
                self.assignments.as_ref().and_then(|all| all.get(request.member_id.as_str()));
            let assignment = share.cloned().unwrap_or_default();
            let response =
                SyncGroupResponse { error_code: code.code(), assignment, ..Default::default() };
            self.answers.push((asker, Answer::Sync(response)));
        }
    }
}
