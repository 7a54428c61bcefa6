//! Routes the requests and records of share groups, and creates such groups.

use std::collections::BTreeSet;

use thalweg_types::{ErrorCode, GroupId, Uuid};

use super::members::check_heartbeat;
use super::{Group, Request, Response};
use crate::Refusal;
use crate::config::ID_BYTES_MAX;
use crate::groups::{AnyGroup, Groups};
use crate::record::ShareRecord;
use crate::request::Client;
use crate::response::DescribedConsumerGroup;
use crate::step::Step;

impl Groups {
    pub(crate) fn share_call(
        &mut self,
        id: &GroupId,
        request: Request,
        client: &Client,
        fresh: Uuid,
        step: &mut Step<'_>,
    ) -> Result<Response, Refusal> {
        let creates = match &request {
            Request::Heartbeat(heartbeat) => {
                check_heartbeat(heartbeat, step.config.records_bytes_max / 2)?;
                heartbeat.member_epoch.0 == 0
            }
            Request::Load { must_exist, .. } => !must_exist,
            Request::AlterOffsets(_) => true,
            Request::Read(_)
            | Request::Store(_)
            | Request::DescribeOffsets
            | Request::DeleteOffsets(_) => false,
        };
        if creates && !self.groups.contains(id) && !self.offsets.has(id) {
            self.create_share_group(id, step)?;
        }
        let Some(AnyGroup::Share(group)) = self.groups.get_mut(id) else {
            return match request {
                Request::Store(stores) => {
                    Ok(Response::Codes(vec![ErrorCode::GroupIdNotFound; stores.len()]))
                }
                Request::DescribeOffsets => Ok(Response::Offsets(Vec::new())),
                _ => Err(self.no_share_group(id)),
            };
        };
        match request {
            Request::Heartbeat(heartbeat) => {
                group.heartbeat(heartbeat, client, step).map(Response::Heartbeat)
            }
            Request::Load { at, must_exist: true, .. } if !group.has_position(at) => Err(
                Refusal::new(ErrorCode::GroupIdNotFound, "the group has not read the partition"),
            ),
            Request::Load { at, leader_epoch, .. } => group.load(at, leader_epoch, fresh, step),
            Request::Read(at) => Ok(group.read(at)),
            Request::Store(stores) => Ok(Response::Codes(
                stores.into_iter().map(|store| group.store(store, step)).collect(),
            )),
            Request::DescribeOffsets => Ok(Response::Offsets(group.positions(step.topics))),
            Request::AlterOffsets(_) | Request::DeleteOffsets(_) if group.member_count() > 0 => {
                Err(Refusal::new(
                    ErrorCode::NonEmptyGroup,
                    format!("group {id:?} has members: stop them first"),
                ))
            }
            Request::AlterOffsets(frontiers) => {
                frontiers
                    .iter()
                    .for_each(|(at, frontier)| group.reset(*at, *frontier, fresh, step));
                Ok(Response::Codes(vec![ErrorCode::None; frontiers.len()]))
            }
            Request::DeleteOffsets(topics) => {
                let deleted = topics.into_iter().map(|topic| {
                    let was_known = group.forget_name(topic, step);
                    match group.remove_share_partitions(step, |at, _| at.topic_id == topic) {
                        0 if !was_known => ErrorCode::UnknownTopicOrPartition,
                        _ => ErrorCode::None,
                    }
                });
                Ok(Response::Codes(deleted.collect()))
            }
        }
    }

    /// Describes each group once, even if it is named twice.
    pub(crate) fn share_describe(
        &self,
        ids: &[GroupId],
        step: &Step<'_>,
    ) -> Vec<DescribedConsumerGroup> {
        if ids.len() > step.config.call_items_max {
            return ids
                .iter()
                .map(|id| DescribedConsumerGroup::refused(id, ErrorCode::InvalidRequest))
                .collect();
        }
        let describe = |id| match self.groups.get(id) {
            Some(AnyGroup::Share(group)) => group.describe(step.topics),
            _ => {
                let Refusal { error, message } = self.no_share_group(id);
                DescribedConsumerGroup {
                    error_message: Some(message),
                    ..DescribedConsumerGroup::refused(id, error)
                }
            }
        };
        ids.iter().collect::<BTreeSet<_>>().into_iter().map(describe).collect()
    }

    /// After a compaction, any of a group's records may come first.
    pub(crate) fn replay_share(&mut self, id: GroupId, record: ShareRecord) {
        match self.groups.get_mut(&id) {
            Some(AnyGroup::Share(_)) if record == ShareRecord::Group(None) => {
                drop(self.groups.remove(&id))
            }
            Some(AnyGroup::Share(group)) => group.apply(record),
            _ if record.is_tombstone() => {}
            _ => {
                let mut group = Group::new(id.clone());
                group.apply(record);
                self.groups.insert(id, AnyGroup::Share(group));
            }
        }
    }

    fn create_share_group(&mut self, id: &GroupId, step: &mut Step<'_>) -> Result<(), Refusal> {
        if id.as_str().len() > ID_BYTES_MAX {
            return Err(Refusal::new(
                ErrorCode::InvalidGroupId,
                format!("a group id has at most {ID_BYTES_MAX} bytes"),
            ));
        }
        if self.groups.len() >= step.config.groups_max {
            let message = "cannot create the group: its __consumer_offsets partition has the maximum number of groups";
            return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message));
        }
        let mut group = Group::new(id.clone());
        group.raise_epoch(0, step);
        self.groups.insert(id.clone(), AnyGroup::Share(group));
        Ok(())
    }

    fn no_share_group(&self, id: &GroupId) -> Refusal {
        // Kafka's words: its tools and tests look for them.
        let what = if self.groups.contains(id) || self.offsets.has(id) {
            "is not a share group"
        } else {
            "not found"
        };
        Refusal::new(ErrorCode::GroupIdNotFound, format!("Group {id} {what}."))
    }
}
