//! A fetch session with one broker (KIP-227): after the first request, only what has changed is sent.

use std::collections::BTreeMap;

use thalweg_kafka_codec::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use thalweg_kafka_codec::messages::{FetchRequest, FetchResponse};
use thalweg_types::{TopicId, TopicPartition};

use crate::wire::{Token, by_topic};

/// The epoch of a request that names every partition, closes the old session and asks for a new one.
const FULL: i32 = 0;

#[derive(Debug, Default)]
pub(super) struct ClientFetchSession {
    /// The last request.
    pub(super) asked: Token,
    id: i32,
    epoch: i32,
    /// What the broker remembers, if the last request has reached it.
    known: BTreeMap<TopicPartition, Wanted>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Wanted {
    pub(super) topic_id: TopicId,
    pub(super) fetch: FetchPartition,
}

impl ClientFetchSession {
    /// The session's part of a request for exactly these partitions.
    pub(super) fn request(&mut self, wanted: Vec<(TopicPartition, Wanted)>) -> FetchRequest {
        let has_other_id = |(partition, new): &(TopicPartition, Wanted)| {
            self.known.get(partition).is_some_and(|old| old.topic_id != new.topic_id)
        };
        if wanted.iter().any(has_other_id) {
            self.restart();
        }
        let changed = wanted
            .iter()
            .filter(|(partition, new)| self.known.remove(partition).as_ref() != Some(new))
            .map(|(partition, new)| ((&partition.topic, new.topic_id), new.fetch.clone()));
        let topics = by_topic(changed)
            .into_iter()
            .map(|((name, id), partitions)| FetchTopic {
                topic: name.into(),
                topic_id: id.0,
                partitions,
            })
            .collect();
        let dropped = std::mem::replace(&mut self.known, wanted.into_iter().collect());
        let dropped = dropped
            .into_iter()
            .map(|(partition, old)| ((partition.topic, old.topic_id), partition.partition.0));
        let forgotten_topics_data = by_topic(dropped)
            .into_iter()
            .map(|((name, id), partitions)| ForgottenTopic {
                topic: (&name).into(),
                topic_id: id.0,
                partitions,
            })
            .collect();
        FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            topics,
            forgotten_topics_data,
            ..Default::default()
        }
    }

    pub(super) fn on_response(&mut self, response: &FetchResponse) {
        if response.session_id == 0 {
            // The broker has no room for a session, or has throttled this one.
            self.restart();
        } else {
            self.id = response.session_id;
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }
    }

    pub(super) fn restart(&mut self) {
        self.epoch = FULL;
        self.known.clear();
    }
}
