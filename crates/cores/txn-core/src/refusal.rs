//! Why a call is refused, and Kafka's code for each reason.

use thalweg_types::ErrorCode;

use crate::config::ID_BYTES_MAX;
use crate::transaction::{AbortCause, State};

/// The call changed nothing, except that an InitProducerId may have begun to abort the previous transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Refusal {
    #[error("a transactional id must have 1 to {ID_BYTES_MAX} bytes, got {0}")]
    InvalidId(usize),
    #[error("the transaction timeout must be 1 to {max_ms} ms, got {asked_ms}")]
    InvalidTimeout { asked_ms: i32, max_ms: i32 },
    #[error("invalid pattern of transactional ids: {0}")]
    InvalidPattern(String),
    #[error("too many items in one call: at most {0}")]
    TooManyItems(usize),
    #[error("the transactional id is not known")]
    NotFound,
    #[error("the producer id does not belong to the transactional id, or the id has expired")]
    UnknownProducer,
    #[error("the producer is fenced: its epoch is not the current one")]
    Fenced,
    #[error("the transaction was aborted: {0}")]
    Aborted(AbortCause),
    #[error("the transaction cannot end this way in state {0}")]
    InvalidState(State),
    #[error("the partition is not part of an ongoing transaction")]
    NotInTransaction,
    #[error("the previous transaction is still writing its markers")]
    StillEnding,
    #[error("the controller has not allocated producer ids yet")]
    NoProducerIds,
    #[error("too many transactional ids in use: at most {0} per coordinator partition")]
    TooManyIds(usize),
    #[error("the transaction is too large: at most {count} partitions, named in {bytes} bytes")]
    TooLarge { count: usize, bytes: usize },
    #[error("too many partitions in open transactions: at most {0} per coordinator partition")]
    TooManyPartitions(usize),
    /// The shell refused the call.
    #[error("the coordinator did not serve the call: {0}")]
    NotServed(ErrorCode),
}

impl Refusal {
    /// The code for the newest version of a call. Older versions know neither PRODUCER_FENCED nor TRANSACTION_ABORTABLE.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidId(_) | Self::TooManyItems(_) => ErrorCode::InvalidRequest,
            Self::InvalidTimeout { .. } => ErrorCode::InvalidTransactionTimeout,
            Self::InvalidPattern(_) => ErrorCode::InvalidRegularExpression,
            Self::NotFound => ErrorCode::TransactionalIdNotFound,
            Self::UnknownProducer => ErrorCode::InvalidProducerIdMapping,
            // Streams recovers from a fenced commit, and stops at an invalid state.
            Self::Fenced | Self::Aborted(_) => ErrorCode::ProducerFenced,
            Self::InvalidState(_) => ErrorCode::InvalidTxnState,
            Self::NotInTransaction | Self::TooLarge { .. } => ErrorCode::TransactionAbortable,
            Self::StillEnding | Self::TooManyPartitions(_) => ErrorCode::ConcurrentTransactions,
            Self::NoProducerIds | Self::TooManyIds(_) => ErrorCode::CoordinatorNotAvailable,
            Self::NotServed(code) => *code,
        }
    }

    /// Whether the core lets the call wait before it gives this answer.
    pub(crate) fn is_worth_waiting(&self) -> bool {
        matches!(self, Self::StillEnding | Self::NoProducerIds)
    }
}
