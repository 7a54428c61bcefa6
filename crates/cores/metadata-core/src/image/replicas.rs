//! What a partition's lists of replicas mean while it is being moved.
//!
//! A partition that moves from the brokers 1, 2, 3 to 1, 2, 4 lists all four as `replicas`, with 4 in `adding` and 3 in `removing`. Its
//! replication factor is 3 throughout, and it is not under-replicated while 4 copies. So the length of `replicas` answers neither question.

use thalweg_types::NodeId;

use super::Partition;

impl Partition {
    /// The number of replicas that was last asked for.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len() - self.removing.len()
    }

    /// The number of replicas that it had before the reassignment, if one is under way.
    pub fn original_count(&self) -> usize {
        self.replicas.len() - self.adding.len()
    }

    /// How many replicas it gains if brokers can take them (BAL10).
    pub(crate) fn lacking_count(&self) -> usize {
        self.factor_range
            .map_or(0, |it| usize::from(it.max).saturating_sub(self.replication_factor()))
    }

    /// How many replicas a decommission may take from it without a replacement (BAL10).
    pub(crate) fn gained_count(&self) -> usize {
        self.factor_range.map_or(0, |it| self.replication_factor().saturating_sub(it.min.into()))
    }

    /// As in Kafka, a replica that is being added is not missed, and once in sync it makes up for another.
    pub fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.original_count()
    }

    /// The replicas that should be in sync and are not.
    pub fn out_of_sync(&self) -> impl Iterator<Item = NodeId> {
        self.replicas
            .iter()
            .copied()
            .filter(|id| !self.isr.contains(id) && !self.adding.contains(id))
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Whether a replica that is being added has yet to catch up.
    pub(crate) fn is_copying(&self) -> bool {
        self.unfinished_copies().next().is_some()
    }

    pub(crate) fn unfinished_copies(&self) -> impl Iterator<Item = NodeId> {
        self.adding.iter().copied().filter(|id| !self.isr.contains(id))
    }

    /// Whether every replica that is not just being added is in sync.
    pub(crate) fn is_in_sync_but_for_moves(&self) -> bool {
        self.out_of_sync().next().is_none()
    }

    /// Replicas that no reassignment is removing.
    pub(crate) fn target(&self) -> Vec<NodeId> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect()
    }

    /// Replicas that no reassignment is adding.
    pub(crate) fn originals(&self) -> Vec<NodeId> {
        self.replicas.iter().copied().filter(|id| !self.adding.contains(id)).collect()
    }

    /// How many of these replicas are known to have every committed record.
    pub(crate) fn complete_count(&self, replicas: &[NodeId]) -> usize {
        replicas.iter().filter(|id| self.isr.contains(id) || self.elr.contains(id)).count()
    }
}
