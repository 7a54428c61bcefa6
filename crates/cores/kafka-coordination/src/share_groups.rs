//! Members and offsets of share groups (KIP-932).

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_group_core::response::{DescribedConsumerGroup, DescribedConsumerMember};
use thalweg_group_core::share::{self, Position};
use thalweg_group_core::{Refusal, Request, Response};
use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, alter_share_group_offsets as alter,
    delete_share_group_offsets as delete, describe_share_group_offsets as offsets,
    share_group_describe as describe, share_group_heartbeat as heartbeat,
};
use thalweg_types::{
    ErrorCode, MemberEpoch, Offset, PartitionIndex, TopicIdPartition, TopicName, TopicPartition,
};

use crate::administration::{groups, in_order};
use crate::{Cores, To, text};

/// The first version of DescribeShareGroupOffsets with the lag (KIP-1226).
const LAG_SINCE: i16 = 1;

impl<C: Cores> To<'_, C> {
    pub(crate) async fn share_heartbeat(
        self,
        request: ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        // No topic can have an invalid name, so leaving it out changes no assignment. A member must join with some name, though.
        let valid = |names: Vec<KafkaString>| {
            names.iter().filter_map(|name| TopicName::new(name.as_str()).ok()).collect()
        };
        let asked = share::Heartbeat {
            member: text(&request.member_id).into(),
            member_epoch: MemberEpoch(request.member_epoch),
            rack: request.rack_id.as_ref().map(text),
            subscribed_names: request
                .subscribed_topic_names
                .filter(|names| request.member_epoch != 0 || !names.is_empty())
                .map(valid),
        };
        match self.ask_share(&request.group_id, share::Request::Heartbeat(asked)).await {
            Ok(share::Response::Heartbeat(answer)) => ShareGroupHeartbeatResponse {
                error_code: answer.error.code(),
                member_id: answer.member.map(|id| id.shared().into()),
                member_epoch: answer.member_epoch.0,
                heartbeat_interval_ms: answer.heartbeat_interval_ms,
                assignment: answer.assignment.map(|topics| {
                    let topics =
                        topics.into_iter().map(|(id, partitions)| heartbeat::TopicPartitions {
                            topic_id: id.0,
                            partitions: indexes(partitions),
                        });
                    heartbeat::Assignment { topic_partitions: topics.collect() }
                }),
                ..Default::default()
            },
            other => {
                let (error_code, error_message) = refusal(other);
                ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
            }
        }
    }

    pub(crate) async fn describe_share(
        self,
        request: ShareGroupDescribeRequest,
    ) -> ShareGroupDescribeResponse {
        let answers =
            self.cores.ask_groups(groups(&request.group_ids), Request::ShareDescribe).await;
        let described = answers.into_iter().filter_map(|answer| match answer {
            Response::ShareDescribe(groups) => Some(groups),
            _ => None,
        });
        let described = described.flatten().map(|group| {
            let operations = self.operations(request.include_authorized_operations, group.error);
            share_group(group, operations)
        });
        ShareGroupDescribeResponse {
            groups: in_order(&request.group_ids, described, |group| &group.group_id),
            ..Default::default()
        }
    }

    pub(crate) async fn describe_share_offsets(
        self,
        request: DescribeShareGroupOffsetsRequest,
    ) -> DescribeShareGroupOffsetsResponse {
        let mut groups = Vec::new();
        for asked in request.groups {
            groups.push(self.offsets_of(asked).await);
        }
        DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
    }

    pub(crate) async fn alter_share_offsets(
        self,
        request: AlterShareGroupOffsetsRequest,
    ) -> AlterShareGroupOffsetsResponse {
        let mut frontiers = Vec::new();
        let responses = request.topics.into_iter().map(|asked| {
            let topic = self.cores.topic(&asked.topic_name);
            let partitions = asked.partitions.iter().map(|asked| {
                let error = match topic
                    .filter(|topic| (0..topic.partitions).contains(&asked.partition_index))
                {
                    None => ErrorCode::UnknownTopicOrPartition,
                    Some(_) if asked.start_offset < Offset::NONE.0 => ErrorCode::InvalidRequest,
                    Some(topic) => {
                        let at = TopicIdPartition {
                            topic_id: topic.id,
                            partition: PartitionIndex(asked.partition_index),
                        };
                        frontiers.push((at, Offset(asked.start_offset)));
                        ErrorCode::None
                    }
                };
                alter::AlteredPartition {
                    partition_index: asked.partition_index,
                    error_code: error.code(),
                    error_message: None,
                }
            });
            let topic_id = topic.map(|topic| topic.id.0).unwrap_or_default();
            alter::AlteredTopic {
                partitions: partitions.collect(),
                topic_name: asked.topic_name,
                topic_id,
            }
        });
        let responses = responses.collect();
        match self.ask_share(&request.group_id, share::Request::AlterOffsets(frontiers)).await {
            Ok(share::Response::Codes(_)) => {
                AlterShareGroupOffsetsResponse { responses, ..Default::default() }
            }
            other => {
                let (error_code, error_message) = refusal(other);
                AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
            }
        }
    }

    pub(crate) async fn delete_share_offsets(
        self,
        request: DeleteShareGroupOffsetsRequest,
    ) -> DeleteShareGroupOffsetsResponse {
        let ids: Vec<_> =
            request.topics.iter().map(|asked| self.cores.topic_id(&asked.topic_name)).collect();
        let asked = share::Request::DeleteOffsets(ids.iter().flatten().copied().collect());
        let mut codes = match self.ask_share(&request.group_id, asked).await {
            Ok(share::Response::Codes(codes)) => codes.into_iter(),
            other => {
                let (error_code, error_message) = refusal(other);
                return DeleteShareGroupOffsetsResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                };
            }
        };
        let responses = request.topics.into_iter().zip(ids).map(|(asked, id)| {
            let error = id.and_then(|_| codes.next()).unwrap_or(ErrorCode::UnknownTopicOrPartition);
            let has_no_offsets = id.is_some() && error != ErrorCode::None;
            delete::DeletedTopic {
                topic_name: asked.topic_name,
                topic_id: id.map(|id| id.0).unwrap_or_default(),
                error_code: error.code(),
                error_message: has_no_offsets
                    .then(|| "the group has no offsets in this topic".into()),
            }
        });
        DeleteShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() }
    }

    pub(crate) async fn ask_share(
        self,
        group: &KafkaString,
        request: share::Request,
    ) -> Result<share::Response, Refusal> {
        if group.is_empty() {
            let is_heartbeat = matches!(request, share::Request::Heartbeat(_));
            let error =
                if is_heartbeat { ErrorCode::InvalidRequest } else { ErrorCode::InvalidGroupId };
            return Err(Refusal { error, message: "the group id must not be empty".into() });
        }
        match self.cores.ask_group(group, Request::Share(text(group).into(), request)).await {
            Response::Share(answer) => answer,
            _ => Err(Refusal { error: ErrorCode::UnknownServerError, message: String::new() }),
        }
    }

    async fn offsets_of(self, asked: offsets::AskedGroup) -> offsets::DescribedGroup {
        let positions = match self.ask_share(&asked.group_id, share::Request::DescribeOffsets).await
        {
            Ok(share::Response::Offsets(positions)) => positions,
            other => {
                let (error_code, error_message) = refusal(other);
                return offsets::DescribedGroup {
                    group_id: asked.group_id,
                    topics: Vec::new(),
                    error_code,
                    error_message,
                };
            }
        };
        let described =
            join_all(positions.iter().map(|position| self.describe_position(position))).await;
        let mut known = BTreeMap::<_, Vec<_>>::new();
        for (position, partition) in positions.iter().zip(described) {
            known.entry(position.topic.as_str()).or_default().push(partition);
        }
        let topic = |topic_name: KafkaString, partitions| offsets::DescribedTopic {
            topic_id: self.cores.topic_id(&topic_name).map(|id| id.0).unwrap_or_default(),
            topic_name,
            partitions,
        };
        let topics = match asked.topics {
            None => known
                .into_iter()
                .map(|(name, partitions)| topic(name.to_owned().into(), partitions))
                .collect(),
            Some(topics) => topics
                .into_iter()
                .map(|asked| {
                    let known = known.get(asked.topic_name.as_str()).map_or(&[][..], Vec::as_slice);
                    let partitions = asked.partitions.iter().map(|&partition_index| {
                        match known.binary_search_by_key(&partition_index, |it| it.partition_index)
                        {
                            Ok(place) => known[place].clone(),
                            Err(_) => offsets::DescribedPartition {
                                partition_index,
                                start_offset: Offset::NONE.0,
                                ..Default::default()
                            },
                        }
                    });
                    topic(asked.topic_name.clone(), partitions.collect())
                })
                .collect(),
        };
        offsets::DescribedGroup { group_id: asked.group_id, topics, ..Default::default() }
    }

    async fn describe_position(self, position: &Position) -> offsets::DescribedPartition {
        let at = TopicPartition { topic: position.topic.clone(), partition: position.at.partition };
        let end = if self.version >= LAG_SINCE { self.cores.log_end(at).await } else { None };
        offsets::DescribedPartition {
            partition_index: position.at.partition.0,
            start_offset: position.start.0,
            leader_epoch: position.leader_epoch.0.max(0),
            lag: end.map_or(-1, |end| position.unfinished + (end.0 - position.frontier.0).max(0)),
            ..Default::default()
        }
    }
}

/// The code and the message for anything but the expected response.
pub(crate) fn refusal(answer: Result<share::Response, Refusal>) -> (i16, Option<KafkaString>) {
    match answer {
        Err(Refusal { error, message }) => {
            (error.code(), (!message.is_empty()).then(|| message.into()))
        }
        Ok(_) => (ErrorCode::UnknownServerError.code(), None),
    }
}

fn share_group(
    group: DescribedConsumerGroup,
    authorized_operations: i32,
) -> describe::DescribedGroup {
    let (error, message) = if group.group.is_empty() {
        (ErrorCode::InvalidGroupId, None)
    } else {
        (group.error, group.error_message)
    };
    describe::DescribedGroup {
        error_code: error.code(),
        error_message: message.map(KafkaString::from),
        group_id: group.group.shared().into(),
        group_state: group.state.into(),
        group_epoch: group.group_epoch.0,
        assignment_epoch: group.assignment_epoch.0,
        assignor_name: group.assignor.into(),
        members: group.members.into_iter().map(share_member).collect(),
        authorized_operations,
    }
}

fn share_member(member: DescribedConsumerMember) -> describe::Member {
    let topics = member.assignment.into_iter().map(|topic| describe::TopicPartitions {
        topic_id: topic.topic_id.0,
        topic_name: KafkaString::from(&topic.topic),
        partitions: indexes(topic.partitions),
    });
    describe::Member {
        member_id: member.member.shared().into(),
        rack_id: member.rack.map(KafkaString::from),
        member_epoch: member.member_epoch.0,
        client_id: member.client_id.into(),
        client_host: member.client_host.into(),
        subscribed_topic_names: member.subscribed_names.iter().map(KafkaString::from).collect(),
        assignment: describe::Assignment { topic_partitions: topics.collect() },
    }
}

fn indexes(partitions: Vec<PartitionIndex>) -> Vec<i32> {
    partitions.into_iter().map(|partition| partition.0).collect()
}
