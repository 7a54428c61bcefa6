//! The records of `__consumer_offsets`. They have Kafka's kinds and encodings, so that Kafka's tools can read them.
//!
//! ```text
//! key    kind: i16, big-endian          value   version: i16, or no value: the entry is gone
//!        fields, never flexible                 fields; compact lengths and tagged fields in flexible versions (KIP-482)
//!
//!    kind  key                          value versions   written   flexible from
//!    0     group, topic, partition      0                never     -          offsets of very old versions
//!    1     group, topic, partition      0-4              4, or 1   4          committed offset; 1 when it has an expiry of its own
//!    2     group                        0-4              3         4          group of the classic protocol, members included
//!    3     group                        0                0         0          group of the consumer protocol: its epoch
//!    4     group                        0                0         0          its topics (before Kafka 4.1)
//!    5     group, member                0                0         0          a member and what it subscribes to
//!    6     group                        0                0         0          epoch of the target assignment
//!    7     group, member                0                0         0          a member's target
//!    8     group, member                0                0         0          a member's current assignment and state
//!    10    group, member                0                0         0          a member of a share group
//!    11    group                        0                0         0          a share group: its epoch
//!    16    group, regular expression    0                0         0          the topics that it matched
//!    17    group                        0                0         0          a streams group: its epoch (`record/streams.rs`)
//!    19    group, member                0                0         0          a member and its process
//!    20    group                        0                0         0          epoch of the target assignment
//!    21    group, member                0                0         0          a member's target
//!    22    group, member                0                0         0          a member's tasks, their epochs, and its state
//!    23    group                        0                0         0          the topology
//!    28771 group, topic id              0                0         0          ours: its partitions at the first use (`record/first_use.rs`)
//!    29793 producer                     0                0         0          ours: who sends its markers (`record/transaction.rs`)
//!    29808 producer, group, topic, ...  0                0         0          ours: an offset of a transaction that has not ended
//!    30562 group, partition, index      0                0         0          ours: a block of a share-partition (`record/share.rs`)
//!    30568 group, partition             0                0         0          ours: the head of a share-partition
//! ```
//!
//! Other kinds are skipped: the assignments of Kafka's share groups, and those of later versions. Unknown tagged fields are skipped too. Unknown
//! value versions are refused, because their meaning is unknown.

mod classic;
mod consumer;
mod first_use;
mod key;
mod offset;
mod share;
mod streams;
#[cfg(test)]
mod tests;
mod transaction;

use bytes::Bytes;

use thalweg_client_core::codec::Reader;
use thalweg_types::{
    AssignmentEpoch, GroupId, MemberId, PartitionIndex, ProducerId, TopicId, TopicName,
};

pub use classic::{ClassicMember, GroupMetadata};
pub use consumer::{
    ClassicMemberMetadata, ConsumerGroupMetadata, CurrentAssignment, MemberMetadata,
    RegularExpression, TopicMetadata,
};
pub use first_use::FirstUse;
pub use key::{MemberKey, OffsetKey, RegularExpressionKey};
pub use offset::CommittedOffset;
pub use share::{Head, ShareMember, ShareRecord};
pub use streams::{CurrentTasks, StreamsGroupMetadata, StreamsMember, StreamsRecord};
pub use thalweg_client_core::codec::DecodeError;
pub use transaction::{MarkerAuthor, PendingKey, PendingOffset};

use key::Kind;

/// Partitions by topic.
pub type AssignedPartitions = Vec<(TopicId, Vec<PartitionIndex>)>;

/// One record: a key and its new value, or `None` for a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum Record {
    Offset(OffsetKey, Option<CommittedOffset>),
    Group(GroupId, Option<GroupMetadata>),
    ConsumerGroup(GroupId, Option<ConsumerGroupMetadata>),
    /// No longer written: the hash in [`ConsumerGroupMetadata`] replaces it.
    ConsumerTopics(GroupId, Option<Vec<TopicMetadata>>),
    ConsumerMember(MemberKey, Option<MemberMetadata>),
    TargetEpoch(GroupId, Option<AssignmentEpoch>),
    Target(MemberKey, Option<AssignedPartitions>),
    CurrentAssignment(MemberKey, Option<CurrentAssignment>),
    RegularExpression(RegularExpressionKey, Option<RegularExpression>),
    PendingOffset(PendingKey, Option<PendingOffset>),
    MarkerAuthor(ProducerId, Option<MarkerAuthor>),
    Share(GroupId, ShareRecord),
    Streams(GroupId, StreamsRecord),
    FirstUse(GroupId, TopicId, Option<FirstUse>),
}

impl Record {
    /// `None` for a record about a producer alone.
    pub fn group(&self) -> Option<&GroupId> {
        Some(match self {
            Self::Offset(key, _) => &key.group,
            Self::Group(group, _)
            | Self::ConsumerGroup(group, _)
            | Self::ConsumerTopics(group, _)
            | Self::TargetEpoch(group, _)
            | Self::FirstUse(group, ..)
            | Self::Streams(group, _)
            | Self::Share(group, _) => group,
            Self::ConsumerMember(key, _)
            | Self::Target(key, _)
            | Self::CurrentAssignment(key, _) => &key.group,
            Self::RegularExpression(key, _) => &key.group,
            Self::PendingOffset(key, _) => &key.offset.group,
            Self::MarkerAuthor(..) => return None,
        })
    }

    /// The size of key and value, plus an upper bound on the record's overhead in a batch.
    pub fn encoded_bytes(&self) -> usize {
        const RECORD_OVERHEAD_BYTES: usize = 24;
        let (key, value) = encode(self);
        key.len() + value.map_or(0, |value| value.len()) + RECORD_OVERHEAD_BYTES
    }
}

/// The record's key and value. The rules refuse strings longer than [`ID_BYTES_MAX`](crate::ID_BYTES_MAX) beforehand. Should one get here,
/// it is truncated, because a wrong string is better than an unreadable record.
pub fn encode(record: &Record) -> (Bytes, Option<Bytes>) {
    match record {
        Record::Offset(key, value) => (key.encode(), value.as_ref().map(CommittedOffset::encode)),
        Record::Group(group, value) => {
            (key::group(Kind::Group, group), value.as_ref().map(GroupMetadata::encode))
        }
        Record::ConsumerGroup(group, value) => (
            key::group(Kind::ConsumerGroup, group),
            value.as_ref().map(ConsumerGroupMetadata::encode),
        ),
        Record::ConsumerTopics(group, value) => (
            key::group(Kind::ConsumerTopics, group),
            value.as_ref().map(|topics| consumer::encode_topics(topics)),
        ),
        Record::ConsumerMember(key, value) => {
            (key.encode(Kind::ConsumerMember), value.as_ref().map(MemberMetadata::encode))
        }
        Record::TargetEpoch(group, value) => {
            (key::group(Kind::TargetEpoch, group), value.map(consumer::encode_target_epoch))
        }
        Record::Target(key, value) => {
            (key.encode(Kind::Target), value.as_ref().map(consumer::encode_target))
        }
        Record::CurrentAssignment(key, value) => {
            (key.encode(Kind::CurrentAssignment), value.as_ref().map(CurrentAssignment::encode))
        }
        Record::RegularExpression(key, value) => {
            (key.encode(), value.as_ref().map(RegularExpression::encode))
        }
        Record::PendingOffset(key, value) => {
            (key.encode(), value.as_ref().map(PendingOffset::encode))
        }
        Record::Share(group, record) => record.encode(group),
        Record::Streams(group, record) => record.encode(group),
        Record::FirstUse(group, topic_id, value) => {
            (FirstUse::key(group, *topic_id), value.as_ref().map(FirstUse::encode))
        }
        Record::MarkerAuthor(producer_id, value) => {
            (MarkerAuthor::key(*producer_id), value.as_ref().map(MarkerAuthor::encode))
        }
    }
}

/// Decodes a record; `None` if its kind is unknown.
pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
    let mut reader = Reader::new(key);
    let Some(kind) = Kind::from_repr(reader.i16()?) else { return Ok(None) };
    let record = match kind {
        Kind::LegacyOffset => {
            let key = OffsetKey::decode(&mut reader)?;
            Record::Offset(key, read(value, CommittedOffset::decode_legacy)?)
        }
        Kind::Offset => {
            Record::Offset(OffsetKey::decode(&mut reader)?, read(value, CommittedOffset::decode)?)
        }
        Kind::Group => Record::Group(reader.id()?, read(value, GroupMetadata::decode)?),
        Kind::ConsumerGroup => {
            Record::ConsumerGroup(reader.id()?, read(value, ConsumerGroupMetadata::decode)?)
        }
        Kind::ConsumerTopics => {
            Record::ConsumerTopics(reader.id()?, read(value, consumer::decode_topics)?)
        }
        Kind::ConsumerMember => Record::ConsumerMember(
            MemberKey::decode(&mut reader)?,
            read(value, MemberMetadata::decode)?,
        ),
        Kind::TargetEpoch => {
            Record::TargetEpoch(reader.id()?, read(value, consumer::decode_target_epoch)?)
        }
        Kind::Target => {
            Record::Target(MemberKey::decode(&mut reader)?, read(value, consumer::decode_target)?)
        }
        Kind::CurrentAssignment => Record::CurrentAssignment(
            MemberKey::decode(&mut reader)?,
            read(value, CurrentAssignment::decode)?,
        ),
        Kind::RegularExpression => Record::RegularExpression(
            RegularExpressionKey::decode(&mut reader)?,
            read(value, RegularExpression::decode)?,
        ),
        Kind::PendingOffset => Record::PendingOffset(
            PendingKey::decode(&mut reader)?,
            read(value, PendingOffset::decode)?,
        ),
        Kind::ShareMember
        | Kind::ShareGroup
        | Kind::SharePartitionBlock
        | Kind::SharePartitionHead
        | Kind::ShareTopic => {
            Record::Share(reader.id()?, ShareRecord::decode(kind, &mut reader, value)?)
        }
        Kind::StreamsGroup
        | Kind::StreamsMember
        | Kind::StreamsTargetEpoch
        | Kind::StreamsTarget
        | Kind::StreamsCurrent
        | Kind::StreamsTopology => {
            Record::Streams(reader.id()?, StreamsRecord::decode(kind, &mut reader, value)?)
        }
        Kind::FirstUse => {
            Record::FirstUse(reader.id()?, TopicId(reader.uuid()?), read(value, FirstUse::decode)?)
        }
        Kind::MarkerAuthor => {
            Record::MarkerAuthor(ProducerId(reader.i64()?), read(value, MarkerAuthor::decode)?)
        }
    };
    reader.end()?;
    Ok(Some(record))
}

/// Reads a value to its end, if there is one.
fn read<T>(
    value: Option<&Bytes>,
    decode: impl FnOnce(&mut Reader, i16) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    let Some(value) = value else { return Ok(None) };
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    let decoded = decode(&mut reader, version)?;
    reader.end()?;
    Ok(Some(decoded))
}

/// The list of strings after the version at the start of a consumer's subscription. The rest is ignored.
pub(crate) fn leading_texts(bytes: &Bytes) -> Result<Vec<std::sync::Arc<str>>, DecodeError> {
    let mut reader = Reader::new(bytes);
    reader.i16()?;
    reader.list(2, Reader::text)
}

fn topic_name(text: &str) -> Result<TopicName, DecodeError> {
    TopicName::new(text).map_err(DecodeError::TopicName)
}

impl MemberKey {
    pub fn new(group: &GroupId, member: &MemberId) -> Self {
        Self { group: group.clone(), member: member.clone() }
    }
}
