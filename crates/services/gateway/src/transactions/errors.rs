//! Sorts the errors of a transaction by what its producer must do: repeat the call, abort, or stop.
//!
//! An old epoch means one of two things: the transaction has timed out, or the producer is fenced. Only an abort tells which, because it
//! succeeds after a timeout. So PRODUCER_FENCED reaches a client only where it is certain, and TRANSACTION_ABORTABLE stands for the rest.

use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

/// The error of a batch or of offsets.
pub(crate) fn of_write(error: Error) -> Error {
    match error.code {
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => recoded(
            error,
            ErrorCode::TransactionAbortable,
            "this epoch is over: the transaction has ended or timed out, or the producer is \
             fenced; abort with EndTransaction",
        ),
        _ => of_identity(error),
    }
}

/// The error of InitProducer or EndTransaction.
pub(super) fn of_identity(error: Error) -> Error {
    let why = match error.code {
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => {
            "the epoch is not current: another producer or an operator has fenced this one"
        }
        ErrorCode::InvalidProducerIdMapping => {
            "the producer id does not belong to the transactional id, or the id has expired"
        }
        _ => return error,
    };
    recoded(error, ErrorCode::ProducerFenced, why)
}

fn recoded(error: Error, code: ErrorCode, why: &str) -> Error {
    Error { outcome: error.outcome, ..Error::new(code, format!("{}: {why}", error.message)) }
}
