//! Deletions that can be undone: a topic goes into the trash, and leaves it by a restore or by being erased.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use thalweg_types::{AgreedTime, FutureTimes, NodeId, Timestamp, TopicId, TopicName};

use super::topics::valid_name;
use super::{Decision, ItemResult, Policy, RemovedTopic, TopicReference};
use crate::config::delete_grace_ms;
use crate::error::Error;
use crate::image::{Image, Topic};
use crate::is_internal_topic;
use crate::record::Record;

/// Replicas in the trash take memory and files, and a test system may create and delete topics all day. The largest topic fits.
const TRASH_PARTITIONS_MAX: usize = 10_000;

impl Image {
    /// Like [`Self::decide_delete_topics`], but topics go into the trash unless its grace is zero.
    pub fn decide_trash_topics(
        &self,
        topics: &[TopicReference],
        at: Timestamp,
        policy: &Policy,
    ) -> Decision<Vec<ItemResult<RemovedTopic>>> {
        let Decision { records, response } = self.decide_delete_topics(topics, policy);
        if delete_grace_ms(self, &policy.settings) == 0 {
            return Decision { records, response };
        }
        let record = |RemovedTopic { name, topic_id }| {
            if is_internal_topic(&name) {
                Record::TopicDeleted { topic_id }
            } else {
                Record::TopicTrashed { topic_id, name, at }
            }
        };
        Decision { records: response.iter().flatten().cloned().map(record).collect(), response }
    }

    /// Like [`Self::decide_delete_topics`], and also finds topics in the trash. A name must mean only one topic.
    pub fn decide_erase_topics(
        &self,
        topics: &[TopicReference],
        policy: &Policy,
    ) -> Decision<Vec<ItemResult<RemovedTopic>>> {
        let find = |reference: &TopicReference| {
            let id = match reference {
                TopicReference::Id(id) => *id,
                TopicReference::Name(name) => self.only_topic_named(name)?,
            };
            self.stored_topic(id).map(|topic| &**topic).ok_or(Error::UnknownTopicId(id))
        };
        self.delete_found(topics.iter().map(find).collect(), policy)
    }

    fn only_topic_named(&self, name: &str) -> ItemResult<TopicId> {
        let present = self.stored_topic_named(name).map(|topic| topic.id);
        let ids: Vec<_> = present.into_iter().chain(self.trashed_as(name)).collect();
        match ids[..] {
            [] => Err(Error::UnknownTopicName(name.to_owned())),
            [id] => Ok(id),
            _ => Err(Error::AmbiguousTopicName { name: name.to_owned(), count: ids.len() }),
        }
    }

    /// Takes a topic out of the trash, and calls it `name`.
    pub fn decide_restore_topic(
        &self,
        topic_id: TopicId,
        name: &str,
    ) -> Result<Decision<()>, Error> {
        let topic = self.stored_topic(topic_id).filter(|topic| topic.is_trashed());
        let topic = topic.ok_or(Error::NotInTrash(topic_id))?;
        let name = valid_name(name)?;
        if self.topic(name.as_str()).is_some() {
            return Err(Error::RestoredNameTaken(name));
        }
        if is_internal_topic(&name) {
            return Err(Error::SystemTopicName(name));
        }
        if let Some(existing) = self.colliding_topic(&name).cloned() {
            return Err(Error::CollidingTopicName { name, existing });
        }
        let (mut records, mut epochs) = (Vec::new(), Vec::new());
        for (&partition, old) in &topic.partitions {
            let mut next = old.clone();
            next.begin_epoch();
            let state = next.always_succeeding(old);
            epochs.push(state.leader_epoch);
            records.push(Record::PartitionChanged { topic_id, partition, state });
        }
        records.push(Record::TopicRestored { topic_id, name, epochs });
        Ok(Decision { records, response: () })
    }

    /// Erases the topics whose grace has passed, and the oldest of a trash that is too full. Returns their old names.
    pub fn decide_erase_expired(
        &self,
        now: AgreedTime,
        future_times: &mut FutureTimes,
        policy: &Policy,
    ) -> Decision<Vec<TopicName>> {
        let grace_ms = delete_grace_ms(self, &policy.settings);
        let mut newest_first: Vec<_> =
            self.trash().map(|(topic, it)| (topic, future_times.cap(it.at, now))).collect();
        future_times.end_round();
        newest_first.sort_by_key(|(_, at)| Reverse(*at));
        let mut partition_count = 0;
        let kept = newest_first.iter().map_while(|(topic, at)| {
            partition_count += topic.partitions.len();
            (partition_count <= TRASH_PARTITIONS_MAX && now.ms_since(*at) < grace_ms)
                .then_some(topic.id)
        });
        let kept: BTreeSet<_> = kept.collect();
        self.erase_trashed(|topic| !kept.contains(&topic.id))
    }

    /// Erases the topics in the trash that take room on a broker's disk, and returns their old names.
    pub fn decide_erase_trash_on(&self, broker: NodeId) -> Decision<Vec<TopicName>> {
        self.erase_trashed(|topic| {
            topic.partitions.values().any(|state| state.replicas.contains(&broker))
        })
    }

    fn erase_trashed(&self, is_due: impl Fn(&Topic) -> bool) -> Decision<Vec<TopicName>> {
        let (records, response) = self
            .trash()
            .filter(|(topic, _)| is_due(topic))
            .map(|(topic, it)| (Record::TopicDeleted { topic_id: topic.id }, it.name.clone()))
            .unzip();
        Decision { records, response }
    }
}
