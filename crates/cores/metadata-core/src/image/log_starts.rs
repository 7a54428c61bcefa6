//! The committed log starts: below them, a partition's records are deleted whatever a replica's disk says (R22).

use std::sync::Arc;

use thalweg_types::{Offset, TopicId, TopicIdPartition};

use super::Image;

impl Image {
    /// The leader's own log start may be higher for a moment.
    pub fn log_start(&self, id: TopicIdPartition) -> Offset {
        self.log_starts.get(&id).copied().unwrap_or(Offset::ZERO)
    }

    pub(super) fn set_log_start(&mut self, id: TopicIdPartition, log_start: Offset) {
        if log_start > Offset::ZERO && self.partition_by_id(id).is_some() {
            Arc::make_mut(&mut self.log_starts).insert(id, log_start);
        } else {
            Arc::make_mut(&mut self.log_starts).remove(&id);
        }
    }

    pub(super) fn remove_log_starts(&mut self, topic: TopicId) {
        for id in Vec::from_iter(self.with_log_start(topic)) {
            Arc::make_mut(&mut self.log_starts).remove(&id);
        }
    }

    /// The topic's partitions that have one.
    pub(super) fn with_log_start(&self, topic: TopicId) -> impl Iterator<Item = TopicIdPartition> {
        let later = self.log_starts.seek(move |id| id.topic_id < topic).map(|(id, _)| *id);
        later.take_while(move |id| id.topic_id == topic)
    }
}
