//! Every message of the protocol, generated from `schema/`: a module per call, a structure per message with the fields of all versions.
//!
//! Fields are named as in Kafka's definitions, in snake case. A value holds the fields of every version; decoding leaves those that
//! a version lacks at their defaults, encoding leaves them out (or refuses, when one is set that must not be lost).

#![allow(
    clippy::field_reassign_with_default,
    clippy::single_match,
    reason = "generated: fields that a version lacks stay at their defaults, and tags are matched however few they are"
)]

use crate::codec::{DecodeError, EncodeError, Reader, Writer};
use crate::{Reason, Refused, VersionRange};

/// What every top-level message can do.
pub trait Message: Sized + Default {
    const NAME: &'static str;
    const API_KEY: Option<ApiKey>;
    /// Versions this crate reads and writes.
    const VERSIONS: VersionRange;

    fn decode(version: i16, reader: &mut Reader) -> Result<Self, DecodeError>;
    fn encode(self, version: i16, writer: &mut Writer) -> Result<(), EncodeError>;
}

/// The kind of node that answers a call in a Thalweg cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServedBy {
    /// The listener itself, before any backend.
    Listener,
    /// Any node, from its metadata or by asking the controller.
    AnyNode,
    /// The leader of each partition that the request names.
    Leader,
    GroupCoordinator,
    /// TxnOffsetCommit counts here because it needs transactions, although it goes to the coordinator of its group.
    TransactionCoordinator,
    /// The coordinator of a share group, for a broker.
    WindowStore,
    /// Only Apache Kafka answers it. [`Request`] has no such call.
    Nobody,
}

impl ServedBy {
    pub fn is_coordinator(self) -> bool {
        matches!(self, Self::GroupCoordinator | Self::TransactionCoordinator | Self::WindowStore)
    }
}

impl Request {
    pub fn is_of_streams_groups(&self) -> bool {
        matches!(self, Self::StreamsGroupHeartbeat(_) | Self::StreamsGroupDescribe(_))
    }

    /// As [`ApiKey::served_by`], except that any node gives an id to a producer that is only idempotent.
    pub fn served_by(&self) -> ServedBy {
        match self {
            Self::InitProducerId(init) if init.transactional_id.is_none() => ServedBy::AnyNode,
            request => request.api_key().served_by(),
        }
    }
}

impl streams_group_describe::DescribedGroup {
    /// Every topic of the group's topology. Some come twice.
    pub fn topics(&self) -> impl Iterator<Item = &crate::KafkaString> {
        let parts =
            self.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        parts.flat_map(|part| {
            let internal =
                part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name))
        })
    }
}

/// What the generated modules use.
mod prelude {
    pub(super) use bytes::{Bytes, BytesMut};
    pub(super) use thalweg_types::Uuid;

    pub(super) use super::{ApiKey, Message};
    pub(super) use crate::codec::{
        DecodeError, EncodeError, KafkaString, Reader, TaggedFields, Writer,
    };
    pub(super) use crate::{Reason, Refused, VersionRange};
}

include!(concat!(env!("OUT_DIR"), "/messages.rs"));
