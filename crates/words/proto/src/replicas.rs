//! What a [`PartitionDescription`] says about its replicas, whether or not the partition is being moved.

use crate::admin::v1::PartitionDescription;

impl PartitionDescription {
    /// The number of replicas that was last asked for.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.removing_replicas.len())
    }

    /// How many in-sync replicas it lacks. One that is being added is not missed, and once in sync it makes up for another.
    pub fn missing_count(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding_replicas.len() + self.in_sync_replicas.len())
    }
}
