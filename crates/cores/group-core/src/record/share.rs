//! Records of share groups. The group and its members use Kafka's kinds of record. Share-partitions and topics use Thalweg's own kinds,
//! which Kafka's tools skip.
//!
//! ```text
//! head   key    i16 kind "wh", group, topic id, i32 partition
//!        value  i16 version 0, load id, i32 leader epoch, i64 sequence, i64 frontier, i32 frontier epoch, tags
//! block  key    i16 kind "wb", group, topic id, i32 partition, i64 index
//!        value  see `block.rs` in `share-core`
//! topic  key    i16 kind "wt", group, topic name
//!        value  i16 version 0, tags
//! ```

use std::sync::Arc;

use bytes::Bytes;
use thalweg_client_core::codec::{Reader, Writer};
use thalweg_share_core::Block;
use thalweg_types::{
    GroupEpoch, GroupId, LeaderEpoch, MemberId, Offset, PartitionIndex, TopicId, TopicIdPartition,
    TopicName, Uuid,
};

use super::consumer::begin;
use super::key::Kind;
use super::{DecodeError, read, topic_name};

const VERSION: i16 = 0;

/// One record of a share group. `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum ShareRecord {
    /// The epoch, and the hash of the subscribed topics.
    Group(Option<(GroupEpoch, i64)>),
    Member(MemberId, Option<ShareMember>),
    Head(TopicIdPartition, Option<Head>),
    Block(TopicIdPartition, i64, Option<Block>),
    /// The group has used a topic of this name.
    Topic(TopicName, Option<()>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareMember {
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub subscribed_names: Vec<TopicName>,
}

/// Says which leader may store a share-partition, and how far the group has come in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// The load id, which changes at every load and reset. A store with another id is refused.
    pub id: Uuid,
    /// The leader epoch of the last load.
    pub leader_epoch: LeaderEpoch,
    /// The sequence number of the last store since that load.
    pub sequence: i64,
    /// [`Offset::NONE`] until the group has a position.
    pub frontier: Offset,
    /// The epoch of the leader that stored the frontier, or that led at a reset. It is [`LeaderEpoch::NONE`] if that is not known.
    pub frontier_epoch: LeaderEpoch,
}

impl ShareRecord {
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Group(None)
                | Self::Member(_, None)
                | Self::Head(_, None)
                | Self::Block(_, _, None)
                | Self::Topic(_, None)
        )
    }

    pub(super) fn encode(&self, group: &GroupId) -> (Bytes, Option<Bytes>) {
        let key = |kind: Kind, at: Option<&TopicIdPartition>| {
            let mut key = Writer::new(kind as i16);
            key.text(group.as_str());
            if let Some(at) = at {
                key.uuid(at.topic_id.0);
                key.i32(at.partition.0);
            }
            key
        };
        let (key, value) = match self {
            Self::Group(stored) => (key(Kind::ShareGroup, None), stored.map(encode_group)),
            Self::Member(id, member) => {
                let mut key = key(Kind::ShareMember, None);
                key.text(id.as_str());
                (key, member.as_ref().map(ShareMember::encode))
            }
            Self::Head(at, head) => {
                (key(Kind::SharePartitionHead, Some(at)), head.map(Head::encode))
            }
            Self::Block(at, index, block) => {
                let mut key = key(Kind::SharePartitionBlock, Some(at));
                key.i64(*index);
                (key, block.as_ref().map(Block::encode))
            }
            Self::Topic(name, stored) => {
                let mut key = key(Kind::ShareTopic, None);
                key.text(name.as_str());
                (key, stored.map(|()| encode_topic()))
            }
        };
        (key.finish(), value)
    }

    /// `key` is positioned after the group's id.
    pub(super) fn decode(
        kind: Kind,
        key: &mut Reader,
        value: Option<&Bytes>,
    ) -> Result<Self, DecodeError> {
        let at = |key: &mut Reader| {
            Ok(TopicIdPartition {
                topic_id: TopicId(key.uuid()?),
                partition: PartitionIndex(key.i32()?),
            })
        };
        Ok(match kind {
            Kind::ShareMember => Self::Member(key.id()?, read(value, ShareMember::decode)?),
            Kind::SharePartitionHead => Self::Head(at(key)?, read(value, Head::decode)?),
            Kind::SharePartitionBlock => {
                Self::Block(at(key)?, key.i64()?, value.map(Block::decode).transpose()?)
            }
            Kind::ShareTopic => Self::Topic(topic_name(&key.text()?)?, read(value, decode_topic)?),
            _ => Self::Group(read(value, decode_group)?),
        })
    }
}

fn encode_group((epoch, topics_hash): (GroupEpoch, i64)) -> Bytes {
    let mut writer = Writer::flexible(VERSION);
    writer.i32(epoch.0);
    writer.i64(topics_hash);
    writer.no_tagged();
    writer.finish()
}

fn decode_group(reader: &mut Reader, version: i16) -> Result<(GroupEpoch, i64), DecodeError> {
    begin(reader, Kind::ShareGroup, version)?;
    let (epoch, topics_hash) = (reader.i32()?, reader.i64()?);
    reader.no_tagged()?;
    Ok((GroupEpoch(epoch), topics_hash))
}

fn encode_topic() -> Bytes {
    let mut writer = Writer::flexible(VERSION);
    writer.no_tagged();
    writer.finish()
}

fn decode_topic(reader: &mut Reader, version: i16) -> Result<(), DecodeError> {
    begin(reader, Kind::ShareTopic, version)?;
    reader.no_tagged()
}

impl ShareMember {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::flexible(VERSION);
        writer.nullable_text(self.rack.as_deref());
        writer.text(&self.client_id);
        writer.text(&self.client_host);
        writer.list(&self.subscribed_names, |writer, name| writer.text(name.as_str()));
        writer.no_tagged();
        writer.finish()
    }

    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        begin(reader, Kind::ShareMember, version)?;
        let member = Self {
            rack: reader.nullable_text()?,
            client_id: reader.text()?,
            client_host: reader.text()?,
            subscribed_names: reader.list(1, |reader| topic_name(&reader.text()?))?,
        };
        reader.no_tagged()?;
        Ok(member)
    }
}

impl Head {
    fn encode(self) -> Bytes {
        let mut writer = Writer::flexible(VERSION);
        writer.uuid(self.id);
        writer.i32(self.leader_epoch.0);
        writer.i64(self.sequence);
        writer.i64(self.frontier.0);
        writer.i32(self.frontier_epoch.0);
        writer.no_tagged();
        writer.finish()
    }

    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        begin(reader, Kind::SharePartitionHead, version)?;
        let head = Self {
            id: reader.uuid()?,
            leader_epoch: LeaderEpoch(reader.i32()?),
            sequence: reader.i64()?,
            frontier: Offset(reader.i64()?),
            frontier_epoch: LeaderEpoch(reader.i32()?),
        };
        reader.no_tagged()?;
        Ok(head)
    }
}
