//! What the image knows of mirror topics.

use std::sync::Arc;

use thalweg_types::TopicId;

use super::{Image, Topic};
use crate::mirror::{Mirror, Owned, Owner, Ownership};

impl Image {
    /// `None` for a topic that has never had a source.
    pub fn mirror(&self, topic: TopicId) -> Option<&Arc<Mirror>> {
        self.mirrors.get(&topic)
    }

    /// In order of topic id. Promoted topics are among them.
    pub fn mirrors(&self) -> impl Iterator<Item = (&Arc<Topic>, &Arc<Mirror>)> {
        self.mirrors.iter().filter_map(|(id, mirror)| Some((self.topics.get(id)?, mirror)))
    }

    pub fn owners(&self) -> impl ExactSizeIterator<Item = Ownership> {
        self.owners.iter().map(|((source, owned), owner)| Ownership {
            source: source.clone(),
            owned: owned.clone(),
            owner: Some(*owner),
        })
    }

    pub fn owner(&self, source: &str, owned: &Owned) -> Option<Owner> {
        self.owners.get(&(source.to_owned(), owned.clone())).copied()
    }

    pub(super) fn set_owner(&mut self, Ownership { source, owned, owner }: &Ownership) {
        let (owners, key) = (Arc::make_mut(&mut self.owners), (source.clone(), owned.clone()));
        match owner {
            Some(owner) => owners.insert(key, *owner),
            None => owners.remove(&key),
        };
    }

    pub(super) fn set_mirror(&mut self, topic: TopicId, mirror: &Mirror) {
        if self.topic_by_id(topic).is_some() {
            Arc::make_mut(&mut self.mirrors).insert(topic, Arc::new(mirror.clone()));
        }
    }

    pub(super) fn forget_mirror(&mut self, topic: TopicId) {
        if self.mirror(topic).is_some() {
            Arc::make_mut(&mut self.mirrors).remove(&topic);
        }
    }
}
