//! The trash: topics that are deleted, and can still be restored.
//!
//! Such a topic is renamed to its *alias*, `__deleted-ID`, which no look-up by name or id finds. So code that serves clients cannot see it
//! by mistake. Code that looks after replicas asks for *stored* topics, and tells it from a new topic of its old name by the alias.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{LeaderEpoch, Timestamp, TopicId, TopicIdPartition, TopicName};

use super::{Image, Topic};
use crate::record::Record;
use crate::shared_map::SharedMap;

pub(crate) const ALIAS_PREFIX: &str = "__deleted-";

/// What a topic in the trash was called, and when it was deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trashed {
    pub name: TopicName,
    pub at: Timestamp,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Trash {
    trashed: Arc<SharedMap<TopicId, Trashed>>,
    /// See [`Record::TopicRestored`].
    restored: Arc<SharedMap<TopicId, Vec<LeaderEpoch>>>,
    /// The present names of the topics of both maps.
    renamed: Arc<BTreeMap<TopicId, TopicName>>,
}

/// The topic whose alias this is.
pub fn aliased_topic(name: &str) -> Option<TopicId> {
    name.strip_prefix(ALIAS_PREFIX)?.parse().ok()
}

impl Trash {
    pub(super) fn forget(&mut self, id: TopicId) {
        if self.renamed.contains_key(&id) {
            Arc::make_mut(&mut self.trashed).remove(&id);
            Arc::make_mut(&mut self.restored).remove(&id);
            Arc::make_mut(&mut self.renamed).remove(&id);
        }
    }

    pub(super) fn record_at(&self, topic_id: TopicId) -> Option<Record> {
        if let Some(Trashed { name, at }) = self.trashed.get(&topic_id).cloned() {
            return Some(Record::TopicTrashed { topic_id, name, at });
        }
        let (name, epochs) = (self.renamed.get(&topic_id)?, self.restored.get(&topic_id)?);
        Some(Record::TopicRestored { topic_id, name: name.clone(), epochs: epochs.clone() })
    }
}

impl Topic {
    pub fn is_trashed(&self) -> bool {
        aliased_topic(self.name.as_str()) == Some(self.id)
    }
}

impl Image {
    pub(super) fn trash_topic(&mut self, id: TopicId, trashed: Trashed) {
        let alias = TopicName::new(&format!("{ALIAS_PREFIX}{id}"));
        if self.rename_topic(id, alias.expect("an id is written in the letters of a name")) {
            Arc::make_mut(&mut self.trash.trashed).insert(id, trashed);
        }
    }

    pub(super) fn untrash_topic(&mut self, id: TopicId, name: &TopicName, epochs: &[LeaderEpoch]) {
        if self.rename_topic(id, name.clone()) {
            Arc::make_mut(&mut self.trash.restored).insert(id, epochs.to_vec());
        }
    }

    /// False if there is no such topic.
    fn rename_topic(&mut self, id: TopicId, name: TopicName) -> bool {
        let Some(topic) = Arc::make_mut(&mut self.topics).get_mut(&id) else { return false };
        let old = std::mem::replace(&mut Arc::make_mut(topic).name, name.clone());
        self.free_name(id, &old);
        self.take_name(id, &name);
        self.trash.forget(id);
        self.forget_mirror(id);
        Arc::make_mut(&mut self.trash.renamed).insert(id, name);
        true
    }

    pub(super) fn take_name(&mut self, id: TopicId, name: &TopicName) {
        if aliased_topic(name.as_str()) != Some(id) {
            Arc::make_mut(&mut self.topic_ids).insert(name.clone(), id);
        }
    }

    /// A recovery may have given the name to another topic already.
    pub(super) fn free_name(&mut self, id: TopicId, name: &TopicName) {
        if self.topic_ids.get(name) == Some(&id) {
            Arc::make_mut(&mut self.topic_ids).remove(name);
        }
    }

    /// Every topic that has replicas: [`Self::topics`], then those in the trash.
    pub fn stored_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics().chain(self.trash().map(|(topic, _)| topic))
    }

    /// Also one in the trash.
    pub fn stored_topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// Also one in the trash, by its alias.
    pub fn stored_topic_named(&self, name: &str) -> Option<&Arc<Topic>> {
        let trashed = || self.stored_topic(aliased_topic(name)?).filter(|it| it.is_trashed());
        self.topic(name).or_else(trashed)
    }

    /// In order of id.
    pub fn trash(&self) -> impl Iterator<Item = (&Arc<Topic>, &Trashed)> {
        self.trash.trashed.iter().filter_map(|(id, it)| Some((self.topics.get(id)?, it)))
    }

    pub fn trashed(&self, id: TopicId) -> Option<&Trashed> {
        self.trash.trashed.get(&id)
    }

    /// The topics in the trash that had this name, the last deleted first.
    pub fn trashed_as(&self, name: &str) -> Vec<TopicId> {
        let named = self.trash.trashed.iter().filter(|(_, it)| it.name.as_str() == name);
        let mut found: Vec<_> = named.map(|(id, it)| (it.at, *id)).collect();
        found.sort_unstable();
        found.into_iter().rev().map(|(_, id)| id).collect()
    }

    /// The topics that are or were in the trash, with their aliases or present names.
    pub fn renamed_topics(&self) -> &Arc<BTreeMap<TopicId, TopicName>> {
        &self.trash.renamed
    }

    /// A transaction that began in an earlier leader epoch than this may never get its marker, because its coordinator found the topic
    /// deleted (X4).
    pub fn transactions_abandoned_before(&self, id: TopicIdPartition) -> Option<LeaderEpoch> {
        if self.trashed(id.topic_id).is_some() {
            return Some(LeaderEpoch(i32::MAX));
        }
        self.trash.restored.get(&id.topic_id)?.get(usize::try_from(id.partition.0).ok()?).copied()
    }
}
