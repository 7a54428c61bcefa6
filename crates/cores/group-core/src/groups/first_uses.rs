//! Notices when a group uses a topic, so that partitions which are added later can be told from the others (`offsets/added.rs`).

use thalweg_types::{GroupId, TopicName};

use super::Groups;
use crate::record::{Record, StreamsRecord};
use crate::step::Step;

impl Groups {
    /// Notes the uses that the step's records show. Every way to a new subscription stores its group before a member gets partitions, and
    /// every commit stores an offset. The notes come last, so they never split records that must be stored together.
    pub(super) fn note_first_uses(&mut self, step: &mut Step<'_>) {
        if step.effects.records.is_empty() || !step.topics.stores_first_uses() {
            return;
        }
        // `None` stands for all subscribed topics.
        let mut uses: Vec<(GroupId, Option<TopicName>)> = Vec::new();
        for record in &step.effects.records {
            let (group, topic) = match record {
                Record::Group(id, Some(_))
                | Record::ConsumerGroup(id, Some(_))
                | Record::Streams(id, StreamsRecord::Group(Some(_))) => (id, None),
                Record::Offset(key, Some(_)) => (&key.group, Some(&key.topic)),
                _ => continue,
            };
            if uses.last().is_none_or(|last| (&last.0, last.1.as_ref()) != (group, topic)) {
                uses.push((group.clone(), topic.cloned()));
            }
        }
        for (group, topic) in uses {
            match topic {
                Some(topic) => self.offsets.note_commit(step, &group, &topic),
                None => self.note_subscriptions(step, &group),
            }
        }
    }

    /// Notes all topics that the group uses. A group from an earlier release may neither commit nor rebalance for months.
    pub(super) fn note_all_uses(&mut self, step: &mut Step<'_>, id: &GroupId) {
        if step.topics.stores_first_uses() {
            self.note_subscriptions(step, id);
            for topic in self.offsets.committed_topics(step, id) {
                self.offsets.first_uses.note(step, id, &topic);
            }
        }
    }

    fn note_subscriptions(&mut self, step: &mut Step<'_>, id: &GroupId) {
        for topic in self.groups.get(id).into_iter().flat_map(|group| group.subscribed_topics()) {
            self.offsets.first_uses.note(step, id, topic);
        }
    }
}
