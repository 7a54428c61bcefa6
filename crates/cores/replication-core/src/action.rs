//! The actions that a replica asks its driver to execute.

use thalweg_log_core::EpochEnd;
use thalweg_log_core::compaction::Adoption;
use thalweg_types::{ErrorCode, LeaderEpoch, NodeId, Offset, Outcome};

use crate::message::{Fitness, Handshake, Proposal};

/// The driver executes actions in order, before the next input.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Action {
    // As the leader.
    /// Make the epoch's start part of the log, before anything is appended in it. Store the log's
    /// [rebased](thalweg_log_core::compaction::Marks::rebased) marks first, if it has any.
    BeginEpoch(LeaderEpoch),
    /// Everything below this offset is committed. Update the log, answer the producers that wait up to here, and wake readers.
    Commit(Offset),
    /// Fail all producers that wait for the high watermark.
    FailWaiting(AckFailure),
    /// Send the proposal to the controller. Always report its outcome.
    Propose(Proposal),

    // As a follower.
    /// Send it to the leader.
    Handshake { leader: NodeId, handshake: Handshake },
    /// Truncate the log, flush it and the epoch index, then report the cut. `unclean` allows truncating below the high watermark.
    Truncate { to: Offset, unclean: bool },
    /// Drop all records and begin an empty log at `at`, then report it like a cut.
    Restart { at: Offset },
    /// Store the leader's marks durably, after restarting the log if the adoption asks for that. Then report it like a cut.
    Adopt(Adoption),
    /// Everything below this offset is committed and in the local log.
    FollowHighWatermark(Offset),
    /// Move the log start towards the leader's, never above the local high watermark. Repeated until [`handle_log_start`] confirms it.
    ///
    /// [`handle_log_start`]: crate::Replica::handle_log_start
    MoveLogStart(Offset),
    /// Stop, raise an alarm, report it to the controller.
    Halt(Halt),

    // In either role.
    /// Report to the controller that this replica's data may be incomplete, so it must not lead or stay in sync.
    ReportUnfit(Fitness),
}

/// Why waiting producers get an error. Their records stay in the log and may still be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum AckFailure {
    #[error("this broker stopped leading the partition before the records were committed")]
    LeadershipLost,
    #[error("the records were appended, but fewer replicas than min.insync.replicas are in sync")]
    NotEnoughReplicas,
}

/// G-HW: the leader's history contradicts what this replica knows to be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Halt {
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
    /// Where the leader says that the logs diverge; `None` if they have nothing in common.
    pub diverging: Option<EpochEnd>,
    /// The offset that the log would have been truncated to.
    pub cut: Offset,
    pub high_watermark: Offset,
}

impl AckFailure {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::LeadershipLost => ErrorCode::RequestTimedOut,
            Self::NotEnoughReplicas => ErrorCode::NotEnoughReplicasAfterAppend,
        }
    }

    pub fn outcome(self) -> Outcome {
        Outcome::Unknown
    }
}
