//! What the image knows of mirror topics.

use std::sync::Arc;

use thalweg_types::TopicId;

use super::{Image, Topic};
use crate::mirror::Mirror;

impl Image {
    /// `None` for a topic that has never had a source.
    pub fn mirror(&self, topic: TopicId) -> Option<&Arc<Mirror>> {
        self.mirrors.get(&topic)
    }

    /// In order of topic id. Promoted topics are among them.
    pub fn mirrors(&self) -> impl Iterator<Item = (&Arc<Topic>, &Arc<Mirror>)> {
        self.mirrors.iter().filter_map(|(id, mirror)| Some((self.topics.get(id)?, mirror)))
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
