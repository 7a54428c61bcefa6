//! The name of one delivery. It holds all that a leader needs, so any gateway can settle it. Every grant has a holder of its own, so
//! a late verdict never counts for a later delivery.
//!
//! It is no secret: who may read the group and the topic may settle its records, as in Kafka.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Buf as _;
use thalweg_rpc::Error;
use thalweg_share_core::Holder;
use thalweg_types::{Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid};

use crate::convert;

const BYTES: usize = 16 + 4 + 8 + 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) at: TopicIdPartition,
    pub(super) offset: Offset,
    pub(super) holder: Holder,
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, offset, holder } = self;
        let bytes = [
            &at.topic_id.0.as_bytes()[..],
            &at.partition.0.to_be_bytes(),
            &offset.0.to_be_bytes(),
            &holder.0.to_be_bytes(),
        ];
        f.write_str(&URL_SAFE_NO_PAD.encode(bytes.concat()))
    }
}

impl FromStr for Token {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let bytes = URL_SAFE_NO_PAD.decode(text.trim()).ok().filter(|bytes| bytes.len() == BYTES);
        let bytes = bytes.ok_or_else(|| {
            Error::invalid_request(format!(
                "{:?} is not the token of a delivery",
                convert::shown(text)
            ))
        })?;
        let mut rest = &bytes[..];
        let topic_id = TopicId(Uuid::from_bytes(rest.get_u128().to_be_bytes()));
        let at = TopicIdPartition { topic_id, partition: PartitionIndex(rest.get_i32()) };
        Ok(Self { at, offset: Offset(rest.get_i64()), holder: Holder(rest.get_u64()) })
    }
}
