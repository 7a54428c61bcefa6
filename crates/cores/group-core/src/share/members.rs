//! The members of a share group. Nobody waits for another to give up a partition, so a member is in the group's epoch at once.

use std::sync::Arc;

use thalweg_types::{AssignmentEpoch, ErrorCode, MemberEpoch, MemberId, Moment, PartitionIndex};

use super::{Group, Heartbeat};
use crate::Refusal;
use crate::config::ID_BYTES_MAX;
use crate::record::{ShareMember, ShareRecord};
use crate::request::Client;
use crate::response::{
    ConsumerHeartbeatAnswer, DescribedConsumerGroup, DescribedConsumerMember, DescribedPartitions,
};
use crate::step::Step;
use crate::topics::{TopicFacts, Topics, hash_of};

/// The largest group size that Kafka can be configured to allow.
const MEMBERS_MAX: usize = 1_000;

const JOINS: MemberEpoch = MemberEpoch(0);
const LEAVES: MemberEpoch = MemberEpoch(-1);

#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) stored: ShareMember,
    session_ends: Moment,
    /// The assignment as of the member's last response, if this coordinator sent that response.
    told: Option<Vec<TopicFacts>>,
}

pub(super) fn check_heartbeat(request: &Heartbeat, names_bytes_max: usize) -> Result<(), Refusal> {
    let names = request.subscribed_names.as_deref().unwrap_or_default();
    let rack = request.rack.as_deref();
    let wrong = if request.member.is_empty() || rack == Some("") {
        "the member id and the rack id must not be empty"
    } else if request.member_epoch < LEAVES {
        "invalid member epoch"
    } else if request.member_epoch == JOINS && request.subscribed_names.is_none() {
        "a joining member must set subscribed topic names"
    } else if request.member.as_str().len().max(rack.map_or(0, str::len)) > ID_BYTES_MAX {
        "an id in the request is too long"
    } else if names.iter().map(|name| name.as_str().len() + 2).sum::<usize>() > names_bytes_max {
        "the subscribed topic names are too many"
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::InvalidRequest, wrong))
}

impl Group {
    pub(crate) fn start(&mut self, step: &mut Step<'_>) {
        let session_ends = self.session_end(step);
        self.members.values_mut().for_each(|member| member.session_ends = session_ends);
        self.handle_deadline(step);
    }

    pub(crate) fn handle_deadline(&mut self, step: &mut Step<'_>) {
        let silent =
            self.members.iter().filter(|(_, member)| member.session_ends <= step.now.moment);
        for id in silent.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove_member(id, step);
        }
        self.alarm.clear();
        self.members.values().for_each(|member| self.alarm.no_later_than(member.session_ends));
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.alarm.at()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// An earlier epoch is no reason to fence a member: it owns nothing.
    pub(super) fn heartbeat(
        &mut self,
        request: Heartbeat,
        client: &Client,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatAnswer, Refusal> {
        let Heartbeat { member: id, member_epoch, rack, subscribed_names } = request;
        self.check_member(&id, member_epoch)?;
        let mut answer = ConsumerHeartbeatAnswer {
            member: Some(id.clone()),
            member_epoch,
            ..ConsumerHeartbeatAnswer::refused(ErrorCode::None, None)
        };
        if member_epoch == LEAVES {
            self.remove_member(id, step);
            return Ok(answer);
        }
        // A member sends all fields when it joins, and after it has missed an answer.
        let is_full = subscribed_names.is_some();
        let before = self.members.get(&id).map(|member| &member.stored);
        let mut stored = before.cloned().unwrap_or_default();
        (stored.client_id, stored.client_host) = (Arc::clone(&client.id), Arc::clone(&client.host));
        stored.rack = rack.or(stored.rack);
        if let Some(mut names) = subscribed_names {
            names.sort_unstable();
            names.dedup();
            stored.subscribed_names = names;
        }
        let topics: Vec<_> = stored
            .subscribed_names
            .iter()
            .filter_map(|name| step.topics.topic(name.as_str()))
            .collect();
        if before != Some(&stored) {
            self.emit(step, ShareRecord::Member(id.clone(), Some(stored)));
            self.raise_epoch(self.current_hash(step.topics), step);
        } else if self.members[&id].told.as_ref() != Some(&topics) {
            // The first member to notice a changed topic raises the epoch for all.
            let topics_hash = self.current_hash(step.topics);
            if topics_hash != self.topics_hash {
                self.raise_epoch(topics_hash, step);
            }
        }
        let session_ends = self.session_end(step);
        self.alarm.no_later_than(session_ends);
        let member = self.members.entry(id).or_default();
        member.session_ends = session_ends;
        let is_behind = member_epoch.0 < self.epoch.0;
        if is_full || member.told.as_ref().map_or(is_behind, |told| *told != topics) {
            answer.assignment =
                Some(topics.iter().map(|topic| (topic.id, partitions(topic))).collect());
        }
        member.told = Some(topics);
        let interval_ms = step
            .topics
            .share_times(&self.id)
            .heartbeat_interval_ms
            .unwrap_or(step.config.consumer_heartbeat_interval_ms);
        answer.heartbeat_interval_ms = i32::try_from(interval_ms).unwrap_or(i32::MAX);
        Ok(ConsumerHeartbeatAnswer { member_epoch: MemberEpoch(self.epoch.0), ..answer })
    }

    pub(super) fn describe(&self, topics: &dyn Topics) -> DescribedConsumerGroup {
        let members = self.members.iter().map(|(id, Member { stored, .. })| {
            let assignment = stored.subscribed_names.iter().filter_map(|name| {
                let topic = topics.topic(name.as_str())?;
                Some(DescribedPartitions {
                    topic_id: topic.id,
                    topic: name.clone(),
                    partitions: partitions(&topic),
                })
            });
            DescribedConsumerMember {
                member: id.clone(),
                instance: None,
                rack: stored.rack.clone(),
                member_epoch: MemberEpoch(self.epoch.0),
                client_id: Arc::clone(&stored.client_id),
                client_host: Arc::clone(&stored.client_host),
                subscribed_names: stored.subscribed_names.clone(),
                subscribed_regex: None,
                assignment: assignment.collect(),
                target: Vec::new(),
                member_type: -1,
            }
        });
        DescribedConsumerGroup {
            state: self.state(),
            group_epoch: self.epoch,
            assignment_epoch: AssignmentEpoch(self.epoch.0),
            assignor: "simple".into(),
            members: members.collect(),
            ..DescribedConsumerGroup::refused(&self.id, ErrorCode::None)
        }
    }

    fn check_member(&self, id: &MemberId, epoch: MemberEpoch) -> Result<(), Refusal> {
        match (self.members.contains_key(id), epoch) {
            (false, JOINS) if self.members.len() >= MEMBERS_MAX => Err(Refusal::new(
                ErrorCode::GroupMaxSizeReached,
                format!("group is full: at most {MEMBERS_MAX} members"),
            )),
            (false, JOINS) => Ok(()),
            (false, _) => Err(Refusal::new(
                ErrorCode::UnknownMemberId,
                format!("{id:?} is not a member of group {:?}", self.id),
            )),
            (true, _) if epoch.0 > self.epoch.0 => Err(Refusal::new(
                ErrorCode::FencedMemberEpoch,
                format!("the group's epoch is {}, not {epoch}: the member must rejoin", self.epoch),
            )),
            (true, _) => Ok(()),
        }
    }

    /// Keeps the hash, because all members can expire at once. An outdated hash only costs one more epoch.
    fn remove_member(&mut self, id: MemberId, step: &mut Step<'_>) {
        self.emit(step, ShareRecord::Member(id, None));
        self.raise_epoch(self.topics_hash, step);
    }

    fn current_hash(&self, topics: &dyn Topics) -> i64 {
        let names = self.members.values().flat_map(|member| &member.stored.subscribed_names);
        hash_of(names.collect(), topics).max(1)
    }

    fn session_end(&self, step: &Step<'_>) -> Moment {
        let own = step.topics.share_times(&self.id).session_timeout_ms;
        step.now.moment.saturating_add_ms(own.unwrap_or(step.config.consumer_session_timeout_ms))
    }
}

fn partitions(topic: &TopicFacts) -> Vec<PartitionIndex> {
    (0..topic.partitions).map(PartitionIndex).collect()
}
