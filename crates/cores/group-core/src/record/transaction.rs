//! Records of offsets in transactions. They are Thalweg's own kinds, which Kafka's tools skip.
//!
//! Kafka stores such offsets in transactional batches. There, one open transaction stops the compaction of the whole partition.
//!
//! ```text
//! pending offset   key    i16 kind "tp", i64 producer id, group, topic, i32 partition
//!                  value  i16 version 0, i16 producer epoch, i64 offset, i32 leader epoch, metadata, i64 time, topic id, tags
//! marker author    key    i16 kind "ta", i64 producer id
//!                  value  i16 version 0, i32 coordinator epoch, i64 time, tags
//! ```

use bytes::Bytes;

use thalweg_client_core::codec::{Reader, Writer};
use thalweg_types::{
    CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, TopicId,
};

use super::key::Kind;
use super::{CommittedOffset, DecodeError, OffsetKey};

const VERSION: i16 = 0;

/// One producer's pending commit of one offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingKey {
    pub producer_id: ProducerId,
    pub offset: OffsetKey,
}

/// An offset that counts only if its transaction commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingOffset {
    pub producer_epoch: ProducerEpoch,
    /// It has no expiry of its own.
    pub offset: CommittedOffset,
}

/// The latest coordinator that has sent a marker of the first transaction protocol for a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkerAuthor {
    pub coordinator_epoch: CoordinatorEpoch,
    /// Time of its first marker.
    pub since: Timestamp,
}

impl PendingKey {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(Kind::PendingOffset as i16);
        writer.i64(self.producer_id.0);
        self.offset.write(&mut writer);
        writer.finish()
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { producer_id: ProducerId(reader.i64()?), offset: OffsetKey::decode(reader)? })
    }
}

impl PendingOffset {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::flexible(VERSION);
        writer.i16(self.producer_epoch.0);
        writer.i64(self.offset.offset.0);
        writer.i32(self.offset.leader_epoch.0);
        writer.text(&self.offset.metadata);
        writer.i64(self.offset.committed_at.0);
        writer.uuid(self.offset.topic_id.0);
        writer.no_tagged();
        writer.finish()
    }

    pub(super) fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version != VERSION {
            return Err(Kind::PendingOffset.unsupported(version));
        }
        reader.set_flexible(true);
        let producer_epoch = ProducerEpoch(reader.i16()?);
        let offset = CommittedOffset {
            offset: Offset(reader.i64()?),
            leader_epoch: LeaderEpoch(reader.i32()?),
            metadata: reader.text()?,
            committed_at: Timestamp(reader.i64()?),
            expires_at: None,
            topic_id: TopicId(reader.uuid()?),
        };
        reader.no_tagged()?;
        Ok(Self { producer_epoch, offset })
    }
}

impl MarkerAuthor {
    pub(super) fn key(producer_id: ProducerId) -> Bytes {
        let mut writer = Writer::new(Kind::MarkerAuthor as i16);
        writer.i64(producer_id.0);
        writer.finish()
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::flexible(VERSION);
        writer.i32(self.coordinator_epoch.0);
        writer.i64(self.since.0);
        writer.no_tagged();
        writer.finish()
    }

    pub(super) fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version != VERSION {
            return Err(Kind::MarkerAuthor.unsupported(version));
        }
        reader.set_flexible(true);
        let coordinator_epoch = CoordinatorEpoch(reader.i32()?);
        let since = Timestamp(reader.i64()?);
        reader.no_tagged()?;
        Ok(Self { coordinator_epoch, since })
    }
}
