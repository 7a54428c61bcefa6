//! A token identifies one delivery. It contains everything that a leader needs, so the record can be acknowledged through any gateway.
//! Every acquisition uses a member id of its own, so a late acknowledgement never applies to a later delivery.
//!
//! A token is not a secret. As in Kafka, any client that may read the group and the topic may acknowledge their records.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Buf as _;
use thalweg_rpc::Error;
use thalweg_share_core::{Ack, AckType, Acknowledgements, ShareMemberId};
use thalweg_types::{Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid};

use crate::convert;

const BYTES: usize = 16 + 4 + 8 + 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) at: TopicIdPartition,
    pub(super) offset: Offset,
    pub(super) member_id: ShareMemberId,
}

impl Token {
    pub(super) fn acknowledgement(self, kind: AckType) -> Acknowledgements {
        let acks = vec![Ack { first: self.offset, last: self.offset, kind }];
        Acknowledgements { at: self.at, member_id: self.member_id, acks, session_end: None }
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, offset, member_id } = self;
        let bytes = [
            &at.topic_id.0.as_bytes()[..],
            &at.partition.0.to_be_bytes(),
            &offset.0.to_be_bytes(),
            &member_id.0.to_be_bytes(),
        ];
        f.write_str(&URL_SAFE_NO_PAD.encode(bytes.concat()))
    }
}

impl FromStr for Token {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let bytes = URL_SAFE_NO_PAD.decode(text.trim()).ok().filter(|bytes| bytes.len() == BYTES);
        let message = || format!("{:?} is not the token of a delivery", convert::shown(text));
        let bytes = bytes.ok_or_else(|| Error::invalid_request(message()))?;
        let mut rest = &bytes[..];
        let topic_id = TopicId(Uuid::from_bytes(rest.get_u128().to_be_bytes()));
        let at = TopicIdPartition { topic_id, partition: PartitionIndex(rest.get_i32()) };
        Ok(Self { at, offset: Offset(rest.get_i64()), member_id: ShareMemberId(rest.get_u64()) })
    }
}
