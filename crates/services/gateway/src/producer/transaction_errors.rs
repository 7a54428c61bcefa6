//! Sorts the errors of a transaction by what its producer must do: repeat the call, abort, or stop.
//!
//! An old epoch means that the transaction has timed out, or that the producer is fenced. Only an abort tells which, because it succeeds
//! after a timeout. The gateway tries one, because a fenced producer that starts over would fence its successor.

use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

/// The error of a batch or of offsets. `is_fenced` is awaited only if their epoch is over.
pub(crate) async fn of_write(error: Error, is_fenced: impl Future<Output = bool>) -> Error {
    let is_over = matches!(error.code, ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced);
    if is_over && !is_fenced.await {
        recoded(
            error,
            ErrorCode::TransactionAbortable,
            "this epoch is over: the transaction has ended or timed out; abort with EndTransaction",
        )
    } else {
        of_identity(error)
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
