//! The partitions hosted here, kept in step with the metadata image.
//!
//! The reconciler makes the disk follow the image: it creates missing logs and applies roles and configs. It runs on a blocking thread,
//! because creating logs touches the disk. A log is never deleted only because the image lacks it (C5). That takes a committed deletion of
//! its topic id, or a committed reassignment that moves the replica away (R15).
//!
//! Logs are created a few hundred at a time, and further changes are applied between these steps. Existing logs are served meanwhile.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;
use thalweg_metadata_core::config::MaintenanceConfig;
use thalweg_metadata_core::{ConfigResource, Image, Record, StaticConfigs, Topic, TopicConfig};
use thalweg_replication_core::Metadata;
use thalweg_replication_metadata::{peers, registration};
use thalweg_storage::{LogDir, NewLog, StorageError};
use thalweg_types::{NodeId, PartitionIndex, RemoteLog, TopicId, TopicIdPartition, TopicPartition};

use crate::error::{AckError, RoleError};
use crate::partition::{Partition, PartitionHub};
use configs::{append_rules, cleaner_config, log_config, scrub_config, tiering_policy};

mod backlog;
mod configs;

pub(crate) use backlog::{Backlog, BacklogTicket};

/// Logs created in one step: enough to share their syncs, and few enough not to delay a change of leader for long.
const CREATED_TOGETHER_MAX: usize = 500;

/// Every partition this broker has a replica of.
#[derive(Debug, Default)]
pub(crate) struct Hosted {
    partitions: RwLock<Partitions>,
    pub(crate) backlog: Backlog,
}

#[derive(Debug, Default)]
struct Partitions {
    by_id: HashMap<TopicIdPartition, Arc<Partition>>,
    /// The same ids in order, to find those of one topic.
    ids: BTreeSet<TopicIdPartition>,
}

/// Applies each metadata image in turn to the hosted partitions.
#[derive(Debug)]
pub(crate) struct Reconciler {
    node_id: NodeId,
    pub(crate) hub: Arc<PartitionHub>,
    pub(crate) log_dir: Arc<LogDir>,
    pub(crate) hosted: Arc<Hosted>,
    settings: StaticConfigs,
}

/// How many partitions this broker hosts, and how many of them it leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct HostedCount {
    pub(crate) partitions: usize,
    pub(crate) leaders: usize,
}

/// Why a partition assigned to this broker is not served. Hosting it is retried shortly.
#[derive(Debug, thiserror::Error)]
enum HostingError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Role(#[from] RoleError),
    #[error(
        "the replica's files are damaged, and there is no leader with a known complete copy to \
         restore them from; run `thalweg log verify` for details"
    )]
    Damaged,
}

impl Hosted {
    pub(crate) fn get(&self, id: TopicIdPartition) -> Option<Arc<Partition>> {
        self.partitions.read().by_id.get(&id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().by_id.values().cloned().collect()
    }

    /// The first failure of each topic with a partition that could not be hosted. A partition that only waits for room to begin its leader
    /// epoch does not count.
    pub(crate) fn unhosted_topics(&self) -> BTreeMap<TopicId, Arc<str>> {
        let unhosted =
            self.backlog.failures().into_iter().filter(|(id, _)| self.get(*id).is_none());
        unhosted.rev().map(|(id, reason)| (id.topic_id, reason)).collect()
    }

    pub(crate) fn count(&self) -> HostedCount {
        let all = self.all();
        let leaders = all.iter().filter(|partition| partition.is_leader()).count();
        HostedCount { partitions: all.len(), leaders }
    }

    /// Adds a partition. No look-up finds it before `prepare` has given it its role.
    pub(crate) fn insert<T>(&self, partition: &Arc<Partition>, prepare: impl FnOnce() -> T) -> T {
        let mut partitions = self.partitions.write();
        partitions.by_id.insert(partition.id(), Arc::clone(partition));
        partitions.ids.insert(partition.id());
        prepare()
    }

    fn remove(&self, id: TopicIdPartition) -> Option<Arc<Partition>> {
        self.backlog.remove(id);
        let mut partitions = self.partitions.write();
        partitions.ids.remove(&id);
        partitions.by_id.remove(&id)
    }

    fn remove_topic(&self, topic_id: TopicId) -> Vec<Arc<Partition>> {
        self.backlog.retain(|id| id.topic_id != topic_id);
        let id = |index| TopicIdPartition { topic_id, partition: PartitionIndex(index) };
        let Partitions { by_id, ids } = &mut *self.partitions.write();
        ids.extract_if(id(0)..=id(i32::MAX), |_| true).filter_map(|id| by_id.remove(&id)).collect()
    }
}

impl Reconciler {
    pub(crate) fn new(
        hub: Arc<PartitionHub>,
        log_dir: Arc<LogDir>,
        hosted: Arc<Hosted>,
        settings: StaticConfigs,
    ) -> Self {
        Self { node_id: hub.me().node, hub, log_dir, hosted, settings }
    }

    /// Applies the whole `image` to the hosted partitions. A failure is logged and retried later, and does not stop the other partitions.
    pub(crate) fn follow(&self, image: &Image) {
        self.hosted.backlog.retain(|id| image.partition_by_id(*id).is_some());
        self.configure(image);
        for topic in image.stored_topics() {
            self.follow_topic(image, topic);
        }
    }

    fn configure(&self, image: &Image) {
        self.hub.configure(image, &self.settings);
        let maintenance = MaintenanceConfig::resolve(image, self.node_id, &self.settings);
        let cleaner = cleaner_config(&maintenance);
        *self.hub.cleaner.lock() = cleaner;
        self.log_dir.configure_cleaner(cleaner);
        self.log_dir.configure_scrubber(scrub_config(&maintenance));
    }

    /// Whether hosting has failed for any partition assigned to this broker.
    pub(crate) fn has_failed(&self) -> bool {
        !self.hosted.backlog.failed_topics().is_empty()
    }

    /// Retries the topics with a failed partition.
    pub(crate) fn retry(&self, image: &Image) {
        let failed = self.hosted.backlog.failed_topics();
        for topic in failed.iter().filter_map(|id| image.stored_topic(*id)) {
            self.follow_topic(image, topic);
        }
    }

    /// Applies the records that led to `image`. Visits only the topics and partitions that they affect, or else each change would cost a
    /// pass over all others.
    pub(crate) fn follow_records(&self, image: &Image, records: &[Record]) {
        for record in records {
            match record {
                Record::TopicDeleted { topic_id } => self.delete_topic(*topic_id),
                Record::LogStartMoved { id, .. } => {
                    let log_start = image.log_start(*id);
                    self.hosted.get(*id).inspect(|it| it.handle_committed_start(log_start));
                }
                // An upload must not cost a visit to the whole topic.
                Record::RemoteLogChanged { id, remote_log } if image.is_tiered(id.topic_id) => {
                    self.hosted
                        .get(*id)
                        .inspect(|partition| partition.handle_remote_log(*remote_log));
                }
                _ => {}
            }
        }
        let is_of_brokers = |record: &Record| {
            matches!(
                record.config_resource(),
                Some(ConfigResource::Cluster | ConfigResource::Broker(_))
            ) || matches!(
                record,
                Record::NodeRegistered(_)
                    | Record::NodeUnregistered { .. }
                    | Record::FeatureSet { .. }
            )
        };
        if records.iter().any(is_of_brokers) {
            self.configure(image);
        }
        let Some(mut topics) = self.topics_named_by(records) else { return self.follow(image) };
        topics.extend(self.hosted.backlog.failed_topics());
        self.add_topics_shared_with(records, &mut topics, image);
        for topic in topics.iter().filter_map(|id| image.stored_topic(*id)) {
            self.follow_topic(image, topic);
        }
        for (topic_id, indexes) in partitions_changed_by(records) {
            if let Some(topic) = image.stored_topic(topic_id).filter(|it| !topics.contains(&it.id))
            {
                let changed = indexes.iter().filter_map(|it| topic.partitions.get_key_value(it));
                self.follow_partitions(image, topic, changed);
            }
        }
    }

    /// Adds the topics with a replica on a node whose state has changed, because their leaders must know which brokers are live.
    fn add_topics_shared_with(
        &self,
        records: &[Record],
        topics: &mut BTreeSet<TopicId>,
        image: &Image,
    ) {
        let nodes: BTreeSet<NodeId> = records.iter().filter_map(node_named_by).collect();
        if nodes.is_empty() {
            return;
        }
        for partition in self.hosted.all() {
            let id = partition.id();
            let replicas = image.partition_by_id(id).map(|state| &state.replicas[..]);
            if replicas.unwrap_or_default().iter().any(|replica| nodes.contains(replica)) {
                topics.insert(id.topic_id);
            }
        }
    }

    /// The topics that are affected as a whole; `None` for every topic. Records about other nodes and their configs add no topic here.
    fn topics_named_by(&self, records: &[Record]) -> Option<BTreeSet<TopicId>> {
        let mut topics = BTreeSet::new();
        for record in records {
            match record {
                Record::TopicCreated { topic_id, .. }
                | Record::TopicTrashed { topic_id, .. }
                | Record::TopicRestored { topic_id, .. }
                | Record::MirrorChanged { topic_id, .. }
                | Record::PartitionRegistered { topic_id, .. }
                | Record::ConfigSet { resource: ConfigResource::Topic(topic_id), .. }
                | Record::ConfigRemoved { resource: ConfigResource::Topic(topic_id), .. } => {
                    topics.insert(*topic_id);
                }
                Record::NodeRegistered(registration) if registration.node_id != self.node_id => {}
                Record::NodeUnfenced { node_id }
                | Record::NodeFenced { node_id }
                | Record::NodeShuttingDown { node_id }
                | Record::BrokerDegraded { node_id, .. }
                | Record::NodeUnregistered { node_id }
                    if *node_id != self.node_id => {}
                Record::ConfigSet { resource: ConfigResource::Broker(id), .. }
                | Record::ConfigRemoved { resource: ConfigResource::Broker(id), .. }
                    if *id != self.node_id => {}
                Record::ConfigSet { resource: ConfigResource::Group(_), .. }
                | Record::ConfigRemoved { resource: ConfigResource::Group(_), .. } => {}
                Record::NodeRegistered(_)
                | Record::NodeUnfenced { .. }
                | Record::NodeFenced { .. }
                | Record::NodeShuttingDown { .. }
                | Record::BrokerDegraded { .. }
                | Record::NodeUnregistered { .. }
                | Record::ConfigSet { .. }
                | Record::ConfigRemoved { .. } => return None,
                Record::ClusterCreated { .. }
                | Record::NodeIdAllocated { .. }
                | Record::PartitionChanged { .. }
                | Record::LogStartMoved { .. }
                | Record::CoordinatorAssigned { .. }
                | Record::FeatureSet { .. }
                | Record::VoterRetired { .. }
                | Record::Security(_)
                | Record::LineageSet(_)
                | Record::RemoteLogChanged { .. }
                | Record::RemoteLogRemoved { .. }
                | Record::BackupChanged(_)
                | Record::BackupRemoved { .. }
                | Record::RestorationChanged(_)
                | Record::OwnerChanged(_)
                | Record::TopicDeleted { .. }
                | Record::ProducerIdsAllocated { .. } => {}
            }
        }
        Some(topics)
    }

    fn follow_topic(&self, image: &Image, topic: &Topic) {
        self.follow_partitions(image, topic, topic.partitions.iter());
    }

    fn follow_partitions<'a>(
        &self,
        image: &Image,
        topic: &Topic,
        partitions: impl Iterator<Item = (&'a PartitionIndex, &'a thalweg_metadata_core::Partition)>,
    ) {
        let (mine, others): (Vec<_>, Vec<_>) =
            partitions.partition(|(_, state)| state.replicas.contains(&self.node_id));
        for (index, _) in others {
            self.give_up(TopicIdPartition { topic_id: topic.id, partition: *index });
        }
        let mut config = None;
        for (index, state) in mine {
            let config = config.get_or_insert_with(|| self.topic_config(image, topic));
            if let Err(error) = self.follow_partition(image, topic, *index, state, config) {
                self.note_failure(topic, *index, &error);
            }
        }
    }

    /// Creates and hosts the next logs of the backlog. `image` must be the last one applied.
    pub(crate) fn create_next(&self, image: &Image) {
        let (mut logs, mut wanted, mut configs) = (Vec::new(), Vec::new(), HashMap::new());
        for id in self.hosted.backlog.next_uncreated(CREATED_TOGETHER_MAX) {
            let Some((topic, state)) =
                image.stored_topic(id.topic_id).zip(image.partition_by_id(id))
            else {
                self.hosted.backlog.remove(id);
                continue;
            };
            let config = configs.entry(topic.id).or_insert_with(|| self.topic_config(image, topic));
            let name = image.trashed(topic.id).map_or(&topic.name, |it| &it.name);
            let name = TopicPartition { topic: name.clone(), partition: id.partition };
            logs.push(NewLog {
                name,
                topic_id: topic.id,
                config: log_config(topic, config, state),
            });
            wanted.push((topic, id.partition, state));
        }
        if logs.is_empty() {
            return;
        }
        // A topic that is or was in the trash keeps its folders.
        let created = if image.renamed_topics().is_empty() {
            self.log_dir.create_all(&logs)
        } else {
            self.log_dir.create_all_apart(&logs)
        };
        for ((topic, index, state), created) in wanted.into_iter().zip(created) {
            let host =
                |_log| self.follow_partition(image, topic, index, state, &configs[&topic.id]);
            if let Err(error) = created.map_err(HostingError::from).and_then(host) {
                self.note_failure(topic, index, &error);
            }
        }
    }

    fn note_failure(&self, topic: &Topic, partition: PartitionIndex, error: &HostingError) {
        let reason = format!("cannot host partition {}-{partition}: {error}", topic.name);
        if self.hosted.backlog.fail(TopicIdPartition { topic_id: topic.id, partition }, &reason) {
            tracing::error!(topic = %topic.name, %partition, %error, "cannot host partition");
        }
    }

    /// Applies a committed deletion.
    pub(crate) fn delete_topic(&self, topic_id: TopicId) {
        self.delete(&self.hosted.remove_topic(topic_id));
    }

    /// Deletes the local replica, if any, after a committed reassignment has moved it away. That registration must be newer than the one
    /// that was served here.
    fn give_up(&self, id: TopicIdPartition) {
        if let Some(partition) = self.hosted.remove(id) {
            tracing::info!(
                partition = %partition.name(),
                "replica reassigned to another broker; deleting the local log"
            );
            self.delete(&[partition]);
        }
    }

    /// All `partitions` must belong to one topic.
    fn delete(&self, partitions: &[Arc<Partition>]) {
        let Some(first) = partitions.first() else { return };
        partitions.iter().for_each(|partition| partition.retire(AckError::LeadershipLost));
        let ids: Vec<_> = partitions.iter().map(|partition| partition.id()).collect();
        if let Err(error) = self.log_dir.delete_all(&ids) {
            tracing::error!(topic = %first.name().topic, %error, "cannot delete partition logs");
        }
    }

    /// Moves aside the logs that `image` does not assign to this broker (R13). Missing metadata never deletes a log, but the log must not
    /// block a topic of the same name. `image` must hold everything committed before this broker registered. Returns their folders.
    pub(crate) fn set_strays_aside(&self, image: &Image) -> Vec<(TopicIdPartition, PathBuf)> {
        let mut strays = Vec::new();
        for log in self.log_dir.logs() {
            let id = log.id();
            let is_mine = image
                .partition_by_id(id)
                .is_some_and(|state| state.replicas.contains(&self.node_id));
            if is_mine {
                continue;
            }
            match self.log_dir.set_aside(&id) {
                Ok(path) => {
                    let (partition, shown) = (log.topic_partition(), path.display());
                    // A move that ends while its source is stopped is routine. A partition that the cluster does not know may not be.
                    if image.partition_by_id(id).is_some() {
                        tracing::info!(
                            %partition, %id, path = %shown,
                            "replica was reassigned while this broker was away; its files were moved \
                             aside. They are deleted after thalweg.delete.grace.ms if they are \
                             provably redundant"
                        );
                    } else {
                        tracing::warn!(
                            %partition, %id, path = %shown,
                            "partition is not assigned to this broker; its files were moved aside. \
                             They are deleted after thalweg.delete.grace.ms if they are provably \
                             redundant"
                        );
                    }
                    strays.push((id, path));
                }
                Err(error) => {
                    tracing::error!(
                        %id, %error,
                        "cannot move aside the files of an unknown partition"
                    );
                }
            }
        }
        strays
    }

    /// C7: a recovery did not compare this disk's logs, so their leader epochs do not show where they diverge from the leaders' logs. Moves
    /// aside every log whose replica is neither in sync nor eligible to lead. After an error, nothing may be served.
    pub(crate) fn set_sidelined_aside(&self, image: &Image) -> Result<(), StorageError> {
        for log in self.log_dir.logs() {
            let is_counted_on = image.partition_by_id(log.id()).is_some_and(|state| {
                state.isr.contains(&self.node_id) || state.elr.contains(&self.node_id)
            });
            if !is_counted_on {
                let path = self.log_dir.set_aside(&log.id())?;
                tracing::warn!(
                    partition = %log.topic_partition(), path = %path.display(),
                    "log is from another history than the one that the cluster recovered; its files \
                     were moved aside and may hold records that no other replica has"
                );
            }
        }
        Ok(())
    }

    fn follow_partition(
        &self,
        image: &Image,
        topic: &Topic,
        index: PartitionIndex,
        state: &thalweg_metadata_core::Partition,
        config: &TopicConfig,
    ) -> Result<(), HostingError> {
        let id = TopicIdPartition { topic_id: topic.id, partition: index };
        let rules = append_rules(config);
        let take_over = |partition: &Partition| {
            let (registration, peers) = (registration(state), peers(image, state));
            let metadata = Metadata {
                applied: image.position().index,
                partition: &registration,
                peers: &peers,
            };
            partition.handle_adding(&state.adding);
            partition.handle_committed_start(image.log_start(id));
            partition.handle_mirror(image.mirror(topic.id));
            let remote_log = image.remote_log(id).copied().unwrap_or(RemoteLog::NONE);
            partition
                .handle_tiering_policy(tiering_policy(config).map(|policy| (policy, remote_log)));
            partition.handle_metadata(
                &metadata,
                self.is_dispensable(state),
                log_config(topic, config, state),
                rules,
            )
        };
        let hosted = self.hosted.get(id).filter(|known| !self.set_served_aside(known, state));
        if let Some(partition) = hosted {
            let taken = take_over(&partition);
            partition.rename(&topic.name);
            taken?;
        } else if let Some(log) = self.log_dir.log(&id) {
            let name = TopicPartition { topic: topic.name.clone(), partition: index };
            let partition = Partition::new(name, id, log, rules, Arc::clone(&self.hub));
            self.hosted.insert(&partition, || take_over(&partition))?;
        } else {
            self.set_damaged_aside(id, state)?;
            self.check_not_unidentified(image, id, state)?;
            self.hosted.backlog.add_uncreated(id);
            return Ok(());
        }
        self.hosted.backlog.remove(id);
        Ok(())
    }

    /// Whether another replica leads, and this one is neither in sync nor eligible to lead.
    fn is_dispensable(&self, state: &thalweg_metadata_core::Partition) -> bool {
        let me = self.node_id;
        state.leader.is_some_and(|leader| leader != me)
            && !state.isr.contains(&me)
            && !state.elr.contains(&me)
    }

    /// Moves aside the files of a replica that was found damaged while serving, once it is dispensable. Returns false if the replica is
    /// undamaged or still needed. Also returns false if the files cannot be moved; the replica is then rebuilt in place.
    fn set_served_aside(
        &self,
        partition: &Partition,
        state: &thalweg_metadata_core::Partition,
    ) -> bool {
        if !partition.may_discard_log(state.leader_epoch) || !self.is_dispensable(state) {
            return false;
        }
        let id = partition.id();
        match self.log_dir.set_aside(&id) {
            Ok(path) => {
                let path = path.display();
                tracing::warn!(
                    partition = %partition.name(), %path,
                    "replica found damaged while serving; files moved aside, copying it from the \
                     leader"
                );
            }
            Err(error) => {
                tracing::error!(
                    partition = %partition.name(), %error,
                    "cannot move aside the files of a damaged replica"
                );
                if self.log_dir.log(&id).is_some() {
                    return false;
                }
            }
        }
        self.hosted.remove(id);
        partition.retire(AckError::LeadershipLost);
        true
    }

    /// Moves aside the files of a replica that was found damaged at startup, once it is dispensable. It then starts empty and catches up.
    fn set_damaged_aside(
        &self,
        id: TopicIdPartition,
        state: &thalweg_metadata_core::Partition,
    ) -> Result<(), HostingError> {
        if !self.log_dir.suspects().iter().any(|suspect| suspect.id == Some(id)) {
            return Ok(());
        }
        if !self.is_dispensable(state) {
            return Err(HostingError::Damaged);
        }
        if let Some(path) = self.log_dir.set_suspect_aside(&id)? {
            let path = path.display();
            tracing::warn!(
                partition = %id, %path,
                "replica found damaged at startup; files moved aside, copying it from the leader"
            );
        }
        Ok(())
    }

    /// A damaged folder without a topic id normally blocks a new log by its name. After a topic was renamed, this check must do that.
    fn check_not_unidentified(
        &self,
        image: &Image,
        id: TopicIdPartition,
        state: &thalweg_metadata_core::Partition,
    ) -> Result<(), HostingError> {
        let mut suspects = self.log_dir.suspects().iter();
        let may_be_its = image.renamed_topics().contains_key(&id.topic_id)
            && suspects.any(|it| it.id.is_none() && it.name.partition == id.partition);
        if may_be_its && !self.is_dispensable(state) { Err(HostingError::Damaged) } else { Ok(()) }
    }

    fn topic_config(&self, image: &Image, topic: &Topic) -> TopicConfig {
        let config = TopicConfig::resolve(image, topic.id, Some(self.node_id), &self.settings);
        // N1: segments end elsewhere than at the source, so retention here would take records that its readers still have.
        if image.mirror(topic.id).is_some_and(|it| !it.state.admits_clients() && !it.keeps_history)
        {
            return TopicConfig { retention_ms: None, retention_bytes: None, ..config };
        }
        config
    }
}

fn partitions_changed_by(records: &[Record]) -> BTreeMap<TopicId, BTreeSet<PartitionIndex>> {
    let mut changed = BTreeMap::<_, BTreeSet<_>>::new();
    for record in records {
        if let Record::PartitionChanged { topic_id, partition, .. } = record {
            changed.entry(*topic_id).or_default().insert(*partition);
        }
    }
    changed
}

/// The node whose state a record changes.
fn node_named_by(record: &Record) -> Option<NodeId> {
    match record {
        Record::NodeRegistered(registration) => Some(registration.node_id),
        Record::NodeUnfenced { node_id }
        | Record::NodeFenced { node_id }
        | Record::NodeShuttingDown { node_id }
        | Record::BrokerDegraded { node_id, .. }
        | Record::NodeUnregistered { node_id } => Some(*node_id),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
