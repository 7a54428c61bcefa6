//! Administration: topics, configs, groups, users and the cluster itself.
//!
//! A call about several items returns [`Results`], with a result for each. Every call finds the right nodes, and retries until
//! `default.api.timeout.ms`. If a change was sent again after an unknown outcome, a later error has an unknown outcome too: the
//! topic that "exists already" may be this call's own.

mod acls;
mod cluster;
mod configs;
mod group_offsets;
mod groups;
mod items;
mod offsets;
mod quotas;
mod replicas;
mod results;
mod rounds;
mod share_groups;
mod topics;
mod transactions;
mod users;

use std::time::Duration;

pub use acls::{Acl, AclFilter, PatternType, Permission};
pub use cluster::{
    ClusterDescription, Feature, FeatureChange, NodeDescription, Quorum, QuorumMember,
};
pub use configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
pub use group_offsets::CommittedOffset;
pub use groups::{GroupDescription, GroupListing, GroupType, MemberDescription};
pub use offsets::{ListedOffset, OffsetSpec};
pub use quotas::{QuotaEntity, QuotaName};
pub use replicas::{Election, LogDir, Reassignment, ReplicaSize};
pub use results::Results;
pub use share_groups::ShareOffset;
pub use thalweg_types::access::{Operation as AclOperation, ResourceType};
pub use thalweg_types::{IsolationLevel, ScramMechanism};
pub use topics::{NewTopic, PartitionDescription, TopicDescription};
pub use transactions::{ProducerDescription, TransactionDescription, TransactionListing};
pub use users::NewCredential;

use crate::Client;
use crate::cluster::{Cluster, wire_millis};

/// Kafka's administrative calls. Cheap to clone.
///
/// A call that the cluster lacks fails with the kind `Unsupported`. Before Kafka 2.4, creating a topic without both a partition count
/// and a replication factor needs permission to describe the broker's configs, where the client reads the defaults.
///
/// These parts of Java's `Admin` are missing:
///
/// - delegation tokens, and adding or removing voters of the quorum;
/// - describing or changing streams groups, which are only listed;
/// - moving replicas between log directories, and assigning the replicas of new partitions by hand;
/// - aborting a hanging transaction at its partition, which `thalweg txn abort` does;
/// - topics by id, authorized operations, config synonyms, and listing config resources;
/// - server-side filters for lists of groups, transactions, users and quotas, and the ACL pattern type `MATCH`;
/// - dry runs, except for creating topics.
#[derive(Clone, derive_more::Debug)]
#[debug("Admin {{ timeout: {timeout:?}, .. }}")]
pub struct Admin {
    cluster: Cluster,
    timeout: Duration,
}

impl Client {
    /// The administrative calls of this cluster.
    pub fn admin(&self) -> Admin {
        Admin { cluster: self.cluster.clone(), timeout: self.cluster.settings().api_timeout }
    }
}

impl Admin {
    /// The same calls with another time limit, retries included.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self { cluster: self.cluster.clone(), timeout }
    }

    /// How long a server may work on a request. It should answer before the client gives up on the connection.
    fn server_timeout_ms(&self) -> i32 {
        wire_millis(self.timeout.min(self.cluster.settings().request_timeout).mul_f32(0.9))
    }
}
