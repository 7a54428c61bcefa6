//! The members and offsets of share groups (KIP-932). They are listed and deleted like other groups.

use std::collections::BTreeMap;

use thalweg_kafka_codec::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
    alter_share_group_offsets as alter, delete_share_group_offsets as delete,
    describe_share_group_offsets as offsets, share_group_describe as describe,
};
use thalweg_types::{Offset, TopicPartition};

use super::items::{
    by_partition, by_topic, check, malformed, names, partitions, present, wire_names,
};
use super::rounds::{Effect, Target};
use super::{Admin, GroupDescription, GroupType, MemberDescription, Results};
use crate::Error;

/// How far a share group has come in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// All records before this one are finished. Some later ones may be, too.
    pub start: Offset,
    /// How many records are unfinished (KIP-1226). `None` if the cluster does not say.
    pub lag: Option<i64>,
}

impl Admin {
    /// Describes share groups. A missing one, or a group of another type, fails with the code `GroupIdNotFound`.
    pub async fn describe_share_groups(
        &self,
        groups: &[&str],
    ) -> Results<String, GroupDescription> {
        self.each(
            Effect::Read,
            names(groups),
            |id| Target::Group(id.clone()),
            |ids, _| ShareGroupDescribeRequest { group_ids: wire_names(ids), ..Default::default() },
            |response, _| {
                let groups = response.groups.into_iter();
                Ok(groups.map(|it| (it.group_id.to_string(), share_group(it))).collect())
            },
        )
        .await
    }

    /// The offset and lag of each partition in which a share group has begun.
    pub async fn list_share_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, ShareOffset>, Error> {
        let request = |_| DescribeShareGroupOffsetsRequest {
            groups: vec![offsets::AskedGroup { group_id: group.into(), topics: None }],
        };
        self.one(Effect::Read, Target::Group(group.to_owned()), request, |mut response| {
            let group = response.groups.pop().ok_or_else(|| malformed("leaves the group out"))?;
            check(group.error_code, &group.error_message)?;
            let topics = group.topics.into_iter().map(|topic| (topic.topic_name, topic.partitions));
            let mut offsets = BTreeMap::new();
            for (at, stored) in by_partition(topics, |it| (it.partition_index, it))? {
                check(stored.error_code, &stored.error_message)
                    .map_err(|error| error.at(at.clone()))?;
                if let Some(start) = present(stored.start_offset) {
                    offsets
                        .insert(at, ShareOffset { start: Offset(start), lag: present(stored.lag) });
                }
            }
            Ok(offsets)
        })
        .await
    }

    /// Sets where a share group goes on, and forgets what it has finished from there on. The group must have no members.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, Offset)],
    ) -> Results<TopicPartition> {
        let partition = |partition_index, offset: &Offset| alter::AskedPartition {
            partition_index,
            start_offset: offset.0,
        };
        let topic = |topic_name, partitions| alter::AskedTopic { topic_name, partitions };
        self.each(
            Effect::Write,
            offsets.to_vec(),
            |_| Target::Group(group.to_owned()),
            |offsets, _| AlterShareGroupOffsetsRequest {
                group_id: group.into(),
                topics: by_topic(offsets, partition, topic),
            },
            |response, _| {
                check(response.error_code, &response.error_message)?;
                let topics = response
                    .responses
                    .into_iter()
                    .map(|topic| (topic.topic_name, topic.partitions));
                by_partition(topics, |it| {
                    (it.partition_index, check(it.error_code, &it.error_message))
                })
            },
        )
        .await
    }

    /// Deletes a share group's offsets in these topics, where `share.auto.offset.reset` then applies again. The group must have no members.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: &[&str],
    ) -> Results<String> {
        let topic = |topic_name| delete::AskedTopic { topic_name };
        self.each(
            Effect::Write,
            names(topics),
            |_| Target::Group(group.to_owned()),
            |topics, _| DeleteShareGroupOffsetsRequest {
                group_id: group.into(),
                topics: wire_names(topics).into_iter().map(topic).collect(),
            },
            |response, _| {
                check(response.error_code, &response.error_message)?;
                let topics = response.responses.into_iter();
                Ok(topics
                    .map(|it| (it.topic_name.to_string(), check(it.error_code, &it.error_message)))
                    .collect())
            },
        )
        .await
    }
}

fn share_group(group: describe::DescribedGroup) -> Result<GroupDescription, Error> {
    check(group.error_code, &group.error_message)?;
    let members = group.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.into_iter();
        Ok(MemberDescription {
            id: member.member_id.to_string(),
            instance_id: None,
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assignment: partitions(topics.map(|topic| (topic.topic_name, topic.partitions)))?,
        })
    });
    Ok(GroupDescription {
        group_type: GroupType::Share,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: members.collect::<Result<_, Error>>()?,
    })
}
