//! The names of the topics that a share group has used. Positions go by a topic's id, but workers ask for a name.
//!
//! A topic that is created again under such a name has only new jobs. So all its partitions count as added: the group has a position at
//! their first record before any worker has fetched there.

use std::collections::BTreeSet;

use thalweg_types::{TopicId, TopicName};

use super::Group;
use crate::record::ShareRecord;
use crate::step::Step;
use crate::topics::Topics;

impl Group {
    /// Call it after the topic's first head is written. A name without a head makes all partitions count as added.
    pub(super) fn note_name(&mut self, topic_id: TopicId, step: &mut Step<'_>) {
        let name = step.topics.name_of(topic_id).filter(|_| step.topics.stores_share_topics());
        if let Some(name) = name.filter(|name| !self.topic_names.contains_key(name)) {
            self.emit(step, ShareRecord::Topic(name, Some(())));
        }
    }

    /// Call it before the topic's heads are removed. Returns whether the name was known.
    pub(super) fn forget_name(&mut self, topic_id: TopicId, step: &mut Step<'_>) -> bool {
        let name = self.known_name(topic_id, step.topics);
        name.map(|name| self.emit(step, ShareRecord::Topic(name, None))).is_some()
    }

    pub(super) fn known_name(&self, topic_id: TopicId, topics: &dyn Topics) -> Option<TopicName> {
        topics.name_of(topic_id).filter(|name| self.topic_names.contains_key(name))
    }

    /// Notes the names of topics that were used before the feature level, or were restored under another name. Forgets a name that no
    /// topic has had for the offsets' retention.
    pub(super) fn tidy_names(&mut self, step: &mut Step<'_>) {
        let with_head = self.share_partitions.iter().filter(|(_, stored)| stored.head.is_some());
        for topic_id in with_head.map(|(at, _)| at.topic_id).collect::<BTreeSet<_>>() {
            self.note_name(topic_id, step);
        }
        let (now, mut over) = (step.now.moment, Vec::new());
        for (name, missing_since) in &mut self.topic_names {
            let is_missing = step.topics.topic(name.as_str()).is_none();
            *missing_since = is_missing.then(|| missing_since.unwrap_or(now));
            if missing_since.is_some_and(|at| now.ms_since(at) > step.config.offsets_retention_ms) {
                over.push(name.clone());
            }
        }
        over.into_iter().for_each(|name| self.emit(step, ShareRecord::Topic(name, None)));
    }
}
