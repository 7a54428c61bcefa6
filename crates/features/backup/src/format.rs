//! The bytes of a backup. Numbers are big-endian.
//!
//! ```text
//!  "THWGBKUP" version[2] cluster[16] number[8] random[8] began_ms[8] finished_ms[8] complete[1] body_crc[4] head_crc[4]  body
//! ```
//!
//! The body is `thalweg.internal.backup.v1.Body`. The head has a CRC-32C of its own, so that a listing need not read the body.

use bytes::{Buf as _, BufMut as _, Bytes};
use crc_fast::crc32_iscsi;
use prost::Message as _;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::DecodeError;
use thalweg_metadata_feed::codec::{apply_facts, facts_to_proto, uuid_from_proto, uuid_to_proto};
use thalweg_proto::internal::backup::v1 as proto;
use thalweg_share_core::{Block, Changes};
use thalweg_types::{
    BackupName, ClusterId, Offset, PartitionIndex, Timestamp, TopicId, TopicIdPartition, Uuid,
};

use crate::cluster::{Group, GroupOffset, Schemas};

const MAGIC: &[u8; 8] = b"THWGBKUP";
const VERSION: u16 = 1;
pub(crate) const HEAD_BYTES: usize = 67;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) cluster: ClusterId,
    pub(crate) name: BackupName,
    pub(crate) began_at: Timestamp,
    pub(crate) finished_at: Timestamp,
    pub(crate) is_complete: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Body {
    pub(crate) image: Image,
    pub(crate) groups: Vec<(Group, Vec<GroupOffset<TopicIdPartition>>)>,
    pub(crate) schemas: Schemas,
    pub(crate) gaps: Vec<String>,
}

/// Why bytes are not the backup that their name promises.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    #[error("it is not a backup")]
    Foreign,
    #[error("it has format version {0}, which needs a later release")]
    Version(u16),
    #[error("it is cut short or damaged")]
    Checksum,
    #[error("it was written under another name")]
    Misplaced,
    #[error(transparent)]
    Body(#[from] DecodeError),
}

pub(crate) fn encode(head: &Head, body: &Body) -> Vec<Bytes> {
    let body = body_to_proto(body).encode_to_vec();
    let mut bytes = MAGIC.to_vec();
    bytes.put_u16(VERSION);
    bytes.put_slice(head.cluster.0.as_bytes());
    bytes.put_u64(head.name.number);
    bytes.put_u64(head.name.random);
    bytes.put_i64(head.began_at.0);
    bytes.put_i64(head.finished_at.0);
    bytes.put_u8(head.is_complete.into());
    bytes.put_u32(crc32_iscsi(&body));
    bytes.put_u32(crc32_iscsi(&bytes));
    vec![bytes.into(), body.into()]
}

/// Returns the head, and the checksum of the body.
pub(crate) fn decode_head(
    bytes: &[u8],
    expected: (ClusterId, BackupName),
) -> Result<(Head, u32), Damage> {
    let mut rest = bytes.strip_prefix(MAGIC).ok_or(Damage::Foreign)?;
    match rest.try_get_u16().or(Err(Damage::Checksum))? {
        VERSION => {}
        other => return Err(Damage::Version(other)),
    }
    let (covered, crc) = bytes.get(..HEAD_BYTES).ok_or(Damage::Checksum)?.split_at(HEAD_BYTES - 4);
    if crc32_iscsi(covered).to_be_bytes() != crc {
        return Err(Damage::Checksum);
    }
    let head = Head {
        cluster: ClusterId(Uuid::from_bytes(rest.get_u128().to_be_bytes())),
        name: BackupName { number: rest.get_u64(), random: rest.get_u64() },
        began_at: Timestamp(rest.get_i64()),
        finished_at: Timestamp(rest.get_i64()),
        is_complete: rest.get_u8() == 1,
    };
    if (head.cluster, head.name) != expected {
        return Err(Damage::Misplaced);
    }
    Ok((head, rest.get_u32()))
}

pub(crate) fn decode(
    bytes: &Bytes,
    expected: (ClusterId, BackupName),
) -> Result<(Head, Body), Damage> {
    let (head, crc) = decode_head(bytes, expected)?;
    let body = bytes.slice(HEAD_BYTES..);
    if crc32_iscsi(&body) != crc {
        return Err(Damage::Checksum);
    }
    let body = proto::Body::decode(body).map_err(|it| DecodeError::Malformed(it.to_string()))?;
    Ok((head, body_from_proto(body)?))
}

fn body_to_proto(body: &Body) -> proto::Body {
    let offset = |it: &GroupOffset<TopicIdPartition>| proto::GroupOffset {
        topic_id: uuid_to_proto(it.at.topic_id.0),
        partition: it.at.partition.0,
        offset: it.offset.0,
        metadata: it.metadata.clone(),
        share_partition: it.share_partition.as_ref().map(share_partition_to_proto),
    };
    let groups = body.groups.iter().map(|(group, offsets)| proto::Group {
        id: group.id.clone(),
        is_share_group: group.is_share_group,
        offsets: offsets.iter().map(offset).collect(),
    });
    let schemas = body.schemas.clone().into_iter();
    proto::Body {
        metadata: Some(facts_to_proto(body.image.position(), &body.image.to_records())),
        groups: groups.collect(),
        schemas: schemas.map(|(key, value)| proto::SchemaRecord { key, value }).collect(),
        gaps: body.gaps.clone(),
    }
}

fn body_from_proto(body: proto::Body) -> Result<Body, DecodeError> {
    let mut image = Image::default();
    apply_facts(&mut image, body.metadata.ok_or(DecodeError::Missing { field: "metadata" })?)?;
    let image = image.with(&image.decide_free_reserved_names().records);
    let offset = |it: proto::GroupOffset| {
        let topic_id = TopicId(uuid_from_proto("topic_id", &it.topic_id)?);
        let at = TopicIdPartition { topic_id, partition: PartitionIndex(it.partition) };
        let share_partition = it.share_partition.map(share_partition_from_proto).transpose()?;
        Ok(GroupOffset { at, offset: Offset(it.offset), metadata: it.metadata, share_partition })
    };
    let groups = body.groups.into_iter().map(|proto::Group { id, is_share_group, offsets }| {
        let offsets: Result<_, DecodeError> = offsets.into_iter().map(offset).collect();
        Ok((Group { id, is_share_group }, offsets?))
    });
    Ok(Body {
        image,
        groups: groups.collect::<Result<_, DecodeError>>()?,
        schemas: body.schemas.into_iter().map(|it| (it.key, it.value)).collect(),
        gaps: body.gaps,
    })
}

fn share_partition_to_proto(Changes { frontier, blocks }: &Changes) -> proto::SharePartition {
    let blocks = blocks
        .iter()
        .map(|(index, block)| proto::ShareBlock { index: *index, runs: block.encode() });
    proto::SharePartition { frontier: frontier.0, blocks: blocks.collect() }
}

fn share_partition_from_proto(stored: proto::SharePartition) -> Result<Changes, DecodeError> {
    let blocks =
        stored.blocks.iter().map(|it| Block::decode(&it.runs).map(|runs| (it.index, runs)));
    let blocks = blocks.collect::<Result<Vec<_>, _>>();
    let blocks = blocks.map_err(|error| DecodeError::Malformed(error.to_string()))?;
    Ok(Changes { frontier: Offset(stored.frontier), blocks })
}
