//! The rules of the cluster's metadata: facts, image, decisions.
//!
//! ```text
//!  request ──► Image::decide_* ──► facts + response        (the active controller, on its latest image)
//!                                    │ committed by the quorum
//!                                    ▼
//!              Image::apply  ◄──── facts                   (every node, the same code)
//! ```
//!
//! A [`Record`] is a fact: a metadata change that has been decided and cannot be refused any more. An [`Image`] is the state after all
//! facts up to a [`Position`]. Deciding reads an image and returns facts; only applying facts makes another image. The crate has no clock,
//! randomness or I/O: ids, seeds and times are arguments.
//!
//! Which rule of docs/internals/rules.md is where:
//!
//! | rule | what | where |
//! |---|---|---|
//! | R7 | AlterPartition | `decide/alter_partition.rs` |
//! | R9, R10 | elections, eligible replicas | `decide/election.rs` |
//! | R10, R19 | what a change of configs means for partitions | `decide/configs.rs` |
//! | R12 | controlled shutdown | `decide/nodes.rs`, [`Sessions::others_applied`] |
//! | R13 | registration, damaged replicas | `decide/nodes.rs`, [`Sessions::check_registration`] |
//! | R20 | a broker's disk that went back in time | `decide/nodes.rs` |
//! | R21 | brokers that are alive but cannot do their job | `health.rs`, `decide/degraded.rs` |
//! | R22 | committed log starts | `decide/log_starts.rs` |
//! | C6, C7 | controllers that went back in time | `lineage.rs`, `decide/recovery.rs` |
//! | R14 | unclean election by command; preferred leaders | `decide/leaders.rs` |
//! | | which coordinator has which partition of an internal topic | `decide/coordinators.rs` |
//! | | features: what the whole cluster can do | `features.rs`, `decide/features.rs` |
//! | R15 | reassignment | `decide/reassignment.rs` |
//! | S5 | authorization | `access.rs`, `decide/security.rs` |
//! | O2, O3 | tiered storage, backups, restores | `decide/remote_logs.rs`, `decide/backups.rs`, `decide/restore.rs` |
//! | | deleted topics that can be restored | `image/trash.rs`, `decide/trash.rs` |
//! | N3, N8, N9 | mirror topics | `mirror.rs`, `decide/mirrors.rs` |
//! | | the order of a rolling restart | `rolling.rs` |
//! | BAL1 to BAL7 | planning moves, and carrying them out | `placement.rs`, `balancer.rs`, `decide/balancing.rs` |
//! | BAL10 | replication factors that follow the number of brokers | `image/defaults.rs`, `placement/repair.rs` |
//! | | topic creation | `decide/topics.rs` |
//! | S6 | a node speaks only for its own id | `sender.rs` |
//!
//! Heartbeats are not facts; only fencing is. The active controller tracks liveness in [`Sessions`], outside the image.

pub mod access;
mod balancer;
mod clocks;
pub mod config;
mod decide;
mod error;
mod features;
mod health;
mod image;
mod key;
mod lineage;
mod mirror;
mod placement;
mod record;
mod rolling;
#[cfg(any(test, feature = "samples"))]
pub mod samples;
mod sender;
mod sessions;
mod shared_map;
mod system_topics;
mod witnesses;

pub use balancer::{
    Balancer, Balancing, DiskSpace, MoveProgress, Progress, ReplicaReport, StorageReport,
};
pub use clocks::{ClockOwner, Clocks, JumpGrace, TIME_STORED_EVERY_MS};
pub use config::{StaticConfigs, TopicConfig};
pub use decide::{
    AlterConfigs, AlterMirror, AlterPartition, AlteredResource, BackupChange, BalanceStep,
    Balanced, Candidate, ConfigAlteration, ConfigChange, ConfigTarget, CreateMirror,
    CreatePartitions, CreateTopic, CreatedTopic, Decision, DiskPast, ElectUnclean, ElectedUnclean,
    FACTS_PER_REQUEST_MAX, FeatureUpdate, GrowTopic, Heartbeat, HeartbeatAnswer, ItemResult,
    LogHolding, LogStartProposal, LostDisk, MirrorChange, MirrorProgress, OngoingReassignment,
    PARTITIONS_PER_REQUEST_MAX, PARTITIONS_PER_TOPIC_MAX, PRODUCER_ID_BLOCK_COUNT,
    PartitionReference, Policy, ProducerIdBlock, QuorumSupport, Reassign, Recover,
    RecoveredPartition, Recovery, RegisterNode, Registered, RemoteLogProposal, RemovedTopic,
    ReplicaChange, Restore, Stock, TopicReference,
};
pub use error::{Error, FeatureRefusal, Holdout, MirrorRefusal};
pub use features::{
    FEATURES, Feature, GROUP_VERSION, HAS_BUCKET, HISTORY_LEVEL, LOG_START_LEVEL, PASS_LEVEL,
    REMOTE_ERASURE_LEVEL, RequiredLevel, SHARE_BACKUP_LEVEL, SHARE_TOPICS_LEVEL,
    SOURCE_RULES_LEVEL, SupportedFeatures, THALWEG_VERSION,
};
pub use health::{Flush, HealthReport, health_patience_ms};
pub use image::{
    Coordinator, Decommission, Defaults, Departed, FactorRange, Image, Node, Partition, Position,
    Rebalance, RebalanceLimits, Topic, Trashed, aliased_topic,
};
pub use key::Key;
pub use lineage::{Descent, Lineage, Seen, TENURES_MAX, Tenure};
pub use mirror::{
    Halt, HaltCause, Mirror, MirrorSource, MirrorState, Owned, Owner, Ownership, WAY_BACK_LEASE_MS,
    WayBackLeases,
};
pub use placement::{
    BrokerLoad, Disk, Evening, Goal, Move, Obstacle, ObstacleKind, PartitionUsage, Plan, Reason,
    StayReason, Staying, Usage,
};
pub use record::{
    ConfigResource, Degradation, Endpoint, LeaderRecovery, NodeRole, Record, Registration,
    Restoration,
};
pub use rolling::{CatchingUp, NotYet, Stops, Turns};
pub use sender::{Fingerprint, Sender};
pub use sessions::{HoldId, SessionTiming, Sessions};
pub use system_topics::{SCHEMAS_TOPIC, is_internal_topic, is_reserved_topic};
pub use witnesses::{Testimony, no_quorum_at};
