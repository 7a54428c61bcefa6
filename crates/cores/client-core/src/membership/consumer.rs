//! The consumer protocol (KIP-848): heartbeats out, assignments in.
//!
//! The coordinator takes a partition that a heartbeat does not report as given up. So a heartbeat reports what the member owns, and also
//! everything it has accepted and may still take up, such as a partition of a topic whose name it does not know yet. A hosted member
//! reports only what it owns.

use std::collections::BTreeMap;

use thalweg_kafka_codec::messages::consumer_group_heartbeat::OwnedTopicPartitions;
use thalweg_kafka_codec::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use thalweg_types::{ErrorCode, Moment, PartitionIndex, TopicId, TopicName, TopicPartition};

use super::member::{Member, Refusal};
use super::{Answer, Call, Subscription};
use crate::PartitionSet;
use crate::wire::clamped;

/// Epochs that stand for something else.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;
const LEAVES_FOR_A_WHILE: i32 = -2;

#[derive(Debug, Default)]
pub(super) struct Rules {
    /// The last assignment from the coordinator.
    target: PartitionSet,
    /// The id under which each owned partition was assigned. A topic that is created again has another.
    ids: BTreeMap<TopicPartition, TopicId>,
    /// The owned partitions that the coordinator has received. With `None`, as after a lost answer, the next heartbeat has all fields.
    reported: Option<PartitionSet>,
    /// The last heartbeat failed, so the next one waits until it is due, even if the owned partitions change.
    is_backing_off: bool,
}

impl Rules {
    pub(super) fn poll_call(&mut self, member: &mut Member, now: Moment) -> Option<Call> {
        self.reconcile(member, now);
        let owned = self.ids.iter().map(|(partition, id)| (*id, partition.partition));
        let owned: PartitionSet = owned.collect();
        let owned = if member.is_hosted { owned } else { self.target.union(&owned) };
        let has_news = self.reported.as_ref() != Some(&owned);
        if now < member.due && (self.is_backing_off || !has_news) {
            return None;
        }
        let mut request = ConsumerGroupHeartbeatRequest {
            member_epoch: member.epoch.unwrap_or(JOINS),
            topic_partitions: has_news.then(|| listed(&owned)),
            ..naming(member)
        };
        if self.reported.replace(owned).is_none() {
            let terms = &member.terms;
            request.rebalance_timeout_ms = clamped(terms.rebalance_timeout_ms);
            request.rack_id = terms.rack.as_deref().map(Into::into);
            request.server_assignor = terms.remote_assignor.as_deref().map(Into::into);
            let names = request.subscribed_topic_names.insert(Vec::new());
            match &terms.subscription {
                Subscription::Topics(topics) => names.extend(topics.iter().map(Into::into)),
                Subscription::Matching(text, _) => {
                    request.subscribed_topic_regex = Some(text.as_str().into())
                }
            }
        }
        Some(Call::ConsumerHeartbeat(request))
    }

    pub(super) fn on_answer(
        &mut self,
        member: &mut Member,
        answer: &Answer,
        now: Moment,
    ) -> Result<(), Refusal> {
        match (answer.code(), answer) {
            (ErrorCode::None, Answer::ConsumerHeartbeat(response)) => {
                self.accept(member, response, now);
                return Ok(());
            }
            (ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId, _) => {
                member.lose();
                *self = Self::default();
            }
            (code, _) if code.is_retriable() => self.reported = None,
            (code, Answer::ConsumerHeartbeat(response)) => {
                return Err((code, response.error_message.as_deref().map(str::to_owned)));
            }
            (code, _) => return Err((code, None)),
        }
        self.is_backing_off = true;
        member.retry_later(now);
        Ok(())
    }

    fn accept(
        &mut self,
        member: &mut Member,
        response: &ConsumerGroupHeartbeatResponse,
        now: Moment,
    ) {
        self.is_backing_off = false;
        member.epoch = Some(response.member_epoch);
        let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
        member.due = now.saturating_add_ms(interval_ms.max(1));
        if let Some(assignment) = &response.assignment {
            self.target = PartitionSet::EMPTY;
            for topic in &assignment.topic_partitions {
                let partitions = topic.partitions.iter().copied().map(PartitionIndex);
                self.target.extend_topic(TopicId(topic.topic_id), partitions);
            }
        }
    }

    pub(super) fn on_topics(&mut self, member: &mut Member, now: Moment) {
        self.reconcile(member, now.saturating_add_ms(member.terms.retry_ms));
    }

    /// The topics of the last assignment.
    pub(super) fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.target.topics().map(|(id, _)| id)
    }

    /// One step towards the target: first gives up, then takes up. Unknown topics are looked up at `lookup_due`.
    fn reconcile(&mut self, member: &mut Member, lookup_due: Moment) {
        self.ids.retain(|partition, _| member.owned.contains(partition));
        if member.is_revoking() {
            return;
        }
        let surplus =
            self.ids.iter().filter(|(one, id)| !self.target.contains(**id, one.partition));
        member.revoke(surplus.map(|(partition, _)| partition.clone()).collect());
        if member.is_revoking() || self.ids.len() == self.target.len() {
            return;
        }
        let names: BTreeMap<TopicId, &TopicName> =
            member.catalog.iter().flatten().map(|(name, topic)| (topic.id, name)).collect();
        for (id, partition) in self.target.iter() {
            if let Some(name) = names.get(&id) {
                self.ids.entry(TopicPartition { topic: (*name).clone(), partition }).or_insert(id);
            }
        }
        member.take_up(self.ids.keys().cloned());
        if self.ids.len() < self.target.len() && !member.is_looking_up() {
            member.look_up_at(lookup_due);
        }
    }
}

pub(super) fn goodbye(member: &Member) -> Call {
    let member_epoch = if member.terms.instance.is_some() { LEAVES_FOR_A_WHILE } else { LEAVES };
    Call::ConsumerHeartbeat(ConsumerGroupHeartbeatRequest { member_epoch, ..naming(member) })
}

fn naming(member: &Member) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: member.group_id(),
        member_id: member.member_id(),
        instance_id: member.instance_id(),
        ..Default::default()
    }
}

fn listed(partitions: &PartitionSet) -> Vec<OwnedTopicPartitions> {
    let topic = |(id, partitions): (TopicId, &[PartitionIndex])| OwnedTopicPartitions {
        topic_id: id.0,
        partitions: partitions.iter().map(|partition| partition.0).collect(),
    };
    partitions.topics().map(topic).collect()
}
