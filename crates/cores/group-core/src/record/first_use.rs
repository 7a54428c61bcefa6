//! The record of a group's first use of a topic. It is Thalweg's own kind, which Kafka's tools skip.
//!
//! ```text
//! key    i16 kind "pc", group, topic id
//! value  i16 version 0, i32 partition count, [i32 exempt partition], tags
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;

use thalweg_client_core::codec::{Reader, Writer};
use thalweg_types::{GroupId, PartitionIndex, TopicId};

use super::DecodeError;
use super::key::Kind;

const VERSION: i16 = 0;

/// What a topic was like when a group first subscribed to it, or committed in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstUse {
    /// The partitions from this index on were added later.
    pub partition_count: i32,
    /// Added partitions whose offsets were deleted or have expired. The reset policy applies to them.
    pub exempt: BTreeSet<PartitionIndex>,
}

impl FirstUse {
    /// Whether the group starts at the partition's first record if it has no offset there.
    pub(crate) fn is_added(&self, partition: PartitionIndex) -> bool {
        partition.0 >= self.partition_count && !self.exempt.contains(&partition)
    }

    pub(super) fn key(group: &GroupId, topic_id: TopicId) -> Bytes {
        let mut writer = Writer::new(Kind::FirstUse as i16);
        writer.text(group.as_str());
        writer.uuid(topic_id.0);
        writer.finish()
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::flexible(VERSION);
        writer.i32(self.partition_count);
        writer.list(&Vec::from_iter(&self.exempt), |writer, partition| writer.i32(partition.0));
        writer.no_tagged();
        writer.finish()
    }

    pub(super) fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version != VERSION {
            return Err(Kind::FirstUse.unsupported(version));
        }
        reader.set_flexible(true);
        let partition_count = reader.i32()?;
        let exempt = reader.list(4, |reader| reader.i32().map(PartitionIndex))?;
        reader.no_tagged()?;
        Ok(Self { partition_count, exempt: exempt.into_iter().collect() })
    }
}
