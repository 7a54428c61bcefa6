//! Errors of controller calls, and their mapping to RPC errors.

use thalweg_metadata_core::Error as Refusal;
use thalweg_metadata_feed::DecodeError;
use thalweg_panics::Panicked;
use thalweg_raft::{ProposeError, ReadError};
use thalweg_rpc::Error as RpcError;
use thalweg_types::ErrorCode;

/// A call to the active controller did not succeed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// The metadata core refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The decision could not be committed, or its outcome is unknown.
    #[error(transparent)]
    Uncommitted(#[from] ProposeError),
    /// This node cannot prove that it has applied all earlier decisions.
    #[error(transparent)]
    NotCurrent(#[from] ReadError),
    #[error("this node is not the active controller")]
    NotActive,
    /// No broker has disk space for a new partition.
    #[error("the disk of every broker is full: free space or lower retention first")]
    NoRoom,
    #[error("the log directory of every broker has failed: run `thalweg doctor` for details")]
    NoLogDir,
    /// This node leads, but a majority of the quorum has not confirmed that recently.
    #[error("this controller has lost contact with the quorum")]
    Unconfirmed,
    #[error("the controller is shutting down")]
    Stopping,
    /// The decision task ended before it responded.
    #[error("the controller stopped before it responded")]
    Lost,
    #[error(transparent)]
    Panicked(#[from] Panicked),
}

impl From<CallError> for RpcError {
    fn from(error: CallError) -> Self {
        let message = error.to_string();
        match error {
            CallError::Refused(refusal) => refused(&refusal),
            CallError::Uncommitted(ProposeError::TooLarge { .. }) => {
                Self::new(ErrorCode::PolicyViolation, message).not_applied()
            }
            CallError::Panicked(panicked) => Self::from(panicked).not_applied(),
            CallError::NoLogDir => Self::new(ErrorCode::KafkaStorageError, message).not_applied(),
            CallError::NoRoom => {
                Self::new(ErrorCode::KafkaStorageError, message).not_applied().resource_exhausted()
            }
            CallError::Uncommitted(ProposeError::OutcomeUnknown { .. }) | CallError::Lost => {
                Self::new(ErrorCode::RequestTimedOut, message).outcome_unknown()
            }
            CallError::Uncommitted(
                ProposeError::NotLeader { .. } | ProposeError::Stopped { .. },
            )
            | CallError::NotCurrent(_)
            | CallError::NotActive
            | CallError::Unconfirmed
            | CallError::Stopping => Self::new(ErrorCode::NotController, message).not_applied(),
        }
    }
}

/// The error for a refused call, or for one refused item of a call. Nothing was changed.
pub(crate) fn refused(refusal: &Refusal) -> RpcError {
    RpcError::new(refusal.code(), refusal.to_string()).not_applied()
}

/// The error for a request that cannot be decoded.
pub(crate) fn unreadable(error: &DecodeError) -> RpcError {
    RpcError::invalid_request(error.to_string()).not_applied()
}
