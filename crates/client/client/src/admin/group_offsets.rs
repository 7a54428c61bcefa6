//! The offsets that groups have committed.

use std::collections::BTreeMap;

use thalweg_kafka_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka_codec::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use thalweg_kafka_codec::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};
use thalweg_types::{Offset, TopicPartition};

use super::items::{by_partition, by_topic, check_code, keys, text};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::Error;

/// The offset at which a group resumes reading a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// The next record to read.
    pub offset: Offset,
    /// What the consumer stored with it.
    pub metadata: String,
}

impl Admin {
    /// All committed offsets of a group. A group that does not exist has none.
    pub async fn list_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let request =
            |_| OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
        self.one(Effect::Read, Target::Group(group.to_owned()), request, |response| {
            check_code(response.error_code)?;
            let topics = response.topics.into_iter().map(|topic| (topic.name, topic.partitions));
            let mut offsets = BTreeMap::new();
            for (at, stored) in by_partition(topics, |it| (it.partition_index, it))? {
                check_code(stored.error_code).map_err(|error| error.at(at.clone()))?;
                if stored.committed_offset >= 0 {
                    let metadata = text(stored.metadata).unwrap_or_default();
                    offsets.insert(
                        at,
                        CommittedOffset { offset: Offset(stored.committed_offset), metadata },
                    );
                }
            }
            Ok(offsets)
        })
        .await
    }

    /// Sets the offsets at which a group resumes reading. The group must have no members.
    pub async fn alter_group_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, Offset)],
    ) -> Results<TopicPartition> {
        let partition = |partition_index, offset: &Offset| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: offset.0,
            ..Default::default()
        };
        let topic =
            |name, partitions| OffsetCommitRequestTopic { name, partitions, ..Default::default() };
        self.each(
            Effect::Write,
            offsets.to_vec(),
            |_| Target::Group(group.to_owned()),
            |offsets, _| OffsetCommitRequest {
                group_id: group.into(),
                topics: by_topic(offsets, partition, topic),
                ..Default::default()
            },
            |response, _| {
                let topics =
                    response.topics.into_iter().map(|topic| (topic.name, topic.partitions));
                by_partition(topics, |it| (it.partition_index, check_code(it.error_code)))
            },
        )
        .await
    }

    /// Deletes committed offsets of topics that the group no longer subscribes to.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Results<TopicPartition> {
        self.each(
            Effect::Write,
            keys(partitions),
            |_| Target::Group(group.to_owned()),
            |partitions, _| OffsetDeleteRequest {
                group_id: group.into(),
                topics: by_topic(
                    partitions,
                    |partition_index, ()| OffsetDeleteRequestPartition { partition_index },
                    |name, partitions| OffsetDeleteRequestTopic { name, partitions },
                ),
            },
            |response, _| {
                check_code(response.error_code)?;
                let topics =
                    response.topics.into_iter().map(|topic| (topic.name, topic.partitions));
                by_partition(topics, |it| (it.partition_index, check_code(it.error_code)))
            },
        )
        .await
    }
}
