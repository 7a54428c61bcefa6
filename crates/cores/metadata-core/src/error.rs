//! Why a request was refused. Nothing of a refused request is in effect.

use thalweg_types::{
    BrokerEpoch, ClusterId, ErrorCode, InvalidTopicName, LeaderEpoch, NodeId, PartitionEpoch,
    PartitionIndex, TopicId, TopicName,
};

use crate::access::SecurityRefusal;
use crate::config::InvalidConfig;
use crate::decide::{ConfigTarget, LostDisk};
use crate::features::RequiredLevel;
use crate::mirror::MirrorState;
use crate::record::NodeRole;

/// The most holdouts that one error message lists.
const HOLDOUTS_SHOWN_MAX: usize = 20;

/// Refusal of one request, or of one item of a request with several.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    // Nodes
    #[error(
        "cluster id mismatch: the node's disk belongs to cluster {given}, but this is cluster \
         {own}"
    )]
    ForeignCluster { given: ClusterId, own: ClusterId },
    #[error(
        "the cluster is not initialized yet: no controller has written the first metadata record"
    )]
    NoCluster,
    #[error("invalid registration: {0}")]
    InvalidRegistration(String),
    #[error("node {0} is not registered")]
    UnknownNode(NodeId),
    #[error("node {node_id} is registered with broker epoch {current}, not {given}")]
    StaleBrokerEpoch { node_id: NodeId, given: BrokerEpoch, current: BrokerEpoch },
    #[error("another process has an active session as node {0}")]
    SessionHeld(NodeId),
    #[error("node {0} has had a later session, which this process has not heard of yet")]
    LateRegistration(NodeId),
    #[error(
        "node {0} is registered with another certificate. If it has lost its key or changed its \
         certificate's names, run `thalweg cluster unregister-broker {0}` and start it again"
    )]
    AnotherSender(NodeId),
    #[error("node {0} is live: shut it down before unregistering it")]
    NodeIsLive(NodeId),
    #[error(
        "the log directory is new, but node {} was registered at the same address ({}) with \
         replicas of {} partitions: its disk is not mounted or is lost. Mount the disk. If it is \
         permanently lost, run `thalweg cluster replace-broker {}`. Or start once with \
         --accept-empty-dir to join as a new node, then run `thalweg cluster decommission {}` to \
         reassign the old node's replicas",
        .0.node_id, .0.address, .0.replicas, .0.node_id, .0.node_id
    )]
    DiskMissing(LostDisk),
    #[error(
        "this broker has seen later metadata than the controllers hold: they were restored from \
         an older copy. It serves nothing and changes no log. Start all brokers, then run `thalweg \
         cluster recover`"
    )]
    DiskAhead,
    #[error(
        "the controllers were restored from an older copy, and brokers {} have later metadata. No \
         broker is admitted meanwhile. Start all brokers, then run `thalweg cluster recover`",
        ids(.0)
    )]
    RecoveryPending(Vec<NodeId>),
    #[error(
        "this node has seen later metadata than the controllers hold: they were restored from an \
         older copy. Restart all brokers, coordinators and gateways, then run `thalweg cluster \
         recover`"
    )]
    NodeOutlivedMetadata,
    #[error(
        "brokers {} are not waiting for the recovery, and their disks may hold records that no \
         other has. Start them, or restart them if they run. Leave out a broker whose disk is lost \
         with --without ID",
        ids(.0)
    )]
    BrokersNotWaiting(Vec<NodeId>),
    #[error(
        "two disks claim node id {0}, because the restored controllers gave it out again. Stop the \
         broker that was added after the restore, and start it later with an empty directory"
    )]
    NodeIdShared(NodeId),
    #[error(
        "some brokers ran on the restored metadata. Their logs will be moved aside, and records \
         that only those have will leave their topics. See the plan, then add --accept-data-loss"
    )]
    RecoveryMovesRecords,
    #[error("node ids are exhausted")]
    NodeIdsExhausted,
    #[error("producer ids are exhausted")]
    ProducerIdsExhausted,

    // Topics
    #[error("invalid topic name {name:?}: {reason}")]
    InvalidTopicName { name: String, reason: InvalidTopicName },
    #[error(
        "topic name {name:?} collides with topic {existing}: names must differ in more than '.' \
         and '_'"
    )]
    CollidingTopicName { name: TopicName, existing: TopicName },
    #[error("topic {0} already exists")]
    TopicExists(TopicName),
    #[error("topic {0:?} is listed more than once in the request")]
    DuplicateTopic(String),
    #[error("there is no topic {0:?}")]
    UnknownTopicName(String),
    #[error("there is no topic with id {0}")]
    UnknownTopicId(TopicId),
    #[error("topics cannot be deleted: delete.topic.enable is false")]
    TopicDeletionDisabled,
    #[error("the id of the new topic is already in use")]
    TopicIdTaken,

    // Partitions and replicas
    #[error(
        "invalid number of partitions {given}: it must be from 1 to {max}, or -1 for the default"
    )]
    InvalidPartitionCount { given: i32, max: i32 },
    #[error(
        "the partition count can only be increased: the topic has {current} partitions, requested \
         {given}"
    )]
    PartitionCountNotIncreased { current: i32, given: i32 },
    #[error(
        "the partition count of {0} cannot be changed: it determines which partition stores each \
         group"
    )]
    FixedPartitionCount(TopicName),
    #[error("{0} belongs to the system: it cannot be deleted or get more partitions")]
    ReservedTopic(TopicName),
    #[error("too many partitions in one request: {given}, the limit is {max}")]
    TooManyPartitions { given: usize, max: usize },
    #[error("invalid replication factor {0}: it must be at least 1, or -1 for the default")]
    InvalidReplicationFactor(i16),
    #[error(
        "replication factor {given} cannot be reached: {live} of {registered} registered brokers are live"
    )]
    TooFewBrokers { given: i16, live: usize, registered: usize },
    #[error("a request with manual assignments must leave partitions and replication factor at -1")]
    AssignmentAndCount,
    #[error("invalid assignment of partition {partition}: {reason}")]
    InvalidAssignment { partition: PartitionIndex, reason: String },
    #[error("{0}; nothing was changed")]
    CannotDecommission(String),
    #[error("exactly one assignment is required for each of partitions {expected}")]
    AssignedPartitionsNotDense { expected: String },

    #[error("topic {topic} has no partition {partition}")]
    UnknownPartition { topic: TopicName, partition: PartitionIndex },
    #[error("no reassignment of the partition is in progress")]
    NoReassignmentInProgress,
    #[error("the partition does not need a leader election")]
    ElectionNotNeeded,
    #[error("the preferred leader is not in sync")]
    PreferredLeaderNotAvailable,
    #[error("no replica is eligible to become leader")]
    EligibleLeadersNotAvailable,

    // Proposals of leaders
    #[error("the ISR change is based on newer metadata than this controller has")]
    ControllerBehind,
    #[error("leader epoch {given} is stale: the current leader epoch is {current}")]
    FencedLeaderEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("partition epoch {given} is stale: the current partition epoch is {current}")]
    StalePartitionEpoch { given: PartitionEpoch, current: PartitionEpoch },
    #[error("invalid ISR change: {0}")]
    InvalidProposal(&'static str),
    #[error("node {0} is currently not eligible to be an in-sync replica")]
    IneligibleReplica(NodeId),

    // The trash
    #[error(
        "no deleted topic has the id {0}: it was erased or restored. `thalweg topic list --deleted` \
         shows what can be restored"
    )]
    NotInTrash(TopicId),
    #[error("topic {0} already exists: restore the deleted topic under another name, with --as")]
    RestoredNameTaken(TopicName),
    #[error("the name {0} is reserved for the system: choose another")]
    SystemTopicName(TopicName),
    #[error(
        "{count} topics have or had the name {name:?}: choose one with --id. `thalweg topic list` \
         shows the ids, also with --deleted"
    )]
    AmbiguousTopicName { name: String, count: usize },

    // Tiered storage and backups
    #[error("revision {given} of the remote log does not follow the current revision {current}")]
    StaleRemoteLog { given: u64, current: u64 },
    #[error("invalid change of a remote log: {0}")]
    InvalidRemoteLog(&'static str),
    #[error("backup {0} is finished, or a later one has begun")]
    BackupOvertaken(u64),
    #[error("this cluster has not been restored from a backup")]
    NotRestored,
    #[error(
        "a cluster cannot be restored from its own backup: start a new cluster with the same bucket"
    )]
    RestoreOfItself,
    #[error(
        "this cluster was restored before, from backup {backup} of cluster {cluster}; for another \
         try, start a new cluster with empty disks"
    )]
    RestoredBefore { cluster: ClusterId, backup: u64 },
    #[error(
        "only a cluster without topics can be restored, and this one has the topic {0}; start a \
         new cluster with empty disks"
    )]
    RestoreOverTopics(TopicName),
    #[error("the backup has passwords, which only a cluster with TLS between its nodes may store")]
    RestoreOfPasswords,

    // Mirrors
    #[error("topic {topic}: {reason}")]
    Mirror { topic: String, reason: MirrorRefusal },
    #[error("the mirrors would have more than {0} recorded owners")]
    TooManyOwners(usize),

    // Quorum
    #[error(
        "controller id {0} was removed from the quorum and cannot be reused: give the controller \
         a new id and an empty data directory"
    )]
    VoterRetired(u64),

    // Features
    #[error("feature {name:?}: {reason}")]
    InvalidFeature { name: String, reason: FeatureRefusal },
    #[error(
        "the cluster runs feature {name} at level {level}, but the node supports only levels {min} \
         to {max}: run a release that supports level {level}"
    )]
    IncompatibleBuild { name: String, level: i16, min: i16, max: i16 },
    #[error(
        "{subject} needs feature {feature} at level {level}: upgrade every node, then run `thalweg \
         cluster features {feature}={level}`",
        subject = .0.subject, feature = crate::THALWEG_VERSION, level = .0.level
    )]
    LevelTooLow(RequiredLevel),

    // Security
    #[error(transparent)]
    Security(#[from] SecurityRefusal),

    // Configs
    #[error(transparent)]
    InvalidConfig(#[from] InvalidConfig),
    #[error("the group id must be 1 to 32,767 bytes long, not {bytes}")]
    InvalidGroupName { bytes: usize },
    #[error("config {0} is listed more than once")]
    DuplicateConfig(String),
    #[error("the request alters {0} more than once")]
    DuplicateConfigTarget(ConfigTarget),
}

/// What is wrong with the level wanted for a feature.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeatureRefusal {
    #[error("this cluster has no such feature")]
    Unknown,
    #[error("level {level} is outside the supported range {min} to {max}")]
    Unsupported { level: i16, min: i16, max: i16 },
    #[error("lowering the level from {current} to {level} must be requested as a downgrade")]
    Lower { level: i16, current: i16 },
    #[error("changing the level from {current} to {level} is not a downgrade")]
    Higher { level: i16, current: i16 },
    #[error("listed more than once in the request")]
    Repeated,
    #[error("its level cannot be lowered, because stored data may depend on it")]
    Irreversible,
    #[error(
        "level {level} is not known to be supported by {}. Upgrade and start these nodes, or remove \
         them. Restart a node that was upgraded before the controllers",
        Holdout::list(holdouts)
    )]
    NotSupportedByAll { level: i16, holdouts: Vec<Holdout> },
}

/// Why a mirror topic is not created or changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MirrorRefusal {
    #[error("it has no source")]
    NotMirrored,
    #[error("its mirror has changed meanwhile; `thalweg mirror status` shows how")]
    Changed,
    #[error("it is {0}, which does not allow this step")]
    State(MirrorState),
    #[error(
        "some of its partitions have halted; `thalweg mirror status` shows the cause and the cure"
    )]
    Halted,
    #[error("clients may write to it, so it is not replaced; run `thalweg mirror demote` first")]
    TakesClients,
    #[error("it is written back to another source; run `thalweg mirror finish` first")]
    WritesBack,
    #[error("the source is this cluster itself")]
    OwnCluster,
    #[error("it belongs to the system, and cannot be mirrored")]
    Internal,
}

/// A node or voter that keeps a feature from changing its level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Holdout {
    #[error("controller {0}")]
    Controller(u64),
    #[error("controller {0} (unreachable)")]
    UnreachableController(u64),
    #[error("{0} {1}")]
    Node(NodeRole, NodeId),
}

fn ids(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

impl Holdout {
    fn list(all: &[Self]) -> String {
        let shown: Vec<_> = all.iter().take(HOLDOUTS_SHOWN_MAX).map(Self::to_string).collect();
        match all.len() - shown.len() {
            0 => shown.join(", "),
            more => format!("{} and {more} more", shown.join(", ")),
        }
    }
}

impl Error {
    /// Kafka's code for the condition.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::ForeignCluster { .. } => ErrorCode::InconsistentClusterId,
            Self::NoCluster => ErrorCode::NotController,
            Self::InvalidRegistration(_) | Self::DiskMissing(_) => ErrorCode::InvalidRegistration,
            Self::DiskAhead | Self::RecoveryPending(_) | Self::NodeOutlivedMetadata => {
                ErrorCode::StaleControllerEpoch
            }
            Self::BrokersNotWaiting(_) | Self::NodeIdShared(_) | Self::RecoveryMovesRecords => {
                ErrorCode::PolicyViolation
            }
            Self::StaleRemoteLog { .. } | Self::BackupOvertaken(_) => {
                ErrorCode::InvalidUpdateVersion
            }
            Self::Mirror { reason: MirrorRefusal::Changed, .. } => ErrorCode::InvalidUpdateVersion,
            Self::Mirror { .. } | Self::TooManyOwners(_) => ErrorCode::PolicyViolation,
            Self::InvalidRemoteLog(_) => ErrorCode::InvalidRequest,
            Self::NotRestored
            | Self::RestoreOfItself
            | Self::RestoredBefore { .. }
            | Self::RestoreOverTopics(_)
            | Self::RestoreOfPasswords => ErrorCode::PolicyViolation,
            Self::UnknownNode(_) => ErrorCode::BrokerIdNotRegistered,
            Self::StaleBrokerEpoch { .. } => ErrorCode::StaleBrokerEpoch,
            Self::NodeIdsExhausted => ErrorCode::InvalidRegistration,
            Self::AnotherSender(_) => ErrorCode::ClusterAuthorizationFailed,
            Self::SessionHeld(_) | Self::LateRegistration(_) => {
                ErrorCode::DuplicateBrokerRegistration
            }
            Self::NodeIsLive(_) | Self::InvalidProposal(_) => ErrorCode::InvalidRequest,
            Self::UnknownPartition { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::NoReassignmentInProgress => ErrorCode::NoReassignmentInProgress,
            Self::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
            Self::PreferredLeaderNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
            Self::EligibleLeadersNotAvailable => ErrorCode::EligibleLeadersNotAvailable,
            Self::ControllerBehind => ErrorCode::NotController,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::StalePartitionEpoch { .. } => ErrorCode::InvalidUpdateVersion,
            Self::IncompatibleBuild { .. } => ErrorCode::InvalidRegistration,
            Self::LevelTooLow(_) => ErrorCode::UnsupportedVersion,
            Self::IneligibleReplica(_) => ErrorCode::IneligibleReplica,
            Self::ProducerIdsExhausted | Self::TopicIdTaken => ErrorCode::UnknownServerError,
            Self::InvalidTopicName { .. }
            | Self::CollidingTopicName { .. }
            | Self::SystemTopicName(_) => ErrorCode::InvalidTopicException,
            Self::TopicExists(_) | Self::RestoredNameTaken(_) => ErrorCode::TopicAlreadyExists,
            Self::AmbiguousTopicName { .. } => ErrorCode::InvalidRequest,
            Self::DuplicateTopic(_)
            | Self::AssignmentAndCount
            | Self::DuplicateConfigTarget(_)
            | Self::InvalidGroupName { .. } => ErrorCode::InvalidRequest,
            Self::UnknownTopicName(_) => ErrorCode::UnknownTopicOrPartition,
            Self::UnknownTopicId(_) | Self::NotInTrash(_) => ErrorCode::UnknownTopicId,
            Self::TopicDeletionDisabled => ErrorCode::TopicDeletionDisabled,
            Self::FixedPartitionCount(_) | Self::ReservedTopic(_) => {
                ErrorCode::InvalidTopicException
            }
            Self::InvalidPartitionCount { .. } | Self::PartitionCountNotIncreased { .. } => {
                ErrorCode::InvalidPartitions
            }
            Self::TooManyPartitions { .. } => ErrorCode::PolicyViolation,
            Self::InvalidReplicationFactor(_) | Self::TooFewBrokers { .. } => {
                ErrorCode::InvalidReplicationFactor
            }
            Self::InvalidAssignment { .. }
            | Self::CannotDecommission(_)
            | Self::AssignedPartitionsNotDense { .. } => ErrorCode::InvalidReplicaAssignment,
            Self::Security(refusal) => refusal.code(),
            Self::VoterRetired(_) => ErrorCode::InvalidVoterKey,
            Self::InvalidFeature { reason: FeatureRefusal::Repeated, .. } => {
                ErrorCode::InvalidRequest
            }
            Self::InvalidFeature { .. } => ErrorCode::InvalidUpdateVersion,
            Self::InvalidConfig(_) | Self::DuplicateConfig(_) => ErrorCode::InvalidConfig,
        }
    }
}
