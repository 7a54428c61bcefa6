//! Listing, describing and deleting groups of both protocols.

use thalweg_client_core::embedded::decode_assignment;
use thalweg_kafka_codec::messages::leave_group::MemberIdentity;
use thalweg_kafka_codec::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, LeaveGroupRequest,
    ListGroupsRequest, consumer_group_describe as consumer, describe_groups as classic,
};
use thalweg_types::{ErrorCode, TopicPartition};

use super::items::{check, check_code, names, partitions, text, wire_names};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::{Error, ErrorKind};

/// The `protocol_type` of groups that read topics.
const CONSUMERS: &str = "consumer";

/// The protocol that a group's members speak.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupType {
    /// JoinGroup and SyncGroup.
    Classic,
    /// The consumer protocol (KIP-848).
    Consumer,
    /// A share group (KIP-932).
    Share,
    /// A type that this release does not know.
    Other,
    /// A streams group (KIP-1071).
    Streams,
}

/// One line of the list of groups.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupListing {
    /// The group's id.
    pub id: String,
    /// Its protocol.
    pub group_type: GroupType,
    /// Its state in Kafka's spelling, such as `Stable` or `Empty`. Empty text before Kafka 2.6.
    pub state: String,
}

/// A group with its members.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// Its protocol.
    pub group_type: GroupType,
    /// Its state in Kafka's spelling, such as `Stable` or `Empty`.
    pub state: String,
    /// The name of its assignor. It may be empty while there are no members.
    pub assignor: String,
    /// Its members.
    pub members: Vec<MemberDescription>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDescription {
    /// Its member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// The address that it connects from.
    pub host: String,
    /// The partitions that it owns. Empty for members that are not consumers, such as those of Kafka Connect.
    pub assignment: Vec<TopicPartition>,
}

impl Admin {
    /// All groups that the user may see, by id. It fails unless every node answers.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, Error> {
        let listed = self.of_all_nodes(ListGroupsRequest::default, |response| {
            check_code(response.error_code)?;
            let groups = response.groups.into_iter().map(|group| GroupListing {
                id: group.group_id.to_string(),
                group_type: match group.group_type.to_ascii_lowercase().as_str() {
                    "" | "classic" => GroupType::Classic,
                    "consumer" => GroupType::Consumer,
                    "share" => GroupType::Share,
                    "streams" => GroupType::Streams,
                    _ => GroupType::Other,
                },
                state: group.group_state.to_string(),
            });
            Ok(groups.collect())
        });
        // Two nodes list a group while it moves, and every gateway may list all.
        let mut groups = listed.await?;
        groups.sort_by(|one, other| one.id.cmp(&other.id));
        groups.dedup_by(|one, other| one.id == other.id);
        Ok(groups)
    }

    /// Describes classic groups and groups of the consumer protocol. A missing one fails with the code `GroupIdNotFound`.
    pub async fn describe_groups(&self, groups: &[&str]) -> Results<String, GroupDescription> {
        let mut results = self.describe_consumer_groups(names(groups)).await;
        let may_be_classic = |error: &Error| {
            error.kind == ErrorKind::Unsupported || error.code == Some(ErrorCode::GroupIdNotFound)
        };
        let rest = results.iter().filter(|(_, result)| result.as_ref().is_err_and(may_be_classic));
        let rest = rest.map(|(id, _)| (id.clone(), ())).collect();
        results.0.extend(self.describe_classic_groups(rest).await);
        results
    }

    async fn describe_consumer_groups(
        &self,
        groups: Vec<(String, ())>,
    ) -> Results<String, GroupDescription> {
        self.each(
            Effect::Read,
            groups,
            |id| Target::Group(id.clone()),
            |ids, _| ConsumerGroupDescribeRequest {
                group_ids: wire_names(ids),
                ..Default::default()
            },
            |response, _| {
                Ok(response
                    .groups
                    .into_iter()
                    .map(|it| (it.group_id.to_string(), consumer_group(it)))
                    .collect())
            },
        )
        .await
    }

    async fn describe_classic_groups(
        &self,
        groups: Vec<(String, ())>,
    ) -> Results<String, GroupDescription> {
        self.each(
            Effect::Read,
            groups,
            |id| Target::Group(id.clone()),
            |ids, _| DescribeGroupsRequest { groups: wire_names(ids), ..Default::default() },
            |response, _| {
                Ok(response
                    .groups
                    .into_iter()
                    .map(|it| (it.group_id.to_string(), classic_group(it)))
                    .collect())
            },
        )
        .await
    }

    /// Deletes groups without members, and their committed offsets.
    pub async fn delete_groups(&self, groups: &[&str]) -> Results<String> {
        self.each(
            Effect::Write,
            names(groups),
            |id| Target::Group(id.clone()),
            |ids, _| DeleteGroupsRequest { groups_names: wire_names(ids) },
            |response, _| {
                let results = response.results.into_iter();
                Ok(results.map(|it| (it.group_id.to_string(), check_code(it.error_code))).collect())
            },
        )
        .await
    }

    /// Removes static members by their `group.instance.id`, so that the group need not wait for their session timeout (KIP-345).
    pub async fn remove_members(&self, group: &str, instance_ids: &[&str]) -> Results<String> {
        let member = |id| MemberIdentity { group_instance_id: Some(id), ..Default::default() };
        self.each(
            Effect::Write,
            names(instance_ids),
            |_| Target::Group(group.to_owned()),
            |ids, _| LeaveGroupRequest {
                group_id: group.into(),
                members: wire_names(ids).into_iter().map(member).collect(),
                ..Default::default()
            },
            |response, _| {
                check_code(response.error_code)?;
                let members = response.members.into_iter();
                Ok(members
                    .filter_map(|it| Some((text(it.group_instance_id)?, check_code(it.error_code))))
                    .collect())
            },
        )
        .await
    }
}

fn consumer_group(group: consumer::DescribedGroup) -> Result<GroupDescription, Error> {
    check(group.error_code, &group.error_message)?;
    let members = group.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.into_iter();
        Ok(MemberDescription {
            id: member.member_id.to_string(),
            instance_id: text(member.instance_id),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assignment: partitions(topics.map(|topic| (topic.topic_name, topic.partitions)))?,
        })
    });
    Ok(GroupDescription {
        group_type: GroupType::Consumer,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: members.collect::<Result<_, Error>>()?,
    })
}

fn classic_group(group: classic::DescribedGroup) -> Result<GroupDescription, Error> {
    check(group.error_code, &group.error_message)?;
    // Before KIP-1043, a missing group was described as a dead one.
    if group.group_state == "Dead" {
        check_code(ErrorCode::GroupIdNotFound.code())?;
    }
    let members = group.members.into_iter().map(|member| {
        // The group's leader wrote these bytes, and no broker checks them.
        let assigned = decode_assignment(&member.member_assignment).ok();
        let assigned = assigned.filter(|_| group.protocol_type == CONSUMERS).unwrap_or_default();
        let assignment = assigned.into_iter().flat_map(|(topic, indexes)| {
            indexes
                .into_iter()
                .map(move |partition| TopicPartition { topic: topic.clone(), partition })
        });
        MemberDescription {
            id: member.member_id.to_string(),
            instance_id: text(member.group_instance_id),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assignment: assignment.collect(),
        }
    });
    Ok(GroupDescription {
        group_type: GroupType::Classic,
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        members: members.collect(),
    })
}
