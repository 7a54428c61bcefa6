//! One member of a group of the consumer protocol.

use std::sync::Arc;

use thalweg_client_core::PartitionSet;
use thalweg_types::{InstanceId, PartitionIndex, TopicId};

use crate::membership::{self, MemberState, Metadata, Set};
use crate::record::{ClassicMemberMetadata, CurrentAssignment, MemberMetadata};

pub(crate) type Member = membership::Member<MemberMetadata, PartitionSet>;
pub(crate) type Current = membership::Current<PartitionSet>;

impl Member {
    /// Replaces the current assignment with `next`, and returns the old one. The epochs of its partitions are derived (ADR 14).
    pub(super) fn advance(&mut self, next: Current) -> Current {
        // Compaction may have removed an epoch in which another member owned the partitions.
        let epoch = self.current.epoch;
        let is_unbroken = epoch.0 > 0 && (next.epoch == epoch || next.previous_epoch == epoch);
        let since = |partition| {
            let before = self.owned_since.get(&partition).filter(|_| is_unbroken);
            (partition, before.copied().unwrap_or(next.epoch))
        };
        self.owned_since = next.held().map(since).collect();
        std::mem::replace(&mut self.current, next)
    }

    /// Set while the member speaks the classic protocol.
    pub(super) fn classic(&self) -> Option<&ClassicMemberMetadata> {
        self.metadata.classic.as_ref()
    }
}

impl Metadata for MemberMetadata {
    fn unknown() -> Self {
        Self {
            instance: None,
            rack: None,
            client_id: Arc::default(),
            client_host: Arc::default(),
            subscribed_names: Vec::new(),
            subscribed_regex: None,
            rebalance_timeout_ms: -1,
            server_assignor: None,
            classic: None,
        }
    }

    fn instance(&self) -> Option<&InstanceId> {
        self.instance.as_ref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }

    fn classic_session_timeout_ms(&self) -> Option<i32> {
        self.classic.as_ref().map(|classic| classic.session_timeout_ms)
    }
}

impl Set for PartitionSet {
    type Item = (TopicId, PartitionIndex);

    fn items(&self) -> impl Iterator<Item = Self::Item> {
        self.iter()
    }

    fn has(&self, (topic, partition): &Self::Item) -> bool {
        self.contains(*topic, *partition)
    }

    fn plus(&self, other: &Self) -> Self {
        self.union(other)
    }
}

// ---- The stored form ----

impl MemberState {
    /// Kafka's numbers.
    fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::Unrevoked => 1,
            Self::Unreleased => 2,
            Self::Unknown => 127,
        }
    }

    fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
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
