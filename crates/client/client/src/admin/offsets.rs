//! Looking up offsets of partitions, and deleting the records before one.

use thalweg_kafka_codec::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use thalweg_kafka_codec::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_kafka_codec::messages::{DeleteRecordsRequest, ListOffsetsRequest};
use thalweg_types::{IsolationLevel, Offset, Timestamp, TopicPartition};

use super::items::{by_partition, by_topic, check_code, present};
use super::rounds::{Effect, Target};
use super::{Admin, Results};

/// `replica_id` of a request that no broker makes.
const CONSUMER: i32 = -1;

/// Which offset of a partition is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark, or for `read_committed` the last stable offset.
    Latest,
    /// The first record with this timestamp or a later one.
    Time(Timestamp),
    /// The record with the largest timestamp (KIP-734).
    MaxTimestamp,
}

/// An offset that was looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedOffset {
    /// The offset.
    pub offset: Offset,
    /// The record's timestamp, if it was found by time.
    pub timestamp: Option<Timestamp>,
}

impl OffsetSpec {
    fn on_the_wire(self) -> i64 {
        match self {
            Self::Latest => -1,
            Self::Earliest => -2,
            Self::MaxTimestamp => -3,
            // On the wire, a negative time would select one of the other variants.
            Self::Time(time) => time.0.max(0),
        }
    }
}

impl Admin {
    /// Looks up an offset in each partition. It is `None` if no record has such a time.
    pub async fn list_offsets(
        &self,
        wanted: &[(TopicPartition, OffsetSpec)],
        isolation: IsolationLevel,
    ) -> Results<TopicPartition, Option<ListedOffset>> {
        let partition = |partition_index, spec: &OffsetSpec| ListOffsetsPartition {
            partition_index,
            timestamp: spec.on_the_wire(),
            ..Default::default()
        };
        self.each(
            Effect::Read,
            wanted.to_vec(),
            |at| Target::Leader(at.clone()),
            |wanted, _| ListOffsetsRequest {
                replica_id: CONSUMER,
                isolation_level: i8::from(isolation == IsolationLevel::ReadCommitted),
                topics: by_topic(wanted, partition, |name, partitions| ListOffsetsTopic {
                    name,
                    partitions,
                }),
                timeout_ms: self.server_timeout_ms(),
            },
            |response, _| {
                let topics =
                    response.topics.into_iter().map(|topic| (topic.name, topic.partitions));
                by_partition(topics, |it| {
                    let timestamp = present(it.timestamp).map(Timestamp);
                    let listed =
                        present(it.offset).map(|it| ListedOffset { offset: Offset(it), timestamp });
                    (it.partition_index, check_code(it.error_code).map(|()| listed))
                })
            },
        )
        .await
    }

    /// Deletes the records before an offset of each partition, or all of them with `None`. Returns the new log start offsets.
    pub async fn delete_records(
        &self,
        before: &[(TopicPartition, Option<Offset>)],
    ) -> Results<TopicPartition, Offset> {
        let partition = |partition_index, offset: &Option<Offset>| DeleteRecordsPartition {
            partition_index,
            // On the wire, -1 deletes everything. A computed offset that turned negative must not.
            offset: offset.map_or(-1, |offset| offset.0.max(0)),
        };
        self.each(
            Effect::Write,
            before.to_vec(),
            |at| Target::Leader(at.clone()),
            |before, _| DeleteRecordsRequest {
                topics: by_topic(before, partition, |name, partitions| DeleteRecordsTopic {
                    name,
                    partitions,
                }),
                timeout_ms: self.server_timeout_ms(),
            },
            |response, _| {
                let topics =
                    response.topics.into_iter().map(|topic| (topic.name, topic.partitions));
                by_partition(topics, |it| {
                    (
                        it.partition_index,
                        check_code(it.error_code).map(|()| Offset(it.low_watermark)),
                    )
                })
            },
        )
        .await
    }
}
