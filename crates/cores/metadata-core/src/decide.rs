//! Decisions: from a request and the latest image to facts, or a refusal.
//!
//! Nothing here changes an image. A request with several items is decided item by item: each gets its own answer, the facts of the
//! accepted ones are committed together.

mod alter_partition;
mod backups;
mod balancing;
mod configs;
mod coordinators;
mod degraded;
mod election;
mod features;
mod floor;
mod leaders;
mod log_starts;
mod mirrors;
mod nodes;
mod producer_ids;
mod reassignment;
mod recovery;
mod remote_logs;
mod reserved;
mod restore;
mod security;
mod topics;
mod trash;

pub use alter_partition::AlterPartition;
pub use backups::BackupChange;
pub use balancing::{BalanceStep, Balanced, ReplicaChange};
pub use configs::{AlterConfigs, AlteredResource, ConfigAlteration, ConfigChange, ConfigTarget};
pub use features::{FeatureUpdate, QuorumSupport};
pub use leaders::{Candidate, ElectUnclean, ElectedUnclean, PartitionReference};
pub use log_starts::LogStartProposal;
pub use mirrors::{AlterMirror, CreateMirror, MirrorChange, MirrorProgress};
pub use nodes::{DiskPast, Heartbeat, HeartbeatAnswer, LostDisk, RegisterNode, Registered};
pub use producer_ids::{PRODUCER_ID_BLOCK_COUNT, ProducerIdBlock};
pub use reassignment::{OngoingReassignment, Reassign};
pub use recovery::{LogHolding, Recover, RecoveredPartition, Recovery, Stock};
pub use remote_logs::RemoteLogProposal;
pub use restore::Restore;
pub use security::FACTS_PER_REQUEST_MAX;
pub use topics::{
    CreatePartitions, CreateTopic, CreatedTopic, GrowTopic, PARTITIONS_PER_REQUEST_MAX,
    PARTITIONS_PER_TOPIC_MAX, RemovedTopic, TopicReference,
};

use crate::access::CredentialPolicy;
use crate::config::StaticConfigs;
use crate::error::Error;
use crate::image::Image;
use crate::record::Record;

/// The result of a decision: the facts to commit, and the response to send once they are committed.
#[derive(Debug, Clone, PartialEq)]
pub struct Decision<R> {
    /// Empty when nothing changes.
    pub records: Vec<Record>,
    pub response: R,
}

/// Answer to one item of a request with several.
pub type ItemResult<T> = Result<T, Error>;

/// The inputs to the active controller's decisions, besides the image.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Policy {
    /// Defaults of topics and brokers, from the settings the cluster was started with.
    pub settings: StaticConfigs,
    /// Brokers that live but whose log directory has failed: new partitions are not placed there.
    pub failed_brokers: Vec<thalweg_types::NodeId>,
    /// Brokers that are short of room or about to stop: new partitions go there only if the others are too few.
    pub avoided_brokers: Vec<thalweg_types::NodeId>,
    /// `None` unless only nodes can read the metadata. Then no credential is stored.
    pub credentials: Option<CredentialPolicy>,
}

impl Image {
    /// A copy of this image with uncommitted `records` applied, on which their consequences can be decided.
    #[must_use]
    pub fn with(&self, records: &[Record]) -> Self {
        let mut image = self.clone();
        image.take_in(records);
        image
    }

    fn take_in(&mut self, records: &[Record]) {
        for record in records {
            self.apply(self.position(), record);
        }
    }
}

#[cfg(test)]
mod tests;
