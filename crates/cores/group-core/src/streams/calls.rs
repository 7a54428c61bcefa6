//! Routes the requests and records of streams groups, and creates such groups.

use std::collections::BTreeSet;

use thalweg_types::{ErrorCode, GroupId};

use super::heartbeat::check_request;
use super::{Answer, Described, Group, Heartbeat};
use crate::Refusal;
use crate::groups::{AnyGroup, Groups};
use crate::record::StreamsRecord;
use crate::request::Client;
use crate::step::Step;

impl Groups {
    pub(crate) fn streams_heartbeat(
        &mut self,
        request: &Heartbeat,
        client: &Client,
        step: &mut Step<'_>,
    ) -> Result<Answer, Refusal> {
        check_request(request, step.config.records_bytes_max)?;
        let (id, joins) = (&request.group, request.member_epoch.0 == 0);
        match self.groups.get_mut(id) {
            Some(AnyGroup::Streams(group)) => group.heartbeat(request, client, step),
            other if joins && other.as_deref().is_none_or(AnyGroup::may_change_type) => self
                .create(id, step, |step| {
                    let mut group = Group::new(id.clone());
                    let answer = group.heartbeat(request, client, step)?;
                    Ok((AnyGroup::Streams(group), answer))
                }),
            Some(AnyGroup::Classic(_) | AnyGroup::Consumer(_)) if joins => {
                let message = format!(
                    "group {id:?} has members of another protocol: stop them all, and wait until \
                     the group is empty"
                );
                Err(Refusal::new(ErrorCode::GroupIdNotFound, message))
            }
            // The group was deleted while this member was cut off. Kafka's clients rejoin on this code, and give up on GROUP_ID_NOT_FOUND.
            None if request.member_epoch.0 > 0 => {
                Err(Refusal::new(ErrorCode::UnknownMemberId, not_found(id).message))
            }
            _ => Err(not_found(id)),
        }
    }

    /// Describes each group once, even if it is named twice.
    pub(crate) fn streams_describe(
        &self,
        ids: &[GroupId],
        step: &Step<'_>,
    ) -> Vec<(GroupId, Result<Described, Refusal>)> {
        let limit = step.config.call_items_max;
        let describe = |id: &GroupId| match self.groups.get(id) {
            _ if ids.len() > limit => {
                let message = format!("a request describes at most {limit} groups");
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            }
            Some(AnyGroup::Streams(group)) => Ok(group.describe(step.topics)),
            _ => Err(not_found(id)),
        };
        BTreeSet::from_iter(ids).into_iter().map(|id| (id.clone(), describe(id))).collect()
    }

    pub(crate) fn replay_streams(&mut self, id: GroupId, record: &StreamsRecord) {
        match self.groups.get_mut(&id) {
            Some(AnyGroup::Streams(_)) if *record == StreamsRecord::Group(None) => {
                self.groups.remove(&id);
            }
            Some(AnyGroup::Streams(group)) => group.apply(record),
            _ if record.is_tombstone() => {}
            _ => {
                let mut group = Group::new(id.clone());
                group.apply(record);
                self.groups.insert(id, AnyGroup::Streams(group));
            }
        }
    }
}

fn not_found(id: &GroupId) -> Refusal {
    let message = format!("group {id:?} does not exist or is not a streams group");
    Refusal::new(ErrorCode::GroupIdNotFound, message)
}
