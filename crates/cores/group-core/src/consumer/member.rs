//! One member of a group of the consumer protocol.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_client_core::PartitionSet;
use thalweg_types::{InstanceId, MemberEpoch, Moment, PartitionIndex, TopicId};

use super::reconcile::{Current, MemberState};
use crate::classic::REBALANCE_TIMEOUT_MS_MIN;
use crate::record::{ClassicMemberMetadata, CurrentAssignment, MemberMetadata};

/// Epoch of a member that leaves, and of one whose record is gone.
pub(crate) const LEAVING: MemberEpoch = MemberEpoch(-1);

/// Epoch of a static member that has left temporarily. It keeps its partitions until its session ends.
pub(crate) const AWAY: MemberEpoch = MemberEpoch(-2);

#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) metadata: MemberMetadata,
    pub(crate) current: Current,
    /// For each partition, the epoch since which the member is known to have owned it without a break. Derived from its records.
    pub(crate) owned_since: BTreeMap<(TopicId, PartitionIndex), MemberEpoch>,
    /// The partitions assigned in the answer that gave the member its epoch. A member that names the epoch has received them. Derived from
    /// its records.
    pub(crate) assigned_with_epoch: PartitionSet,
    pub(crate) deadlines: Deadlines,
}

/// The member is removed at the earliest of these. They are not stored: a new coordinator restarts them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Deadlines {
    /// For its next heartbeat.
    pub(crate) session: Option<Moment>,
    /// For revoking its partitions.
    pub(crate) revocation: Option<Moment>,
    /// For rejoining. Classic members only.
    pub(crate) join: Option<Moment>,
    /// For fetching its assignment. Classic members only.
    pub(crate) sync: Option<Moment>,
}

impl Member {
    pub(crate) fn new() -> Self {
        let metadata = MemberMetadata {
            instance: None,
            rack: None,
            client_id: Arc::default(),
            client_host: Arc::default(),
            subscribed_names: Vec::new(),
            subscribed_regex: None,
            rebalance_timeout_ms: -1,
            server_assignor: None,
            classic: None,
        };
        Self {
            metadata,
            current: Current::NEW,
            owned_since: BTreeMap::new(),
            assigned_with_epoch: PartitionSet::EMPTY,
            deadlines: Deadlines::default(),
        }
    }

    /// Replaces the current assignment with `next`, and returns the old one.
    pub(crate) fn advance(&mut self, next: Current) -> Current {
        // Compaction may have removed an epoch in which another member owned the partitions.
        let epoch = self.current.epoch;
        let is_unbroken = epoch.0 > 0 && (next.epoch == epoch || next.previous_epoch == epoch);
        let since = |partition| {
            let before = self.owned_since.get(&partition).filter(|_| is_unbroken);
            (partition, before.copied().unwrap_or(next.epoch))
        };
        self.owned_since = next.assigned.iter().chain(next.revoking.iter()).map(since).collect();
        self.assigned_with_epoch = if next.epoch == epoch {
            self.assigned_with_epoch.intersection(&next.assigned)
        } else if next.previous_epoch == epoch {
            next.assigned.clone()
        } else {
            PartitionSet::EMPTY
        };
        std::mem::replace(&mut self.current, next)
    }

    pub(crate) fn instance(&self) -> Option<&InstanceId> {
        self.metadata.instance.as_ref()
    }

    /// Set while the member speaks the classic protocol.
    pub(crate) fn classic(&self) -> Option<&ClassicMemberMetadata> {
        self.metadata.classic.as_ref()
    }

    pub(crate) fn is_away(&self) -> bool {
        self.current.epoch == AWAY
    }

    pub(crate) fn rebalance_timeout_ms(&self) -> u64 {
        u64::try_from(self.metadata.rebalance_timeout_ms).unwrap_or(0).max(REBALANCE_TIMEOUT_MS_MIN)
    }
}

impl Deadlines {
    /// The earliest.
    pub(crate) fn next(&self) -> Option<Moment> {
        [self.session, self.revocation, self.join, self.sync].into_iter().flatten().min()
    }
}

// ---- The stored form ----

impl MemberState {
    /// Kafka's numbers.
    fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => 127,
        }
    }

    fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }
}

impl From<&CurrentAssignment> for Current {
    fn from(stored: &CurrentAssignment) -> Self {
        Self {
            state: MemberState::from_code(stored.state),
            epoch: stored.epoch,
            previous_epoch: stored.previous_epoch,
            assigned: PartitionSet::from(stored.assigned.as_slice()),
            revoking: PartitionSet::from(stored.pending_revocation.as_slice()),
        }
    }
}

impl From<&Current> for CurrentAssignment {
    fn from(current: &Current) -> Self {
        Self {
            epoch: current.epoch,
            previous_epoch: current.previous_epoch,
            state: current.state.code(),
            assigned: current.assigned.to_lists(),
            pending_revocation: current.revoking.to_lists(),
        }
    }
}
