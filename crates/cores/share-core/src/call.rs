//! The calls that a member's node makes to the partition leaders, and their answers.

use std::time::Duration;

use async_trait::async_trait;
use thalweg_types::{ErrorCode, GroupId, Offset, TopicIdPartition};

use crate::{Ack, Acquisition, FetchBudget, RecordCounts, SessionEnd, ShareMemberId};

/// The leaders of a group's partitions, whether local or remote. Waiting and acquiring are separate calls, so that cancelling a wait never
/// loses acquired records.
#[async_trait]
pub trait Leaders: Send + Sync {
    /// Applies the acknowledgements, then acquires records. It waits for the coordinator, but not for records to arrive.
    async fn share(&self, call: ShareCall) -> ShareAnswer;

    /// Returns when [`Self::share`] may find records or an error in one of the partitions, or after `wait`.
    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration);
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareCall {
    pub group: GroupId,
    pub acknowledgements: Vec<Acknowledgements>,
    pub acquire: Option<AcquireRequest>,
}

/// One member's acknowledgements in one partition, which are applied together or not at all. A call may have several of these for one
/// partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgements {
    pub at: TopicIdPartition,
    pub member_id: ShareMemberId,
    pub acks: Vec<Ack>,
    /// If this is set, the member's session has ended. Its remaining records are released after `acks` is applied.
    pub session_end: Option<SessionEnd>,
}

/// Asks for records of these partitions, in this order, until the budget is used up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquireRequest {
    pub member_id: ShareMemberId,
    pub partitions: Vec<RequestedPartition>,
    pub budget: FetchBudget,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestedPartition {
    pub at: TopicIdPartition,
    /// Whether the member asks for this partition for the first time. The group may have been reset before the member joined, so the leader
    /// must check its state with the coordinator before it answers.
    pub is_new: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareAnswer {
    /// One result for each entry of [`ShareCall::acknowledgements`], in the same order.
    pub ack_results: Vec<Result<(), ShareError>>,
    /// The partitions that have records or an error. A new partition that the leader has looked at is listed even without records.
    pub acquisitions: Vec<AcquireResult>,
    /// The budget of the request, with the acquired records counted in.
    pub budget: FetchBudget,
    pub lock_ms: u64,
    /// How much of `lock_ms` had already passed when the leader answered.
    pub used_ms: u64,
}

pub type AcquireResult = (TopicIdPartition, Result<Acquisition, ShareError>);

/// The state of a loaded share-partition, as it is shown to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharePartitionStatus {
    pub counts: RecordCounts,
    pub due: crate::Due,
    /// The offset of the record that blocks the most records with its key, and how many it blocks.
    pub longest_key_queue: Option<(Offset, usize)>,
    /// The number of acquisition locks that have expired since the share-partition was loaded.
    pub expired_locks: u64,
    /// The reason why dead letters cannot be written, or empty if they can.
    pub dead_letter_failure: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareError {
    pub code: ErrorCode,
    pub message: String,
}

impl ShareAnswer {
    pub fn has_records(&self) -> bool {
        self.acquisitions.iter().any(|(_, result)| result.as_ref().is_ok_and(|it| !it.is_empty()))
    }
}

impl ShareError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Whether the error goes away by itself, so that the member only has to try again.
    pub fn is_transient(&self) -> bool {
        use ErrorCode as Code;
        matches!(
            self.code,
            Code::LeaderNotAvailable
                | Code::BrokerNotAvailable
                | Code::NetworkException
                | Code::RequestTimedOut
                | Code::ThrottlingQuotaExceeded
                | Code::CoordinatorNotAvailable
                | Code::CoordinatorLoadInProgress
                | Code::NotCoordinator
                | Code::FencedStateEpoch
                | Code::OffsetOutOfRange
        )
    }
}

impl From<ErrorCode> for ShareError {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.to_string())
    }
}
