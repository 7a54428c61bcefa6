//! What the image knows of the bucket: each partition's archive, and the backups.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{Archive, Backup, TopicId, TopicIdPartition};

use super::Image;
use crate::config::ARCHIVE_CONFIG;
use crate::features::ARCHIVE_VERSION;
use crate::record::{ConfigResource, Restoration};
use crate::shared_map::SharedMap;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Archives {
    /// Apart from the topics, so that an upload does not copy its topic's partitions.
    of_partitions: Arc<SharedMap<TopicIdPartition, Archive>>,
    pub(super) backups: Arc<BTreeMap<u64, Backup>>,
    pub(super) restoration: Option<Restoration>,
}

impl Archives {
    pub(super) fn set(&mut self, id: TopicIdPartition, archive: Option<Archive>) {
        let all = Arc::make_mut(&mut self.of_partitions);
        match archive {
            Some(archive) => all.insert(id, archive),
            None => all.remove(&id),
        }
    }

    pub(super) fn set_backup(&mut self, number: u64, backup: Option<Backup>) {
        let all = Arc::make_mut(&mut self.backups);
        match backup {
            Some(backup) => all.insert(number, backup),
            None => all.remove(&number),
        };
    }
}

impl Image {
    pub fn has_archives(&self) -> bool {
        self.feature_level(ARCHIVE_VERSION) > 0
    }

    /// Whether the bucket has anything of this cluster, or soon will.
    pub fn uses_bucket(&self) -> bool {
        self.has_archives() && (self.archives().next().is_some() || self.backups().next().is_some())
    }

    /// Whether the topic keeps its records in the bucket.
    pub fn is_archived(&self, topic: TopicId) -> bool {
        self.config(&ConfigResource::Topic(topic), ARCHIVE_CONFIG) == Some("true")
    }

    /// `None` until the partition's leader has begun one.
    pub fn archive(&self, id: TopicIdPartition) -> Option<&Archive> {
        self.archives.of_partitions.get(&id)
    }

    /// Those of deleted topics too. They lead to nothing, and only say which folders are still to be swept.
    pub fn archives(&self) -> impl Iterator<Item = (TopicIdPartition, &Archive)> {
        self.archives.of_partitions.iter().map(|(id, archive)| (*id, archive))
    }

    /// Oldest first. Only the newest may be unfinished.
    pub fn backups(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.archives.backups.values()
    }

    pub fn restoration(&self) -> Option<Restoration> {
        self.archives.restoration
    }
}
