//! Feature levels (KIP-584): what each build supports, and which facts need which level.
//!
//! The cluster's level of a feature is a fact. It rises only when every node and voter supports it, and afterwards a build without it cannot
//! join. So anything that the previous release would misread is safe behind a level: a fact through [`Record::required_level`], a message
//! between nodes through [`Image::feature_level`](crate::Image::feature_level) at its sender.
//!
//! Such a gate lives for one release. The previous release's highest levels are the *floor*, and nothing serves below it (ADR 77).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use crate::access::SecurityFact;
use crate::record::Record;

/// A feature this build knows, and the levels that it can work at. A new cluster has the highest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    pub level_min: i16,
    pub level_max: i16,
}

/// Never a feature of the cluster: a broker that has a bucket says so by supporting level 1.
pub const HAS_BUCKET: &str = "bucket";

/// The consumer group protocol of KIP-848. It is a switch, and the only level that may be lowered: nothing stored depends on it.
pub const GROUP_VERSION: &str = "group.version";

/// The feature of every gate. The constants below say what its highest level allows.
pub const THALWEG_VERSION: &str = "thalweg.version";

/// Release 0.6.0 cannot read an [`Owned::Rule`](crate::Owned::Rule).
pub const SOURCE_RULES_LEVEL: RequiredLevel =
    RequiredLevel { level: 6, subject: "recording the ACLs of a mirror's source" };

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

/// In order of name. Those with one level remain because Kafka's clients and the previous release ask for them.
pub const FEATURES: &[Feature] = &[
    Feature { name: "archive.version", level_min: 1, level_max: 1 },
    Feature { name: GROUP_VERSION, level_min: 0, level_max: 1 },
    Feature { name: "mirror.version", level_min: 2, level_max: 2 },
    Feature { name: "registry.version", level_min: 2, level_max: 2 },
    Feature { name: "security.version", level_min: 2, level_max: 2 },
    Feature { name: "share.version", level_min: 2, level_max: 2 },
    Feature { name: "streams.version", level_min: 1, level_max: 1 },
    Feature { name: THALWEG_VERSION, level_min: 5, level_max: 6 },
    Feature { name: "transaction.version", level_min: 2, level_max: 2 },
];

/// The levels that one build supports. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SupportedFeatures(Arc<BTreeMap<String, RangeInclusive<i16>>>);

/// The level of [`THALWEG_VERSION`] that a fact has to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequiredLevel {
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
        self.0.get(name).cloned().unwrap_or(0..=0)
    }

    /// Whether the build is of an earlier release, which can work below this one's floor.
    pub fn is_older(&self) -> bool {
        FEATURES.iter().any(|it| *self.levels(it.name).start() < it.level_min)
    }

    /// Whether the build can work at this one's floor.
    pub fn reaches_floor(&self) -> bool {
        FEATURES.iter().all(|it| self.levels(it.name).contains(&it.level_min))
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
    /// `None` if the previous release understands the fact. The match has no wildcard, so that a new kind of fact cannot be forgotten.
    pub fn required_level(&self) -> Option<RequiredLevel> {
        let needs = |level, subject| RequiredLevel { level, subject };
        match self {
            // Release 0.6.0 would ignore it.
            Self::ConfigSet { name, .. } => (name == crate::config::ACKS_ONE_CONFIG)
                .then(|| needs(6, "choosing what acks=1 waits for")),
            Self::Security(fact) => matches!(fact, SecurityFact::VoidPassesSet { .. })
                .then(|| needs(PASS_LEVEL, "ending a session of the console at every gateway")),
            Self::RemoteLogChanged { remote_log, .. } => {
                let subject = "recording the erased tombstones of a remote log";
                (remote_log.clean_to.max(remote_log.erased_to).0 > 0)
                    .then(|| needs(REMOTE_ERASURE_LEVEL, subject))
            }
            Self::LogStartMoved { .. } => Some(needs(LOG_START_LEVEL, "committing a log start")),
            Self::PartitionRegistered { state, .. } | Self::PartitionChanged { state, .. } => {
                let subject = "a replication factor that grows";
                state.factor_range.map(|_| needs(FACTOR_RANGE_LEVEL, subject))
            }
            Self::OwnerChanged(it) => {
                matches!(it.owned, crate::Owned::Rule(_)).then_some(SOURCE_RULES_LEVEL)
            }
            Self::ClusterCreated { .. }
            | Self::LineageSet(_)
            | Self::NodeIdAllocated { .. }
            | Self::NodeRegistered(_)
            | Self::NodeUnfenced { .. }
            | Self::NodeFenced { .. }
            | Self::NodeShuttingDown { .. }
            | Self::NodeUnregistered { .. }
            | Self::BrokerDegraded { .. }
            | Self::TopicCreated { .. }
            | Self::CoordinatorAssigned { .. }
            | Self::TopicTrashed { .. }
            | Self::TopicRestored { .. }
            | Self::TopicDeleted { .. }
            | Self::RemoteLogRemoved { .. }
            | Self::BackupChanged(_)
            | Self::BackupRemoved { .. }
            | Self::RestorationChanged(_)
            | Self::MirrorChanged { .. }
            | Self::ConfigRemoved { .. }
            | Self::FeatureSet { .. }
            | Self::VoterRetired { .. }
            | Self::ProducerIdsAllocated { .. } => None,
        }
    }
}
