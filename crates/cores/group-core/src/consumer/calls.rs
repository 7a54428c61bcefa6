//! Routes the consumer protocol's requests and records to their groups, and creates and removes such groups.

use std::collections::BTreeSet;

use thalweg_types::{ErrorCode, GroupId, Uuid};

use super::group::Group;
use super::request::check_request;
use crate::Refusal;
use crate::groups::{AnyGroup, Groups};
use crate::record::Record;
use crate::request::{Client, ConsumerHeartbeat};
use crate::response::{ConsumerHeartbeatAnswer, DescribedConsumerGroup};
use crate::step::Step;

impl Groups {
    pub(crate) fn consumer_heartbeat(
        &mut self,
        request: &ConsumerHeartbeat,
        client: &Client,
        fresh: Uuid,
        step: &mut Step<'_>,
    ) -> ConsumerHeartbeatAnswer {
        let decided = self.decide_heartbeat(request, client, fresh, step);
        decided.unwrap_or_else(|refusal| {
            ConsumerHeartbeatAnswer::refused(refusal.error, Some(refusal.message))
        })
    }

    fn decide_heartbeat(
        &mut self,
        request: &ConsumerHeartbeat,
        client: &Client,
        fresh: Uuid,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatAnswer, Refusal> {
        // The member's record must hold the topic names, their lengths and the member's ids.
        check_request(request, step.config.records_bytes_max / 2)?;
        let joins = request.member_epoch.0 == 0;
        match self.groups.get_mut(&request.group) {
            Some(AnyGroup::Consumer(group)) => {
                let answer = group.heartbeat(request, client, fresh, step)?;
                self.downgrade_if_classic(&request.group, step);
                Ok(answer)
            }
            Some(AnyGroup::Classic(_)) if joins => self.upgrade(request, client, fresh, step),
            other if joins && other.as_deref().is_none_or(AnyGroup::may_change_type) => self
                .create(&request.group, step, |step| {
                    let mut group = Group::new(request.group.clone());
                    let answer = group.heartbeat(request, client, fresh, step)?;
                    Ok((AnyGroup::Consumer(group), answer))
                }),
            _ => Err(not_found(&request.group)),
        }
    }

    /// Describes each group once, even if it is named twice.
    pub(crate) fn consumer_describe(
        &self,
        groups: &[GroupId],
        step: &Step<'_>,
    ) -> Vec<DescribedConsumerGroup> {
        if groups.len() > step.config.call_items_max {
            let refused = |id| DescribedConsumerGroup::refused(id, ErrorCode::InvalidRequest);
            return groups.iter().map(refused).collect();
        }
        let describe = |id: &GroupId| match self.groups.get(id) {
            Some(AnyGroup::Consumer(group)) => group.describe(step.config, step.topics),
            _ => {
                let Refusal { error, message } = not_found(id);
                let error_message = Some(message);
                DescribedConsumerGroup {
                    error_message,
                    ..DescribedConsumerGroup::refused(id, error)
                }
            }
        };
        let groups: BTreeSet<&GroupId> = groups.iter().collect();
        groups.into_iter().map(describe).collect()
    }

    pub(crate) fn replay_consumer(&mut self, record: &Record) {
        let Some(id) = record.group() else { return };
        let is_removal = match record {
            Record::ConsumerGroup(_, value) => value.is_none(),
            Record::ConsumerTopics(_, value) => value.is_none(),
            Record::ConsumerMember(_, value) => value.is_none(),
            Record::TargetEpoch(_, value) => value.is_none(),
            Record::Target(_, value) => value.is_none(),
            Record::CurrentAssignment(_, value) => value.is_none(),
            Record::RegularExpression(_, value) => value.is_none(),
            Record::Offset(..)
            | Record::Group(..)
            | Record::PendingOffset(..)
            | Record::Share(..)
            | Record::Streams(..)
            | Record::FirstUse(..)
            | Record::MarkerAuthor(..) => return,
        };
        if let Some(AnyGroup::Consumer(group)) = self.groups.get_mut(id) {
            group.apply(record);
            if matches!(record, Record::ConsumerGroup(_, None)) {
                self.groups.remove(id);
            }
        } else if !is_removal {
            let mut group = Group::new(id.clone());
            group.apply(record);
            self.groups.insert(id.clone(), AnyGroup::Consumer(group));
        }
    }
}

pub(super) fn not_found(group: &GroupId) -> Refusal {
    let message = format!("group {group:?} does not exist or does not use the consumer protocol");
    Refusal::new(ErrorCode::GroupIdNotFound, message)
}
