//! A partition as callers name it.

use bytes::Bytes;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::codec::uuid_to_proto;
use thalweg_rpc::Error;
use thalweg_types::{TopicId, TopicPartition};

use crate::errors;

/// Where a batch is to go, or records are to come from.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Target {
    pub at: TopicPartition,
    /// The topic's id, so that a new topic of the same name does not match. `None` matches any topic of that name.
    pub topic_id: Option<TopicId>,
}

impl Target {
    /// Refuses a topic that is gone, though there may be another of its name.
    pub(crate) fn check_topic(&self, image: &Image) -> Result<(), Error> {
        match self.topic_id {
            Some(id) if image.topic_by_id(id).is_none() => Err(errors::unknown_topic_id(id)),
            _ => Ok(()),
        }
    }

    /// The topic's id as it is sent to brokers.
    pub(crate) fn wire_topic_id(&self) -> Bytes {
        self.topic_id.map_or_else(Bytes::new, |id| uuid_to_proto(id.0))
    }
}
