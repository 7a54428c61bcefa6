//! Facts: the metadata records that the controller writes to its log.
//!
//! A fact states a complete outcome, never a request, so applying it involves no choices and cannot fail. The facts of one log entry take
//! effect together.

use std::fmt;
use std::str::FromStr;

use thalweg_types::{
    Backup, BackupName, BrokerEpoch, ClusterId, CoordinatorEpoch, DirId, GroupId, IncarnationId,
    LeaderEpoch, LogIndex, NodeId, Offset, PartitionIndex, ProducerId, RemoteLog, Timestamp,
    TopicId, TopicIdPartition, TopicName,
};

use crate::access::SecurityFact;
use crate::features::SupportedFeatures;
use crate::image::{Defaults, Partition};
use crate::key::Key;
use crate::lineage::Lineage;
use crate::mirror::{Mirror, Ownership};
use crate::sender::Fingerprint;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The first fact of every cluster.
    ClusterCreated {
        cluster_id: ClusterId,
        defaults: Defaults,
    },
    /// The disk keeps this node id permanently, even after the node is gone: an id is never given to another disk.
    NodeIdAllocated {
        dir_id: DirId,
        node_id: NodeId,
    },
    /// A node began an uptime session, or (in a snapshot) has one.
    NodeRegistered(Registration),
    /// The node may lead and be in sync.
    NodeUnfenced {
        node_id: NodeId,
    },
    /// The node may neither lead nor be in sync until it is unfenced.
    NodeFenced {
        node_id: NodeId,
    },
    /// The node wants to stop: it leads nothing and is in no in-sync set any more, and stays so until it registers again.
    NodeShuttingDown {
        node_id: NodeId,
    },
    /// The broker is alive but cannot do its job. This holds until the next such fact, or until the broker registers again.
    BrokerDegraded {
        node_id: NodeId,
        /// `None`: it is well again.
        cause: Option<Degradation>,
    },
    /// The node is removed until its disk registers again. Its id stays reserved for that disk.
    NodeUnregistered {
        node_id: NodeId,
    },
    TopicCreated {
        topic_id: TopicId,
        name: TopicName,
    },
    /// A partition came into being.
    PartitionRegistered {
        topic_id: TopicId,
        partition: PartitionIndex,
        state: Partition,
    },
    /// The whole new state of a partition that exists.
    PartitionChanged {
        topic_id: TopicId,
        partition: PartitionIndex,
        state: Partition,
    },
    /// No replica serves the partition's records below this offset (R22).
    LogStartMoved {
        id: TopicIdPartition,
        log_start: Offset,
    },
    /// Assigns the coordinator of a partition of an internal topic, replacing any earlier assignment.
    CoordinatorAssigned {
        topic_id: TopicId,
        partition: PartitionIndex,
        /// `None`: no coordinator is live.
        node: Option<NodeId>,
        /// Higher than at every assignment before.
        epoch: CoordinatorEpoch,
    },
    /// The topic is gone for clients and its name is free. It keeps its partitions and configs until it is deleted or restored.
    TopicTrashed {
        topic_id: TopicId,
        name: TopicName,
        at: Timestamp,
    },
    /// The topic has left the trash under this name.
    TopicRestored {
        topic_id: TopicId,
        name: TopicName,
        /// The leader epoch that each partition began with the restore. Leaders abort the open transactions of earlier ones.
        epochs: Vec<LeaderEpoch>,
    },
    /// Takes the topic's partitions, log starts, coordinators and configs with it.
    TopicDeleted {
        topic_id: TopicId,
    },
    ConfigSet {
        resource: ConfigResource,
        name: String,
        value: String,
    },
    ConfigRemoved {
        resource: ConfigResource,
        name: String,
    },
    /// The whole cluster works at this level of the feature; 0: it is off.
    FeatureSet {
        name: String,
        level: i16,
    },
    /// The controller was, or is about to be, taken out of the quorum: its id is never used again.
    VoterRetired {
        /// In the quorum's own id space.
        voter_id: u64,
    },
    /// Producer ids below this one have been given out.
    ProducerIdsAllocated {
        next_producer_id: ProducerId,
    },
    Security(SecurityFact),
    /// The whole history, whenever a tenure begins and after a recovery.
    LineageSet(Lineage),
    /// The whole new state of a partition's remote log. It outlives its topic, until garbage collection has emptied its folder.
    RemoteLogChanged {
        id: TopicIdPartition,
        remote_log: RemoteLog,
    },
    RemoteLogRemoved {
        id: TopicIdPartition,
    },
    BackupChanged(Backup),
    BackupRemoved {
        number: u64,
    },
    RestorationChanged(Restoration),
    /// The whole new state of a topic's mirror. It ends when the topic is deleted, also if the topic is restored later.
    MirrorChanged {
        topic_id: TopicId,
        mirror: Mirror,
    },
    OwnerChanged(Ownership),
}

/// The backup that a cluster was filled from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restoration {
    pub source: ClusterId,
    pub backup: BackupName,
    pub is_finished: bool,
    /// An operator has declared the source dead, so this cluster may release the holds on it.
    pub is_adopted: bool,
}

/// One uptime session of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    pub node_id: NodeId,
    pub role: NodeRole,
    /// The disk whose id this is.
    pub dir_id: DirId,
    /// The process that registered.
    pub incarnation: IncarnationId,
    /// `None`: the log index at which this fact is committed, which its author could not know. Snapshots carry it.
    pub broker_epoch: Option<BrokerEpoch>,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub features: SupportedFeatures,
    /// Of the certificate that it registered with, if any.
    pub fingerprint: Option<Fingerprint>,
    pub fenced: bool,
    /// Log index at which it began to shut down; only in snapshots.
    pub shutting_down_at: Option<LogIndex>,
    /// Only in snapshots.
    pub degraded: Option<Degradation>,
}

/// Why a live node cannot do its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Degradation {
    DiskFull,
    DiskHangs,
    /// Far slower than the disks of the other brokers.
    DiskSlow,
    /// Its log directory has failed, or one write has hung for ten session timeouts. The balancer takes the broker for down.
    DiskDead,
    /// It and other brokers cannot reach each other, or most gateways cannot reach it.
    CutOff,
    /// Its clock is far from the cluster's time. This is the only cause for a node that is no broker.
    ClockWrong,
}

/// What a node does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum NodeRole {
    /// Stores partition replicas.
    Broker,
    /// Hosts groups and transactions; never leads a partition.
    Coordinator,
    /// Serves clients only.
    Gateway,
}

/// Where clients or other nodes reach a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// Name of the listener: one of the constants below, or an operator's own.
    pub listener: String,
    pub host: String,
    pub port: u16,
}

/// Whether the leader's log can be trusted to be complete (KIP-704).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum LeaderRecovery {
    #[default]
    Recovered,
    /// After an unclean election, until the leader reports that it has recovered.
    Recovering,
}

/// What a config entry belongs to. Topics by id, so that a topic made again under the same name starts without the old configs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    /// Default of every broker.
    Cluster,
    Broker(NodeId),
    Topic(TopicId),
    /// Whether or not the group exists.
    Group(GroupId),
}

impl Record {
    /// The entity the fact is about.
    pub fn key(&self) -> Key {
        match self {
            Self::ClusterCreated { .. } => Key::Cluster,
            Self::NodeIdAllocated { dir_id, .. } => Key::NodeId(*dir_id),
            Self::NodeRegistered(registration) => Key::Node(registration.node_id),
            Self::NodeUnfenced { node_id }
            | Self::NodeFenced { node_id }
            | Self::NodeShuttingDown { node_id }
            | Self::BrokerDegraded { node_id, .. }
            | Self::NodeUnregistered { node_id } => Key::Node(*node_id),
            Self::TopicCreated { topic_id, .. } | Self::TopicDeleted { topic_id } => {
                Key::Topic(*topic_id)
            }
            Self::PartitionRegistered { topic_id, partition, .. }
            | Self::PartitionChanged { topic_id, partition, .. } => {
                Key::Partition(TopicIdPartition { topic_id: *topic_id, partition: *partition })
            }
            Self::LogStartMoved { id, .. } => Key::LogStart(*id),
            Self::CoordinatorAssigned { topic_id, partition, .. } => {
                Key::Coordinator(TopicIdPartition { topic_id: *topic_id, partition: *partition })
            }
            Self::ConfigSet { resource, name, .. } | Self::ConfigRemoved { resource, name } => {
                Key::Config(resource.clone(), name.clone())
            }
            Self::FeatureSet { name, .. } => Key::Feature(name.clone()),
            Self::VoterRetired { voter_id } => Key::RetiredVoter(*voter_id),
            Self::ProducerIdsAllocated { .. } => Key::ProducerIds,
            Self::Security(fact) => Key::Security(fact.key()),
            Self::LineageSet(_) => Key::Lineage,
            Self::RemoteLogChanged { id, .. } | Self::RemoteLogRemoved { id } => {
                Key::RemoteLog(*id)
            }
            Self::BackupChanged(backup) => Key::Backup(backup.name.number),
            Self::BackupRemoved { number } => Key::Backup(*number),
            Self::TopicTrashed { topic_id, .. } | Self::TopicRestored { topic_id, .. } => {
                Key::Trash(*topic_id)
            }
            Self::RestorationChanged(_) => Key::Restoration,
            Self::MirrorChanged { topic_id, .. } => Key::Mirror(*topic_id),
            Self::OwnerChanged(it) => Key::Owner(it.source.clone(), it.owned.clone()),
        }
    }

    /// Whose config the fact changes, if it is about one.
    pub fn config_resource(&self) -> Option<&ConfigResource> {
        match self {
            Self::ConfigSet { resource, .. } | Self::ConfigRemoved { resource, .. } => {
                Some(resource)
            }
            _ => None,
        }
    }
}

impl NodeRole {
    /// Whether its disk holds what must outlive its session. A node without one is forgotten with its session.
    pub fn keeps_data(self) -> bool {
        self == Self::Broker
    }
}

impl Degradation {
    pub const ALL: [Self; 6] = [
        Self::DiskFull,
        Self::DiskHangs,
        Self::DiskSlow,
        Self::DiskDead,
        Self::CutOff,
        Self::ClockWrong,
    ];

    /// As operators read it in the API, metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::DiskFull => "disk full",
            Self::DiskHangs => "disk hangs",
            Self::DiskSlow => "disk slow",
            Self::DiskDead => "disk dead",
            Self::CutOff => "cut off",
            Self::ClockWrong => "clock wrong",
        }
    }
}

impl Endpoint {
    /// The listener that speaks the Kafka protocol.
    pub const KAFKA: &'static str = "kafka";
    /// Public gRPC.
    pub const PUBLIC: &'static str = "public";
    /// gRPC between nodes.
    pub const INTERNAL: &'static str = "internal";

    /// `host:port`, as a channel is opened to it.
    pub fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl FromStr for NodeRole {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "broker" => Ok(Self::Broker),
            "coordinator" => Ok(Self::Coordinator),
            "gateway" => Ok(Self::Gateway),
            _ => Err(format!("{text:?} is not one of: broker, coordinator, gateway")),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", self.listener, self.host, self.port)
    }
}
