//! What a worker's node asks of the leaders, and what they answer.

use std::time::Duration;

use async_trait::async_trait;
use thalweg_types::{ErrorCode, GroupId, Offset, TopicIdPartition};

use crate::{Ack, Figures, Grant, Holder, Parting, Room};

/// The leaders of some partitions. Waiting and granting are two calls, so that a cancelled wait never loses a grant.
#[async_trait]
pub trait Leaders: Send + Sync {
    /// Settles, then grants. It waits for the coordinator, but not for records.
    async fn share(&self, call: ShareCall) -> ShareAnswer;

    /// Returns when [`Self::share`] may have something to say about one of the partitions, or after `wait`.
    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration);
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareCall {
    pub group: GroupId,
    pub settlements: Vec<Settlement>,
    pub take: Option<Take>,
}

/// Acknowledgements that are applied together or not at all. A call may have several for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settlement {
    pub at: TopicIdPartition,
    pub holder: Holder,
    pub acks: Vec<Ack>,
    /// Ends the holder's other deliveries afterwards.
    pub parting: Option<Parting>,
}

/// Asks for records of these partitions, in this order, until the room is full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Take {
    pub holder: Holder,
    pub partitions: Vec<Wanted>,
    pub room: Room,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    pub at: TopicIdPartition,
    /// The worker has not asked for it before. The group may have been reset since the window's last store.
    pub is_new: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareAnswer {
    /// One for each settlement, in order.
    pub settled: Vec<Result<(), Refusal>>,
    /// The partitions that have records or an error, and the new ones that were looked at.
    pub granted: Vec<Granted>,
    /// With what was granted.
    pub room: Room,
    pub lock_ms: u64,
    /// How much of the locks' time had passed when the leader answered.
    pub used_ms: u64,
}

pub type Granted = (TopicIdPartition, Result<Grant, Refusal>);

/// A live window, for operators.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Described {
    pub figures: Figures,
    /// The record that most others wait for, and how many do.
    pub longest_lane: Option<(Offset, usize)>,
    /// Since the window was loaded.
    pub expired_locks: u64,
    /// Why its dead letters cannot be written. Empty if they can.
    pub letter_failure: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Whether it ends by itself, and a worker can do nothing but ask again.
    pub fn is_passing(&self) -> bool {
        use ErrorCode as Code;
        matches!(
            self.code,
            Code::LeaderNotAvailable
                | Code::BrokerNotAvailable
                | Code::NetworkException
                | Code::RequestTimedOut
                | Code::CoordinatorNotAvailable
                | Code::CoordinatorLoadInProgress
                | Code::NotCoordinator
                | Code::FencedStateEpoch
                | Code::OffsetOutOfRange
        )
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.to_string())
    }
}

impl ShareAnswer {
    pub fn has_records(&self) -> bool {
        self.granted.iter().any(|(_, result)| result.as_ref().is_ok_and(|grant| !grant.is_empty()))
    }
}
