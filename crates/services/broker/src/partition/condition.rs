//! Conditional appends, which succeed only if the log ends where the writer expects.
//!
//! The check and the append share one critical section, so of two writers that expect the same end only one succeeds.
//! [`thalweg_log_core::Chain`] has the rules for a coordinator's appends.

use thalweg_log_core::{AppendDecision, Continuation, ContinuationError, LogOffsets, Origin};
use thalweg_record::BatchHeader;
use thalweg_types::{
    CoordinatorEpoch, LeaderEpoch, Offset, ProducerId, Timestamp, TransactionProtocol,
};

use super::waiters::AckPosition;
use super::{Partition, PartitionInner, Pending};
use crate::error::{AppendError, ConditionError, NotLeading};

/// What must hold for an append to take place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// The first record must get this offset. A duplicate from an idempotent producer gets the original response instead.
    Offset(Offset),
    /// The batch has a request id, and was routed among so many partitions. Only gateways can say this.
    Request { partition_count: u32, expected_offset: Option<Offset> },
    /// The author is a coordinator.
    Coordinator(CoordinatorCondition),
}

impl Condition {
    /// Of a gateway's call.
    pub fn of_call(expected_offset: Option<Offset>, partition_count: Option<u32>) -> Option<Self> {
        let request = |partition_count| Self::Request { partition_count, expected_offset };
        partition_count.map(request).or_else(|| expected_offset.map(Self::Offset))
    }
}

/// The state in which a coordinator expects its partition's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoordinatorCondition {
    pub leader_epoch: LeaderEpoch,
    pub expected_end: Offset,
    pub coordinator_epoch: CoordinatorEpoch,
    /// The chain that the last batch must belong to. `None` accepts any chain, and is allowed only in checks.
    pub chain: Option<u64>,
    /// The append begins the chain, so the last batch may belong to any other.
    pub opens_chain: bool,
}

/// The leader epoch and the offsets of a partition's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogStanding {
    pub(crate) epoch: LeaderEpoch,
    /// The log end offset when this leader began.
    pub(crate) epoch_start_offset: Offset,
    pub(crate) offsets: LogOffsets,
}

impl Partition {
    /// Checks the condition now. The result waits until the log is committed up to the condition's end, and until this broker is sure that
    /// it still leads: another leader might have a longer log.
    pub(crate) fn check(&self, condition: &CoordinatorCondition) -> Result<Pending, AppendError> {
        self.enter(|entered| {
            let epoch = entered.inner.leading()?;
            let offsets = self.log.offsets();
            entered.inner.check_coordinator(condition, epoch, offsets.log_end())?;
            let end = condition.expected_end;
            let stands = thalweg_storage::Appended {
                base_offset: end,
                last_offset: Offset(end.0 - 1),
                log_append_time: None,
                log_start_offset: offsets.log_start(),
                duplicate: false,
                awaited_end: end,
            };
            Ok(self.pending(&mut entered.inner, stands, Some(AckPosition::Standing), None))
        })
    }

    pub(crate) fn standing(&self) -> Result<LogStanding, NotLeading> {
        let inner = self.lock(self.hub.now());
        let epoch = inner.leading()?;
        let offsets = self.log.offsets();
        let epoch_start_offset =
            inner.replica.as_leader().map_or_else(|| offsets.log_end(), |l| l.epoch_start_offset());
        Ok(LogStanding { epoch, epoch_start_offset, offsets })
    }

    /// Whether the condition admits the batch.
    pub(super) fn admit(
        &self,
        inner: &PartitionInner,
        condition: &Condition,
        epoch: LeaderEpoch,
        header: &BatchHeader,
    ) -> Result<(), AppendError> {
        let end = self.log.offsets().log_end();
        let expected = match *condition {
            Condition::Offset(expected) => expected,
            Condition::Request { expected_offset, .. } => expected_offset.unwrap_or(end),
            Condition::Coordinator(of) => return inner.check_coordinator(&of, epoch, end),
        };
        // A duplicate passes, because the response to the original may have been lost.
        if expected == end || self.has_already(header, epoch) {
            return Ok(());
        }
        Err(ConditionError::End { expected, end }.into())
    }

    pub(crate) fn has_already(&self, header: &BatchHeader, epoch: LeaderEpoch) -> bool {
        if header.producer_id == ProducerId::NONE {
            return false;
        }
        // Duplicate detection depends on neither the time nor the protocol, and this origin admits every producer's batches.
        let origin = Origin::Transaction {
            leader_epoch: epoch,
            min_timestamp: Timestamp::NONE,
            protocol: TransactionProtocol::V1,
            is_verified: false,
        };
        let decided = self.log.inspect(|core| core.decide_append(header, origin, Timestamp(0)));
        matches!(decided, Ok(AppendDecision::Duplicate { .. }))
    }
}

impl PartitionInner {
    fn check_coordinator(
        &self,
        condition: &CoordinatorCondition,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), AppendError> {
        self.chain.admit(&condition.continuation(), epoch, end).map_err(|error| match error {
            ContinuationError::FencedEpoch { given, current } => {
                NotLeading::FencedEpoch { given, current }.into()
            }
            ContinuationError::UnknownEpoch { given, current } => {
                NotLeading::UnknownEpoch { given, current }.into()
            }
            ContinuationError::End { expected, end } => {
                ConditionError::End { expected, end }.into()
            }
            ContinuationError::Chain => ConditionError::Chain.into(),
        })
    }

    /// Records the chain of the batch that was just appended.
    pub(super) fn continue_chain(&mut self, condition: Option<&Condition>, epoch: LeaderEpoch) {
        let chain = match condition {
            Some(Condition::Coordinator(condition)) => condition.chain,
            Some(Condition::Offset(_) | Condition::Request { .. }) | None => None,
        };
        self.chain.appended(epoch, chain);
    }
}

impl CoordinatorCondition {
    fn continuation(&self) -> Continuation {
        let Self { leader_epoch, expected_end, chain, opens_chain, .. } = *self;
        Continuation { leader_epoch, expected_end, chain, opens_chain }
    }
}

#[cfg(test)]
mod tests;
