//! The image: an immutable view of the cluster's metadata, built from all committed facts.
//!
//! Cloning an image shares all of it; applying a fact copies only the map it changes, and only while somebody else holds the older
//! image. Of a map that grows with the topics, it copies one leaf. Readers keep an image for as long as they need one consistent view.

mod balancing;
mod coordinators;
mod defaults;
mod departed;
mod features;
mod lineage;
mod log_starts;
mod mirrors;
mod parts;
mod remote_logs;
mod replicas;
mod security;
#[cfg(test)]
mod tests;
mod trash;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_types::{
    BrokerEpoch, ClusterId, ControllerEpoch, CoordinatorEpoch, DirId, Durability, GroupId,
    IncarnationId, LeaderEpoch, LogIndex, NodeId, Offset, PartitionEpoch, PartitionIndex,
    ProducerId, Timestamp, TopicId, TopicIdPartition, TopicName,
};

use crate::features::SupportedFeatures;
use crate::key::Key;
use crate::lineage::Lineage;
use crate::mirror::{Mirror, Owned, Owner, Ownership};
use crate::record::{ConfigResource, Degradation, Endpoint, LeaderRecovery, NodeRole, Record};
use crate::sender::Fingerprint;
use crate::shared_map::SharedMap;
pub(crate) use balancing::{DECOMMISSION_CONFIG, REBALANCE_CONFIG};
pub use balancing::{Decommission, Rebalance, RebalanceLimits};
pub(crate) use defaults::REPLICATION_FACTOR;
pub use defaults::{Defaults, FactorRange};
pub(crate) use departed::DISK_CONFIG;
pub use departed::Departed;
use remote_logs::RemoteLogs;
use security::Security;
pub(crate) use trash::ALIAS_PREFIX;
use trash::Trash;
pub use trash::{Trashed, aliased_topic};

/// First node id: 0 is left out, so that a field nobody filled in is no node.
const FIRST_NODE_ID: NodeId = NodeId(1);

/// The cluster as of [`Image::position`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    position: Position,
    cluster_id: Option<ClusterId>,
    defaults: Defaults,
    next_node_id: NodeId,
    next_producer_id: ProducerId,
    node_ids: Arc<SharedMap<DirId, NodeId>>,
    nodes: Arc<BTreeMap<NodeId, Arc<Node>>>,
    topics: Arc<SharedMap<TopicId, Arc<Topic>>>,
    topic_ids: Arc<SharedMap<TopicName, TopicId>>,
    /// Those above zero. Apart from the topics, so that a deletion neither copies its topic's partitions nor raises a partition epoch.
    log_starts: Arc<SharedMap<TopicIdPartition, Offset>>,
    /// Of partitions of internal topics that were ever assigned.
    coordinators: Arc<BTreeMap<TopicIdPartition, Coordinator>>,
    configs: Arc<SharedMap<ConfigResource, Arc<BTreeMap<String, String>>>>,
    /// Levels above 0.
    features: Arc<BTreeMap<String, i16>>,
    /// In the quorum's own id space.
    retired_voters: Arc<BTreeSet<u64>>,
    security: Security,
    lineage: Arc<Lineage>,
    remote_logs: RemoteLogs,
    trash: Trash,
    mirrors: Arc<SharedMap<TopicId, Arc<Mirror>>>,
    /// By the source's cluster id.
    owners: Arc<BTreeMap<(String, Owned), Owner>>,
}

/// Where in the metadata log an image or fact stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Index of the last entry applied; 0 before the first.
    pub index: LogIndex,
    /// The active controller that wrote it.
    pub controller_epoch: ControllerEpoch,
}

/// A registered node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    pub role: NodeRole,
    pub dir_id: DirId,
    pub incarnation: IncarnationId,
    /// Metadata log index of its latest registration.
    pub broker_epoch: BrokerEpoch,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub features: SupportedFeatures,
    /// Of the certificate that it registered with, if any.
    pub fingerprint: Option<Fingerprint>,
    /// Neither leads nor is in sync.
    pub fenced: bool,
    /// Set if it has asked to stop, and so neither leads nor is in sync: the log index at which that was recorded (R12).
    pub shutting_down_at: Option<LogIndex>,
    /// It leads and is in sync only where healthy replicas cannot do without it (R21).
    pub degraded: Option<Degradation>,
}

/// A topic and its partitions. Partition indexes are dense from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: BTreeMap<PartitionIndex, Partition>,
}

/// One partition's registration: the state that rules R1 to R15 of docs/internals/rules.md act on.
///
/// Always: leader in `isr`; `isr` and `elr` are disjoint and within `replicas`; `elr` is empty while `isr` has `min_isr` members.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Partition {
    /// Assigned replicas; the first one is the preferred leader. To count them, use [`Self::replication_factor`].
    pub replicas: Vec<NodeId>,
    /// Replicas a reassignment is adding; also in `replicas`.
    pub adding: Vec<NodeId>,
    /// Replicas a reassignment will remove; still in `replicas`.
    pub removing: Vec<NodeId>,
    /// Committed in-sync replicas.
    pub isr: Vec<NodeId>,
    /// Eligible leader replicas: out of sync, but known to be complete (KIP-966).
    pub elr: Vec<NodeId>,
    /// `None` while no eligible replica lives.
    pub leader: Option<NodeId>,
    /// Raised whenever `leader` changes.
    pub leader_epoch: LeaderEpoch,
    /// Raised by every change.
    pub partition_epoch: PartitionEpoch,
    /// Effective `min.insync.replicas`: the configured value, at most the number of assigned replicas. Leaders take it from here only.
    pub min_isr: u32,
    /// `thalweg.durability` as it binds leaders and followers.
    pub durability: Durability,
    pub recovery: LeaderRecovery,
    /// Epoch of the last unclean election, if there ever was one.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// Replicas that have not yet shown that what was committed before `durability` became `fsync` is on their disks (R19). After an
    /// unclean restart they count as on a `replicated` topic.
    pub unproven: Vec<NodeId>,
    /// When it was added to its topic. `None` if it came with the topic, or was added before `thalweg.version` 5.
    pub added_at: Option<Timestamp>,
    /// `None`: its replication factor changes only on request.
    pub factor_range: Option<FactorRange>,
}

/// The coordinator assignment of one partition of an internal topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Coordinator {
    /// `None`: no coordinator is live.
    pub node: Option<NodeId>,
    /// Raised by every assignment.
    pub epoch: CoordinatorEpoch,
}

impl Partition {
    /// Whether it has a leader, and enough in-sync replicas for `acks=all`.
    pub fn takes_writes(&self) -> bool {
        self.leader.is_some() && self.isr.len() >= self.min_isr as usize
    }
}

// ---------------------------------------------------------------------------------------------------------------------------------
// Image
// ---------------------------------------------------------------------------------------------------------------------------------

impl Default for Image {
    /// Before the first fact.
    fn default() -> Self {
        Self {
            position: Position::START,
            cluster_id: None,
            defaults: Defaults::default(),
            next_node_id: FIRST_NODE_ID,
            next_producer_id: ProducerId(0),
            node_ids: Arc::default(),
            nodes: Arc::default(),
            topics: Arc::default(),
            topic_ids: Arc::default(),
            log_starts: Arc::default(),
            coordinators: Arc::default(),
            configs: Arc::default(),
            features: Arc::default(),
            retired_voters: Arc::default(),
            security: Security::default(),
            lineage: Arc::default(),
            remote_logs: RemoteLogs::default(),
            trash: Trash::default(),
            mirrors: Arc::default(),
            owners: Arc::default(),
        }
    }
}

/// Config that keeps new replicas off a broker.
pub(crate) const CORDON_CONFIG: &str = "cordoned.log.dirs";

impl Image {
    /// From the facts of a snapshot ([`Self::to_records`]) taken at `position`.
    pub fn restore<'a>(position: Position, records: impl IntoIterator<Item = &'a Record>) -> Self {
        let mut image = Self::default();
        for record in records {
            image.apply(position, record);
        }
        image.position = position;
        image
    }

    /// Takes in one committed fact. Total: a fact about something that is not there (which no controller writes) changes nothing.
    pub fn apply(&mut self, position: Position, record: &Record) {
        let before = std::mem::replace(&mut self.position, position);
        match record {
            Record::ClusterCreated { cluster_id, defaults } => {
                (self.cluster_id, self.defaults) = (Some(*cluster_id), *defaults);
            }
            Record::NodeIdAllocated { dir_id, node_id } => {
                Arc::make_mut(&mut self.node_ids).insert(*dir_id, *node_id);
                let following = NodeId(node_id.0.saturating_add(1));
                self.next_node_id = self.next_node_id.max(following);
            }
            Record::NodeRegistered(registration) => {
                let node = Node::registered(registration, position.index);
                Arc::make_mut(&mut self.nodes).insert(registration.node_id, Arc::new(node));
            }
            Record::NodeUnfenced { node_id } => self.set_fenced(*node_id, false),
            Record::NodeFenced { node_id } => self.set_fenced(*node_id, true),
            Record::NodeShuttingDown { node_id } => {
                if let Some(node) = Arc::make_mut(&mut self.nodes).get_mut(node_id) {
                    Arc::make_mut(node).shutting_down_at = Some(position.index);
                }
            }
            Record::BrokerDegraded { node_id, cause } => {
                if let Some(node) = Arc::make_mut(&mut self.nodes).get_mut(node_id) {
                    Arc::make_mut(node).degraded = *cause;
                }
            }
            Record::NodeUnregistered { node_id } => {
                Arc::make_mut(&mut self.nodes).remove(node_id);
            }
            Record::TopicCreated { topic_id, name } => self.insert_topic(*topic_id, name),
            Record::PartitionRegistered { topic_id, partition, state }
            | Record::PartitionChanged { topic_id, partition, state } => {
                if let Some(topic) = Arc::make_mut(&mut self.topics).get_mut(topic_id) {
                    Arc::make_mut(topic).partitions.insert(*partition, state.clone());
                }
            }
            Record::LogStartMoved { id, log_start } => self.set_log_start(*id, *log_start),
            Record::CoordinatorAssigned { topic_id, partition, node, epoch } => {
                let coordinator = Coordinator { node: *node, epoch: *epoch };
                self.set_coordinator(*topic_id, *partition, coordinator);
            }
            Record::TopicTrashed { topic_id, name, at } => {
                self.trash_topic(*topic_id, Trashed { name: name.clone(), at: *at });
            }
            Record::TopicRestored { topic_id, name, epochs } => {
                self.untrash_topic(*topic_id, name, epochs);
            }
            Record::TopicDeleted { topic_id } => self.remove_topic(*topic_id),
            Record::ConfigSet { resource, name, value } => self.set_config(resource, name, value),
            Record::ConfigRemoved { resource, name } => self.remove_config(resource, name),
            Record::FeatureSet { name, level } => self.set_feature(name, *level),
            Record::Security(fact) => self.security.apply(fact),
            Record::LineageSet(lineage) => {
                let first = LogIndex(before.index.0.saturating_add(1)).min(position.index);
                self.lineage = Arc::new(lineage.begun_at(first));
            }
            Record::RemoteLogChanged { id, remote_log } => {
                self.remote_logs.set(*id, Some(*remote_log))
            }
            Record::RemoteLogRemoved { id } => self.remote_logs.set(*id, None),
            Record::BackupChanged(it) => self.remote_logs.set_backup(it.name.number, Some(*it)),
            Record::BackupRemoved { number } => self.remote_logs.set_backup(*number, None),
            Record::RestorationChanged(it) => self.remote_logs.restoration = Some(*it),
            Record::MirrorChanged { topic_id, mirror } => self.set_mirror(*topic_id, mirror),
            Record::OwnerChanged(it) => self.set_owner(it),
            Record::VoterRetired { voter_id } => self.retire_voter(*voter_id),
            Record::ProducerIdsAllocated { next_producer_id } => {
                self.next_producer_id = *next_producer_id;
            }
        }
    }

    /// A cheap copy with only the nodes, features and cluster-wide configs, on which the facts of a new topic can be tried.
    pub(crate) fn without_topics(&self) -> Self {
        let mut configs = SharedMap::default();
        if let Some(entries) = self.configs.get(&ConfigResource::Cluster) {
            configs.insert(ConfigResource::Cluster, Arc::clone(entries));
        }
        Self {
            nodes: Arc::clone(&self.nodes),
            features: Arc::clone(&self.features),
            configs: Arc::new(configs),
            ..Self::default()
        }
    }

    /// Passes over an entry that holds no facts.
    pub fn advance(&mut self, position: Position) {
        self.position = position;
    }

    fn set_fenced(&mut self, node_id: NodeId, fenced: bool) {
        if let Some(node) = Arc::make_mut(&mut self.nodes).get_mut(&node_id) {
            Arc::make_mut(node).fenced = fenced;
        }
    }

    fn insert_topic(&mut self, id: TopicId, name: &TopicName) {
        let topic = Topic { id, name: name.clone(), partitions: BTreeMap::new() };
        Arc::make_mut(&mut self.topics).insert(id, Arc::new(topic));
        self.take_name(id, name);
    }

    fn remove_topic(&mut self, id: TopicId) {
        if let Some(topic) = self.topics.get(&id).cloned() {
            Arc::make_mut(&mut self.topics).remove(&id);
            self.free_name(id, &topic.name);
            self.trash.forget(id);
            self.forget_mirror(id);
            Arc::make_mut(&mut self.configs).remove(&ConfigResource::Topic(id));
            self.remove_coordinators(&topic);
            self.remove_log_starts(id);
        }
    }

    fn set_config(&mut self, resource: &ConfigResource, name: &str, value: &str) {
        let (configs, entry) = (Arc::make_mut(&mut self.configs), (name.into(), value.into()));
        match configs.get_mut(resource) {
            Some(entries) => Arc::make_mut(entries).extend([entry]),
            None => configs.insert(resource.clone(), Arc::new([entry].into())),
        }
    }

    fn remove_config(&mut self, resource: &ConfigResource, name: &str) {
        let configs = Arc::make_mut(&mut self.configs);
        if let Some(entries) = configs.get_mut(resource) {
            Arc::make_mut(entries).remove(name);
            if entries.is_empty() {
                configs.remove(resource);
            }
        }
    }

    // Snapshots -------------------------------------------------------------------------------------------------------------------

    /// The fewest facts that make this image, in an order in which they can be applied.
    pub fn to_records(&self) -> Vec<Record> {
        self.keys().iter().filter_map(|key| self.record_at(key)).collect()
    }

    /// The single fact that describes the entity's current state, which is stored under its key. `None` if the entity does not exist.
    pub fn record_at(&self, key: &Key) -> Option<Record> {
        match key {
            Key::Cluster => self
                .cluster_id
                .map(|cluster_id| Record::ClusterCreated { cluster_id, defaults: self.defaults }),
            Key::NodeId(dir_id) => self
                .node_ids
                .get(dir_id)
                .map(|node_id| Record::NodeIdAllocated { dir_id: *dir_id, node_id: *node_id }),
            Key::Node(node_id) => {
                self.nodes.get(node_id).map(|node| Record::NodeRegistered(node.registration()))
            }
            Key::Topic(topic_id) => self.topics.get(topic_id).map(|topic| Record::TopicCreated {
                topic_id: *topic_id,
                name: topic.name.clone(),
            }),
            Key::Partition(TopicIdPartition { topic_id, partition }) => {
                let state = self.topics.get(topic_id)?.partitions.get(partition)?.clone();
                let (topic_id, partition) = (*topic_id, *partition);
                Some(Record::PartitionRegistered { topic_id, partition, state })
            }
            Key::Config(resource, name) => {
                let value = self.configs.get(resource)?.get(name)?.clone();
                let (resource, name) = (resource.clone(), name.clone());
                Some(Record::ConfigSet { resource, name, value })
            }
            Key::Feature(name) => self
                .features
                .get(name)
                .map(|level| Record::FeatureSet { name: name.clone(), level: *level }),
            Key::RetiredVoter(voter_id) => self
                .retired_voters
                .contains(voter_id)
                .then_some(Record::VoterRetired { voter_id: *voter_id }),
            Key::Security(key) => self.security.fact_at(key).map(Record::Security),
            Key::Lineage => (*self.lineage != Lineage::default())
                .then(|| Record::LineageSet(Lineage::clone(&self.lineage))),
            Key::RemoteLog(id) => {
                self.remote_log(*id).map(|it| Record::RemoteLogChanged { id: *id, remote_log: *it })
            }
            Key::Backup(number) => {
                self.remote_logs.backups.get(number).copied().map(Record::BackupChanged)
            }
            Key::Trash(topic_id) => self.trash.record_at(*topic_id),
            Key::Mirror(topic_id) => self.mirror(*topic_id).map(|mirror| Record::MirrorChanged {
                topic_id: *topic_id,
                mirror: Mirror::clone(mirror),
            }),
            Key::Owner(source, owned) => self.owner(source, owned).map(|owner| {
                Record::OwnerChanged(Ownership {
                    source: source.clone(),
                    owned: owned.clone(),
                    owner: Some(owner),
                })
            }),
            Key::LogStart(id) => {
                self.log_starts.get(id).map(|it| Record::LogStartMoved { id: *id, log_start: *it })
            }
            Key::Restoration => self.restoration().map(Record::RestorationChanged),
            Key::Coordinator(id) => self.coordinators.get(id).map(|c| c.to_record(*id)),
            Key::ProducerIds => {
                (self.next_producer_id > ProducerId(0)).then_some(Record::ProducerIdsAllocated {
                    next_producer_id: self.next_producer_id,
                })
            }
        }
    }

    /// The entities that applying `record` to this image changes. Ask before applying: a deleted topic's partitions and configs are
    /// known only until then.
    pub fn keys_changed_by(&self, record: &Record) -> Vec<Key> {
        match record {
            Record::TopicDeleted { topic_id } => self.keys_of_topic(*topic_id),
            Record::TopicTrashed { topic_id, .. } | Record::TopicRestored { topic_id, .. } => {
                let mirror = self.mirror(*topic_id).map(|_| Key::Mirror(*topic_id));
                [Key::Topic(*topic_id), record.key()].into_iter().chain(mirror).collect()
            }
            _ => vec![record.key()],
        }
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        let configs = self.configs.iter().flat_map(|(resource, entries)| {
            entries.keys().map(|name| Key::Config(resource.clone(), name.clone()))
        });
        let partitions = self.topics.values().flat_map(|topic| topic.partition_keys());
        std::iter::once(Key::Cluster)
            .chain(self.node_ids.keys().copied().map(Key::NodeId))
            .chain(self.nodes.keys().copied().map(Key::Node))
            .chain(self.topics.keys().copied().map(Key::Topic))
            .chain(partitions)
            .chain(configs)
            .chain([Key::ProducerIds])
            .chain(self.coordinators.keys().copied().map(Key::Coordinator))
            .chain(self.features.keys().cloned().map(Key::Feature))
            .chain(self.retired_voters.iter().copied().map(Key::RetiredVoter))
            .chain(self.security.keys().map(Key::Security))
            .chain([Key::Lineage])
            .chain(self.remote_logs().map(|(id, _)| Key::RemoteLog(id)))
            .chain(self.backups().map(|backup| Key::Backup(backup.name.number)))
            .chain([Key::Restoration])
            .chain(self.renamed_topics().keys().copied().map(Key::Trash))
            .chain(self.mirrors.keys().copied().map(Key::Mirror))
            .chain(self.owners().map(|it| Key::Owner(it.source, it.owned)))
            .chain(self.log_starts.keys().copied().map(Key::LogStart))
            .collect()
    }

    fn keys_of_topic(&self, topic_id: TopicId) -> Vec<Key> {
        let resource = ConfigResource::Topic(topic_id);
        let configs =
            self.configs(&resource).map(|(name, _)| Key::Config(resource.clone(), name.into()));
        let topic = self.topics.get(&topic_id);
        let partitions = topic.into_iter().flat_map(|topic| topic.partition_keys());
        let coordinators = topic.into_iter().flat_map(|topic| self.coordinator_keys(topic));
        let trash = self.renamed_topics().contains_key(&topic_id).then_some(Key::Trash(topic_id));
        let mirror = self.mirror(topic_id).map(|_| Key::Mirror(topic_id));
        let parts = partitions.chain(coordinators).chain(configs).chain(trash).chain(mirror);
        let log_starts = self.with_log_start(topic_id).map(Key::LogStart);
        [Key::Topic(topic_id)].into_iter().chain(parts).chain(log_starts).collect()
    }

    // Accessors -------------------------------------------------------------------------------------------------------------------

    pub fn position(&self) -> Position {
        self.position
    }

    /// `None` before the cluster's first fact.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.cluster_id
    }

    /// Registered nodes of every role, fenced ones included, in order of id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values()
    }

    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id)
    }

    /// The node id that belongs to a disk, whether or not the node is registered now.
    pub fn node_id_of(&self, dir_id: DirId) -> Option<NodeId> {
        self.node_ids.get(&dir_id).copied()
    }

    /// Registered brokers, in order of id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes().filter(|node| node.role == NodeRole::Broker)
    }

    /// Brokers that may lead, in order of id.
    pub fn live_brokers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.brokers().filter(|node| node.is_live())
    }

    /// Live brokers that may be given new replicas, in order of id.
    pub fn placeable_brokers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.live_brokers().filter(|node| !self.is_cordoned(node.id))
    }

    /// Whether a broker shall get no new replicas (`cordoned.log.dirs`, KIP-1066). It keeps, leads and serves those it has.
    pub fn is_cordoned(&self, id: NodeId) -> bool {
        let of = |resource| self.config(&resource, CORDON_CONFIG);
        of(ConfigResource::Broker(id)).or_else(|| of(ConfigResource::Cluster)) == Some("*")
    }

    pub fn is_live(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.is_live())
    }

    pub fn topic_count(&self) -> usize {
        self.topic_ids.len()
    }

    /// In order of name. Like the look-ups of a topic, it leaves the trash out: see [`Self::stored_topics`].
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topic_ids.values().filter_map(|id| self.topics.get(id))
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// A topic whose name differs from `name` at most by `.` and `_` ([`TopicName::folded`]). It tries both at each such place, and follows
    /// only the beginnings that some name has.
    pub(crate) fn colliding_topic(&self, name: &TopicName) -> Option<&TopicName> {
        let first_from =
            |start: &str| Some(&self.topic_ids.seek(|it| it.as_str() < start).next()?.0);
        let mut parts = name.as_str().split(['.', '_']);
        let mut starts: Vec<_> = parts.next().map(str::to_owned).into_iter().collect();
        for part in parts {
            let longer =
                starts.iter().flat_map(|it| ['.', '_'].map(|by| format!("{it}{by}{part}")));
            starts = longer
                .filter(|start| first_from(start).is_some_and(|it| it.as_str().starts_with(start)))
                .collect();
        }
        starts.iter().find_map(|whole| first_from(whole).filter(|it| it.as_str() == whole))
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id).filter(|topic| !topic.is_trashed())
    }

    pub fn partition(&self, topic: &str, partition: PartitionIndex) -> Option<&Partition> {
        self.topic(topic)?.partitions.get(&partition)
    }

    /// Also of a topic in the trash.
    pub fn partition_by_id(&self, id: TopicIdPartition) -> Option<&Partition> {
        self.topics.get(&id.topic_id)?.partitions.get(&id.partition)
    }

    /// The entries set on a resource itself, in order of name; defaults are not among them.
    pub fn configs(&self, resource: &ConfigResource) -> impl Iterator<Item = (&str, &str)> {
        let entries = self.configs.get(resource).into_iter();
        entries.flat_map(|entries| entries.iter()).map(|(name, value)| (&**name, &**value))
    }

    /// Groups for which something is set, in order of name. They need not exist.
    pub fn configured_groups(&self) -> impl Iterator<Item = &GroupId> {
        let groups = self.configs.seek(|resource| !matches!(resource, ConfigResource::Group(_)));
        groups.filter_map(|(resource, _)| match resource {
            ConfigResource::Group(group) => Some(group),
            _ => None,
        })
    }

    pub fn config(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.configs.get(resource)?.get(name).map(String::as_str)
    }

    /// The id the next new disk's node gets.
    pub fn next_node_id(&self) -> NodeId {
        self.next_node_id
    }

    /// Producer ids from here on are free.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }
}
