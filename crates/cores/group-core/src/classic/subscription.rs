//! Reads the subscribed topics from the metadata that consumers send to their leader.
//!
//! ```text
//!   version: i16    topics: [string]    further fields, which only assignors read
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;

use thalweg_types::{MemberId, TopicName};

use super::{CONSUMER_PROTOCOL_TYPE, Group};
use crate::record::leading_texts;
use crate::request::{Join, Protocol};

/// The topics in one member's metadata; `None` if it is not a subscription.
fn topics(metadata: &Bytes) -> Option<Vec<TopicName>> {
    let texts = leading_texts(metadata).ok()?;
    Some(texts.iter().filter_map(|text| TopicName::new(text).ok()).collect())
}

impl Group {
    /// The topics of all members; `None` if a member's metadata is not a subscription.
    pub(super) fn read_subscriptions(&self) -> Option<BTreeSet<TopicName>> {
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_ref().filter(|_| self.is_consuming())?;
        let mut subscribed = BTreeSet::new();
        for member in self.members.values() {
            subscribed.extend(topics(&member.metadata(protocol))?);
        }
        Some(subscribed)
    }

    /// Whether the join subscribes to the same topics as the member, so that its assignment is still valid.
    pub(super) fn keeps_topics(&self, id: &MemberId, join: &Join) -> bool {
        let first = |protocols: &[Protocol]| topics(&protocols.first()?.metadata);
        self.members.get(id).is_some_and(|known| first(&known.protocols) == first(&join.protocols))
    }

    /// Whether the members consume topics. Other protocol types, such as `connect`, share other work.
    pub(super) fn is_consuming(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Kafka Streams brings its own assignor.
    pub(crate) fn runs_streams(&self) -> bool {
        self.protocol.as_deref() == Some("stream")
    }

    /// The topics of this generation, as far as the members' metadata shows them.
    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.subscribed.iter().flatten()
    }

    /// Whether a member may be reading the topic. A consumer with unreadable metadata may be reading any topic.
    pub(crate) fn is_subscribed(&self, topic: &TopicName) -> bool {
        match &self.subscribed {
            Some(subscribed) => subscribed.contains(topic),
            None => self.is_consuming(),
        }
    }
}
