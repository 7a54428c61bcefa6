//! What the image knows of the bucket: each partition's remote log, and the backups.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{Backup, RemoteLog, TopicId, TopicIdPartition};

use super::Image;
use crate::config::REMOTE_STORAGE_CONFIG;
use crate::record::{ConfigResource, Restoration};
use crate::shared_map::SharedMap;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RemoteLogs {
    /// Apart from the topics, so that an upload does not copy its topic's partitions.
    of_partitions: Arc<SharedMap<TopicIdPartition, RemoteLog>>,
    pub(super) backups: Arc<BTreeMap<u64, Backup>>,
    pub(super) restoration: Option<Restoration>,
}

impl RemoteLogs {
    pub(super) fn set(&mut self, id: TopicIdPartition, remote_log: Option<RemoteLog>) {
        let all = Arc::make_mut(&mut self.of_partitions);
        match remote_log {
            Some(remote_log) => all.insert(id, remote_log),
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
    /// Whether the bucket has anything of this cluster, or soon will.
    pub fn uses_bucket(&self) -> bool {
        self.remote_logs().next().is_some() || self.backups().next().is_some()
    }

    /// Whether the topic keeps its records in the bucket.
    pub fn is_tiered(&self, topic: TopicId) -> bool {
        self.config(&ConfigResource::Topic(topic), REMOTE_STORAGE_CONFIG) == Some("true")
    }

    /// `None` until the partition's leader has begun one.
    pub fn remote_log(&self, id: TopicIdPartition) -> Option<&RemoteLog> {
        self.remote_logs.of_partitions.get(&id)
    }

    /// Those of deleted topics too. They lead to nothing, and only say which folders are still to be swept.
    pub fn remote_logs(&self) -> impl Iterator<Item = (TopicIdPartition, &RemoteLog)> {
        self.remote_logs.of_partitions.iter().map(|(id, remote_log)| (*id, remote_log))
    }

    /// Oldest first. Only the newest may be unfinished.
    pub fn backups(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.remote_logs.backups.values()
    }

    pub fn restoration(&self) -> Option<Restoration> {
        self.remote_logs.restoration
    }
}
