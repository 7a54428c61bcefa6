//! Feature levels (KIP-584): what each build supports, and which facts need which level.
//!
//! The cluster's level of a feature is a fact. It rises only when every node and voter supports it, and afterwards a build without it cannot
//! join. So anything that an older build would misread is safe behind a level: a fact through [`Record::required_level`], a message between
//! nodes through [`Image::feature_level`](crate::Image::feature_level) at its sender.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use crate::access::{ALLOW_EVERYONE, SecurityFact};
use crate::record::{Degradation, Record};

/// A feature this build knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    /// Levels this build can work at. Level 0 means off.
    pub level_min: i16,
    pub level_max: i16,
    /// The level of a new cluster.
    pub level_default: i16,
    /// False if a level leaves something stored that a build without it would misread.
    pub is_reversible: bool,
}

/// Remote logs in a bucket, backups, and the restoring of clusters and deleted topics.
pub const ARCHIVE_VERSION: &str = "archive.version";

/// Never a feature of the cluster: a broker that has a bucket says so by supporting level 1.
pub const HAS_BUCKET: &str = "bucket";

/// The consumer group protocol of KIP-848.
pub const GROUP_VERSION: &str = "group.version";

/// Mirror topics. A broker of release 0.3.0 would let clients write to them.
///
/// Level 2 records which side owns what, in facts that release 0.4.0 cannot read.
pub const MIRROR_VERSION: &str = "mirror.version";

pub(crate) const MIRROR_LEVEL: RequiredLevel =
    RequiredLevel { feature: MIRROR_VERSION, level: 1, subject: "a mirror" };

pub(crate) const OWNERS_LEVEL: RequiredLevel = RequiredLevel {
    feature: MIRROR_VERSION,
    level: 2,
    subject: "recording what a mirror has handed over",
};

/// Release 0.6.0 cannot read an [`Owned::Rule`](crate::Owned::Rule).
pub const SOURCE_RULES_LEVEL: RequiredLevel = RequiredLevel {
    feature: THALWEG_VERSION,
    level: 6,
    subject: "recording the ACLs of a mirror's source",
};

/// Users, ACLs, roles and quotas. Release 0.1.0 cannot read their facts, and would enforce nothing.
///
/// Level 2 allows [`ALLOW_EVERYONE`], whose fact release 0.2.0 cannot read.
pub const SECURITY_VERSION: &str = "security.version";

const SECURITY_LEVEL: RequiredLevel = RequiredLevel {
    feature: SECURITY_VERSION,
    level: 1,
    subject: "changing users, rules, roles or quotas",
};

/// The schema registry. It reserves [`SCHEMAS_TOPIC`](crate::SCHEMAS_TOPIC), which release 0.2.0 would let clients write and delete.
///
/// Level 2 allows what a node of release 0.3.0 would ignore: reserved ids, the setting `normalize`, and [`SCHEMA_SUBJECTS_CONFIG`](crate::config::SCHEMA_SUBJECTS_CONFIG).
pub const REGISTRY_VERSION: &str = "registry.version";

/// Share groups (KIP-932). A coordinator of release 0.2.0 would skip their records, so there is no way back.
///
/// Level 2 allows dead letters (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";

/// Streams groups (KIP-1071). A coordinator of release 0.5.0 would skip their records, take such a group for empty, and let its offsets
/// expire. So there is no way back.
pub const STREAMS_VERSION: &str = "streams.version";

/// Facts and messages between nodes that belong to no other feature.
///
/// | level | allows |
/// |---|---|
/// | 0 | everything that release 0.1.0 understands |
/// | 1 | an empty cleanup policy, which 0.1.0 reads as `delete`; see also [`COMPACTION_LEVEL`] |
/// | 2 | a `max.message.bytes` above the fixed limit, and `thalweg.log.dir.lost`; see also [`LINEAGE_LEVEL`] and [`STAND_IN_LEVEL`] |
/// | 3 | see [`HEALTH_LEVEL`] |
/// | 4 | the configs `group.share.*`; see also [`CHECKPOINT_LEVEL`] and [`CLOCK_LEVEL`] |
/// | 5 | see [`ADDED_PARTITIONS_LEVEL`], [`DEAD_DISK_LEVEL`] and [`REQUEST_ID_LEVEL`] |
/// | 6 | a partition's [`FactorRange`](crate::FactorRange); see also [`LOG_START_LEVEL`], [`PASS_LEVEL`], [`REMOTE_ERASURE_LEVEL`], [`SHARE_BACKUP_LEVEL`] and [`SHARE_TOPICS_LEVEL`] |
pub const THALWEG_VERSION: &str = "thalweg.version";

/// The level of [`THALWEG_VERSION`] for holes in users' topics and for erasing tombstones. Release 0.1.0 would serve the holes to consumers,
/// and its followers could miss a deletion.
pub const COMPACTION_LEVEL: i16 = 1;

/// The level of [`THALWEG_VERSION`] for the [`Lineage`](crate::Lineage). A broker that supports it also records its sessions (R20).
pub const LINEAGE_LEVEL: i16 = 2;

/// The level of [`THALWEG_VERSION`] at which brokers stand in for coordinators, and Kafka clients know a gateway by its address. Brokers of
/// release 0.2.0 relay nothing, and all nodes must show a client the same cluster.
pub const STAND_IN_LEVEL: i16 = 2;

/// The level of [`THALWEG_VERSION`] at which a degraded broker hands its partitions over (R21). A leader of release 0.3.0 would go on
/// waiting for it.
pub const HEALTH_LEVEL: i16 = 3;

/// The level of [`THALWEG_VERSION`] at which a broker appends to its checkpoint. Release 0.4.0 would take that file for damaged.
pub const CHECKPOINT_LEVEL: i16 = 4;

/// The level of [`THALWEG_VERSION`] at which a node is degraded for its clock (W2). Release 0.4.0 cannot read that cause.
pub const CLOCK_LEVEL: i16 = 4;

/// The level of [`THALWEG_VERSION`] at which a group stores how many partitions a topic had when the group first used it. A coordinator of
/// release 0.5.0 would skip that record, and never delete it.
pub const ADDED_PARTITIONS_LEVEL: i16 = 5;

/// The level of [`THALWEG_VERSION`] at which a broker is degraded for a dead disk. Release 0.5.0 cannot read that cause.
pub const DEAD_DISK_LEVEL: i16 = 5;

/// The level of [`THALWEG_VERSION`] at which brokers remember request ids. Release 0.5.0 would take them for ordinary producers.
pub const REQUEST_ID_LEVEL: i16 = 5;

/// The level of [`THALWEG_VERSION`] at which leaders commit their log starts (R22). Release 0.6.0 cannot read that fact.
pub const LOG_START_LEVEL: i16 = 6;

/// The level of [`THALWEG_VERSION`] at which a [`Pass`](crate::access::Pass) can become void. Release 0.6.0 cannot read that fact.
pub const PASS_LEVEL: i16 = 6;

/// From this level on, the audit log has the cluster's own history.
pub const HISTORY_LEVEL: i16 = 6;

/// The level of [`THALWEG_VERSION`] at which the fact of a remote log says how far it is clean, and how far its tombstones are erased.
/// Release 0.6.0 would drop both.
pub const REMOTE_ERASURE_LEVEL: i16 = 6;

/// The level of [`THALWEG_VERSION`] at which a share group stores the names of its topics. A coordinator of release 0.6.0 would skip that
/// record, and never delete it.
pub const SHARE_TOPICS_LEVEL: i16 = 6;

/// The level of [`THALWEG_VERSION`] at which backups read share-partitions. A coordinator of release 0.6.0 would take that for a load, and
/// fence the partition's leader.
pub const SHARE_BACKUP_LEVEL: i16 = 6;

/// The level of [`THALWEG_VERSION`] at which a replication factor follows the number of brokers (BAL10). A controller of release 0.6.0
/// would drop the range with the partition's next change.
pub(crate) const FACTOR_RANGE_LEVEL: i16 = 6;

/// Transactions. Release 0.1.0 cannot follow a log that holds one, so there is no way back.
///
/// | level | means |
/// |---|---|
/// | 0 | transactional ids are refused, and nothing transactional is stored |
/// | 1 | Kafka clients speak the protocol of KIP-98 |
/// | 2 | those that know KIP-890 speak that one |
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// In order of name.
pub const FEATURES: &[Feature] = &[
    Feature {
        name: ARCHIVE_VERSION,
        level_min: 0,
        level_max: 1,
        level_default: 1,
        is_reversible: false,
    },
    Feature {
        name: GROUP_VERSION,
        level_min: 0,
        level_max: 1,
        level_default: 1,
        is_reversible: true,
    },
    Feature {
        name: MIRROR_VERSION,
        level_min: 0,
        level_max: 2,
        level_default: 2,
        is_reversible: false,
    },
    Feature {
        name: REGISTRY_VERSION,
        level_min: 0,
        level_max: 2,
        level_default: 2,
        is_reversible: false,
    },
    Feature {
        name: SECURITY_VERSION,
        level_min: 0,
        level_max: 2,
        level_default: 2,
        is_reversible: false,
    },
    Feature {
        name: SHARE_VERSION,
        level_min: 0,
        level_max: 2,
        level_default: 2,
        is_reversible: false,
    },
    Feature {
        name: STREAMS_VERSION,
        level_min: 0,
        level_max: 1,
        level_default: 1,
        is_reversible: false,
    },
    Feature {
        name: THALWEG_VERSION,
        level_min: 0,
        level_max: 6,
        level_default: 6,
        is_reversible: false,
    },
    Feature {
        name: TRANSACTION_VERSION,
        level_min: 0,
        level_max: 2,
        level_default: 2,
        is_reversible: false,
    },
];

/// The levels that one build supports. The default is a build that reports none, which is release 0.1.0. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SupportedFeatures(Arc<BTreeMap<String, RangeInclusive<i16>>>);

/// The level that a fact has to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequiredLevel {
    pub feature: &'static str,
    pub level: i16,
    /// What needs it, as the subject of an error message.
    pub subject: &'static str,
}

impl Feature {
    pub fn find(name: &str) -> Option<&'static Self> {
        FEATURES.iter().find(|feature| feature.name == name)
    }
}

impl SupportedFeatures {
    /// The levels of [`FEATURES`].
    pub fn known() -> Self {
        static KNOWN: LazyLock<SupportedFeatures> = LazyLock::new(|| {
            FEATURES.iter().map(|it| (it.name.to_owned(), it.level_min..=it.level_max)).collect()
        });
        KNOWN.clone()
    }

    /// The same with one more level of the feature `name`, as a later build would have.
    #[must_use]
    pub fn with_next_level(mut self, name: &str) -> Self {
        let (min, max) = self.levels(name).into_inner();
        Arc::make_mut(&mut self.0).insert(name.to_owned(), min..=max.saturating_add(1));
        self
    }

    pub fn levels(&self, name: &str) -> RangeInclusive<i16> {
        match self.0.get(name) {
            Some(levels) => levels.clone(),
            // Release 0.1.0 has this feature without reporting it.
            None if name == GROUP_VERSION => 0..=1,
            None => 0..=0,
        }
    }

    /// The features that the build reported, in order of name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &RangeInclusive<i16>)> {
        self.0.iter().map(|(name, levels)| (name.as_str(), levels))
    }
}

impl FromIterator<(String, RangeInclusive<i16>)> for SupportedFeatures {
    fn from_iter<I: IntoIterator<Item = (String, RangeInclusive<i16>)>>(features: I) -> Self {
        Self(Arc::new(features.into_iter().collect()))
    }
}

impl Record {
    /// `None` if every release understands the fact. The match has no wildcard, so that a new kind of fact cannot be forgotten.
    pub fn required_level(&self) -> Option<RequiredLevel> {
        match self {
            // Release 0.2.0 would read it as the default.
            Self::ConfigSet { name, value, .. }
                if matches!(name.as_str(), "max.message.bytes" | "message.max.bytes")
                    && value
                        .parse()
                        .is_ok_and(|bytes: usize| bytes > thalweg_types::BATCH_BYTES_MAX) =>
            {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: 2,
                    subject: "a batch limit above 32 MiB",
                })
            }
            Self::ConfigSet { name, .. } if name == "errors.deadletterqueue.topic.name" => {
                Some(RequiredLevel {
                    feature: SHARE_VERSION,
                    level: 2,
                    subject: "a dead-letter topic",
                })
            }
            Self::ConfigSet { name, .. } if name == crate::config::SCHEMA_CHECK_CONFIG => {
                Some(RequiredLevel {
                    feature: REGISTRY_VERSION,
                    level: 1,
                    subject: "a check of schemas",
                })
            }
            Self::ConfigSet { name, .. } if name == crate::config::SCHEMA_SUBJECTS_CONFIG => {
                Some(RequiredLevel {
                    feature: REGISTRY_VERSION,
                    level: 2,
                    subject: "a list of subjects",
                })
            }
            // A node of release 0.4.0 would ignore it.
            Self::ConfigSet { name, .. } if name.starts_with("group.share.") => {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: 4,
                    subject: "a default for all share groups",
                })
            }
            Self::ConfigSet { name, .. }
                if name.starts_with("streams.") || name.starts_with("group.streams.") =>
            {
                Some(RequiredLevel {
                    feature: STREAMS_VERSION,
                    level: 1,
                    subject: "a config of streams groups",
                })
            }
            Self::ConfigSet { name, .. } if name == crate::config::READ_ADDED_CONFIG => {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: ADDED_PARTITIONS_LEVEL,
                    subject: "reading added partitions from their beginning",
                })
            }
            // A node of release 0.6.0 would ignore it.
            Self::ConfigSet { name, .. } if name == crate::config::ACKS_ONE_CONFIG => {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: 6,
                    subject: "choosing what acks=1 waits for",
                })
            }
            // A controller of release 0.2.0 would go on refusing the disk.
            Self::ConfigSet { name, .. } if name == crate::config::DISK_LOST_CONFIG => {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: 2,
                    subject: "replacing a broker",
                })
            }
            Self::ConfigSet { name, value, .. } => {
                let is_policy = matches!(name.as_str(), "cleanup.policy" | "log.cleanup.policy");
                (is_policy && value.is_empty()).then_some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: 1,
                    subject: "an empty cleanup policy",
                })
            }
            Self::Security(SecurityFact::UnnamedOpenSet(_)) => {
                Some(RequiredLevel { feature: SECURITY_VERSION, level: 2, subject: ALLOW_EVERYONE })
            }
            Self::Security(SecurityFact::VoidPassesSet { .. }) => Some(RequiredLevel {
                feature: THALWEG_VERSION,
                level: PASS_LEVEL,
                subject: "ending a session of the console at every gateway",
            }),
            Self::Security(_) => Some(SECURITY_LEVEL),
            Self::LineageSet(_) => Some(RequiredLevel {
                feature: THALWEG_VERSION,
                level: LINEAGE_LEVEL,
                subject: "recording the history of the metadata",
            }),
            Self::BrokerDegraded { cause: Some(Degradation::DiskDead), .. } => {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: DEAD_DISK_LEVEL,
                    subject: "replacing a broker with a dead disk",
                })
            }
            Self::BrokerDegraded { cause: Some(Degradation::ClockWrong), .. } => {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: CLOCK_LEVEL,
                    subject: "relieving a node whose clock is wrong",
                })
            }
            Self::BrokerDegraded { .. } => Some(RequiredLevel {
                feature: THALWEG_VERSION,
                level: HEALTH_LEVEL,
                subject: "relieving a degraded broker",
            }),
            Self::RemoteLogChanged { remote_log, .. }
                if remote_log.clean_to.max(remote_log.erased_to).0 > 0 =>
            {
                Some(RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: REMOTE_ERASURE_LEVEL,
                    subject: "recording the erased tombstones of a remote log",
                })
            }
            Self::RemoteLogChanged { .. }
            | Self::RemoteLogRemoved { .. }
            | Self::BackupChanged(_)
            | Self::BackupRemoved { .. }
            | Self::RestorationChanged(_) => {
                Some(RequiredLevel { feature: ARCHIVE_VERSION, level: 1, subject: "a bucket" })
            }
            Self::TopicTrashed { .. } | Self::TopicRestored { .. } => Some(RequiredLevel {
                feature: ARCHIVE_VERSION,
                level: 1,
                subject: "restoring deleted topics",
            }),
            Self::LogStartMoved { .. } => Some(RequiredLevel {
                feature: THALWEG_VERSION,
                level: LOG_START_LEVEL,
                subject: "committing a log start",
            }),
            Self::PartitionRegistered { state, .. } | Self::PartitionChanged { state, .. } => {
                state.factor_range.map(|_| RequiredLevel {
                    feature: THALWEG_VERSION,
                    level: FACTOR_RANGE_LEVEL,
                    subject: "a replication factor that grows",
                })
            }
            Self::OwnerChanged(it) if matches!(it.owned, crate::Owned::Rule(_)) => {
                Some(SOURCE_RULES_LEVEL)
            }
            Self::OwnerChanged(_) => Some(OWNERS_LEVEL),
            Self::MirrorChanged { mirror, .. } if mirror.needs_owners_level() => Some(OWNERS_LEVEL),
            Self::MirrorChanged { .. } => Some(MIRROR_LEVEL),
            Self::ClusterCreated { .. }
            | Self::NodeIdAllocated { .. }
            | Self::NodeRegistered(_)
            | Self::NodeUnfenced { .. }
            | Self::NodeFenced { .. }
            | Self::NodeShuttingDown { .. }
            | Self::NodeUnregistered { .. }
            | Self::TopicCreated { .. }
            | Self::CoordinatorAssigned { .. }
            | Self::TopicDeleted { .. }
            | Self::ConfigRemoved { .. }
            | Self::FeatureSet { .. }
            | Self::VoterRetired { .. }
            | Self::ProducerIdsAllocated { .. } => None,
        }
    }
}
