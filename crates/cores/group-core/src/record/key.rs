//! Record keys: a kind, then the ids of the entry.

use std::sync::Arc;

use bytes::Bytes;

use thalweg_client_core::codec::{Reader, Writer};
use thalweg_types::{GroupId, MemberId, PartitionIndex, TopicName};

use super::{DecodeError, topic_name};

/// The kinds that we read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr)]
#[repr(i16)]
pub(super) enum Kind {
    LegacyOffset = 0,
    Offset = 1,
    Group = 2,
    ConsumerGroup = 3,
    ConsumerTopics = 4,
    ConsumerMember = 5,
    TargetEpoch = 6,
    Target = 7,
    CurrentAssignment = 8,
    ShareMember = 10,
    ShareGroup = 11,
    RegularExpression = 16,
    StreamsGroup = 17,
    StreamsMember = 19,
    StreamsTargetEpoch = 20,
    StreamsTarget = 21,
    StreamsCurrent = 22,
    StreamsTopology = 23,
    FirstUse = i16::from_be_bytes(*b"pc"),
    MarkerAuthor = i16::from_be_bytes(*b"ta"),
    PendingOffset = i16::from_be_bytes(*b"tp"),
    SharePartitionBlock = i16::from_be_bytes(*b"wb"),
    SharePartitionHead = i16::from_be_bytes(*b"wh"),
    ShareTopic = i16::from_be_bytes(*b"wt"),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetKey {
    pub group: GroupId,
    pub topic: TopicName,
    pub partition: PartitionIndex,
}

/// A member of a group of any type but the classic one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberKey {
    pub group: GroupId,
    pub member: MemberId,
}

/// A regular expression that members of a group subscribe by.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RegularExpressionKey {
    pub group: GroupId,
    pub regular_expression: Arc<str>,
}

impl Kind {
    pub(super) fn unsupported(self, version: i16) -> DecodeError {
        DecodeError::UnsupportedVersion { kind: self as i16, version }
    }
}

/// The key of a record that exists once for each group.
pub(super) fn group(kind: Kind, group: &GroupId) -> Bytes {
    let mut writer = Writer::new(kind as i16);
    writer.text(group.as_str());
    writer.finish()
}

impl OffsetKey {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(Kind::Offset as i16);
        self.write(&mut writer);
        writer.finish()
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.text(self.group.as_str());
        writer.text(self.topic.as_str());
        writer.i32(self.partition.0);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            group: reader.id()?,
            topic: topic_name(&reader.text()?)?,
            partition: PartitionIndex(reader.i32()?),
        })
    }
}

impl MemberKey {
    pub(super) fn encode(&self, kind: Kind) -> Bytes {
        let mut writer = Writer::new(kind as i16);
        writer.text(self.group.as_str());
        writer.text(self.member.as_str());
        writer.finish()
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { group: reader.id()?, member: reader.id()? })
    }
}

impl RegularExpressionKey {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(Kind::RegularExpression as i16);
        writer.text(self.group.as_str());
        writer.text(&self.regular_expression);
        writer.finish()
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { group: reader.id()?, regular_expression: reader.text()? })
    }
}
