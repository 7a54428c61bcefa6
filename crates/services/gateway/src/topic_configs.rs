//! The typed configs of topics, resolved once for each state of the metadata. They lack what only the brokers' settings files say.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use thalweg_metadata_core::{Image, Position, StaticConfigs, TopicConfig};
use thalweg_types::TopicId;

/// Has the topics that were asked for since the metadata last changed.
#[derive(Default)]
pub(crate) struct TopicConfigs(RwLock<(Option<Position>, ByTopic)>);

type ByTopic = HashMap<TopicId, Arc<TopicConfig>>;

impl TopicConfigs {
    pub(crate) fn get(&self, image: &Image, topic: &str) -> Option<Arc<TopicConfig>> {
        let (id, position) = (image.topic(topic)?.id, Some(image.position()));
        if let (at, configs) = &*self.0.read()
            && *at == position
            && let Some(config) = configs.get(&id)
        {
            return Some(Arc::clone(config));
        }
        let config = Arc::new(TopicConfig::resolve(image, id, None, &StaticConfigs::default()));
        let (at, configs) = &mut *self.0.write();
        if std::mem::replace(at, position) != position {
            configs.clear();
        }
        configs.insert(id, Arc::clone(&config));
        Some(config)
    }
}
