//! Whether a marker is appended (X5).
//!
//! | the marker's epoch | nothing is open | a transaction is open |
//! |---|---|---|
//! | ends the producer's, or the log does not know the producer | appended: it fences data that is on its way | appended |
//! | is too low for that | it was written before | refused: it belongs to an earlier transaction |
//!
//! A marker without a coordinator epoch is an operator's. It can only abort, and only what is open.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{
    CoordinatorEpoch, ErrorCode, Marker, Offset, ProducerEpoch, ProducerId, TransactionProtocol,
    TransactionResult,
};

use crate::producers::ProducerStates;

/// Why a marker is not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MarkerError {
    #[error("a marker's producer id {producer_id} and epoch {epoch} must not be negative")]
    Malformed { producer_id: ProducerId, epoch: ProducerEpoch },
    #[error(
        "coordinator epoch {given} is older than epoch {current} of producer {producer_id}'s last \
         marker"
    )]
    CoordinatorFenced {
        producer_id: ProducerId,
        given: CoordinatorEpoch,
        current: CoordinatorEpoch,
    },
    #[error(
        "a marker of epoch {given} cannot end producer {producer_id}'s open transaction of epoch \
         {current}"
    )]
    Late { producer_id: ProducerId, given: ProducerEpoch, current: ProducerEpoch },
    #[error("producer {producer_id} has no open transaction in this partition")]
    NothingOpen { producer_id: ProducerId },
    #[error("only its coordinator can commit the transaction of producer {producer_id}")]
    CommitWithoutCoordinator { producer_id: ProducerId },
}

impl MarkerError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Malformed { .. } | Self::CommitWithoutCoordinator { .. } => {
                ErrorCode::InvalidRequest
            }
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            Self::Late { .. } => ErrorCode::InvalidProducerEpoch,
            Self::NothingOpen { .. } => ErrorCode::InvalidTxnState,
        }
    }
}

/// `None` if the marker is to be appended. Else it was written before, at the returned offset or below.
pub(crate) fn check(
    marker: &Marker,
    producers: &ProducerStates,
) -> Result<Option<Offset>, MarkerError> {
    let Marker { producer_id, producer_epoch: epoch, coordinator_epoch, result, .. } = *marker;
    if producer_id.0 < 0 || epoch.0 < 0 {
        return Err(MarkerError::Malformed { producer_id, epoch });
    }
    let state = producers.get(producer_id);
    let is_open = state.is_some_and(|state| state.open.is_some());
    let is_operators = coordinator_epoch == CoordinatorEpoch::NONE;
    if is_operators && result == TransactionResult::Commit {
        return Err(MarkerError::CommitWithoutCoordinator { producer_id });
    }
    if is_operators && !is_open {
        return Err(MarkerError::NothingOpen { producer_id });
    }
    let Some(state) = state else { return Ok(None) };
    let (given, current) = (coordinator_epoch, state.coordinator_epoch());
    if !is_operators && given < current {
        return Err(MarkerError::CoordinatorFenced { producer_id, given, current });
    }
    if ends(marker, state.epoch) || (epoch == state.epoch && mutant!(Mutant::M16)) {
        Ok(None)
    } else if is_open {
        Err(MarkerError::Late { producer_id, given: epoch, current: state.epoch })
    } else {
        Ok(Some(state.last_offset()))
    }
}

/// Whether the marker ends its producer's transaction of `epoch`.
pub(crate) fn ends(marker: &Marker, epoch: ProducerEpoch) -> bool {
    match marker.protocol {
        TransactionProtocol::V1 => epoch <= marker.producer_epoch,
        TransactionProtocol::V2 => epoch < marker.producer_epoch,
    }
}
